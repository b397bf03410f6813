"""Balancers and VIP: the VIP fails over once, to one holder, and health checks follow the brokers.

The *holder* is the balancer that has the VIP. The *master* has the higher VRRP priority, and *preempts* if it takes
the VIP back on its return. A *server* is a broker's entry in an HAProxy backend. A time of infinity means never.
"""

import dataclasses
import math
import re
from collections.abc import Mapping, Sequence

import pytest

from pytest_rmqha.probes.balancers.detection import find_slowest_detections, list_non_amqp_servers
from pytest_rmqha.probes.balancers.reaction import watch_survivors
from pytest_rmqha.probes.balancers.slow_timers import note_pending_detection
from pytest_rmqha.probes.vip.takeover import await_takeover, await_vip_to_settle, find_successor
from pytest_rmqha.probes.vip.vip_members import list_untried_standbys
from pytest_rmqha.probes.vip.vip_moves import (
    VipFailover,
    count_interruptions,
    has_preempted,
    measure_failover,
    omit_fail_back,
    takeover_time,
)
from pytest_rmqha.probes.vip.worst_moment import inject_after_sign_of_life
from pytest_rmqha.probes.waits import await_stable
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    BROKER_FREEZE,
    BROKER_KILL,
    KNOWN_RISK,
    NOT_TESTED,
    STALL_SYMPTOMS,
    VIP_TRANSITION,
    Balancer,
    Budget,
    Budgets,
    ClientEventKind,
    Count,
    Diagnoser,
    Diagnosis,
    EventKind,
    Fault,
    FaultKind,
    History,
    InvariantNotUpheld,
    Node,
    Note,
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
    build_safety_checkers,
    check,
    check_time,
    clock,
    combine_diagnoses,
    find_clients,
    find_event,
    find_last_event,
    format_count,
    format_groups,
    format_names,
    format_seconds,
    frozen,
    haproxy_frozen,
    haproxy_killed,
    judge,
    keepalived_stopped,
    matches_in_time,
    one_holder_outside_transitions,
    poll_until,
    require,
    rule_out,
    scenario,
    seconds,
    verify,
    with_grace,
)

from ..node_failure.leader_killed import LeaderKilled, kill_leader_node
from ..partitions.isolated_backend import choose_victim
from .failover import (
    HaproxyKill,
    TwoHolders,
    drop_vrrp_packets,
    kill_keepalived,
    run_failover,
    watch_holders_during_outage,
)

pytestmark = pytest.mark.rmq_requires("quorum")

PREEMPT_DELAY = 10.0  # compose/variants/preempt-delay
CONFIRM_TIMEOUT = 60.0  # seconds; longer than a freeze, so a client that reconnects was disconnected by a balancer
EXPECTED_OUTAGE = 12.0  # seconds; longer than any outage that a balancer promise allows

DOWN_WITHIN = seconds(15)
MOVED_WITHIN = seconds(2)
FREEZE_RATE = 50  # messages per second to each queue; at the usual rate, a failing V12 can starve two cores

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
    """keepalived gets SIGTERM on the VIP's holder, so it advertises priority 0. The VIP must move once, in time."""
    workload = rmq_stage.workload_led_by(*rmq_stage.cluster.nodes[:2]).shorten_heartbeats()
    old_holder = rmq_stage.vip.holder()

    with workload.running():
        with rmq_stage.chaos.inject(keepalived_stopped(old_holder, rmq_stage.vip)):
            await_takeover(rmq_stage, workload, old_holder)
        await_vip_to_settle(rmq_stage)
        workload.await_progress(within=seconds(15))

    rmq_note(*describe_preemption(rmq_stage, old_holder))
    judge_failover(rmq_stage, workload.history, old_holder)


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
    """The holder's host dies under load and boots again. Its peer must take over in time. G8 judges a fail-back."""
    workload = rmq_stage.workload_led_by(*rmq_stage.cluster.nodes[:2]).shorten_heartbeats()
    old_holder = rmq_stage.vip.holder()

    with workload.running():
        kill = balancer_host_killed(old_holder, rmq_stage.vip)
        with inject_after_sign_of_life(rmq_stage, kill, old_holder, rmq_stage.vip):
            await_takeover(rmq_stage, workload, old_holder)
        await_vip_to_settle(rmq_stage)
        workload.await_progress(within=seconds(15))

    judge_failover(rmq_stage, workload.history, old_holder)


