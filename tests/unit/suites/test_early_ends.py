"""The gate's experiments do not wait for what the stack has ruled out, and do wait without that evidence."""

import importlib
import math
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.patience import SILENT_CHECK, Wait
from pytest_rmqha.checkers.time_limits import is_timed
from pytest_rmqha.execution import scenario
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.testing import InvariantNotUpheld
from tests.support.doubles.fake_evidence import A, B, Evidence
from tests.support.doubles.fakes import FakeClock, World
from tests.support.stages import make_stage


@pytest.fixture
def world():
    return World()


@pytest.fixture
def evidence(world):
    return Evidence(world)


@pytest.fixture
def waited(monkeypatch):
    """Put every wait on a fake clock, and return a function that tells how long they have taken."""
    clock = FakeClock(stride=1)
    clock.hold(monkeypatch, "base.waiting")
    began = clock.now()
    return lambda: clock.now() - began


@pytest.fixture
def experiments():
    return importlib.import_module


@pytest.fixture
def stage(world, monkeypatch):
    monkeypatch.setattr(dialling, "probe", lambda *_: PortState.OPEN)
    world.timeline.add(EventKind.FAULT_INJECTED, "fault")
    return make_stage(world)


@pytest.mark.parametrize(
    ("strategy", "peers_of_victim", "peers_of_keeper", "expected"),
    [
        ("ignore", "[]", "[rabbit@host3]", 2),
        ("ignore", f"[{A}]", "[rabbit@host3]", 30),
        ("ignore", "[]", f"[{B},rabbit@host3]", 30),
        ("autoheal", "[]", "[rabbit@host3]", 2),
        ("autoheal", f"[{A}]", "[rabbit@host3]", 30),
        ("pause_minority", "[]", "[rabbit@host3]", 30),
    ],
)
def test_cut_is_held_until_both_sides_have_noticed_and_ignored_it(
    experiments, stage, evidence, waited, strategy, peers_of_victim, peers_of_keeper, expected
):
    pauses = experiments("pytest_rmqha.probes.brokers.pauses")
    victim = stage.cluster.nodes[1]
    evidence.strategies["rmq2"] = strategy
    evidence.connected_peers |= {"rmq1": peers_of_keeper, "rmq2": peers_of_victim}

    paused_after = pauses.await_pause(stage, victim, seconds(30), pauses.rule_out_pause(stage.cluster, victim))

    assert (paused_after, waited()) == (math.inf, expected)


@pytest.mark.parametrize("is_served", [True, False])
def test_outage_in_a_cut_without_a_pause_is_measured_or_marked_as_cut_short(experiments, stage, is_served):
    workload = Mock()
    workload.await_progress.side_effect = None if is_served else InvariantNotUpheld("no confirm")

    experiments("pytest_rmqha.probes.brokers.pauses").await_clients_without_pause(stage, workload)

    assert any(event.data.get("cut_short") for event in stage.timeline.events) is not is_served


@pytest.mark.parametrize(("strategy", "expected"), [("ignore", 2), ("autoheal", 2), ("pause_minority", 15)])
def test_pair_that_ignores_partitions_is_not_expected_to_pause(
    experiments, stage, evidence, waited, monkeypatch, strategy, expected
):
    pauses = experiments("pytest_rmqha.probes.brokers.pauses")
    monkeypatch.setattr(pauses, "watch_paused", lambda *_: frozenset())
    evidence.strategies["rmq2"] = strategy

    pauses.await_pair_paused(stage.cluster)

    assert waited() == expected


@pytest.mark.parametrize(("unreplicated", "fault_age", "expected"), [(2, 6, 2), (1, 6, 15), (2, 1, 15)])
def test_new_leader_is_awaited_while_one_queue_may_get_it(
    experiments, world, stage, waited, monkeypatch, unreplicated, fault_age, expected
):
    now = stage.events[-1].at + fault_age
    monkeypatch.setattr("pytest_rmqha.base.clock.now", lambda: now)
    queues = [Queue.from_api(world.has_queue(name, node=A, state="down")) for name in ("one", "two")]

    led_after = experiments("pytest_rmqha.probes.queues.leader_loss").await_leaders(
        stage, queues, world.nodes[0], queues[:unreplicated]
    )

    assert (led_after, waited()) == (dict.fromkeys(queues), expected)


@pytest.mark.parametrize(("consumers", "expected"), [(0, 6), (1, 30)])
def test_returning_mirror_is_awaited_while_it_may_catch_up(experiments, stage, evidence, waited, consumers, expected):
    queue = Queue.from_api(evidence.add_lagging_queue(consumers=consumers))

    behind = experiments("pytest_rmqha.probes.queues.leader_loss").await_synchronised(stage, {queue: queue.replicas})

    assert waited() == expected
    assert behind[queue].startswith(f"was not synchronised on {B}")
    assert ("because ha-sync-mode" in behind[queue]) == (consumers == 0)


@pytest.mark.parametrize(("holders", "expected"), [(["lb1"], 6), ([], 120)])
def test_boot_after_a_power_cut_is_awaited_while_anything_may_recover(
    experiments, world, stage, evidence, waited, holders, expected
):
    evidence.add_lagging_queue()
    world.holders = holders

    problems = experiments("pytest_rmqha.probes.power_cuts.power_cut")._await_healthy(stage, seconds(120))

    assert waited() == expected
    assert problems[0].queue == ("/", "q")
    assert ("because ha-sync-mode" in problems[0].text) == bool(holders)


