"""The probes and checks of a reload of HAProxy and of an outage of every proxy."""

from __future__ import annotations

from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.faults.vip import haproxy_reloaded, list_haproxy_workers
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.probes.balancers.reloads import Sessions, choose_watch, follow_sessions
from pytest_rmqha.workload.history import PROBER, Connect
from pytest_rmqha.workload.workload import Workload
from suites.balancers import test_reload_and_outage as reload_tests
from suites.balancers.reload import Reload
from tests.support.doubles.fakes import format_process
from tests.support.stages import make_stage, stub

HARD_STOP = Location("haproxy.cfg", 5, "hard-stop-after 1h", why="sessions are cut", fix="Remove it.")
PROBES = (Connect(PROBER, 1, 0.1, True), Connect(PROBER, 11, 0.1, True))


def build_reload(*, ended=(), cutting_lines=()):
    return Reload(
        history=Mock(),
        watched=5,
        sessions=Sessions(established=frozenset({"idle"}), ended=frozenset(ended)),
        holders=("lb1", "lb1"),
        vip_moves=0,
        cutting_lines=cutting_lines,
    )


@pytest.mark.parametrize(("times", "ended"), [((1,), set()), ((1, 12), {"idle"}), ((1, 16), set())])
def test_session_has_ended_if_its_client_connects_while_the_reload_is_watched(times, ended):
    connects = (*PROBES, *(Connect("idle", at, 0.1, True) for at in times))

    assert follow_sessions(connects, reloaded_at=10, watched_until=15).ended == ended


def test_a_reload_without_sessions_is_undecided():
    with pytest.raises(NoVerdict, match="no client was connected"):
        follow_sessions(PROBES, reloaded_at=10, watched_until=15)


def test_ended_session_fails_the_nightly_promise_at_the_line_that_cuts_it():
    diagnosis = Diagnosis((HARD_STOP,))

    kept = reload_tests.check_sessions(build_reload(), lambda _: diagnosis)
    cut = reload_tests.check_sessions(build_reload(ended=["idle"]), lambda _: diagnosis)

    assert kept.outcome is Outcome.HELD
    assert cut.outcome is Outcome.BROKEN
    assert cut.locations == (HARD_STOP,)


def test_line_that_cuts_sessions_is_a_known_risk_even_if_no_cut_was_seen():
    (risk,) = build_reload(cutting_lines=(HARD_STOP,)).list_risks()

    assert (risk.kind, risk.names) == ("known_risk", ("hard-stop-after 1h (haproxy.cfg:5)",))


def test_cut_without_such_a_line_is_a_known_risk_too():
    assert build_reload().list_risks() == []
    assert len(build_reload(ended=["idle"]).list_risks()) == 1


@pytest.mark.parametrize(("hard_stops", "watched"), [([], 5), ([1], 5), ([5], 7), ([15], 17), ([3600], 5)])
def test_watch_includes_a_hard_stop_that_comes_soon(hard_stops, watched):
    assert choose_watch(hard_stops) == watched


MASTER = format_process(7, "haproxy")
WORKER = format_process(9, "haproxy", parent=7)


def make_balancer(processes):
    balancer = Mock(**{"service_control.exec_often.return_value": Mock(code=0, out=processes)})
    balancer.is_idle.return_value = False
    return balancer


@pytest.mark.parametrize(("processes", "workers"), [(MASTER + WORKER, ["9"]), (MASTER, [])], ids=["master", "alone"])
def test_haproxy_has_workers_only_below_a_master(processes, workers):
    assert list_haproxy_workers(make_balancer(processes)) == workers


def test_a_reload_is_in_effect_only_with_a_new_process():
    balancer = make_balancer(format_process(1, "init", parent=0) + MASTER + WORKER)
    fault = haproxy_reloaded(balancer)

    fault.inject()
    assert balancer.signal_processes.call_args.args == (["7"], "USR2"), "only the master is signalled"
    assert not fault.in_effect()

    balancer.service_control.exec_often.return_value.out += format_process(31, "haproxy", parent=7)
    assert fault.in_effect()


def test_outage_that_did_not_affect_clients_is_undecided(monkeypatch):
    stage = make_stage()
    workload = MagicMock(spec=Workload)
    workload.shorten_heartbeats().count_confirms_within.return_value = 3
    stub(stage, "workload", return_value=workload)
    stub(stage, "quorum")
    stub(stage, "verify_safety")
    stub(stage.chaos, "inject")
    monkeypatch.setattr(reload_tests, "start_and_time_confirm", lambda *_: 1)
    for name in ("together", "await_healthy"):
        monkeypatch.setattr(reload_tests, name, Mock())

    with pytest.raises(NoVerdict, match="bypass the proxies"):
        reload_tests.test_clients_return_when_one_proxy_does_after_all_were_down(stage, Mock())