def judge_failover(stage: Stage, history: History, old_holder: Balancer) -> None:
    """Check that the VIP moved once, within the limit for the fault, and that clients were served again in time."""
    diagnose = build_diagnoser(stage)
    failover = measure_failover(stage, old_holder)
    limit = stage.limit("failover")
    is_late = failover.took >= limit.seconds
    takeover_diagnosis = diagnose(Symptom.TAKE_OVER, host=failover.slow_host if is_late else None)

    moves_once = check_vip_moves_once(failover, takeover_diagnosis, diagnose)
    one_holder = check_one_holder(failover, limit, stage.budget)
    in_time = check_time(
        "the_vip_is_taken_over", failover.took, limit, "the VIP", "fail over", diagnosis=takeover_diagnosis
    )
    # A late takeover explains a time without a holder. Any other wrong number of holders points to VRRP itself.
    holder_diagnosis = takeover_diagnosis if is_late else diagnose(Symptom.ONE_HOLDER)
    judge(moves_once, in_time, blame(one_holder, holder_diagnosis))
    judge_clients(stage, omit_fail_back(stage, history, old_holder), is_late=is_late)


def build_diagnoser(stage: Stage) -> Diagnoser:
    """Return a diagnoser that blames no line which the latest fault rules out."""
    return rule_out(stage.diagnose, *stage.chaos.confirmed[-1].rules_out)


def judge_clients(stage: Stage, history: History, *, is_late: bool = False) -> None:
    """Check that clients lost nothing, and were served again within the limits of a balancer's failover.

    If the takeover ``is_late``, that explains their wait, and what HAProxy does with a connection is not suspect.
    """
    budget = stage.budget
    diagnose = build_diagnoser(stage)
    further = STALL_SYMPTOMS[BROKER_KILL] if has_killed_broker(stage) else ()
    stall_symptoms = [Symptom.TAKE_OVER, *further]
    symptoms = stall_symptoms if is_late else [Symptom.TAKE_OVER, Symptom.CONNECTIONS_SERVED, *further]
    served = build_connection_checker(budget, BALANCER_FAILOVER, diagnose, symptoms=symptoms)
    verify(history, *build_checkers(budget, BALANCER_FAILOVER, diagnose, symptoms=stall_symptoms), served)


def has_killed_broker(stage: Stage) -> bool:
    """Return whether the latest fault has struck a whole host that also runs a broker."""
    fault = stage.chaos.confirmed[-1]
    addresses = {balancer.address for balancer in stage.balancers if balancer.service in fault.targets}
    return FaultKind.HOST in fault.kinds and any(node.address in addresses for node in stage.cluster.nodes)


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
    workload = rmq_stage.workload_led_by(*rmq_stage.cluster.nodes[:2]).shorten_heartbeats()
    kill = HaproxyKill(rmq_stage, haproxy_killed)

    old_holder = run_failover(rmq_stage, workload, kill.make_fault)

    if kill.was_restarted and rmq_stage.count_vip_moves() == 0:
        text = "the VIP's move after a kill of HAProxy, which something on the host started again first"
        rmq_note(Note(NOT_TESTED, text, (str(old_holder),)))
        limit = rmq_stage.limit("failover")
        judge(check_one_holder(measure_failover(rmq_stage, old_holder), limit, rmq_stage.budget))
        judge_clients(rmq_stage, workload.history)
        return
    rmq_note(*describe_preemption(rmq_stage, old_holder))
    judge_failover(rmq_stage, workload.history, old_holder)


def describe_preemption(stage: Stage, old: Balancer) -> list[Note]:
    text = "a balancer that returns takes the VIP back, which interrupts clients a second time (G8 fails on a copy)"
    return [Note(KNOWN_RISK, text, (str(old),))] if has_preempted(stage, old) else []


