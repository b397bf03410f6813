"""A fault outlasts the health checks, and the moment at which their next check is due decides nothing."""

import math
from dataclasses import replace
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.backends.clients.haproxy import parse_changing
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.probes.balancers import detection, reaction, snapshots
from pytest_rmqha.probes.queues import round_load, unreplicated_queues
from pytest_rmqha.workload.history import Connect, History
from suites.balancers import test_health_checks as health_checks
from tests.support.doubles.fake_statistics import PageWithAddresses
from tests.support.doubles.fakes import FakeClock, World
from tests.support.rewritten import file
from tests.support.stages import make_stage

KILLED_AT = 100.0
HAPROXY = "listen amqp\n  bind *:5672\n  timeout check 2s\n  server rmq1 198.18.0.1:5672 check inter 5s fall 3\n"
KEEPALIVED = "vrrp_script chk {\n  interval 2\n  fall 2\n}\n"


@pytest.fixture
def clock(monkeypatch):
    fake_clock = FakeClock()
    fake_clock.install(monkeypatch)
    return fake_clock


@pytest.fixture
def is_disposable():
    return True


@pytest.fixture
def stage(clock, is_disposable):
    world = World()
    world.timeline.add(EventKind.FAULT_INJECTED, "kill", at=KILLED_AT)
    files = {"lb1": [file("haproxy.cfg", HAPROXY), file("keepalived.conf", KEEPALIVED)]}
    return make_stage(world, balancers=world.balancers[:1], config_files=files, is_disposable=is_disposable)


@pytest.fixture
def mark_down(stage, clock):
    """Provide a function that lets time pass until a server goes DOWN, ``after`` seconds after the kill."""

    def mark(after, server="lb1/amqp/rmq1"):
        clock.at = KILLED_AT + after
        stage.timeline.add(EventKind.BACKEND, server, state="DOWN")

    return mark


def probe(*, fails_until):
    """Return the history of a client of which every other attempt goes to the dead broker."""
    attempts = []
    for after in range(2, 40, 4):
        if after < fails_until:
            attempts.append(Connect("prober", KILLED_AT + after, 3.0, ok=False))
        attempts.append(Connect("prober", KILLED_AT + after + 3.5, 0.0, ok=True))
    return History((), connects=tuple(attempts))


def test_servers_on_their_way_up_or_down_are_read():
    page = "# pxname,svname,status\nmq,a,UP\nmq,b,UP 1/3\nmq,c,DOWN 1/2\nmq,d,DOWN\nmq,e,MAINT (via mq/a)\n"

    assert parse_changing(page) == {"mq/b", "mq/c"}


@pytest.mark.parametrize(("changes_for", "expected"), [(0, 12), (14, 18)])
def test_fault_outlasts_the_checks_of_haproxy_and_keepalived(stage, clock, changes_for, expected):
    page = stage.balancers[0].page
    page.changing = lambda: frozenset(["amqp/rmq2"] if clock.now() < KILLED_AT + changes_for else [])

    assert reaction.await_reaction(stage, KILLED_AT)
    assert clock.now() - KILLED_AT == pytest.approx(expected, abs=0.5)


@pytest.mark.parametrize(("is_disposable", "expected"), [(True, 180), (False, 100)])
def test_reaction_that_cannot_be_read_is_not_finished(stage, clock, expected):
    stage.balancers[0].page.changing = MagicMock(side_effect=ToolFailed("no page"))

    assert not reaction.await_reaction(stage, KILLED_AT)
    assert clock.now() - KILLED_AT == pytest.approx(expected, abs=0.5)


def test_publishers_and_new_clients_are_judged_after_the_reaction(stage, clock, monkeypatch):
    load = MagicMock()
    load.is_served = lambda *_, **__: clock.now() < KILLED_AT + 5
    monkeypatch.setattr(round_load, "_count_connected", lambda _workload: round_load.CROWD if load.is_served() else 0)

    service = round_load._observe_service(stage, load, ["orders"])

    assert (service.has_confirms, service.crowd) == (False, 0)


