"""A change that cannot be rolled out is decided by the gate, and every report says that its rollout was not tested."""

import pytest

from pytest_rmqha import cli
from tests.plugin.conftest import REQUIRE_NO_PROMISES
from tests.support.inputs.small_deployments import write_files
from tests.support.session_scenarios import ROLLOUT_SCENARIOS

PROJECT = "x-broker: &broker {image: 'rabbitmq:3.13.6-management', volumes: [./mq.conf:/etc/rabbitmq/rabbitmq.conf]}\n"
PROJECT += "services:\n  mq1: *broker\n  mq2: *broker\n  mq3: *broker\n"
PEERS = "cluster_formation.peer_discovery_backend = classic_config\n"
OPTIONS = ("--rmq-deployment=new", "--rmq-config-base=old", "--rmq-rollout")


def write(folder, project):
    numbers = range(1, project.count("*broker") + 1)
    peers = "".join(f"cluster_formation.classic_config.nodes.{n} = rabbit@mq{n}\n" for n in numbers)
    write_files(folder, {"compose.yaml": project, "mq.conf": PEERS + peers})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("project", "changed"),
    [(PROJECT.replace("3.13.6", "3.13.7"), "the images"), (f"{PROJECT}  mq4: *broker\n", "the members")],
    ids=["image", "member"],
)
@pytest.mark.parametrize(("gate", "code"), [("holds()", 0), ("broken()", 1)])
def test_gate_decides_a_change_that_cannot_be_rolled_out(session, pytester, capsys, project, changed, gate, code):
    write(pytester.path / "old", PROJECT)
    write(pytester.path / "new", project)
    assert cli.main(["init", "old"]) == 0
    (pytester.path / "new/rmqha.yaml").write_text((pytester.path / "old/rmqha.yaml").read_text())
    note = f"the rollout is not tested, because a running test stack cannot follow a change of {changed}"

    result = session(
        ROLLOUT_SCENARIOS.replace("test_end(): holds()", f"test_end(): {gate}") + REQUIRE_NO_PROMISES, *OPTIONS
    )

    assert (result.ret, result.parseoutcomes()["deselected"]) == (code, 1)
    result.stdout.fnmatch_lines([f"condition: {note}*", "NOT SAFE*" if code else "SAFE with conditions*"])
    (page,) = pytester.path.glob("reports/2*/verdict.html")
    assert note in page.read_text()
    capsys.readouterr()
    cli.main(["report", "summary", page.parent.name])
    assert note in capsys.readouterr().out


def test_the_rollout_alone_does_not_succeed(session, pytester):
    write(pytester.path / "old", PROJECT)
    write(pytester.path / "new", PROJECT.replace("3.13.6", "3.13.7"))

    assert session(ROLLOUT_SCENARIOS, *OPTIONS, "-k", "test_rollout").ret == pytest.ExitCode.NO_TESTS_COLLECTED