def check_vip_moves_once(failover: VipFailover, takeover_diagnosis: Diagnosis | None, diagnose: Diagnoser) -> Verdict:
    """Check the number of moves. Who made a further one decides what is suspect; none points to the takeover."""
    reason = f"the VIP had {format_count(failover.moves, 'interruption')}; expected exactly 1 failover"
    diagnosis = takeover_diagnosis
    if failover.moves > 1:
        if not failover.has_old_holder_returned:
            diagnose = rule_out(diagnose, Symptom.PREEMPTION)
        diagnosis = diagnose(Symptom.RETURN, host=failover.old_holder)
        if len(failover.successors) > 1:
            reason += f", but {' and '.join(failover.successors)} each took it"
            diagnosis = combine_diagnoses([diagnosis, diagnose(Symptom.RIVAL_STANDBYS)])
    return check("the_vip_moves_once", failover.moves == 1, reason, diagnosis, timed=True, severity=Severity.OUTAGE)


def check_one_holder(failover: VipFailover, limit: Budget, budget: Budgets) -> Verdict:
    """Check that the VIP had exactly one holder, except while it moved.

    The reference configuration must move it within one transition. A user's may leave it without a holder for as long
    as the failover may take.
    """
    unheld = None if budget.objectives.is_reference else with_grace(limit)
    return one_holder_outside_transitions(failover.events, VIP_TRANSITION, window=failover.window, unheld=unheld)


@scenario(
    "V6",
    kind="demonstration",
    title="both balancers hold the VIP while VRRP is blocked, and only one afterwards",
    situation="VRRP blocked between the balancers",
    traits=["drops_vip"],
    requires=["vip", "two_balancers", "vip_amqp"],
    observes=[drop_vrrp_packets],
)
def test_both_balancers_hold_the_vip_while_vrrp_is_dropped(rmq_observe, rmq_budget, rmq_diagnose):
    """A packet filter on the holder drops VRRP both ways. Clients must lose nothing and be served in time."""
    split = rmq_observe(drop_vrrp_packets)

    reason = f"holders of the VIP while VRRP was dropped: {format_names(split.during)}; expected 2"
    judge(check("two_holders_are_seen", len(split.during) == 2, reason, timed=True))
    verify(split.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose, symptoms=SPLIT_BRAIN))


@scenario(
    "V6", kind="promise", requires=["vip", "two_balancers", "vip_amqp"], on_servers=True, observes=[drop_vrrp_packets]
)
def test_vip_returns_to_one_holder_after_vrrp_is_restored(rmq_observe, rmq_budget, rmq_diagnose):
    """A packet filter on the holder drops VRRP both ways until both balancers hold the VIP, and is then removed.
    The client's ARP cache must point to the one remaining holder, and publishers must resume in time."""
    judge_split_brain_recovery(rmq_observe(drop_vrrp_packets), rmq_budget, rmq_diagnose)


def judge_split_brain_recovery(split: TwoHolders, budget: Budgets, diagnose: Diagnoser) -> None:
    """Judge the recovery from a split brain, whatever caused it. A recovery begins when the fault is healed."""
    require(len(split.during) == 2, f"the VIP was never on two hosts at once (holders: {format_names(split.during)})")

    one_holder = [
        one_holder_outside_transitions(split.events, VIP_TRANSITION, window=window) for window in split.recoveries
    ]
    holders = format_names(split.after)
    diagnosis = diagnose(Symptom.ONE_HOLDER)
    reason = f"VIP holders: {holders}; expected exactly 1"
    verdicts = [
        *(blame(verdict, diagnosis) for verdict in one_holder),
        check(
            "one_holder_is_left", len(split.after) == 1, reason, diagnosis, timed=True, severity=Severity.INCONSISTENCY
        ),
        *check_arp_cache(split, diagnose),
    ]

    resumed = check_time(
        "clients_are_served_again",
        split.served_again_after,
        budget.of(BALANCER_FAILOVER, "recovery"),
        subject="publishers",
        action="resume after the split in which both balancers held the VIP",
        diagnosis=diagnosis,
        detail=ENTRY_REMOVED if split.was_entry_removed else "",
        history=split.history,
    )
    judge(*verdicts, resumed)

    served = build_connection_checker(budget, BROKER_KILL, diagnose, symptoms=SPLIT_BRAIN)
    verify(split.history, *build_checkers(budget, BROKER_KILL, diagnose, symptoms=SPLIT_BRAIN), served)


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
    "V11",
    title="HAProxy marks a killed broker down, and only that broker's sessions end",
    situation="broker killed behind the balancers",
    traits=["dead_broker", "kills_broker"],
    requires=["majority", "haproxy", "proxy_amqp"],
    on_servers=True,
    observes=[kill_leader_node],
)
def test_a_killed_broker_is_marked_down_and_only_its_own_sessions_break(
    rmq_observe, rmq_budget, rmq_diagnose, rmq_note
):
    """One node gets SIGKILL under load. Every HAProxy must mark it DOWN in time, in each backend that carries
    messages. No other node may be marked DOWN."""
    kill = rmq_observe(kill_leader_node)

    limit = rmq_budget.of(BROKER_KILL, "noticed")
    rmq_note(*describe_late_ports(kill.other_ports_detection, limit))
    judge(
        check_killed_broker_is_down(kill, limit, rmq_diagnose),
        check_healthy_brokers_stay_up(kill.others_stayed_up, rmq_diagnose),
    )
    if kill.clients_elsewhere:
        judge(check_other_sessions_stay(kill.disconnected_elsewhere, rmq_diagnose))
    else:
        require(kill.clients_on_victim, "no client was connected to any broker")
        rmq_note(
            Note(NOT_TESTED, "the sessions on other brokers during a kill, because all clients were on one broker")
        )
    verify(kill.history, *build_safety_checkers(rmq_diagnose))


