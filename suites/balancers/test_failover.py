"""keepalived and the VIP: it fails over once, to one holder.

The *holder* is the balancer that has the VIP. The *master* has the higher VRRP priority, and *preempts* if it takes
the VIP back on its return.
"""

import dataclasses
import math
import re
from collections.abc import Sequence

import pytest

from pytest_rmqha.probes.balancers.haproxy_restarts import RestartWatch
from pytest_rmqha.probes.vip.failover_checks import (
    build_diagnoser,
    check_holders,
    check_vip_had_one_holder,
    check_vip_moved_in_time,
    check_vip_moved_once,
    verify_clients_recovered,
)
from pytest_rmqha.probes.vip.takeover import await_takeover, await_vip_to_settle, find_successor
from pytest_rmqha.probes.vip.vip_load import build_vip_workload, watch_holders_during_outage
from pytest_rmqha.probes.vip.vip_moves import (
    count_interruptions,
    list_risks_of_taking_vip_back,
    measure_failover,
    takeover_time,
)
from pytest_rmqha.probes.vip.worst_moment import inject_after_sign_of_life
from pytest_rmqha.probes.waits import await_stable
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    NOT_TESTED,
    VIP_TRANSITION,
    Balancer,
    Diagnoser,
    EventKind,
    History,
    InvariantNotUpheld,
    Note,
    Oracle,
    Severity,
    Stage,
    Symptom,
    ToolFailed,
    UnsupportedSetting,
    Verdict,
    Workload,
    balancer_host_killed,
    blame,
    build_checkers,
    build_connection_checker,
    check,
    check_time,
    clock,
    find_last_event,
    format_count,
    format_names,
    haproxy_frozen,
    haproxy_killed,
    judge,
    keepalived_stopped,
    one_holder_outside_transitions,
    require,
    scenario,
    seconds,
    verify,
)

from .split_brain import TwoHolders, drop_vrrp_packets, kill_keepalived

pytestmark = pytest.mark.rmq_requires("quorum")

PREEMPT_DELAY = 10.0  # compose/variants/preempt-delay
EXPECTED_OUTAGE = 12.0  # seconds; longer than any outage that a balancer promise allows


SPLIT_BRAIN = (Symptom.ONE_HOLDER,)
ENTRY_REMOVED = "the run had to remove their stale ARP entry, and your clients would wait until theirs expires"

CONFIGURATION = "/etc/keepalived/keepalived.conf"
PRIORITY = re.compile(r"^\s*priority\s+(\d+)", re.MULTILINE)  # "    priority 101"
STABLE_FOR = 6.0  # seconds; preemption was measured at 3.4 s after BACKUP (3 × advert_int plus skew time)


@scenario(
    "V1",
    title="the VIP fails over when keepalived is stopped",
    situation="keepalived stopped on the VIP holder",
    traits=["drops_vip"],
    requires=["vip", "two_balancers"],
    on_servers=True,
    seconds=14,
    faults=[keepalived_stopped],
    under_load=True,
)
def test_stopping_keepalived_moves_the_vip_within_a_second(rmq_stage, rmq_note):
    """keepalived gets SIGTERM on the VIP's holder, so it hands the VIP over. The VIP must move once, in time."""
    workload = build_vip_workload(rmq_stage)  # publishers and consumers that connect through the VIP
    old_holder = rmq_stage.vip.holder()

    with workload.running():
        with rmq_stage.chaos.inject(keepalived_stopped(old_holder, rmq_stage.vip)):
            await_takeover(rmq_stage, workload, old_holder)
        await_vip_to_settle(rmq_stage)  # keepalived runs again, and may be configured to take the VIP back
        workload.await_progress(within=seconds(15))

    rmq_note(*list_risks_of_taking_vip_back(rmq_stage, old_holder))
    failover = measure_failover(rmq_stage, old_holder)
    judge(
        check_vip_moved_once(rmq_stage, failover),
        check_vip_moved_in_time(rmq_stage, failover),
        check_vip_had_one_holder(rmq_stage, failover),
    )
    verify_clients_recovered(rmq_stage, workload.history, failover)