@pytest.mark.parametrize(("measured", "expected"), [(10.1, 15), (14.9, 15), (17, 17), (1, 1), (math.inf, math.inf)])
def test_detection_is_judged_for_a_kill_just_after_a_check(stage, measured, expected):

    assert detection.find_slowest_detections(stage, {"lb1": {"amqp/rmq1"}}, {"lb1": measured}) == {"lb1": expected}


@pytest.mark.parametrize(("measured", "expected"), [(16.1, 21), (20.9, 21), (22, 22), (12, 12), (math.inf, math.inf)])
def test_detection_of_a_freeze_includes_the_timeout_of_each_check(stage, measured, expected):

    slowest = detection.find_slowest_detections(stage, {"lb1": {"amqp/rmq1"}}, {"lb1": measured}, is_frozen=True)

    assert slowest == {"lb1": expected}


def test_freeze_that_was_noticed_in_time_by_chance_fails(stage):
    check_down = health_checks.check_frozen_broker_is_down

    verdict = check_down(stage.cluster.nodes[0], {"lb1": 13.5}, {"lb1": 16.0}, {}, seconds(15), lambda *_, **__: None)

    assert (verdict.outcome, verdict.measured, verdict.is_worst_case) == (Outcome.BROKEN, 16, True)
    assert "for a freeze just after a health check; in this freeze: lb1: 13.5 s" in verdict.reason


@pytest.mark.parametrize("down_after", [10.1, 14.9])
def test_misrouted_connections_fail_one_check_whenever_the_kill_comes(stage, mark_down, down_after):
    mark_down(down_after)

    history = detection.omit_attempts_routed_to_victim(stage, probe(fails_until=down_after))
    misrouted = detection.find_misrouted(stage, probe(fails_until=down_after))
    (verdict,) = detection.check_misrouted(misrouted, {"lb1": 15}, seconds(15), lambda _symptom: None)

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 18)
    assert verdict.is_worst_case
    assert verdict.reason.startswith("the entry point can take up to 18.0 s")
    assert len([attempt for attempt in history.connects if not attempt.ok]) == 1


@pytest.mark.parametrize("down_after", [None, 2, 30])
def test_failures_that_the_timers_do_not_explain_stay_in_the_history(stage, mark_down, down_after):
    if down_after:
        mark_down(down_after)
    history = probe(fails_until=30)

    assert detection.omit_attempts_routed_to_victim(stage, history) == history


def list_ports_on_page(stage, **ports):
    address = stage.cluster.nodes[0].address
    servers = {f"{backend}/rmq1": ("UP", f"{address}:{port}") for backend, port in ports.items()}
    stage.stack.balancers = (replace(stage.balancers[0], page=PageWithAddresses(servers)),)


@pytest.mark.parametrize(
    ("ports", "expected"), [({"amqp": 5672, "tls": 5671, "web": 15672}, {"web/rmq1"}), ({"unknown": 7000}, set())]
)
def test_only_servers_that_cannot_carry_amqp_are_left_out(stage, ports, expected):
    stage.stack.config_files["rmq1"] = [file("rabbitmq.conf", "listeners.ssl.default = 5671\n")]
    list_ports_on_page(stage, **ports)

    servers = detection.list_non_amqp_servers(stage, stage.balancers[0], stage.cluster.nodes[0])

    assert servers == expected


def test_quick_check_of_the_management_port_hides_no_misrouted_connection(stage, mark_down):
    list_ports_on_page(stage, amqp=5672, web=15672)
    mark_down(1.5, "lb1/web/rmq1")
    mark_down(12)

    assert len(detection.find_misrouted(stage, probe(fails_until=12))) == 3


def test_slow_check_of_the_management_port_excuses_no_failed_connection(stage, mark_down):
    management = "listen web\n  bind *:15672\n  server rmq1 198.18.0.1:15672 check inter 20s fall 3\n"
    stage.stack.config_files["lb1"] = [file("haproxy.cfg", HAPROXY + management)]
    list_ports_on_page(stage, amqp=5672, web=15672)
    mark_down(30)
    history = probe(fails_until=30)

    assert detection.omit_attempts_routed_to_victim(stage, history) == history


