"""Detection of failed and interrupted boots."""

from __future__ import annotations

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.probes.brokers.boot_stages import await_boot_stage, is_reachable
from pytest_rmqha.probes.brokers.start_alone import reports_waiting, watch_failing_boot
from suites.restart.test_recovery_by_hand import interrupt_boot
from tests.support.doubles.fakes import FakeClock, World
from tests.support.listening_ports import CLUSTER_PORTS, make_listening_answer

WAITS = "9999 Waiting for Mnesia tables for 5000 ms, 1 retries left"
FAILED = ("9999 Timeout contacting cluster nodes: [rabbit@host2].", '9999 "rabbitmqctl force_boot". If you do so, any')


@pytest.fixture(autouse=True)
def _fake_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    FakeClock().install(monkeypatch)


@pytest.fixture
def world() -> World:
    """The first broker boots: the cluster's ports are open, and no other."""
    world = World()
    world.containers.says = lambda _service, _command: make_listening_answer(CLUSTER_PORTS)
    return world


def test_broker_that_logs_a_failed_boot_after_waiting_has_given_up(world: World) -> None:
    world.containers.lines["rmq1"] = [WAITS, WAITS, *FAILED, WAITS]

    observation = watch_failing_boot(world.nodes[0], 100.0)

    assert (observation.tries, observation.logged_failure, observation.served) == (2, True, frozenset())
    assert "waited 2 times, logged why its boot failed, and accepted clients on no port" in str(observation)


def test_a_broker_that_goes_on_waiting_has_not_given_up(world: World) -> None:
    world.containers.lines["rmq1"] = [WAITS]

    observation = watch_failing_boot(world.nodes[0], 100.0)

    assert (observation.tries, observation.logged_failure) == (1, False)
    assert observation.lasted == pytest.approx(90, abs=1)


def test_broker_whose_container_has_exited_is_judged_by_its_log(world: World) -> None:
    world.containers.states["rmq1"] = "exited"
    world.containers.lines["rmq1"] = [WAITS, *FAILED]

    assert watch_failing_boot(world.nodes[0], 100.0).logged_failure


def test_boot_is_interrupted_as_soon_as_it_reaches_the_step(world: World) -> None:
    served: list[frozenset[int]] = []
    world.containers.lines["rmq1"] = [WAITS]

    fault = interrupt_boot(world.cluster, world.nodes[0], (is_reachable, reports_waiting), served)
    fault.inject()

    assert served == [frozenset(), frozenset()]
    assert world.containers.done == ["kill rmq1", "start rmq1", "kill rmq1", "start rmq1", "kill rmq1"]


def test_boot_that_was_too_fast_is_interrupted_on_the_next_attempt(world: World) -> None:
    """It serves before its log is read for the first time, and waits for its tables the second time."""
    world.containers.says = lambda _service, _command: make_listening_answer(
        {*CLUSTER_PORTS, 5672} if world.containers.done.count("start rmq1") == 1 else CLUSTER_PORTS
    )

    served: list[frozenset[int]] = []

    interrupt_boot(world.cluster, world.nodes[0], [is_reachable], served).inject()

    assert served == [frozenset()]
    assert world.containers.done == ["kill rmq1", *["start rmq1", "kill rmq1"] * 2]


def test_boot_that_finished_unobserved_is_detected_by_its_ports(world: World) -> None:
    world.containers.says = lambda _service, _command: make_listening_answer({*CLUSTER_PORTS, 5672})

    assert await_boot_stage(world.nodes[0], 100.0, reports_waiting) == {5672}


def test_the_tools_for_a_stopped_broker_are_refused_while_it_runs(world: World) -> None:
    node = world.nodes[0]
    with pytest.raises(ToolFailed, match="running"):
        node.offline("rabbitmqctl", "force_boot")

    node.stop()
    node.offline("rabbitmqctl", "force_boot")

    assert world.containers.done[-1] == "host of rmq1: rabbitmqctl force_boot"
