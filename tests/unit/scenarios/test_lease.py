"""A lease on a fake stack requires steady state before and after, heals faults, and saves evidence."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable
from dataclasses import replace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import (
    FaultNotInjected,
    HarnessError,
    InvariantNotUpheld,
    NoAnswer,
    NotHealed,
    NoVerdict,
    StackNotUp,
    ToolFailed,
    add_further_error,
    get_further_errors,
    keep_unexplained_error,
)
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.faults import Fault
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.findings.problems import Symptom, blaming
from pytest_rmqha.plugin.runtest.error_record import to_error
from tests.support.doubles.fakes import FakeClient, FakeClock, FakeStack, World
from tests.support.leases import VHOST, open_lease


@pytest.fixture(autouse=True)
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    """A fake clock that covers sixty seconds in three sleeps."""
    fake_clock = FakeClock(stride=25)
    for module in ("stack.steady", "stack.cluster", "workload.workload", "workload.outstanding"):
        fake_clock.hold(monkeypatch, module)
    return fake_clock


@pytest.fixture
def world() -> World:
    return World()


@pytest.fixture
def client() -> FakeClient:
    return FakeClient()


@pytest.fixture
def stack(world: World, client: FakeClient) -> FakeStack:
    return FakeStack(world, client)


def make_cut(world: World, heal: Callable[[], object] | None = None) -> Fault:
    link = world.links.all[0]
    return Fault(
        "cut", link.close, heal or link.restore, lambda: not link.is_clear(), link.is_clear, seconds(1), seconds(1)
    )


# setup


def test_scenario_has_its_own_vhost_until_it_ends(world: World, stack: FakeStack) -> None:
    with open_lease(stack) as stage:
        assert stage.cluster.vhost == VHOST
        assert stack.cluster.vhost == "/"
        assert world.apis[0].wrote == [
            ("put vhost", VHOST),
            ("permissions", VHOST, "rmqha-admin"),
            ("permissions", VHOST, "rmqha-load"),
        ]

    assert world.apis[0].wrote[3:] == [("delete vhost", VHOST)]
    assert stack.dumps == [""], "offered to the policy, with no error"


def test_long_scenario_name_is_shortened_for_the_vhost(stack: FakeStack) -> None:
    with lease(stack, "é" * 5 + "x" * 200, lambda: Chaos(stack.timeline)) as stage:
        assert stage.cluster.vhost == "rmqha.-" + "x" * 59


def test_unsteady_stack_is_not_leased(world: World, stack: FakeStack) -> None:
    world.apis[2].seen["rabbit@host1"]["running"] = False

    with pytest.raises(StackNotUp, match=r"within 60 s before the test.*rmq3: sees"), open_lease(stack):
        pytest.fail("the scenario must not run")
    assert world.apis[0].wrote == []
    assert [event.kind for event in stack.timeline.events] == ["wait.begin", "wait.end"]


def test_the_scenario_is_on_the_timeline(stack: FakeStack) -> None:
    with open_lease(stack) as stage:
        stage.timeline.add("note", "here")

    kinds = [event.kind for event in stack.timeline.events]
    wait = ["wait.begin", "wait.end"]
    assert kinds == [*wait, "scenario.begin", "note", *wait, *wait, "scenario.end"]
    assert [event.kind for event in stage.events] == kinds[2:]


# teardown


def test_active_faults_are_healed_before_the_vhost_is_deleted(
    world: World, stack: FakeStack, client: FakeClient
) -> None:
    left_open = contextlib.ExitStack()
    with open_lease(stack) as stage:
        left_open.enter_context(stage.chaos.inject(make_cut(world)))
        assert world.links.problems()

    assert world.links.problems() == []
    assert client.verbs == ["reset"]
    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST)
    assert stage.chaos.active == ()
    left_open.close()


def test_stack_that_does_not_recover_fails_the_scenario(world: World, stack: FakeStack) -> None:
    with (
        pytest.raises(InvariantNotUpheld, match=r"within 60 s after the test.*: no balancer holds the VIP"),
        open_lease(stack),
    ):
        world.holders.clear()

    assert "; see" not in stack.dumps[-1] and "InvariantNotUpheld" in stack.dumps[-1]
    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST), "one red scenario must not redden the next"
    assert stack.timeline.last("scenario.end") is None


def test_stack_that_recovers_in_time_passes(world: World, stack: FakeStack, fake_clock: FakeClock) -> None:
    fake_clock.then = lambda: world.holders.append("lb2")

    with open_lease(stack):
        world.holders.clear()

    assert stack.dumps == [""]
    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST)


def test_failed_heal_is_a_harness_error_with_a_dump(world: World, stack: FakeStack) -> None:
    left_open = contextlib.ExitStack()
    with pytest.raises(NotHealed, match="cut"), open_lease(stack) as stage:
        left_open.enter_context(stage.chaos.inject(make_cut(world, heal=lambda: None)))

    assert "NotHealed" in stack.dumps[-1]
    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST)
    with pytest.raises(NotHealed):
        left_open.close()


def test_dead_load_client_is_a_harness_error_with_a_dump(stack: FakeStack, client: FakeClient) -> None:
    with pytest.raises(ToolFailed, match="gone"), open_lease(stack):
        client.fails["reset"] = ToolFailed("the load client is gone")

    assert "ToolFailed: the load client is gone" in stack.dumps[-1]


def test_load_client_is_not_reset_if_there_is_none(world: World) -> None:
    with open_lease(FakeStack(world)):
        pass

    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST)


def test_dead_watcher_is_a_harness_error_with_a_dump(world: World, stack: FakeStack) -> None:
    stack.blind = ("lb1", "vip")

    with pytest.raises(HarnessError, match="the watcher of lb1, vip stopped"), open_lease(stack):
        pass

    assert "the watcher of" in stack.dumps[-1]
    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST)


def test_failed_vhost_deletion_does_not_hide_the_result(world: World, stack: FakeStack) -> None:
    with pytest.raises(InvariantNotUpheld, match="healthy within 60 s after"), open_lease(stack):
        for api in world.apis:
            api.mute = True


# a scenario that fails


@pytest.mark.parametrize("error", [InvariantNotUpheld("lost"), ToolFailed("odd"), KeyboardInterrupt()])
def test_any_scenario_error_causes_a_dump_and_a_heal(world: World, stack: FakeStack, error: BaseException) -> None:
    left_open = contextlib.ExitStack()
    with pytest.raises(type(error)) as caught, open_lease(stack) as stage:
        left_open.enter_context(stage.chaos.inject(make_cut(world)))
        raise error

    assert caught.value is error
    (text,) = stack.dumps
    assert text.startswith("Traceback")
    assert type(error).__name__ in text
    assert world.links.problems() == []
    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST)
    left_open.close()


@pytest.mark.parametrize("interrupt", [KeyboardInterrupt("SIGTERM"), SystemExit(2)])
def test_interrupt_heals_faults_without_waiting_for_steady_state(
    world: World, stack: FakeStack, client: FakeClient, fake_clock: FakeClock, interrupt: BaseException
) -> None:
    left_open = contextlib.ExitStack()
    began = fake_clock.at
    with pytest.raises(type(interrupt)) as caught, open_lease(stack) as stage:
        left_open.enter_context(stage.chaos.inject(make_cut(world)))
        world.holders.clear()
        stack.blind = ("lb1",)
        raise interrupt

    assert fake_clock.at == began, "nobody waited for the VIP's holder"
    assert (caught.value, getattr(caught.value, "__notes__", [])) == (interrupt, [])
    assert len(stack.dumps) == 1
    assert world.links.problems() == []
    assert client.verbs == []
    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST), "the stack may be kept"
    assert stack.needs_rebuild, "nobody saw it whole"
    assert stack.timeline.last("scenario.end") is None
    left_open.close()


def test_interrupt_gets_a_note_about_an_unhealed_fault(world: World, stack: FakeStack) -> None:
    with pytest.raises(KeyboardInterrupt) as caught, open_lease(stack) as stage:
        contextlib.ExitStack().enter_context(stage.chaos.inject(make_cut(world, heal=lambda: None)))
        raise KeyboardInterrupt

    (note,) = caught.value.__notes__
    assert re.match(
        "The stack was also unhealthy afterwards: timed out after .* s waiting for recovery from the fault “cut”",
        note,
    )
    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST)


def test_failed_scenario_still_waits_for_steady_state(world: World, stack: FakeStack, fake_clock: FakeClock) -> None:
    fake_clock.then = lambda: world.holders.append("lb2")
    began = fake_clock.at

    with pytest.raises(InvariantNotUpheld, match="lost"), open_lease(stack):
        world.holders.clear()
        raise InvariantNotUpheld("lost")

    assert fake_clock.at > began
    assert not stack.needs_rebuild


def test_interrupt_ends_the_wait_for_steady_state(world: World, stack: FakeStack, fake_clock: FakeClock) -> None:
    def interrupted() -> None:
        raise KeyboardInterrupt

    fake_clock.then = interrupted
    with pytest.raises(KeyboardInterrupt), open_lease(stack):
        world.holders.clear()

    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST)
    assert stack.needs_rebuild


def test_the_dump_is_taken_before_anything_is_healed(
    world: World, stack: FakeStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    problems_at_dump: list[list[str]] = []
    monkeypatch.setattr(stack, "dump", lambda name, error: problems_at_dump.append(world.links.problems()))
    left_open = contextlib.ExitStack()

    with pytest.raises(InvariantNotUpheld), open_lease(stack) as stage:
        left_open.enter_context(stage.chaos.inject(make_cut(world)))
        raise InvariantNotUpheld("lost")

    assert problems_at_dump == [["the link from rmq1 to rmq2 is still cut or slowed"]]
    left_open.close()


def test_failed_dump_or_teardown_does_not_hide_the_error(world: World, stack: FakeStack) -> None:
    stack.dump_fails = True

    with pytest.raises(InvariantNotUpheld, match="lost") as caught, open_lease(stack):
        world.holders.clear()
        raise InvariantNotUpheld("lost")

    (note,) = caught.value.__notes__
    assert note.startswith("The stack was also unhealthy afterwards: the stack did not become healthy")
    assert world.apis[0].wrote[-1] == ("delete vhost", VHOST)


def test_a_dump_that_fails_hides_no_verdict(world: World, stack: FakeStack) -> None:
    stack.dump_fails = True

    with pytest.raises(InvariantNotUpheld, match="healthy within 60 s after"), open_lease(stack):
        world.holders.clear()


# the stage


def test_stage_reports_a_missing_vip_or_missing_links(stack: FakeStack) -> None:
    with open_lease(stack) as stage:
        assert (stage.vip, stage.links, stage.balancers) == (stack.vip, stack.links, stack.balancers)
        stack.vip, stack.links = None, None

        with pytest.raises(HarnessError, match=r"no VIP; mark the scenario with rmq_requires\('vip'\)"):
            _ = stage.vip
        with pytest.raises(
            HarnessError, match=r"no links between brokers; mark the scenario with rmq_requires\('links'\)"
        ):
            _ = stage.links


def test_workload_uses_the_entry_point_and_the_scenarios_vhost(stack: FakeStack, client: FakeClient) -> None:
    with open_lease(stack) as stage:
        through, past = stage.workload("q"), stage.workload("q", host="198.18.2.1", rate=5)

    assert (through.access.host, through.access.vhost, through.access.user) == ("198.18.2.100", VHOST, "rmqha-load")
    assert (past.access.host, past.rate) == ("198.18.2.1", 5)


def test_stage_history_is_that_of_the_last_finished_workload(stack: FakeStack) -> None:
    with open_lease(stack) as stage:
        first, second = stage.workload("q"), stage.workload("r")
        assert stage.history is None
        with first.running():
            pass
        assert stage.history is first.history
        with second.running():
            pass
        assert stage.history is second.history


def test_unreachable_queue_counts_as_one_pending_message(world: World, stack: FakeStack) -> None:
    with open_lease(stack) as stage:
        world.has_queue("q", vhost=VHOST, node="rabbit@host1", state="running", messages=4)
        world.has_queue("new", vhost=VHOST, node="rabbit@host1", state="running")
        workload = stage.workload("q", "new", "missing")
        world.has_queue("beside", vhost=VHOST, node="rabbit@host1", state="running", messages=2)
        assert workload.pending(()) == 6
        assert workload.pending(("q", "beside", "gone")) == 8
        for api in world.apis:
            api.mute = True
        assert workload.pending(()) == 3
        assert workload.pending(("beside",)) == 4
        for api in world.apis:
            api.mute = False


def test_mirrored_queue_gets_its_own_policy_and_is_synchronised(world: World, stack: FakeStack) -> None:
    with open_lease(stack) as stage:
        world.has_queue(
            "a.b",
            vhost=VHOST,
            node="rabbit@host1",
            state="running",
            slave_nodes=["rabbit@host2"],
            synchronised_slave_nodes=["rabbit@host2"],
        )
        assert stage.mirrored("a.b", ha_mode="exactly", ha_params=2) == "a.b"

    policy, queue = world.apis[0].wrote[3:5]
    assert policy[:4] == ("policy", VHOST, "for-a.b", r"^a\.b$")
    assert policy[4] == {
        "ha-mode": "exactly",
        "ha-params": 2,
        "ha-sync-mode": "automatic",
        "ha-promote-on-failure": "when-synced",
        "ha-promote-on-shutdown": "when-synced",
    }
    assert queue == ("queue", VHOST, "a.b", {}, None)


def test_a_quorum_queue_is_awaited_on_every_node(world: World, stack: FakeStack) -> None:
    names = world.names
    with open_lease(stack) as stage:
        world.has_queue("q", vhost=VHOST, type="quorum", state="running", leader=names[0], members=names, online=names)
        assert stage.quorum("q") == "q"

    assert world.apis[0].wrote[3] == ("queue", VHOST, "q", {"x-queue-type": "quorum"}, None)


def test_cluster_name_is_read_through_the_vip(world: World, stack: FakeStack) -> None:
    with open_lease(stack) as stage:
        assert stage.name_through_the_vip() == "rabbit@fake"


def test_the_entry_point_is_the_vip_or_else_the_proxies_or_else_the_brokers(world: World, stack: FakeStack) -> None:
    with open_lease(stack) as stage:
        assert stage.entry_addresses == (world.vip.address,)
        stack.vip = None
        assert stage.entry_addresses == tuple(proxy.address for proxy in world.balancers)
        stack.entry_proxies = ()
        assert stage.entry_addresses == tuple(node.address for node in world.nodes)


def test_proxy_is_distinguished_from_the_broker_on_its_host(world: World, stack: FakeStack) -> None:
    stack.front, stack.wire = world.nodes[0].address, FakeClient()
    with open_lease(stack) as stage:
        entry = stage.workload().access.host
        stage.workloads.clear()

    assert entry != stack.front and set(entry.split(",")) == {stack.front}


# log checks, and a stack that is left unsteady


def test_failure_mentions_a_known_broker_defect(world: World, stack: FakeStack) -> None:
    stack.logged["rmq2"] = ("broker", "Global hang workaround: global state on rabbit@rmq3 seems broken")

    with (
        pytest.raises(InvariantNotUpheld, match=r"^A defect of this RabbitMQ.*rmq2: .*3\.10\.9.*no balancer holds"),
        open_lease(stack),
    ):
        world.holders.clear()
    world.holders.append("lb1")
    with open_lease(stack):
        pass  # a known defect alone is not a failure


def test_broker_crash_fails_the_scenario_despite_recovery(stack: FakeStack) -> None:
    log_text = "start-broker: the broker ended with 1 by itself; it is started again in 10 s"
    stack.logged["rmq1"] = ("broker", log_text)

    with pytest.raises(InvariantNotUpheld, match=r"rmq1's log: start-broker"), open_lease(stack):
        pass
    assert not stack.needs_rebuild, "it is whole again: the next scenario can have it"

    allowed = (AllowedLog(re.compile("ended with 1"), "it is what the scenario is about"),)
    with lease(stack, "t", lambda: Chaos(stack.timeline), allowed) as stage:
        assert stage.lease.allowed_logs == allowed


def test_only_a_stack_left_unsteady_needs_a_rebuild(world: World, stack: FakeStack) -> None:
    with open_lease(stack):
        pass
    assert (stack.leases, stack.needs_rebuild) == (1, False)

    with contextlib.suppress(InvariantNotUpheld), open_lease(stack):
        world.holders.clear()
    assert (stack.leases, stack.needs_rebuild) == (2, True)


def test_vhost_deletion_is_retried(world: World, stack: FakeStack, monkeypatch: pytest.MonkeyPatch) -> None:
    fail_vhost_deletions(world, monkeypatch, times=1)

    with open_lease(stack):
        pass

    assert not stack.needs_rebuild


def test_undeletable_vhost_requires_a_rebuild(world: World, stack: FakeStack, monkeypatch: pytest.MonkeyPatch) -> None:
    fail_vhost_deletions(world, monkeypatch, times=3)

    with pytest.raises(ToolFailed, match="delete"), open_lease(stack):
        pass

    assert stack.needs_rebuild


def test_undeletable_vhost_requires_a_rebuild_after_a_failed_scenario(
    world: World, stack: FakeStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    fail_vhost_deletions(world, monkeypatch, times=3)

    with pytest.raises(ValueError, match="own"), open_lease(stack):
        raise ValueError("own")

    assert stack.needs_rebuild


def fail_vhost_deletions(world: World, monkeypatch: pytest.MonkeyPatch, times: int) -> None:
    """Make the first attempts to delete a vhost fail, on any node."""
    remaining_failures = [None] * times

    for api in world.apis:
        delete = api.delete_vhost

        def tries(vhost: str, delete: Callable[[str], None] = delete) -> None:
            if remaining_failures:
                remaining_failures.pop()
                raise ToolFailed("delete")
            delete(vhost)

        monkeypatch.setattr(api, "delete_vhost", tries)


def test_failed_recovery_names_the_suspect_lines(world: World, stack: FakeStack) -> None:
    stack.files = {
        Symptom.NO_HOLDER: Location("notify.sh", 6, "pkill haproxy", "stops it"),
        Symptom.DISK: Location("rabbitmq.conf", 30, "x"),
    }

    with pytest.raises(InvariantNotUpheld) as caught, open_lease(stack):
        world.holders.clear()

    assert str(caught.value).endswith(f"the VIP {world.vip.address}; see notify.sh:6: pkill haproxy (stops it)")


def test_stack_failure_outranks_harness_errors(world: World, stack: FakeStack) -> None:
    with pytest.raises(InvariantNotUpheld, match="healthy within 60 s after") as caught, open_lease(stack):
        world.holders.clear()
        raise KeyError("q")

    assert isinstance(caught.value.__cause__, KeyError)


@pytest.mark.parametrize(
    ("error", "is_kept"),
    [
        (KeyError("q"), True),
        (ToolFailed("the engine has gone"), True),
        (NoAnswer("rmq1 does not answer"), False),
        (NoVerdict("no message was confirmed"), False),
    ],
)
def test_stack_failure_keeps_an_error_that_it_cannot_explain(
    world: World, stack: FakeStack, error: Exception, is_kept: bool
) -> None:
    with pytest.raises(InvariantNotUpheld) as caught, open_lease(stack):
        world.holders.clear()
        raise error

    assert (error in get_further_errors(caught.value).values()) is is_kept


def test_dead_load_client_does_not_hide_unexpected_log_lines(stack: FakeStack, client: FakeClient) -> None:
    stack.logged["rmq1"] = ("broker", "start-broker: the broker ended with 1 by itself; it is started again in 10 s")

    with pytest.raises(InvariantNotUpheld, match="the broker ended with 1") as caught, open_lease(stack):
        client.fails["reset"] = ToolFailed("the load client is gone")

    assert stack.needs_rebuild
    assert caught.value.__notes__ == ["Also: the load client is gone"]


def test_scenario_that_ignores_a_failed_injection_is_undecided(world: World, stack: FakeStack) -> None:
    deaf = replace(make_cut(world), inject=lambda: None)

    with (
        pytest.raises(NoVerdict, match="a fault never took effect: cut"),
        open_lease(stack) as stage,
        contextlib.suppress(HarnessError),
        stage.chaos.inject(deaf),
    ):
        pytest.fail("the block must not run")

    assert not stack.needs_rebuild


def test_scenario_aborted_by_the_stack_names_the_suspects_for_recovery(
    stack: FakeStack,
) -> None:
    stack.files = {Symptom.HEALED: Location("rabbitmq.conf", 2, "cluster_partition_handling = ignore", "stays apart")}

    with (
        pytest.raises(InvariantNotUpheld, match=r"not back; see rabbitmq\.conf:2: cluster_partition_handling = ignore"),
        open_lease(stack),
        blaming([Symptom.HEALED]),
    ):
        raise InvariantNotUpheld("not back")


def test_recovery_that_timed_out_is_not_awaited_again(world: World, stack: FakeStack) -> None:
    fault = Fault(
        "a cut", world.holders.clear, lambda: None, lambda: not world.holders, lambda: False, undone=lambda: True
    )

    with (
        pytest.raises(InvariantNotUpheld, match="did not recover") as raised,
        open_lease(stack) as stage,
        stage.chaos.inject(fault),
    ):
        pass

    assert "the stack is not healthy after" in raised.value.__notes__[0]
    assert stack.needs_rebuild


@pytest.mark.parametrize(
    ("error", "takes_effect", "kept"),
    [
        (ToolFailed("the engine does not answer"), True, [ToolFailed]),
        (None, False, [FaultNotInjected]),
        (NoAnswer("the broker does not answer"), True, []),
    ],
)
def test_failed_recovery_keeps_an_error_that_it_does_not_explain(stack: FakeStack, error, takes_effect, kept) -> None:
    inject = Mock(return_value=None)
    fault = Fault(
        "a cut", inject, lambda: None, lambda: inject.called and takes_effect, lambda: False, undone=lambda: True
    )

    with (
        pytest.raises(InvariantNotUpheld, match="did not recover") as raised,
        open_lease(stack) as stage,
        stage.chaos.inject(fault),
    ):
        raise error

    assert [type(further) for further in get_further_errors(raised.value).values()] == kept


def test_failure_keeps_the_errors_that_were_attached_to_one_that_it_explains() -> None:
    failure = InvariantNotUpheld("the stack did not recover")
    explained = NoAnswer("the broker does not answer")
    not_healed = NotHealed("the engine does not answer")
    add_further_error(explained, "The fault was not healed either", not_healed)

    keep_unexplained_error(failure, explained)

    assert not_healed in get_further_errors(failure).values()


def test_audit_that_finds_a_failed_recovery_again_has_its_suspects(world: World, stack: FakeStack) -> None:
    autoheal = Location("rabbitmq.conf", 2, "cluster_partition_handling = autoheal", "stays apart")
    stack.files = {Symptom.HEALED: autoheal}
    fault = Fault(
        "a cut", world.holders.clear, lambda: None, lambda: not world.holders, lambda: False, undone=lambda: True
    )

    with (
        pytest.raises(InvariantNotUpheld, match="did not recover") as raised,
        open_lease(stack) as stage,
        blaming([Symptom.HEALED]),
        stage.chaos.inject(fault),
    ):
        pass

    recorded = to_error(raised.value)
    assert recorded.is_failed_recovery
    assert recorded.further_locations == ((autoheal,),)


@pytest.mark.parametrize(("kind", "is_judged"), [("classic", False), ("quorum", True)])
def test_a_scenario_about_quorum_queues_leaves_a_stopped_classic_queue_to_a_rebuild(world, stack, kind, is_judged):
    with pytest.raises(InvariantNotUpheld) if is_judged else contextlib.nullcontext(), open_lease(stack) as stage:
        stage.lease.judges_classic_queues = False
        world.has_queue("idle", type=kind, state="stopped")

    assert stack.needs_rebuild


def test_skipped_scenario_leaves_no_evidence(stack: FakeStack) -> None:
    with pytest.raises(pytest.skip.Exception), open_lease(stack):
        pytest.skip("requires a TLS port")

    assert stack.dumps == [""]


def test_guard_acts_before_and_after_the_wait_for_steady_state(stack: FakeStack) -> None:
    guard = Mock()
    guard.after_heal.side_effect = lambda: stack.timeline.add("guard", "after the heal")
    guard.after_scenario.side_effect = lambda: stack.timeline.add("guard", "after the scenario")

    with open_lease(stack):
        stack.guard = guard

    subjects = [event.subject for event in stack.timeline.events]
    assert subjects.index("after the heal") < subjects.index("steady state afterwards")
    assert subjects.index("steady state afterwards") < subjects.index("after the scenario")


@pytest.mark.parametrize(("repair_time", "time_left"), [(20, 40), (150, 15)])
def test_repairs_of_a_guard_count_against_the_time_for_steady_state(
    world: World, stack: FakeStack, monkeypatch: pytest.MonkeyPatch, repair_time: int, time_left: int
) -> None:
    clock = FakeClock()
    monkeypatch.setattr("pytest_rmqha.execution.leasing.now", clock.now)

    with pytest.raises(InvariantNotUpheld, match=f"within {time_left} s after the test"), open_lease(stack):
        stack.guard = Mock(after_heal=lambda: clock.sleep(repair_time))
        world.holders.clear()