def check_killed_broker_is_down(kill: LeaderKilled, limit: Budget, diagnose: Diagnoser) -> Verdict:
    """Check the backends for AMQP, MQTT, STOMP and streams. Only the lines of those that were late are suspect."""
    slowest = {host: max(took, kill.plugin_ports_detection[host]) for host, took in kill.slowest_detection.items()}
    symptoms = []
    more = ""
    is_worst_case = kill.slowest_detection != kill.backend_down_after
    if is_worst_case:
        more = f", for a kill just after a health check; AMQP in this kill: {format_seconds(kill.backend_down_after)}"
    if max(kill.slowest_detection.values()) >= limit.seconds:
        symptoms.append(Symptom.DEAD_BROKER)
    if max(kill.plugin_ports_detection.values()) >= limit.seconds:
        symptoms.append(Symptom.DEAD_PLUGIN_PORT)
        more += "; a backend for MQTT, STOMP or streams was late"

    action = "mark the killed broker DOWN in every backend that carries messages"
    return check_marked_down(
        "a_killed_broker_is_marked_down",
        slowest,
        limit,
        diagnose,
        symptoms=symptoms,
        action=action,
        more=more,
        is_worst_case=is_worst_case,
    )


def describe_late_ports(seconds_by_host: Mapping[str, float], limit: Budget) -> list[Note]:
    """Return a known risk if the backends of other ports are slow to drop a killed broker."""
    late = {host: took for host, took in seconds_by_host.items() if took >= limit.seconds}
    if not late:
        return []
    text = f"in a backend that carries no messages, HAProxy needs {limit} or more to mark a killed broker DOWN"
    return [Note(KNOWN_RISK, f"{text} ({format_seconds(late)})")]


def check_other_sessions_stay(disconnected: Sequence[str], diagnose: Diagnoser) -> Verdict:
    reason = f"the kill disconnected {format_count(len(disconnected), 'client')} of other brokers (limit 0)"
    count = Count(len(disconnected), "clients")
    return check(
        "only_its_own_sessions_break", not disconnected, reason, diagnose(Symptom.WRONGLY_DOWN), count, timed=True
    )


def check_marked_down(
    name: str,
    seconds_by_host: Mapping[str, float],
    limit: Budget,
    diagnose: Diagnoser,
    *,
    symptoms: Sequence[Symptom],
    action: str,
    more: str = "",
    is_worst_case: bool = False,
) -> Verdict:
    """Check that even the slowest balancer marked a broker DOWN in time. ``more`` follows the times in the reason."""
    late_hosts = [host for host, took in seconds_by_host.items() if took >= limit.seconds]
    return check_time(
        name,
        max(seconds_by_host.values()),
        limit,
        subject="HAProxy",
        action=action,
        diagnosis=combine_diagnoses([diagnose(symptom, host=late_hosts) for symptom in symptoms]),
        detail=format_seconds(seconds_by_host) + more,
        is_worst_case=is_worst_case,
    ).about(late_hosts, seconds_by_host)


