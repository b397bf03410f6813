"""A fault lasts until the timers in the balancers' files have run out, and no longer."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.faults import vip as vip_faults
from pytest_rmqha.probes.balancers import slow_timers
from pytest_rmqha.probes.power_cuts import power_cut
from pytest_rmqha.probes.queues import user_backlog
from pytest_rmqha.probes.vip import takeover
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.vip import Vip
from tests.support.doubles.fakes import FakeClock, World
from tests.support.rewritten import file
from tests.support.stages import make_stage

ADDRESS = "198.18.0.200"
NEVER = 1000.0
SLOW = "interval 5\nfall 3"
FAILED = "VRRP_Script(chk) failed (exited with status 1)"
SKIPPED = "Track script chk is already running, expect idle - skipping run"


@pytest.fixture
def clock(monkeypatch):
    fake_clock = FakeClock()
    fake_clock.install(monkeypatch)
    return fake_clock


def format_keepalived(priority, check, instance):
    return (
        f"vrrp_script chk {{\nscript /bin/true\n{check}\n}}\n"
        f"vrrp_instance vi {{\npriority {priority}\n{instance}\n"
        f"virtual_ipaddress {{\n{ADDRESS}\n}}\ntrack_script {{\nchk\n}}\n}}\n"
    )


def is_cut_short(stage):
    return any(event.data.get("cut_short") for event in stage.events)


@pytest.fixture
def fail_over(clock, monkeypatch):
    """Return a function that waits for a takeover. It returns the stage, the seconds waited, and whether it came."""

    def run(*, check="", instance="", log="", moves_after=NEVER, make_fault=vip_faults.haproxy_killed):
        world = World()
        holder, standby = world.balancers
        files = {
            holder.service: [file("keepalived.conf", format_keepalived(110, check, instance))],
            standby.service: [file("keepalived.conf", format_keepalived(100, check, instance))],
        }
        stage = make_stage(world, config_files=files)
        vip = stage.stack.vip = Vip(ADDRESS, (holder, standby))
        began = clock.now()
        monkeypatch.setattr(Vip, "holders", lambda _: (standby if clock.now() - began >= moves_after else holder,))
        monkeypatch.setattr(slow_timers, "read_recent_log", lambda _: log)
        active = []
        fault = replace(
            make_fault(holder, vip),
            inject=lambda: active.append(True),
            heal=active.clear,
            in_effect=lambda: bool(active),
            is_gone=lambda: not active,
        )
        with stage.chaos.inject(fault):
            successor = takeover.find_successor(stage, holder)
            return stage, clock.now() - began, successor == standby

    return run


@pytest.mark.parametrize(
    ("case", "moves_after"),
    [
        ({"check": SLOW, "instance": "advert_int 2"}, 15.5),
        ({"check": SLOW, "log": SKIPPED}, 30.0),
        ({"check": "weight -20", "instance": "preempt_delay 60", "log": FAILED}, 64.0),
        ({"instance": "advert_int 10", "make_fault": vip_faults.keepalived_stopped}, 35.0),
    ],
)
def test_late_takeover_is_measured(fail_over, case, moves_after):
    stage, waited, has_moved = fail_over(**case, moves_after=moves_after)

    assert has_moved
    assert waited == pytest.approx(moves_after, abs=0.3)
    assert not is_cut_short(stage)


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ({"check": "interval 2\nfall 2"}, 15),
        ({"check": SLOW, "instance": "advert_int 2"}, 24),
        ({"check": SLOW, "make_fault": vip_faults.keepalived_stopped}, 15),
        ({"check": "weight -20", "instance": "preempt_delay 60"}, 15),  # the check has not failed
        ({"check": "weight -5", "instance": "preempt_delay 60", "log": FAILED}, 15),
        ({"check": "weight -20", "instance": "nopreempt\npreempt_delay 60", "log": FAILED}, 15),
    ],
)
def test_wait_ends_once_no_timer_can_move_the_vip(fail_over, case, expected):
    stage, waited, has_moved = fail_over(**case)

    assert not has_moved
    assert waited == pytest.approx(expected, abs=0.3)
    assert not is_cut_short(stage)


def test_timers_beyond_the_bound_leave_a_lower_limit(fail_over):
    stage, waited, has_moved = fail_over(check="interval 60\nfall 3")

    assert not has_moved
    assert waited == pytest.approx(90, abs=0.3)
    assert is_cut_short(stage)


@pytest.fixture
def failed_broker(clock, monkeypatch):
    """Return a function that gives a stage and its servers, 15 s after the fault of a broker."""

    def prepare(*, is_failing):
        world = World()
        haproxy = file("haproxy.cfg", "backend mq\n  server n1 198.18.0.1:5672 check inter 5s fall 6\n")
        stage = make_stage(world, config_files={balancer.service: [haproxy] for balancer in world.balancers})
        monkeypatch.setattr(type(stage.stack.topology), "member", lambda *_: Mock(environment={}))
        monkeypatch.setattr(Balancer, "backends", lambda _: {"mq/n1": "UP"})
        monkeypatch.setattr(Balancer, "list_changing", lambda _: {"mq/n1"} if is_failing else set())
        stage.timeline.add(EventKind.FAULT_INJECTED, "killed", at=clock.now())
        clock.sleep(15)
        return stage, {world.balancers[0]: frozenset({"mq/n1"})}

    return prepare


@pytest.mark.parametrize(("is_failing", "waited"), [(True, 15), (False, 0)])
def test_only_a_failing_health_check_is_awaited(failed_broker, clock, is_failing, waited):
    stage, servers = failed_broker(is_failing=is_failing)
    began = clock.now()

    is_down = slow_timers.await_late_detection(stage, servers, lambda: clock.now() - began >= 15)

    assert is_down is is_failing
    assert clock.now() - began == pytest.approx(waited, abs=0.3)
    assert not is_cut_short(stage)


@pytest.mark.parametrize("is_failing", [True, False])
def test_short_fault_that_ends_while_a_check_is_failing_leaves_a_lower_limit(failed_broker, is_failing):
    stage, servers = failed_broker(is_failing=is_failing)

    slow_timers.note_pending_detection(stage, servers)

    assert is_cut_short(stage) is is_failing


@pytest.mark.parametrize(("members", "awaited"), [("ab", []), ("abc", ["live"]), ("bc", ["live"])])
def test_restart_does_not_wait_for_a_queue_without_a_majority(monkeypatch, members, awaited):
    await_confirms = Mock(return_value=True)
    monkeypatch.setattr(user_backlog, "await_further_confirms", await_confirms)
    victim = Mock()
    victim.name = "a"
    target = Mock(queue=Mock(type="quorum", replicas=Mock(members=frozenset(members))))
    load = Mock(targets=[target], name_client=lambda *_: "live")
    load.workload.status.return_value = {"streams": {"live": {"alive": True}}}
    backlog = user_backlog.UserBacklog(Mock(agreed_load=None), victim, "a restart")
    backlog._load = load

    backlog.await_further_messages(seconds(30))

    assert await_confirms.call_args.args[1] == awaited
    assert bool(backlog.traffic.notes) is not bool(awaited)


@pytest.mark.parametrize("has_confirmed", [True, False])
def test_power_cut_that_ends_without_confirms_leaves_a_lower_limit(monkeypatch, has_confirmed):
    monkeypatch.setattr(power_cut, "_await_confirms", lambda *_: has_confirmed)
    stage = make_stage()
    stage.timeline.add(EventKind.FAULT_INJECTED, "power cut")

    power_cut._await_new_leaders(stage, Mock(), {}, ())

    assert is_cut_short(stage) is not has_confirmed