@scenario(
    "V2",
    title="the VIP fails over exactly once when its host is killed",
    situation="VIP holder's host killed",
    traits=["dead_balancer", "drops_vip"],
    requires=["vip", "two_balancers"],
    seconds=8,
    faults=[balancer_host_killed],
    under_load=True,
)
def test_killing_the_holders_host_moves_the_vip_once(rmq_stage):
    """The host that holds the VIP dies under load, and boots again. The VIP must move to its peer once, in time."""
    workload = build_vip_workload(rmq_stage)  # publishers and consumers that connect through the VIP
    old_holder = rmq_stage.vip.holder()

    with workload.running():
        kill = balancer_host_killed(old_holder, rmq_stage.vip)
        # This is chaos.inject, timed so that the peer has just heard from the host, and takes longest to miss it.
        with inject_after_sign_of_life(rmq_stage, kill, old_holder, rmq_stage.vip):
            await_takeover(rmq_stage, workload, old_holder)
        await_vip_to_settle(rmq_stage)  # if the host is configured to take the VIP back, scenario G8 judges that move
        workload.await_progress(within=seconds(15))

    failover = measure_failover(rmq_stage, old_holder)
    judge(
        check_vip_moved_once(rmq_stage, failover),
        check_vip_moved_in_time(rmq_stage, failover),
        check_vip_had_one_holder(rmq_stage, failover),
    )
    verify_clients_recovered(rmq_stage, workload.history, failover)


@scenario(
    "V4",
    title="the VIP fails over when HAProxy is killed",
    situation="HAProxy killed on the VIP holder",
    traits=["failed_haproxy", "drops_vip"],
    requires=["vip", "two_balancers"],
    on_servers=True,
    seconds=6,
    faults=[haproxy_killed],
    under_load=True,
)
def test_killing_haproxy_on_the_holder_moves_the_vip(rmq_stage, rmq_note):
    """Only HAProxy gets SIGKILL, so keepalived's check must notice. The VIP must move once, and clients must resume."""
    workload = build_vip_workload(rmq_stage)
    old_holder = rmq_stage.vip.holder()
    haproxy = RestartWatch(rmq_stage, old_holder)

    with workload.running():
        kill = haproxy.watch(haproxy_killed(old_holder, rmq_stage.vip))
        with inject_after_sign_of_life(rmq_stage, kill, old_holder, rmq_stage.vip):
            await_takeover(rmq_stage, workload, old_holder)
        await_vip_to_settle(rmq_stage)
        workload.await_progress(within=seconds(15))

    if haproxy.was_restarted and rmq_stage.count_vip_moves() == 0:
        text = "the VIP's move after a kill of HAProxy, which something on the host started again first"
        rmq_note(Note(NOT_TESTED, text, (str(old_holder),)))
        judge(check_holders(rmq_stage, measure_failover(rmq_stage, old_holder)))
        verify_clients_recovered(rmq_stage, workload.history, failover=None)
        return

    rmq_note(*list_risks_of_taking_vip_back(rmq_stage, old_holder))
    failover = measure_failover(rmq_stage, old_holder)
    judge(
        check_vip_moved_once(rmq_stage, failover),
        check_vip_moved_in_time(rmq_stage, failover),
        check_vip_had_one_holder(rmq_stage, failover),
    )
    verify_clients_recovered(rmq_stage, workload.history, failover)


@scenario(
    "V6",
    kind="demonstration",
    title="both balancers hold the VIP while VRRP is blocked, and only one afterwards",
    situation="VRRP blocked between the balancers",
    traits=["drops_vip"],
    requires=["vip", "two_balancers", "vip_amqp"],
    observes=[drop_vrrp_packets],
)
def test_both_balancers_hold_the_vip_while_vrrp_is_dropped(rmq_observe):
    """A packet filter on the holder drops VRRP both ways. Clients must lose nothing and be served in time."""
    split = rmq_observe(drop_vrrp_packets)

    reason = f"holders of the VIP while VRRP was dropped: {format_names(split.during)}; expected 2"
    judge(check("two_holders_are_seen", len(split.during) == 2, reason, timed=True))
    rmq_observe.verify_service(split.history, situation=BROKER_KILL, symptoms=SPLIT_BRAIN)


@scenario(
    "V6", kind="promise", requires=["vip", "two_balancers", "vip_amqp"], on_servers=True, observes=[drop_vrrp_packets]
)
def test_vip_returns_to_one_holder_after_vrrp_is_restored(rmq_observe):
    """A packet filter on the holder drops VRRP both ways until both balancers hold the VIP, and is then removed.
    The client's ARP cache must point to the one remaining holder, and publishers must resume in time."""
    split = rmq_observe(drop_vrrp_packets)

    judge_split_brain_recovery(rmq_observe, split)


