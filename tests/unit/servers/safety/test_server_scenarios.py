"""The checks of H1 to H3 fail when they should, and look-alikes stay in the run's virtual hosts."""

import math
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base import clock, dialling
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import FaultWithheld, InvariantNotUpheld, ToolFailed
from pytest_rmqha.faults.service import crashed, rebooted
from pytest_rmqha.model.findings.problems import Problem
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.protocols import UnitDescription
from pytest_rmqha.model.queues.plan import Inventory
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.scenarios.user_queues.look_alikes import declare_look_alikes
from pytest_rmqha.servers.probes import firewalls, recovery
from pytest_rmqha.servers.safety.own_objects import OWN_PATH
from pytest_rmqha.servers.server import Server
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable
from pytest_rmqha.stack.vip import Vip
from suites.servers.test_hosts import Permits

SOON = seconds(0.05)


@pytest.fixture
def stage():
    stage = MagicMock(timeline=Timeline(), balancers=[SimpleNamespace(service="edge1")], lossy_queues=())
    stage.chaos.stayed_down, stage.cluster.vhost = False, "rmqha.g4"
    stage.manager.list_programs.return_value = ("keepalived",)
    return stage


@pytest.mark.parametrize(
    ("state", "problems", "outcome", "reason"),
    [
        ("running", [], Outcome.HELD, "edge1 took"),
        ("dead", [], Outcome.BROKEN, "on edge1, keepalived.service is not started after its reboot"),
        ("failed", [], Outcome.BROKEN, "on edge1, keepalived.service is failed"),
        ("running", [Problem("mq1 is DOWN")], Outcome.BROKEN, "mq1 is DOWN"),
    ],
)
def test_host_must_serve_again_by_itself(stage, state, problems, outcome, reason):
    stage.manager.describe_unit.return_value = ("keepalived.service", state, 1)
    stage.stack.steady.problems.return_value = problems

    verdict = recovery.check_serves_again(
        stage, ("edge1",), SOON if problems else seconds(30), "its reboot", "enable it"
    )

    assert verdict.outcome is outcome and reason in verdict.reason
    assert not stage.manager.start_program.called and not stage.manager.start_stopped_units.called


def test_whole_stack_is_checked_only_once_the_broker_has_booted(stage):
    broker = Mock(service="mq1")
    broker.view.side_effect = [ToolFailed("connection refused"), {}]
    stage.cluster.nodes = (broker,)
    stage.manager.describe_unit.return_value = ("rabbitmq-server.service", "start", 1)
    stage.stack.steady.problems.return_value = [Problem("mq1 is DOWN")]

    booting = recovery.read_recovery(stage, [("mq1", "rabbitmq")])
    booted = recovery.read_recovery(stage, [("mq1", "rabbitmq")])

    assert booting.problems == [f"{broker} does not answer: connection refused"]
    assert booted.problems == ["mq1 is DOWN"]
    stage.stack.steady.problems.assert_called_once()


@pytest.mark.parametrize(
    ("answer", "outcome"), [("open", Outcome.HELD), ("silent", Outcome.BROKEN), ("refused", Outcome.BROKEN)]
)
def test_peers_must_reach_a_rebooted_broker(stage, answer, outcome):
    stage.cluster.nodes, stage.cluster.others.return_value = (
        [Mock(service="mq1", epmd_port=4369, distribution_port=25673)],
        [Mock(service="mq2")],
    )
    stage.manager.dial = lambda _source, _address, port: answer if port == 25673 else "open"

    [verdict] = firewalls.check_firewall(stage, ("mq1",))

    assert verdict.outcome is outcome
    assert ("to port 25673" in verdict.reason) == bool(verdict.fix) == (outcome is Outcome.BROKEN)


@pytest.mark.parametrize(
    ("holders", "outcome"), [(["edge2"], Outcome.HELD), (["edge1", "edge2"], Outcome.BROKEN), ([], Outcome.UNDECIDED)]
)
def test_rebooted_balancer_must_not_be_a_second_holder(stage, monkeypatch, holders, outcome):
    times = [clock.now()]
    monkeypatch.setattr(firewalls, "clock", SimpleNamespace(now=lambda: times[-1]))
    monkeypatch.setattr(firewalls, "watch_for", lambda duration, _: times.append(times[-1] + duration))
    for member in holders:
        stage.timeline.add("vip", "198.18.0.9", at=times[0] - 1, member=member, held=True)

    [verdict] = firewalls.check_firewall(stage, ("edge1",))

    assert verdict.outcome is outcome and verdict.reason.startswith("after the reboot of edge1")


