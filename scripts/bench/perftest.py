"""Compares the confirm rates of the load client and RabbitMQ PerfTest, after a warm-up.

Both use one publisher and one consumer, the same window and message size, and a quorum queue's leader: through a balancer,
round robin would decide which of them reaches the leader. PerfTest runs on this machine, and connects through the uplink.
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
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.lease import LOAD_USER
from pytest_rmqha.masking.known import clean
from scripts.apps import COPY_DEPENDENCIES
from scripts.bench.rates import Plan, measure_load_client
from scripts.bench.row import AT_LEAST, Row

TITLE, VERSION = "rate relative to PerfTest", "2.22.1"
SHA256 = "1ab7bfc6ee57b5a2fa52ba0fca114ad582b11e1859290f2d0901360e2d5abb0f"
"""The checksum of PerfTest and its dependencies: all jar files, concatenated in the order of their names."""
POM = Path(__file__).with_name("perftest.pom.xml")
WARM_UP = 10.0  # seconds, for the JVM's compiler
SAMPLE = re.compile(r"time:? ([\d.]+) ?s,.*? confirmed: ([\d.]+) msg/s")


def find_cache() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "pytest-rmqha" / f"perf-test-{VERSION}"


def explain_missing_tools(cache: Path) -> str:
    """Return why PerfTest cannot run on this machine, or ""."""
    if shutil.which("java") is None:
        return "Java is not installed"
    return "" if cache.is_dir() or shutil.which("mvn") else "Maven, which fetches PerfTest, is not installed"


def explain_missing_route(stack: Stack) -> str:
    """Return why this machine is not on the stack's own network, or "". The same addresses could then be other hosts."""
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
        with tempfile.TemporaryDirectory(dir=cache.parent) as place:
            command = ["mvn", "-B", "-q", "-C", "-f", str(POM), COPY_DEPENDENCIES, f"-DoutputDirectory={place}/lib"]
            _run("Maven", command, 600)
            Path(place, "lib").rename(cache)
    found = hashlib.sha256(b"".join(jar.read_bytes() for jar in sorted(cache.glob("*.jar")))).hexdigest()
    if found != SHA256:
        raise ToolFailed(f"the jar files in {cache} have the SHA-256 {found} instead of {SHA256}; delete the folder")


def measure(stack: Stack, plan: Plan, cache: Path) -> list[Row]:
    """Return one row. The two clients alternate, and each round of ``plan.length`` seconds follows its own warm-up."""
    own, theirs = [], []
    with lease(stack, "bench-perftest", lambda: Chaos(stack.timeline)) as stage:
        home, endpoint = stage.cluster.nodes[0], stage.services.amqp
        login = f"{LOAD_USER}:{quote(stack.load_password, safe='')}"
        uri = f"amqp{'s' * endpoint.tls}://{login}@{home.address}:{endpoint.port}/{stage.cluster.vhost}"
        for number in range(plan.rounds):
            queue = stage.quorum(f"bench.{number}.harness", home=home)
            own.append(measure_load_client(stage, queue, plan, True, host=home.address, warm_up=WARM_UP))
            queue = stage.quorum(f"bench.{number}.perftest", home=home)
            theirs.append(read_rate(run_perftest(cache, uri, queue, plan)))
    detail = {
        name: f"{statistics.fmean(rates):.0f}/s ({' '.join(f'{rate:.0f}' for rate in rates)})"
        for name, rates in (("load client", own), (f"PerfTest {VERSION}", theirs))
    }
    return [Row(TITLE, statistics.fmean(own) / statistics.fmean(theirs), "", AT_LEAST, 1, detail)]


def run_perftest(cache: Path, uri: str, queue: str, plan: Plan) -> str:
    """Return PerfTest's output. The arguments hold a password, so they are passed in a file."""
    duration = round(WARM_UP + plan.length)
    arguments = (
        f'-Duser.language=en -cp "{os.pathsep.join(map(str, sorted(cache.glob("*.jar"))))}" com.rabbitmq.perf.PerfTest '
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
        done = subprocess.run(command, capture_output=True, text=True, timeout=within, env=environment)
    except subprocess.TimeoutExpired:
        raise ToolFailed(f"{name} did not finish within {within:g} s") from None
    if done.returncode:
        raise ToolFailed(f"{name} exited with {done.returncode}: {clean(done.stdout + done.stderr)[-500:].strip()}")
    return done.stdout