def judge_split_brain_recovery(oracle: Oracle, split: TwoHolders) -> None:
    """Judge the recovery from a split brain, whatever caused it. A recovery begins when the fault is healed."""
    require(len(split.during) == 2, f"the VIP was never on two hosts at once (holders: {format_names(split.during)})")

    one_holder = [
        one_holder_outside_transitions(split.events, VIP_TRANSITION, window=window) for window in split.recoveries
    ]
    holders = format_names(split.after)
    diagnosis = oracle.diagnose(Symptom.ONE_HOLDER)
    reason = f"VIP holders: {holders}; expected exactly 1"
    verdicts = [
        *(blame(verdict, diagnosis) for verdict in one_holder),
        check(
            "one_holder_is_left", len(split.after) == 1, reason, diagnosis, timed=True, severity=Severity.INCONSISTENCY
        ),
        *check_arp_cache(split, oracle.diagnose),
    ]

    resumed = check_time(
        "clients_are_served_again",
        split.served_again_after,
        oracle.budget.of(BALANCER_FAILOVER, "recovery"),
        subject="publishers",
        action="resume after the split in which both balancers held the VIP",
        diagnosis=diagnosis,
        detail=ENTRY_REMOVED if split.was_entry_removed else "",
        history=split.history,
    )
    judge(*verdicts, resumed)
    oracle.verify_service(split.history, situation=BROKER_KILL, symptoms=SPLIT_BRAIN, every_connection=True)


def check_arp_cache(split: TwoHolders, diagnose: Diagnoser) -> list[Verdict]:
    """Check that the client's ARP cache points to the remaining holder, which is to blame if it does not."""
    knows_holder = split.neighbour_is_holder
    if knows_holder is None:  # the client is not on the VIP's network
        return []

    diagnosis = diagnose(Symptom.ONE_HOLDER, host=None if knows_holder else split.after)
    # The other balancer was not tried in this role, so a mere difference from its files is the last resort.
    if diagnosis and (by_rule := tuple(location for location in diagnosis.locations if location.rule)):
        diagnosis = dataclasses.replace(diagnosis, locations=by_rule)

    points = "points" if knows_holder else "does not point"
    reason = f"the client's ARP cache {points} to the VIP's holder ({format_names(split.after)})"
    return [check("clients_know_the_holder", knows_holder, reason, diagnosis, timed=True)]


@scenario(
    "V3",
    kind="demonstration",
    title="killing keepalived leaves the VIP on two hosts until keepalived restarts",
    situation="keepalived killed on the VIP holder",
    traits=["drops_vip"],
    profile="nightly",
    requires=["vip", "two_balancers", "vip_amqp"],
    observes=[kill_keepalived],
)
def test_keepalived_killed_alone_leaves_the_vip_on_two_hosts(rmq_observe):
    """keepalived gets SIGKILL on the holder, so it cannot remove the VIP from its interface at the failover."""
    split = rmq_observe(kill_keepalived)

    reason = (
        f"holders of the VIP after keepalived was killed: {format_names(split.during)}; "
        f"expected {split.before} and its peer"
    )
    judge(check("two_holders_are_seen", len(split.during) == 2 and split.before in split.during, reason, timed=True))
    rmq_observe.verify_service(split.history, situation=BROKER_KILL, symptoms=SPLIT_BRAIN)


@scenario(
    "V3", kind="promise", profile="nightly", requires=["vip", "two_balancers", "vip_amqp"], observes=[kill_keepalived]
)
def test_vip_returns_to_one_holder_after_keepalived_restarts(rmq_observe):
    """keepalived gets SIGKILL on the holder, which leaves the VIP on both balancers, and is then started again.
    The client's ARP cache must point to the one remaining holder, and publishers must resume in time."""
    split = rmq_observe(kill_keepalived)

    judge_split_brain_recovery(rmq_observe, split)


@scenario(
    "V5",
    kind="promise",
    title="the VIP leaves a frozen HAProxy, provided that the check requires a response",
    situation="HAProxy frozen on the VIP holder",
    traits=["drops_vip"],
    profile="nightly",
    requires=["vip", "two_balancers"],
    on_servers=True,
    seconds=18,
    faults=[haproxy_frozen],
)
def test_freezing_haproxy_on_the_holder_moves_the_vip(rmq_stage, rmq_note):
    """After SIGSTOP the process still exists, so keepalived's check notices only if it asks HAProxy for an answer."""
    old_holder = rmq_stage.vip.holder()
    workload = build_vip_workload(rmq_stage)

    with workload.running():
        freeze = haproxy_frozen(old_holder, rmq_stage.vip)
        with inject_after_sign_of_life(rmq_stage, freeze, old_holder, rmq_stage.vip):
            if find_successor(rmq_stage, old_holder):
                workload.await_progress(within=seconds(15))
        await_vip_to_settle(rmq_stage)
        workload.await_progress(within=seconds(15))

    rmq_note(*list_risks_of_taking_vip_back(rmq_stage, old_holder))
    failover = measure_failover(rmq_stage, old_holder)
    judge(
        check_vip_moved_once(rmq_stage, failover),
        check_vip_moved_in_time(rmq_stage, failover),
        check_vip_had_one_holder(rmq_stage, failover),
    )
    verify_clients_recovered(rmq_stage, workload.history, failover)