def check_healthy_brokers_stay_up(stayed_up: bool, diagnose: Diagnoser) -> Verdict:
    subject = "no healthy broker" if stayed_up else "a healthy broker"
    reason = f"{subject} was marked DOWN; all must stay UP"
    return check("no_other_is_marked_down", stayed_up, reason, diagnose(Symptom.WRONGLY_DOWN), timed=True)


def freeze_broker(stage: Stage, victim: Node) -> Fault:
    """Freeze a broker, and restart it if it resumes as a separate partition.

    With slow health checks it stays frozen until its peers consider it down. With Mnesia it then remains partitioned
    under any strategy (docs/known-behaviour.md). Do not query the peers during the freeze: their management API would
    block and prolong it.
    """
    fault = frozen(stage.cluster, victim)
    peers = stage.cluster.others(victim)
    restarted = False

    def is_gone() -> bool:
        nonlocal restarted
        if fault.is_gone():
            return True
        if not restarted and any(reports_partition(peer) for peer in peers):
            restarted = True
            stage.timeline.add(EventKind.NOTE, str(victim), "restarted because it resumed as a separate partition")
            victim.kill()
            victim.start()
        return False

    return dataclasses.replace(fault, is_gone=is_gone)


@scenario(
    "V12",
    title="HAProxy marks a frozen broker down, and its clients move to other brokers",
    situation="broker frozen behind the balancers",
    runs_with="partitions",
    traits=["frozen_broker"],
    requires=["majority", "haproxy", "proxy_amqp"],
    on_servers=True,
    seconds=10,
    faults=[freeze_broker, frozen],
    symptoms=[Symptom.MARKED_DOWN, Symptom.SESSIONS],
)
def test_a_frozen_broker_is_marked_down_and_its_clients_move(rmq_stage, rmq_note):
    """A frozen broker closes no connection, so HAProxy must notice the freeze and disconnect the broker's clients."""
    if rmq_stage.series.metadata_needs_majority:  # freezing the metadata leader affects more than its clients
        victim = choose_victim(rmq_stage, "leader")
    else:
        victim = rmq_stage.choose_broker_with_clients(rmq_stage.cluster.nodes[-1])
    workload = rmq_stage.workload_led_by(rmq_stage.cluster.others(victim)[0], rate=FREEZE_RATE)
    victim_servers = {balancer: amqp_servers(balancer, victim) for balancer in rmq_stage.balancers}
    healthy_servers = list_other_servers(rmq_stage, victim)

    with workload.running():
        serving_balancers = tuple(map(str, rmq_stage.find_serving_balancers()))
        clients = rmq_stage.place_publishers(workload, "ha.load", victim, patience=CONFIRM_TIMEOUT)
        with rmq_stage.chaos.inject(freeze_broker(rmq_stage, victim)):
            frozen_at = find_event(rmq_stage.events, EventKind.FAULT_INJECTED).at
            down_after = await_down(victim_servers, frozen_at)
            other_ports = read_states_of_other_ports(victim, victim_servers)
            unmoved_clients = set(clients) - await_reconnected(rmq_stage, clients, frozen_at)
            survivors = watch_survivors(rmq_stage, healthy_servers, frozen_at)
            note_pending_detection(rmq_stage, victim_servers)

    rmq_note(*list_untried_standbys(rmq_stage, "the sessions of a frozen broker"))
    require(clients, "no client was connected to the frozen broker")
    limit = rmq_stage.budget.of(BROKER_FREEZE, "noticed")
    servers_by_host = {str(balancer): servers for balancer, servers in victim_servers.items()}
    slowest = find_slowest_detections(rmq_stage, servers_by_host, down_after, is_frozen=True)
    stayed_up = any(math.isinf(took) for host, took in down_after.items() if host in serving_balancers)
    clients_move = check_clients_move(
        victim, unmoved_clients, serving_balancers, rmq_stage.diagnose, stayed_up=stayed_up
    )
    verdicts = [
        check_frozen_broker_is_down(victim, down_after, slowest, other_ports, limit, rmq_stage.diagnose),
        clients_move,
    ]
    if survivors.down or survivors.has_settled:
        verdicts.append(check_healthy_servers_stay_up(survivors.down, rmq_stage.diagnose))
    if unmoved_clients:  # their waits ended with the heal, and chance decided which other clients shared them
        safety = [checker(workload.history) for checker in build_safety_checkers(rmq_stage.diagnose)]
        judge(*verdicts, *(explain_loss(verdict, unmoved_clients, clients_move) for verdict in safety))
        return
    judge(*verdicts)
    symptoms = STALL_SYMPTOMS[BROKER_FREEZE]
    rmq_stage.verify_service(workload.history, situation=BROKER_KILL, symptoms=symptoms, every_connection=True)
    require(survivors.has_settled, "the health checks of the other brokers had no result when the freeze had to end")


