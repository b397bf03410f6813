"""The contract of ``ServiceControl``, tested on a real container and on the fake of the unit tests."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import ServiceControl
from tests.contract.small_run import SmallRun
from tests.support.doubles.fakes import Answer, FakeContainers
from tests.support.waits import wait_until

SERVICE = "member"
FAILING_COMMAND = ("sh", "-c", "echo said; echo complained >&2; exit 3")
HOLDS = ("sh", "-c", "echo held")


def answer_command(_service: str, command: tuple[str, ...]) -> Answer:
    return Answer(3, "said\n", "complained\n") if command == FAILING_COMMAND else Answer(0, "held\n")


@pytest.fixture(scope="module")
def member(small_run: SmallRun) -> Iterator[ServiceControl]:
    small_run.member(SERVICE, "balancer", "-c", "printf 'first\\nlast\\n'; exec sleep 600", entrypoint=["sh"])
    yield small_run.engine
    small_run.remove(SERVICE)


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.slow)])
def containers(request: pytest.FixtureRequest) -> ServiceControl:
    """Provide each implementation, with one running container."""
    if request.param == "fake":
        fake = FakeContainers(SERVICE)
        fake.says, fake.lines[SERVICE] = answer_command, ["first", "last"]
        return fake
    engine: ServiceControl = request.getfixturevalue("member")
    engine.unpause(SERVICE)
    engine.start(SERVICE)
    await_state(engine, "running")
    return engine


def await_state(containers: ServiceControl, state: str) -> None:
    await_match(
        lambda: containers.state(SERVICE),
        lambda current: current == state,
        what=f"{SERVICE} {state}",
        within=seconds(10),
        every=0.05,
    )


def test_a_killed_container_is_exited_and_can_be_started_again(containers: ServiceControl) -> None:
    containers.kill(SERVICE)
    await_state(containers, "exited")
    containers.start(SERVICE)
    await_state(containers, "running")


def test_killing_a_dead_container_is_no_error(containers: ServiceControl) -> None:
    containers.kill(SERVICE)
    await_state(containers, "exited")
    containers.kill(SERVICE)
    assert containers.state(SERVICE) == "exited"


def test_last_exit_distinguishes_a_kill_from_other_exits(containers: ServiceControl) -> None:
    assert containers.exit_code(SERVICE) == 0
    containers.kill(SERVICE)
    await_state(containers, "exited")
    assert containers.exit_code(SERVICE) == 137
    containers.start(SERVICE)
    containers.kill(SERVICE, signal="SIGTERM")
    await_state(containers, "exited")
    assert containers.exit_code(SERVICE) != 137


def test_harmless_signal_leaves_the_container_running(containers: ServiceControl) -> None:
    containers.kill(SERVICE, signal="SIGCONT")
    assert containers.state(SERVICE) == "running"


def test_a_paused_container_can_be_killed(containers: ServiceControl) -> None:
    containers.pause(SERVICE)
    containers.kill(SERVICE)
    await_state(containers, "exited")


def test_a_stopped_container_is_exited_and_may_be_stopped_again(containers: ServiceControl) -> None:
    containers.stop(SERVICE, grace=5)
    await_state(containers, "exited")
    containers.stop(SERVICE, grace=5)
    assert containers.state(SERVICE) == "exited"


def test_starting_a_running_container_succeeds(containers: ServiceControl) -> None:
    containers.start(SERVICE)
    assert containers.state(SERVICE) == "running"


def test_container_is_reported_as_paused_until_it_is_unpaused(containers: ServiceControl) -> None:
    containers.pause(SERVICE)
    assert containers.state(SERVICE) == "paused"
    containers.unpause(SERVICE)
    assert containers.state(SERVICE) == "running"


def test_unpausing_a_container_that_is_not_paused_succeeds(containers: ServiceControl) -> None:
    containers.unpause(SERVICE)
    assert containers.state(SERVICE) == "running"
    containers.kill(SERVICE)
    await_state(containers, "exited")
    containers.unpause(SERVICE)
    assert containers.state(SERVICE) == "exited"


@pytest.mark.parametrize("state", ["paused", "exited"])
def test_only_a_running_container_can_be_paused(containers: ServiceControl, state: str) -> None:
    {"paused": containers.pause, "exited": containers.kill}[state](SERVICE)
    await_state(containers, state)
    with pytest.raises(ToolFailed):
        containers.pause(SERVICE)
    assert containers.state(SERVICE) == state


def test_a_paused_container_is_not_started(containers: ServiceControl) -> None:
    containers.pause(SERVICE)
    with pytest.raises(ToolFailed):
        containers.start(SERVICE)
    assert containers.state(SERVICE) == "paused"


def test_exit_code_of_a_command_is_returned(containers: ServiceControl) -> None:
    answer = containers.exec(SERVICE, *FAILING_COMMAND)
    assert (answer.code, answer.out, answer.err) == (3, "said\n", "complained\n")


def test_checked_command_returns_its_output(containers: ServiceControl) -> None:
    assert containers.must(SERVICE, *HOLDS) == "held\n"


def test_checked_command_that_fails_is_a_tool_failure_with_its_output(containers: ServiceControl) -> None:
    with pytest.raises(ToolFailed, match=r"3.*complained"):
        containers.must(SERVICE, *FAILING_COMMAND)


@pytest.mark.parametrize("state", ["paused", "exited"])
def test_command_needs_a_running_container(containers: ServiceControl, state: str) -> None:
    {"paused": containers.pause, "exited": containers.kill}[state](SERVICE)
    await_state(containers, state)
    for ask in (containers.exec, containers.must):
        with pytest.raises(ToolFailed):
            ask(SERVICE, *HOLDS)


def test_command_on_the_host_of_a_stopped_service_returns_its_output(containers: ServiceControl) -> None:
    containers.kill(SERVICE)
    await_state(containers, "exited")
    assert containers.on_host_of(SERVICE, *HOLDS) == "held\n"
    with pytest.raises(ToolFailed, match=r"3.*complained"):
        containers.on_host_of(SERVICE, *FAILING_COMMAND)


def test_command_on_the_host_of_a_running_service_is_refused(containers: ServiceControl) -> None:
    with pytest.raises(ToolFailed, match="running"):
        containers.on_host_of(SERVICE, *HOLDS)


def test_log_outlives_the_process_and_can_be_tailed(containers: ServiceControl) -> None:
    await_match(
        lambda: containers.logs(SERVICE),
        lambda text: 0 < text.count("first") == text.count("last"),
        what="its log",
        within=seconds(5),
    )
    containers.kill(SERVICE)
    await_state(containers, "exited")
    assert "first" in containers.logs(SERVICE)
    assert "last" in containers.logs(SERVICE, tail=1)
    assert "first" not in containers.logs(SERVICE, tail=1)


QUESTIONS: dict[str, Callable[[ServiceControl], object]] = {
    "state": lambda containers: containers.state("nobody"),
    "kill": lambda containers: containers.kill("nobody"),
    "stop": lambda containers: containers.stop("nobody"),
    "start": lambda containers: containers.start("nobody"),
    "pause": lambda containers: containers.pause("nobody"),
    "unpause": lambda containers: containers.unpause("nobody"),
    "exec": lambda containers: containers.exec("nobody", "true"),
    "must": lambda containers: containers.must("nobody", "true"),
    "on_host_of": lambda containers: containers.on_host_of("nobody", "true"),
    "logs": lambda containers: containers.logs("nobody"),
}


@pytest.mark.parametrize("question", QUESTIONS)
def test_unknown_service_is_a_tool_failure(containers: ServiceControl, question: str) -> None:
    with pytest.raises(ToolFailed):
        QUESTIONS[question](containers)


@pytest.mark.slow
def test_hanging_command_is_named_and_killed_with_its_children(small_run: SmallRun, member: ServiceControl) -> None:
    engine = small_run.engine
    engine.unpause(SERVICE)
    engine.start(SERVICE)
    await_state(member, "running")
    with pytest.raises(ToolFailed, match=r"sleep 987.* did not finish within 1 s"):
        engine.exec(SERVICE, "sh", "-c", "sleep 987 & wait", within=1)
    await_match(
        lambda: engine.exec(SERVICE, "pgrep", "-x", "sleep", "-a").out,
        lambda processes: "987" not in processes,
        what="the command gone",
        within=seconds(5),
    )


@pytest.mark.slow
def test_pausing_a_container_during_a_command_does_not_block_the_caller(
    small_run: SmallRun, member: ServiceControl
) -> None:
    engine = small_run.engine
    engine.unpause(SERVICE)
    engine.start(SERVICE)
    await_state(member, "running")

    def pause_once_it_runs() -> None:
        """Wait for the command to start, because a paused container would refuse it at once."""
        wait_until(lambda: engine.exec(SERVICE, "test", "-e", "/tmp/runs").code == 0, "the command")
        engine.pause(SERVICE)

    pausing = threading.Thread(target=pause_once_it_runs)
    pausing.start()
    with pytest.raises(ToolFailed, match="did not finish within 2 s"):
        engine.exec(SERVICE, "sh", "-c", "touch /tmp/runs; exec sleep 30", within=2)
    pausing.join()
    engine.unpause(SERVICE)