@pytest.mark.parametrize("holders", [(), ("edge1",), ("edge1", "edge2"), ("edge2",)])
def test_successor_must_be_the_only_holder(stage, monkeypatch, holders):
    monkeypatch.setattr(Vip, "holders", lambda _vip: holders)
    stage.vip = Vip("198.18.0.9", ())
    successor, duration = recovery.await_successor(stage, "edge1", SOON)
    assert (successor, math.isfinite(duration)) == (("edge2", True) if holders == ("edge2",) else (None, False))


def test_unserved_clients_fail_and_stop_further_faults(stage):
    recovery.judge_recovery(stage, [recovery.check_clients_are_served(Mock(), "edge2")])
    stage.report_no_recovery.assert_not_called()

    stalled = Mock(await_progress=Mock(side_effect=InvariantNotUpheld("nothing was confirmed")))
    with pytest.raises(InvariantNotUpheld, match="edge2 holds the VIP, but nothing was confirmed"):
        recovery.judge_recovery(stage, [recovery.check_clients_are_served(stalled, "edge2")])
    stage.report_no_recovery.assert_called_once_with()
    stage.clean_up.callback.assert_called_once_with(stage.manager.start_stopped_units)


def test_crash_is_confirmed_only_by_another_process():
    manager = Mock(
        describe_unit=Mock(side_effect=[UnitDescription("unit", "running", process) for process in (7, 7, 8)])
    )
    fault = crashed(manager, "mq1", "rabbitmq", SOON)
    assert [fault.in_effect(), fault.in_effect()] == [False, True]


def test_reboot_ends_only_with_a_new_and_finished_boot():
    manager = Mock(read_boot=Mock(return_value=("old", True)))
    fault = rebooted(manager, ["mq1"], SOON)
    assert not fault.in_effect() and not fault.is_gone()
    manager.read_boot.side_effect = [ToolFailed("down"), ("new", False), ("new", True)]
    assert [fault.in_effect(), fault.is_gone(), fault.is_gone()] == [True, False, True]


def test_one_look_alike_is_declared_per_kind_and_never_federated(stage):
    api = stage.cluster.any_answering().api
    kinds = {"a": "quorum", "b": "quorum", "c": "classic"}
    queues = [
        Queue.from_api({"vhost": "/", "name": name, "type": kind, "durable": True}) for name, kind in kinds.items()
    ]
    policies = [
        {"vhost": "/", "name": "ha/all", "pattern": "", "definition": {"ha-mode": "all", "federation-upstream": "x"}},
        {"vhost": "/", "name": "upstream", "pattern": "", "definition": {"federation-upstream-set": "all"}},
    ]

    notes = [*declare_look_alikes(stage, Inventory(queues, policies=policies))]

    policy, definitions = (call.args for call in api.ask.call_args_list)
    assert policy[1:3] == ("policies/rmqha.g4.like.%2F/ha%2Fall", {"pattern": "", "definition": {"ha-mode": "all"}})
    assert OWN_PATH.fullmatch(policy[1]) and OWN_PATH.fullmatch(definitions[1])
    assert sorted(queue["arguments"]["x-queue-type"] for queue in definitions[2]["queues"]) == ["classic", "quorum"]
    assert sum("represented by a look-alike" in str(note) for note in notes) == 2


@pytest.mark.parametrize(("answer", "outcome"), [("open", Outcome.HELD), ("silent", Outcome.BROKEN)])
def test_clients_must_reach_a_rebooted_balancer_without_a_vip(stage, monkeypatch, answer, outcome):
    stage.balancers[0].address, stage.cluster.nodes, stage.stack.front = "198.18.0.2", [], "198.18.0.2,198.18.0.3"
    monkeypatch.setattr(dialling, "probe", lambda *_: answer)

    assert [verdict.outcome for verdict in firewalls.check_entry_point(stage, ("edge1",))] == [outcome]


def test_systemd_that_does_not_answer_makes_the_host_unreachable():
    survey = MagicMock()
    survey.name = "edge1"
    survey.ssh.must.return_value = "  0\n"

    with pytest.raises(Unreachable, match="systemd"):
        Server(survey, []).read_unit("haproxy")


def test_promise_is_left_out_after_its_other_hosts_were_tested(stage):
    stage.guard.explain_refusal = lambda fault: "it would also reach vrrp:database" if "edge" in fault else ""
    permits = Permits(stage)
    assert permits.allow("mq1 rebooted")
    permits.require_all()

    assert not permits.allow("edge1 rebooted")
    with pytest.raises(FaultWithheld, match=r"“edge1 rebooted”, because .*vrrp:database.*passed for “mq1 rebooted”"):
        permits.require_all()