def check_frozen_broker_is_down(
    victim: Node,
    measured: Mapping[str, float],
    slowest: Mapping[str, float],
    other_ports: Mapping[str, frozenset[str]],
    limit: Budget,
    diagnose: Diagnoser,
) -> Verdict:
    """Check the AMQP port. The broker's other ports may have other health checks, so their states are only reported."""
    more = ""
    is_worst_case = slowest != measured
    if is_worst_case:
        more = f", for a freeze just after a health check; in this freeze: {format_seconds(measured)}"
    if any(other_ports.values()):
        more += f"; its other ports: {format_groups(other_ports)}"
    return check_marked_down(
        "a_frozen_broker_is_marked_down",
        slowest,
        limit,
        diagnose,
        symptoms=[Symptom.FROZEN_BROKER],
        action=f"mark the AMQP port of the frozen {victim} DOWN on every balancer",
        more=more,
        is_worst_case=is_worst_case,
    )


def read_states_of_other_ports(broker: Node, amqp: Mapping[Balancer, frozenset[str]]) -> dict[str, frozenset[str]]:
    """Return for each balancer the states of the broker's servers, except for its ``amqp`` servers."""
    states = {}
    for balancer, servers in amqp.items():
        other_servers = balancer.servers_of(broker) - servers
        states[str(balancer)] = read_states(balancer, other_servers)
    return states


def check_clients_move(
    victim: Node, unmoved: set[str], balancers: Sequence[str], diagnose: Diagnoser, *, stayed_up: bool
) -> Verdict:
    """Check that no client stayed on the frozen broker. The ``balancers`` that serve clients must disconnect them."""
    reason = f"{format_count(len(unmoved), 'client')} stayed connected to the frozen {victim}"
    diagnosis = diagnose(Symptom.KEPT_SESSIONS, host=balancers if unmoved else None)
    if stayed_up:
        reason += ", which HAProxy had not marked DOWN"
        diagnosis = combine_diagnoses([diagnose(Symptom.FROZEN_BROKER), diagnosis])
    else:
        reason += f" for more than {MOVED_WITHIN} after HAProxy had marked it DOWN"
    return check(
        "its_clients_move",
        not unmoved,
        reason,
        diagnosis,
        Count(len(unmoved), "clients"),
        timed=True,
        severity=Severity.OUTAGE,
    )


def explain_loss(verdict: Verdict, unmoved: set[str], clients_move: Verdict) -> Verdict:
    """If clients that stayed on the frozen broker have lost messages, blame the lines that kept them there.

    A broker that resumes as a separate partition promotes its own mirror, and confirms what its peers never get.
    """
    if any(stream in unmoved for stream, _queue in verdict.lost_streams):
        return dataclasses.replace(verdict, locations=(*clients_move.locations, *verdict.locations))
    return verdict


def check_healthy_servers_stay_up(down: set[str], diagnose: Diagnoser) -> Verdict:
    """Check that no server of a healthy broker went ``down``. Each is written "balancer/backend/server"."""
    reason = f"healthy brokers that HAProxy marked DOWN: {format_names(down)}; all must stay UP"
    balancers = {server.partition("/")[0] for server in down}
    diagnosis = diagnose(Symptom.WRONGLY_DOWN, host=balancers)
    return check("no_other_is_marked_down", not down, reason, diagnosis, Count(len(down), "servers"), timed=True)


def reports_partition(node: Node) -> bool:
    return any(member.get("partitions") for member in node.view().values())


def amqp_servers(balancer: Balancer, broker: Node) -> frozenset[str]:
    """Return "backend/server" for each server on the broker's AMQP port, or on any port if there is none."""
    servers = balancer.servers_of(broker, broker.services.amqp.port) or balancer.servers_of(broker)
    if not servers:
        raise UnsupportedSetting(
            f"{balancer} has no server at {broker.address}, so its health check cannot be observed"
        )
    return servers