@scenario(
    "V5",
    kind="demonstration",
    profile="nightly",
    variant="killall-check",
    requires=["vip", "two_balancers"],
    seconds=53,
    faults=[haproxy_frozen],
)
def test_frozen_haproxy_keeps_the_vip_under_a_killall_check(rmq_stage):
    """``killall -0`` only checks that a process exists, so the VIP stays on a balancer that serves no client."""
    holder = rmq_stage.vip.holder()
    workload = build_vip_workload(rmq_stage)

    with workload.running():
        with rmq_stage.chaos.inject(haproxy_frozen(holder, rmq_stage.vip)):
            holders = watch_holders_during_outage(rmq_stage, workload, EXPECTED_OUTAGE)
            process_exists = holder.try_run("killall", "-0", "haproxy").code == 0
        workload.await_progress(within=seconds(30))

    require(process_exists, "the HAProxy process had exited instead of being frozen")

    holder_reason = f"the VIP must stay on {holder}; holders: {format_names(holders)}"
    judge(check("the_vip_stays", holders == {str(holder)}, holder_reason))

    longest = max((gap.seconds for gap in workload.history.gaps if gap.kind == "publish"), default=0.0)
    reason = f"a publisher waited {longest:.1f} s for a confirm (expected at least {EXPECTED_OUTAGE:g} s)"
    judge(check("an_outage_is_seen", longest >= EXPECTED_OUTAGE, reason))
    rmq_stage.verify_safety(workload.history)


@scenario(
    "V8",
    title="a returning balancer interrupts clients again only if it preempts",
    situation="failed balancer returning",
    traits=["drops_vip"],
    profile="nightly",
    requires=["vip", "two_balancers", "reference"],
    seconds=14,
    faults=[keepalived_stopped, balancer_host_killed],
)
def test_restarted_master_leaves_the_vip_alone_under_nopreempt(rmq_stage):
    """The host of the balancer with the higher VRRP priority is killed while it holds the VIP, and is booted again."""
    master = find_master(rmq_stage.balancers)
    move_vip_to(rmq_stage, master)
    workload = build_vip_workload(rmq_stage)

    window = kill_and_restart(rmq_stage, workload, master, expects_preemption=False)

    moves = count_interruptions(rmq_stage, window)
    took_vip_back = rmq_stage.vip.holder() == master or math.isfinite(measure_preemption(rmq_stage, master))
    require_preemption_settings(master, {"nopreempt"})

    outcome = "took" if took_vip_back else "did not take"
    preemption_reason = f"{master} {outcome} the VIP back; under nopreempt it must not"
    reason = f"{format_count(moves, 'interruption')}; expected only the failover"
    judge(
        check("the_master_does_not_preempt", not took_vip_back, preemption_reason, timed=True),
        check("the_vip_moves_once", moves == 1, reason, timed=True, severity=Severity.OUTAGE),
    )
    judge_return(rmq_stage, workload.history, window)


@scenario(
    "V8",
    kind="demonstration",
    profile="nightly",
    requires=["vip", "two_balancers"],
    seconds=60,
    variant_seconds={"preempt-delay": 73},
    faults=[keepalived_stopped, balancer_host_killed],
)
@pytest.mark.parametrize(
    "is_delayed",
    [
        pytest.param(False, id="at_once", marks=pytest.mark.rmq_variant("preempt")),
        pytest.param(True, id="delayed", marks=pytest.mark.rmq_variant("preempt-delay")),
    ],
)
def test_restarted_master_preempts_and_interrupts_clients_again(rmq_stage, is_delayed):
    """Without ``nopreempt``, one failure moves the VIP twice. ``preempt_delay`` only postpones the second move."""
    master = find_master(rmq_stage.balancers)
    move_vip_to(rmq_stage, master)
    workload = build_vip_workload(rmq_stage)

    window = kill_and_restart(rmq_stage, workload, master, expects_preemption=True)

    moves = count_interruptions(rmq_stage, window)
    holder = rmq_stage.vip.holder()
    took = measure_preemption(rmq_stage, master)
    expected_settings = {f"preempt_delay {PREEMPT_DELAY:g}"} if is_delayed else set()
    require_preemption_settings(master, expected_settings)
    judge(check("the_master_preempts", holder == master, f"{master} must take the VIP back; {holder} holds it"))

    reason = f"{format_count(moves, 'interruption')}; expected 2: the failover and the return"
    judge(check("a_second_interruption_is_seen", moves == 2, reason))
    require(math.isfinite(took), f"the timeline does not show when {master} took the VIP back")

    judge(check_preemption_time(took, is_delayed=is_delayed))
    judge_return(rmq_stage, workload.history, window)


