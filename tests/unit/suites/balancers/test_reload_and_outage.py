"""The probes and checks of a reload of HAProxy and of an outage of every proxy."""

from __future__ import annotations

import importlib
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.checkers.verdict import Outcome
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.faults.vip import haproxy_reloaded
from pytest_rmqha.workload.history import PROBER, Connect
from tests.mutation.scenarios import SUITES

PROBES = (Connect(PROBER, 1, 0.1, True), Connect(PROBER, 11, 0.1, True))


@pytest.fixture
def suite(monkeypatch):
    monkeypatch.syspath_prepend(str(SUITES))
    return importlib.import_module("test_7_reload_and_outage")


@pytest.mark.parametrize(("times", "outcome"), [((1,), Outcome.HELD), ((1, 12), Outcome.BROKEN)])
def test_a_client_must_not_connect_again_after_the_reload(suite, times, outcome):
    connects = (*PROBES, *(Connect("idle", at, 0.1, True) for at in times))

    assert suite.check_sessions(connects, 10).outcome is outcome


def test_a_reload_without_sessions_is_undecided(suite):
    with pytest.raises(NoVerdict, match="no client was connected"):
        suite.check_sessions(PROBES, 10)


def test_a_reload_is_in_effect_only_with_a_new_process():
    processes = "1 (init) S 0\n7 (haproxy) S 1\n9 (haproxy) S 7\n"
    balancer = Mock(**{"run.return_value": processes})
    fault = haproxy_reloaded(balancer)

    fault.inject()
    assert balancer.run.call_args.args[-2:] == ("sh", "7"), "only the master is signalled"
    assert not fault.in_effect()

    balancer.run.return_value = f"{processes}31 (haproxy) S 7\n"
    assert fault.in_effect()


def test_an_outage_that_clients_did_not_feel_is_undecided(suite, monkeypatch):
    stage = MagicMock(entry_proxies=(Mock(shares_host=False), Mock(shares_host=False)))
    stage.workload().shorten_heartbeats().count_confirms_within.return_value = 3
    monkeypatch.setattr(suite, "start_and_time_confirm", lambda *_: 1)
    for name in ("together", "await_healthy", "verify"):
        monkeypatch.setattr(suite, name, Mock())

    with pytest.raises(NoVerdict, match="bypass the proxies"):
        suite.test_clients_return_when_one_proxy_does_after_all_were_down(stage, Mock(of=lambda *_: 10), Mock())