def list_other_servers(stage: Stage, victim: Node) -> set[str]:
    """Return the other brokers' AMQP servers. One that a balancer does not list cannot be marked DOWN there."""
    servers = set()
    for balancer in stage.balancers:
        for node in stage.cluster.others(victim):
            for server in balancer.servers_of(node) - list_non_amqp_servers(stage, balancer, node):
                servers.add(f"{balancer}/{server}")
    return servers


def read_states(balancer: Balancer, servers: frozenset[str]) -> frozenset[str]:
    states = balancer.backends()
    return frozenset(states.get(server, "gone") for server in servers)


def await_down(servers: Mapping[Balancer, frozenset[str]], since: float) -> dict[str, float]:
    """Return the seconds until each balancer had marked all these servers DOWN, or infinity."""
    down: dict[str, float] = {}

    def record_times() -> dict[str, float]:
        for balancer, own_servers in servers.items():
            if read_states(balancer, own_servers) == {"DOWN"}:
                down.setdefault(str(balancer), clock.now() - since)
        return down

    matches_in_time(
        record_times,
        lambda times: len(times) == len(servers),
        what="the frozen broker to be marked DOWN on every balancer",
        within=with_grace(DOWN_WITHIN),
        every=0.1,
        ignore=(ToolFailed,),
    )
    return {str(balancer): down.get(str(balancer), math.inf) for balancer in servers}


def await_reconnected(stage: Stage, clients: tuple[str, ...], since: float) -> set[str]:
    """Return the clients that have reconnected by ``MOVED_WITHIN`` from now."""

    def list_reconnected() -> set[str]:
        return find_clients(stage.events, ClientEventKind.CONNECTED, since=since) & set(clients)

    what = f"clients of the frozen broker ({', '.join(clients)}) to reconnect"
    return poll_until(
        list_reconnected, lambda names: len(names) == len(clients), what=what, within=MOVED_WITHIN, every=0.05
    )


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
def test_keepalived_killed_alone_leaves_the_vip_on_two_hosts(rmq_observe, rmq_budget, rmq_diagnose):
    """keepalived gets SIGKILL on the holder, so it cannot remove the VIP from its interface at the failover."""
    split = rmq_observe(kill_keepalived)

    reason = (
        f"holders of the VIP after keepalived was killed: {format_names(split.during)}; "
        f"expected {split.before} and its peer"
    )
    judge(check("two_holders_are_seen", len(split.during) == 2 and split.before in split.during, reason, timed=True))
    verify(split.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose, symptoms=SPLIT_BRAIN))


@scenario(
    "V3", kind="promise", profile="nightly", requires=["vip", "two_balancers", "vip_amqp"], observes=[kill_keepalived]
)
def test_vip_returns_to_one_holder_after_keepalived_restarts(rmq_observe, rmq_budget, rmq_diagnose):
    """keepalived gets SIGKILL on the holder, which leaves the VIP on both balancers, and is then started again.
    The client's ARP cache must point to the one remaining holder, and publishers must resume in time."""
    judge_split_brain_recovery(rmq_observe(kill_keepalived), rmq_budget, rmq_diagnose)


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
    holder = rmq_stage.vip.holder()
    workload = rmq_stage.workload_led_by(*rmq_stage.cluster.nodes[:2]).shorten_heartbeats()

    with workload.running():
        with inject_after_sign_of_life(rmq_stage, haproxy_frozen(holder, rmq_stage.vip), holder, rmq_stage.vip):
            if find_successor(rmq_stage, holder):
                workload.await_progress(within=seconds(15))
        await_vip_to_settle(rmq_stage)
        workload.await_progress(within=seconds(15))

    rmq_note(*describe_preemption(rmq_stage, holder))
    judge_failover(rmq_stage, workload.history, holder)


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
    workload = rmq_stage.workload_led_by(*rmq_stage.cluster.nodes[:2]).shorten_heartbeats()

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
    workload = rmq_stage.workload_led_by(*rmq_stage.cluster.nodes[:2]).shorten_heartbeats()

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
    workload = rmq_stage.workload_led_by(*rmq_stage.cluster.nodes[:2]).shorten_heartbeats()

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