def check_preemption_time(took: float, *, is_delayed: bool) -> Verdict:
    """Check that the master waited before it took the VIP back if, and only if, it has a ``preempt_delay``."""
    bound = "at least" if is_delayed else "under"
    reason = f"preemption took {took:.1f} s; expected {bound} {PREEMPT_DELAY:g} s"
    has_waited = took >= PREEMPT_DELAY
    return check("preemption_follows_preempt_delay", has_waited == is_delayed, reason)


def find_master(balancers: Sequence[Balancer]) -> Balancer:
    """Return the balancer with the higher VRRP priority."""
    priorities = {}
    for balancer in balancers:
        match = PRIORITY.search(balancer.run("cat", CONFIGURATION))
        if match:
            priorities[balancer] = int(match[1])
    if len(set(priorities.values())) < 2:
        raise UnsupportedSetting(
            "the balancers do not have different priorities; set 'priority' in each keepalived.conf"
        )
    return max(priorities, key=lambda balancer: priorities[balancer])


def move_vip_to(stage: Stage, master: Balancer) -> None:
    """Move the VIP to ``master`` by restarting the other keepalived. Under ``nopreempt`` either may hold it."""
    holder = stage.vip.holder()
    if holder != master:
        with stage.chaos.inject(keepalived_stopped(holder, stage.vip)):
            stage.vip.await_holder(master, within=seconds(15))


def kill_and_restart(
    stage: Stage, workload: Workload, master: Balancer, *, expects_preemption: bool
) -> tuple[float, float]:
    """Restart the master once its peer serves the load, and wait for the VIP to settle. Return the start and end."""
    began = clock.now()
    with workload.running():
        with stage.chaos.inject(balancer_host_killed(master, stage.vip)):
            successor = stage.vip.await_successor(master, within=seconds(15))
            workload.await_progress(within=seconds(15))
        if expects_preemption:
            with stage.timeline.waiting(f"the VIP to return to {master}"):
                stage.vip.await_holder(master, within=seconds(40))
        else:
            await_vip_stays_on(stage, successor)
        workload.await_progress(within=seconds(15))
    return began, clock.now()


def await_vip_stays_on(stage: Stage, holder: Balancer) -> None:
    """Wait until the balancer has been the only holder for longer than its peer would need to preempt."""
    with stage.timeline.waiting(f"the VIP to stay on {holder}"):
        await_stable(
            stage.vip.holders,
            STABLE_FOR,
            lambda holders: holders == (holder,),
            what=f"{holder} to be the only VIP holder for {STABLE_FOR:g} s",
            within=seconds(30),
            every=0.3,
            ignore=(ToolFailed,),
            error=InvariantNotUpheld,
        )


def measure_preemption(stage: Stage, master: Balancer) -> float:
    """Return the seconds from the master's boot until it held the VIP again, or infinity."""
    booted = find_last_event(stage.events, EventKind.FAULT_HEALED).at
    return takeover_time(stage, master, booted) - booted


def require_preemption_settings(master: Balancer, expected: set[str]) -> None:
    lines = (line.strip() for line in master.run("cat", CONFIGURATION).splitlines())
    settings = {line for line in lines if line.startswith(("nopreempt", "preempt_delay"))}
    require(settings == expected, f"the master's preemption settings: {format_names(settings)}")


def judge_return(stage: Stage, history: History, window: tuple[float, float]) -> None:
    """Check that the VIP had one holder and clients were served, from the master's failure until after its return."""
    judge(one_holder_outside_transitions(tuple(stage.timeline.events), VIP_TRANSITION, window=window))
    diagnose = build_diagnoser(stage)
    served = build_connection_checker(stage.budget, BALANCER_FAILOVER, diagnose)
    verify(history, *build_checkers(stage.budget, BALANCER_FAILOVER, diagnose), served)