@pytest.mark.parametrize(("victim", "expected"), [("rmq1", 6), ("rmq2", 30)])
def test_confirms_of_a_queue_whose_only_broker_is_down_are_not_awaited(
    experiments, world, stage, waited, victim, expected
):
    power_cut = experiments("pytest_rmqha.probes.power_cuts.power_cut")
    target = Mock(queue=Queue.from_api(world.has_queue("plain", node=A)))
    load = Mock()
    load.workload.progress.return_value = {"live.0": (5, 0)}
    load.workload.status.return_value = {"streams": {"live.0": {"confirmed": 5, "attempted": 9}}}
    unreplicated = power_cut._find_unreplicated_victims(stage, Mock(targets=(victim,)), [target])

    power_cut._await_new_leaders(stage, load, {"live.0": target}, unreplicated)

    assert waited() == expected


def format_session(frontend, backend, server, expiry):
    return (
        f"0x55d0: proto=tcpv4 src=198.18.2.7:40112 fe={frontend} be={backend} srv={server} ts=00 epoch=0 age=4s "
        f"calls=2 rq[f=848000h,i=0,an=00h,rx=,wx=,ax=] scf=[8,0h,fd=29] scb=[8,1h,fd=30] exp={expiry} rc=0 c_exp=\n"
    )


SOCKET = format_session("GLOBAL", "<NONE>", "<none>", "10s")
LONG_SESSION = format_session("amqp", "amqp", "rmq1", "2h59m")


@pytest.fixture
def detect(experiments, world, evidence, monkeypatch):
    """Return a function that runs G2's check with a limit of 185 s, on a stack whose clients are never disconnected."""
    module = experiments("pytest_rmqha.probes.clients.idle_connections")

    def run(*, proposed=(580, 580, 580), negotiated=(580,), sessions=SOCKET + LONG_SESSION, **changes):
        stack = MagicMock(cluster=world.cluster, balancers=world.balancers, entry_proxies=world.balancers)
        stack.configure_mock(timeline=world.timeline, **changes)
        world.apis[0].connected = [{"vhost": module.VHOST, "timeout": timeout} for timeout in negotiated]
        evidence.sessions = {"lb1": sessions, "lb2": SOCKET}
        short = [Wait("silent", "short", 0, 3, heartbeat=1, proposed=timeout) for timeout in proposed]

        clients = module.IdleClients(stack, silent_for=seconds(185))
        monkeypatch.setattr(clients, "waits", lambda: ())
        monkeypatch.setattr(clients, "_run_short", lambda _kind: short)
        monkeypatch.setattr(clients, "_write_request", Mock())
        return clients.measure_detection(seconds(185))

    return run


@pytest.mark.parametrize(
    "stack",
    [
        {},
        {"proposed": (0, 0, 0), "negotiated": (0,)},
        {"sessions": SOCKET + format_session("amqp", "amqp", "rmq1", "")},
        {"balancers": (), "entry_proxies": ()},
    ],
)
def test_long_heartbeat_fails_without_a_measured_time(detect, waited, stack):
    verdict = detect(**stack)

    assert waited() == 6
    assert (verdict.outcome, verdict.checker) == (Outcome.BROKEN, SILENT_CHECK)
    assert (verdict.measured, verdict.measure) == (None, "")
    assert "(limit 185 s)" in verdict.reason and "negotiated heartbeat timeout" in verdict.reason
    assert is_timed(verdict)


@pytest.mark.parametrize(
    "stack",
    [
        pytest.param({"sessions": SOCKET + format_session("amqp", "amqp", "rmq1", "2m56s")}, id="proxy times out"),
        pytest.param({"sessions": SOCKET + format_session("amqp", "amqp", "rmq1", "3m15s")}, id="deviation by proxy"),
        pytest.param({"sessions": LONG_SESSION + format_session("tls", "loop", "self", "58s")}, id="first frontend"),
        pytest.param({"sessions": SOCKET + format_session("amqp", "amqp", "rmq1", "?")}, id="unknown timer"),
        pytest.param({"sessions": SOCKET}, id="no session"),
        pytest.param({"sessions": "Permission denied\n"}, id="no answer"),
        pytest.param({"balancers": ()}, id="another proxy"),
        pytest.param({"disposable": None}, id="servers"),
        pytest.param({"proposed": (100, 100, 100), "negotiated": (100,)}, id="deviation by broker"),
        pytest.param({"proposed": (580, 60, 580)}, id="one sound broker"),
        pytest.param({"proposed": ()}, id="no short run"),
        pytest.param({"negotiated": ()}, id="no connection"),
        pytest.param({"negotiated": (580, 60)}, id="one sound connection"),
    ],
)
def test_silent_client_is_waited_for_if_it_may_be_disconnected(detect, waited, stack):
    assert detect(**stack).outcome is Outcome.UNDECIDED
    assert waited() > 185


def test_idle_clients_start_again_as_soon_as_the_stack_is_repaired(experiments):
    stack = MagicMock(front="198.18.2.100", load_password="secret", needs_rebuild=True)
    stack.services.front = SimpleNamespace(port=5672, tls=False)
    clients = experiments("pytest_rmqha.probes.clients.idle_connections").IdleClients(stack, silent_for=seconds(185))

    clients.begin()
    scenario.prepare_stack(stack)
    starts_after_repair = stack.client.run.call_count
    scenario.prepare_stack(stack, "autoheal")
    scenario.prepare_stack(stack, is_fresh=True)
    clients.end()
    scenario.prepare_stack(stack)

    assert starts_after_repair == stack.client.run.call_count == 2
