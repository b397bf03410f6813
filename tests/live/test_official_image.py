"""``--rmq-image`` works with an imitation of the official RabbitMQ image, described in ``official/README.md``."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import xml.etree.ElementTree as ElementTree
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import docker
import pytest
from imitation import OTHERS, imitate, management, plain

ROOT = Path(__file__).resolve().parents[2]
LINE = "3.10"
PLAIN, MANAGEMENT = plain(LINE), management(LINE)
SCENARIO = "killing_the_leader_promotes"

INSPECT_IMAGE = """
id -u rabbitmq; id -g rabbitmq
stat -c '%U %a' /var/lib/rabbitmq; stat -c '%U %a' /etc/rabbitmq
command -v rabbitmq-server; command -v rabbitmqctl
readlink /root/.erlang.cookie
for gone in ip ss nft start-broker; do command -v $gone; done
echo "$HOME"
ls /etc/rabbitmq/conf.d
"""
EXPECTED_CONVENTIONS = """
999
999
rabbitmq 1777
rabbitmq 1777
/opt/rabbitmq/sbin/rabbitmq-server
/opt/rabbitmq/sbin/rabbitmqctl
/var/lib/rabbitmq/.erlang.cookie
/var/lib/rabbitmq
10-defaults.conf
"""
METRICS_OFF = "20-management_agent.disable_metrics_collector.conf"


@dataclass(frozen=True)
class Run:
    """The exit code, output and test outcomes of an inner run, and its evidence folder if it wrote one."""

    code: int
    output: str
    outcomes: dict[str, str]
    folder: Path | None


@pytest.fixture(scope="module")
def client() -> docker.DockerClient:
    return docker.from_env(timeout=120)


@pytest.fixture(scope="module", autouse=True)
def imitations(client: docker.DockerClient) -> None:
    imitate(client, LINE)


def _run_in_image(
    client: docker.DockerClient, image: str, command: list[str], entrypoint: list[str] | None = None
) -> str:
    """Return the output of a short command in a temporary container without a network."""
    container = client.containers.create(image, command, entrypoint=entrypoint, network_mode="none")
    try:
        container.start()
        code = container.wait(timeout=60)["StatusCode"]
        output = bytes(container.logs()).decode()
    finally:
        container.remove(force=True, v=True)
    assert code == 0, f"{command} ended with {code}: {output}"
    return output


@pytest.fixture
def run_with(tmp_path: Path) -> Callable[..., Run]:
    def run(image: str, scenario: str = SCENARIO, *options: str) -> Run:
        command = [
            sys.executable, "-m", "pytest", "suites/", "--rmq-topology=3node", f"--rmq-image={image}",
            "-k", scenario, *options, f"--rmq-reports={tmp_path}/reports", f"--junitxml={tmp_path}/junit.xml",
            "-p", "no:cacheprovider", "--tb=short",
        ]  # fmt: skip
        result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=600)
        outcomes = {
            str(case.get("name")): "red" if {"failure", "error", "skipped"} & {part.tag for part in case} else "passed"
            for case in ElementTree.parse(tmp_path / "junit.xml").iter("testcase")
        }
        folders = list((tmp_path / "reports").glob("*/timeline.jsonl"))
        return Run(result.returncode, result.stdout + result.stderr, outcomes, folders[0].parent if folders else None)

    return run


@pytest.mark.parametrize(("image", "more"), [(PLAIN, METRICS_OFF), (MANAGEMENT, "")], ids=["plain", "management"])
def test_imitation_follows_the_conventions_of_the_official_image(
    client: docker.DockerClient, image: str, more: str
) -> None:
    config = client.images.get(image).attrs["Config"]

    assert config["Entrypoint"] == ["docker-entrypoint.sh"]
    assert config["Cmd"] == ["rabbitmq-server"]
    assert list(config["Volumes"]) == ["/var/lib/rabbitmq"]
    assert not config.get("User")
    assert _run_in_image(client, image, ["-c", INSPECT_IMAGE], ["sh"]).split() == [
        *EXPECTED_CONVENTIONS.split(),
        *more.split(),
    ]


def test_entrypoint_drops_privileges_and_rabbitmqctl_also_runs_as_root(client: docker.DockerClient) -> None:
    assert _run_in_image(client, MANAGEMENT, ["rabbitmqctl", "version"]).strip().startswith(f"{LINE}.")
    assert _run_in_image(client, MANAGEMENT, ["-c", "rabbitmqctl version"], ["sh"]).strip().startswith(f"{LINE}.")
    assert _run_in_image(client, MANAGEMENT, ["id", "-u"]).strip() == "0", (
        "a command that is not RabbitMQ's keeps its user"
    )


def test_scenario_passes_on_the_management_variant(client: docker.DockerClient, run_with: Callable[..., Run]) -> None:
    run = run_with(MANAGEMENT)

    assert run.code == 0, run.output[-4000:]
    assert list(run.outcomes.values()) == ["passed"], run.output[-4000:]
    assert run.folder is not None
    used = json.loads((run.folder / "manifest.json").read_text())["images"]
    assert {used[broker] for broker in ("rmq1", "rmq2", "rmq3")} == {client.images.get(MANAGEMENT).id}


def test_a_broker_whose_boot_fails_is_restarted(run_with: Callable[..., Run]) -> None:
    """C15 makes two boots fail, repairs the cookie file and expects the broker to return by itself."""
    run = run_with(MANAGEMENT, "bad_cookie_permissions", "--rmq-profile=weekly", "--rmq-dump=always")

    assert list(run.outcomes.values()) == ["passed"], run.output[-4000:]
    assert run.folder is not None
    assert any("restart 2 of 10" in log.read_text() for log in run.folder.glob("evidence/*/*-log.txt"))


@pytest.mark.skipif(shutil.which("micromamba") is None, reason="micromamba fetches the brokers of these lines")
@pytest.mark.parametrize("line", OTHERS)
def test_scenario_passes_on_a_series_that_has_no_shipped_image(
    client: docker.DockerClient, run_with: Callable[..., Run], line: str
) -> None:
    imitate(client, line)
    assert _run_in_image(client, management(line), ["rabbitmqctl", "version"]).strip() == OTHERS[line]

    run = run_with(management(line))

    assert run.code == 0, run.output[-4000:]
    assert f"RabbitMQ series: {line} " in run.output
    assert list(run.outcomes.values()) == ["passed"], run.output[-4000:]


def test_the_variant_without_statistics_is_refused_before_any_scenario(
    client: docker.DockerClient, run_with: Callable[..., Run]
) -> None:
    run = run_with(PLAIN)

    assert run.code == pytest.ExitCode.USAGE_ERROR, run.output[-4000:]
    refusals = [line for line in run.output.splitlines() if "management API statistics: got disabled" in line]
    assert len(refusals) == 1, run.output[-4000:]
    assert PLAIN in refusals[0]
    assert "To do: use the -management variant" in refusals[0]
    assert "Traceback" not in run.output
    assert "passed" not in run.outcomes.values()
    assert run.folder is not None
    events = [json.loads(line) for line in (run.folder / "timeline.jsonl").read_text().splitlines()]
    assert events
    assert not [event for event in events if str(event.get("kind", "")).startswith("fault")]
    leftovers = client.containers.list(all=True, filters={"label": f"rmqha.run={run.folder.name}"})
    assert not leftovers, [container.name for container in leftovers]
