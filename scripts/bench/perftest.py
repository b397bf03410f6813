"""Compares the confirm rates of the load client and RabbitMQ PerfTest, after a warm-up.

Both use one publisher and one consumer, the same window and message size, and a quorum queue's leader: through a
balancer, round robin would decide which of them reaches the leader. PerfTest runs on this machine, and connects through
the uplink.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import socket
import statistics
import subprocess
import tempfile
from pathlib import Path
from urllib.parse import quote

from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.scenarios.stage import LOAD_USER
from scripts.apps import COPY_DEPENDENCIES
from scripts.bench.rates import Plan, format_rates, measure_load_client
from scripts.bench.row import AT_LEAST, Row

TITLE = "rate relative to PerfTest"
VERSION = "2.22.1"
SHA256 = "1ab7bfc6ee57b5a2fa52ba0fca114ad582b11e1859290f2d0901360e2d5abb0f"
"""The checksum of PerfTest and its dependencies: all jar files, concatenated in the order of their names."""
POM = Path(__file__).with_name("perftest.pom.xml")
WARM_UP = 10.0  # seconds, for the JVM's compiler
# Matches "time 11.001 s, sent: 9000 msg/s, confirmed: 8990 msg/s".
SAMPLE = re.compile(r"time:? ([\d.]+) ?s,.*? confirmed: ([\d.]+) msg/s")


def find_cache() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "pytest-rmqha" / f"perf-test-{VERSION}"


def explain_missing_tools(cache: Path) -> str:
    """Return why PerfTest cannot run on this machine, or ""."""
    if shutil.which("java") is None:
        return "Java is not installed"
    if not cache.is_dir() and shutil.which("mvn") is None:
        return "Maven, which fetches PerfTest, is not installed"
    return ""


def explain_missing_route(stack: Stack) -> str:
    """Return why this machine is not on the stack's own network, or "".

    The same addresses could then be other hosts.
    """
    if not stack.composition.hosts.has_uplink():
        return "the stack has no uplink"
    try:
        with socket.socket() as probe:
            probe.bind((stack.composition.addresses.machine, 0))
    except OSError:
        return "the stack's uplink is on another machine"
    return ""


def fetch(cache: Path) -> None:
    """Fetch PerfTest from Maven Central unless it is cached. Raise ToolFailed if that fails or the checksum differs."""
    if not cache.is_dir():
        cache.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache.parent) as scratch:
            command = ["mvn", "-B", "-q", "-C", "-f", str(POM), COPY_DEPENDENCIES, f"-DoutputDirectory={scratch}/lib"]
            _run("Maven", command, 600)
            Path(scratch, "lib").rename(cache)

    contents = b"".join(jar.read_bytes() for jar in sorted(cache.glob("*.jar")))
    digest = hashlib.sha256(contents).hexdigest()
    if digest != SHA256:
        raise ToolFailed(f"the jar files in {cache} have the SHA-256 {digest} instead of {SHA256}; delete the folder")


def measure(stack: Stack, plan: Plan, cache: Path) -> list[Row]:
    """Return one row. The two clients alternate, and each round of ``plan.length`` seconds follows its own warm-up."""
    client_rates = []
    perftest_rates = []
    with lease(stack, "bench-perftest", lambda: Chaos(stack.timeline)) as stage:
        home = stage.cluster.nodes[0]
        endpoint = stage.services.amqp
        login = f"{LOAD_USER}:{quote(stack.load_password, safe='')}"
        scheme = "amqps" if endpoint.tls else "amqp"
        uri = f"{scheme}://{login}@{home.address}:{endpoint.port}/{stage.cluster.vhost}"
        for number in range(plan.rounds):
            queue = stage.quorum(f"bench.{number}.harness", home=home)
            client_rates.append(
                measure_load_client(stage, queue, plan, consume=True, host=home.address, warm_up=WARM_UP)
            )
            queue = stage.quorum(f"bench.{number}.perftest", home=home)
            perftest_rates.append(read_rate(run_perftest(cache, uri, queue, plan)))

    detail = {"load client": format_rates(client_rates), f"PerfTest {VERSION}": format_rates(perftest_rates)}
    ratio = statistics.fmean(client_rates) / statistics.fmean(perftest_rates)
    return [Row(what=TITLE, measured=ratio, unit="", bound=AT_LEAST, target=1, detail=detail)]


def run_perftest(cache: Path, uri: str, queue: str, plan: Plan) -> str:
    """Return PerfTest's output. The arguments hold a password, so they are passed in a file."""
    duration = round(WARM_UP + plan.length)
    class_path = os.pathsep.join(str(jar) for jar in sorted(cache.glob("*.jar")))
    arguments = (
        f'-Duser.language=en -cp "{class_path}" com.rabbitmq.perf.PerfTest '
        f"--uri {uri} --predeclared --queue {queue} --exchange amq.direct --routing-key {queue} --size 64 "
        f"--flag persistent --flag mandatory --confirm {plan.window} --qos 200 --multi-ack-every 100 --time {duration}"
    )
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(arguments)
        file.flush()
        # PerfTest also takes options from the environment, where URIS would send it elsewhere.
        return _run("PerfTest", [str(shutil.which("java")), f"@{file.name}"], duration + 60, {})


def read_rate(output: str) -> float:
    """Return the mean confirms per second of the samples that began after the warm-up."""
    rates = [float(rate) for at, rate in SAMPLE.findall(output) if float(at) >= WARM_UP + 0.5]
    if not any(rates):
        raise ToolFailed(f"PerfTest reported no confirms after its warm-up: {clean(output)[-300:].strip()}")
    return statistics.fmean(rates)


def _run(name: str, command: list[str], within: float, environment: dict[str, str] | None = None) -> str:
    try:
        process = subprocess.run(command, capture_output=True, text=True, timeout=within, env=environment)
    except subprocess.TimeoutExpired:
        raise ToolFailed(f"{name} did not finish within {within:g} s") from None
    if process.returncode:
        output = clean(process.stdout + process.stderr)[-500:].strip()
        raise ToolFailed(f"{name} exited with {process.returncode}: {output}")
    return process.stdout