@pytest.mark.parametrize(("tracked", "expected"), [("web/rmq1", 15), ("relay", 15), ("rmq1", 11)])
def test_server_that_tracks_another_is_judged_by_its_timers(stage, tracked, expected):
    text = (
        f"backend amqp\n  server rmq1 198.18.0.1:5672 track {tracked}\n  server relay 198.18.0.1:5671 track web/rmq1\n"
        "backend web\n  server rmq1 198.18.0.1:15672 check inter 5s fall 3\n"
    )
    stage.stack.config_files["lb1"] = [file("haproxy.cfg", text)]

    slowest = detection.find_slowest_detections(stage, {"lb1": {"amqp/rmq1"}}, {"lb1": 11})

    assert slowest == {"lb1": expected}


@pytest.mark.parametrize(("down_after", "agrees"), [(24, True), (math.inf, False)])
def test_statistics_page_is_compared_once_a_slow_check_has_reacted(stage, clock, monkeypatch, down_after, agrees):
    monkeypatch.setattr(snapshots, "_serves", lambda _node: False)
    stage.balancers[0].page.changing = lambda: frozenset(["web/rmq1"] if clock.now() < KILLED_AT + 24 else [])
    balancer = MagicMock(sees=lambda _node: {"DOWN"} if clock.now() >= KILLED_AT + down_after else {"UP", "DOWN"})

    assert snapshots._await_pages(stage, [balancer]).agrees() == agrees


def test_plugin_servers_are_found_on_usual_and_configured_ports(stage):
    stage.stack.config_files["rmq1"] = [file("rabbitmq.conf", "stomp.listeners.tcp.1 = 7000\n")]
    list_ports_on_page(stage, amqp=5672, web=15672, metrics=15692, mqtt=1883, stomp=7000)

    servers = detection.list_messaging_servers(stage, stage.balancers[0], stage.cluster.nodes[0])

    assert servers == {"mqtt/rmq1", "stomp/rmq1"}


@pytest.mark.parametrize(
    ("changes_for", "final_state", "down", "has_settled"),
    [(10, "DOWN", {"lb1/amqp/rmq1"}, True), (10, "UP", set(), True), (math.inf, "UP", set(), False)],
)
def test_survivor_on_its_way_down_is_awaited(stage, clock, changes_for, final_state, down, has_settled):
    def is_changing():
        return clock.now() < KILLED_AT + changes_for

    page = stage.balancers[0].page
    page.changing = lambda: frozenset(["amqp/rmq1"] if is_changing() else [])
    page.states = lambda: {"amqp/rmq1": "UP" if is_changing() else final_state, "amqp/victim": "DOWN"}

    survivors = reaction.watch_survivors(stage, {"lb1/amqp/rmq1"}, KILLED_AT)

    assert (survivors.down, survivors.has_settled) == (down, has_settled)


@pytest.mark.parametrize(("frozen_for", "expected"), [(0, 12), (13, 0)])
def test_freeze_is_prolonged_only_until_survivors_are_checked(stage, clock, frozen_for, expected):
    reaction.watch_survivors(stage, {"lb1/amqp/rmq1"}, KILLED_AT - frozen_for)

    assert clock.now() - KILLED_AT == pytest.approx(expected, abs=0.5)


@pytest.mark.parametrize(
    ("has_confirms", "crowd", "hosts"),
    [(True, 24, [None]), (True, 0, ["198.18.2.2"]), (False, 0, ["198.18.2.2"]), (False, 24, [])],
)
def test_backlog_bypasses_an_entry_point_that_refuses_clients(stage, has_confirms, crowd, hosts):
    load = MagicMock()
    service = round_load._Service(has_confirms=has_confirms, crowd=crowd, has_settled=True)

    filled = round_load._leave_backlog(stage, load, ["orders"], stage.cluster.nodes[0], service)

    assert [call.kwargs.get("host") for call in load.leave_backlog.call_args_list] == hosts
    assert bool(filled) == bool(hosts)


def test_unreplicated_queue_is_declared_at_a_surviving_broker(stage):
    workload = MagicMock()

    unreplicated_queues.try_declarations(stage, workload, "plain", stage.cluster.nodes[0])

    assert [call.kwargs["host"] for call in workload.declare.call_args_list] == ["198.18.2.2", "198.18.2.2"]
