"""Promises about the entry point when each balancer or proxy is lost in turn."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from pytest_rmqha.probes.redundancy import diagnose_single_proxy
from pytest_rmqha.probes.vip.takeover import LONGEST_WATCH
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    PROXY_CHECKS,
    Balancer,
    Budget,
    Count,
    Diagnoser,
    NoVerdict,
    PortState,
    Severity,
    Stage,
    Symptom,
    Verdict,
    Workload,
    blame,
    build_checkers,
    check,
    check_time,
    dialling,
    format_count,
    judge,
    matches_in_time,
    proxy_killed,
    require,
    require_testable,
    rule_out,
    scenario,
    seconds,
    verify,
    with_grace,
)

from .balancer_failover import Takeover, TakeoverCause, fail_over_each_balancer, name_turn

pytestmark = pytest.mark.rmq_requires("two_nodes")

SERVED_BY_OTHER_PROXY_WITHIN = seconds(15)
WATCH_WITHOUT_PROXY = seconds(5)
"""Used for an only proxy: nothing can take over from it, so a longer wait would show nothing more."""
RESUMED_WITHIN = seconds(30)
CONFIRM_TIMEOUT = 4.0  # seconds; a publisher notices a dead host only by its missing confirms


@scenario(
    "G7",
    title="each balancer can carry the load when it holds the VIP",
    situation="VIP moved to each balancer in turn",
    runs_with="balancers",
    traits=["dead_balancer", "failed_haproxy", "drops_vip"],
    requires=["vip", "two_balancers"],
    observes=[fail_over_each_balancer],
)
def test_each_balancer_takes_over_the_vip_and_serves_clients(rmq_observe, rmq_budget, rmq_diagnose, rmq_note):
    """The VIP holder's host is killed. Each balancer then holds each VIP for AMQP in turn, and its HAProxy is frozen.
    Another balancer must take over every time."""
    failovers = rmq_observe(fail_over_each_balancer)

    rmq_note(*failovers.notes)
    limit = rmq_budget.of(BALANCER_FAILOVER, "failover")
    verdicts: list[Verdict] = []
    for takeover in failovers.turns:
        verdicts += check_takeover(takeover, limit, rmq_diagnose, failovers.untried)
    judge(*verdicts)
    symptoms = [Symptom.TAKE_OVER]
    if any(takeover.served is False for takeover in failovers.turns):
        symptoms.append(Symptom.CONNECTIONS_SERVED)
    diagnose = rmq_diagnose
    late_faults = {takeover.how for takeover in failovers.turns if measure_takeover(takeover) >= limit.seconds}
    if late_faults == {TakeoverCause.HAPROXY_FROZEN}:
        diagnose = rule_out(diagnose, Symptom.SILENT_HOLDER)
    for history in failovers.histories:
        verify(history, *build_checkers(rmq_budget, BALANCER_FAILOVER, diagnose, symptoms=symptoms))


def measure_takeover(takeover: Takeover) -> float:
    return math.inf if takeover.taken_after is None else takeover.taken_after


def check_takeover(
    takeover: Takeover, limit: Budget, diagnose: Diagnoser, untried: Sequence[str] = ()
) -> Iterator[Verdict]:
    """Check that a successor took the VIP in time, and then served its clients."""
    successor = " or ".join(takeover.successors)
    cause = f"fault on {takeover.failed}, which held {takeover.address}: {takeover.how}"
    took = measure_takeover(takeover)
    if takeover.how is TakeoverCause.HAPROXY_FROZEN:
        diagnose = rule_out(diagnose, Symptom.SILENT_HOLDER)
    else:
        diagnose = rule_out(diagnose, *PROXY_CHECKS)
    diagnosis = diagnose(Symptom.TAKE_OVER, takeover.slow_hosts) if took >= limit.seconds else None
    in_time = check_time(
        "the_vip_is_taken_over", took, limit, successor, "take over the VIP", diagnosis=diagnosis, detail=cause
    )
    yield in_time.about_one(name_turn(takeover.address, takeover.how, takeover.failed), untried=untried)

    if takeover.served is not None:
        outcome = "served" if takeover.served else "not served"
        reason = f"clients were {outcome} within {with_grace(seconds(10))} of the failover to {successor}"
        diagnosis = None if takeover.served else diagnose(Symptom.CONNECTIONS_SERVED, successor)
        served = check(
            "its_clients_are_served", takeover.served, reason, diagnosis, timed=True, severity=Severity.OUTAGE
        )
        yield served.about_one(f"VIP {takeover.address} on {successor}")


@scenario(
    "G8",
    title="a returning balancer causes no further outage",
    situation="balancer returning",
    runs_with="balancers",
    traits=["dead_balancer", "failed_haproxy", "drops_vip"],
    requires=["vip", "two_balancers"],
    observes=[fail_over_each_balancer],
)
def test_restarted_balancer_does_not_interrupt_clients(rmq_observe, rmq_diagnose):
    """The VIP holder's host is killed and booted again. It must not take the VIP back from its successor."""
    failovers = rmq_observe(fail_over_each_balancer)

    changes = failovers.after_return
    require_testable(failovers.watched <= LONGEST_WATCH, changes.why_unknown)
    require(changes.why_unknown is None, changes.why_unknown)

    returned_host = failovers.turns[0].failed
    interruptions = changes.interruptions
    cost = format_count(interruptions, "interruption")
    reason = f"the return of {returned_host} caused {cost} in {failovers.watched:g} s (limit 0)"
    diagnosis = rmq_diagnose(Symptom.RETURN, returned_host) if interruptions else None
    count = Count(interruptions, "interruptions")
    judge(
        check(
            "the_return_interrupts_nobody",
            not interruptions,
            reason,
            diagnosis,
            count,
            timed=True,
            severity=Severity.OUTAGE,
        )
    )


@scenario(
    "G13",
    title="the entry point has no single point of failure",
    situation="each proxy's host killed in turn",
    runs_with="balancers",
    requires=["proxy_amqp", "no_vip_pair"],
    seconds=14,
    faults=[proxy_killed],
    under_load=True,
)
def test_the_entry_point_has_no_single_point_of_failure(rmq_stage):
    """The host of each proxy is killed in turn. Running and new publishers must be served without it."""
    queue = rmq_stage.quorum("quorum.entry", home=rmq_stage.cluster.nodes[0])
    workload = rmq_stage.workload(queue)
    workload.prepare()
    workload.publish(queue, rate=50, window=500, patience=CONFIRM_TIMEOUT)
    workload.await_progress(within=seconds(20), deliveries=False)

    verdicts = [kill_proxy_and_check(rmq_stage, workload, proxy) for proxy in rmq_stage.entry_proxies]
    # Only now: a consumer's session would outlive its proxy, and hold messages until its heartbeat expires.
    workload.consume(queue)
    workload.await_progress(within=RESUMED_WITHIN)
    history = workload.collect()

    judge(*verdicts)
    rmq_stage.verify_safety(history)


def kill_proxy_and_check(stage: Stage, workload: Workload, proxy: Balancer) -> Verdict:
    """Kill the proxy's host, and check that the running publisher and every new one receive a confirm meanwhile."""
    address = stage.stack.vip.address if stage.stack.vip else proxy.address
    is_alone = len(stage.entry_proxies) == 1
    within = WATCH_WITHOUT_PROXY if is_alone else SERVED_BY_OTHER_PROXY_WITHIN
    # Each client starts at the next address, so one of them tries the dead proxy first.
    newcomers = [f"without.{proxy}.{number}" for number in range(len(stage.entry_addresses))]
    streams = (workload.stream_of(workload.queue), *newcomers)

    def listens() -> bool:
        return dialling.probe(address, stage.services.front.port) == PortState.OPEN

    with stage.chaos.inject(proxy_killed(proxy, listens)):
        is_served = start_and_await_publishers(stage, workload, proxy, newcomers, within)
    # An outage is the proxy's only if the same clients are served once it is back.
    workload.await_progress(within=RESUMED_WITHIN, deliveries=False, streams=streams)
    stage.stack.steady.wait(within=seconds(60), error=NoVerdict, what=f"a healthy stack after the return of {proxy}")
    verdict = _check_service(proxy, within, is_served=is_served, is_alone=is_alone).about_one(proxy)
    if is_served or not is_alone:
        return verdict
    return blame(verdict, diagnose_single_proxy(stage.stack))


def start_and_await_publishers(
    stage: Stage, workload: Workload, dead_proxy: Balancer, newcomers: Sequence[str], within: Budget
) -> bool:
    """Start the new publishers. Return whether each of them, and the running one, received a confirm in time."""
    streams = (workload.stream_of(workload.queue), *newcomers)

    def count_confirms() -> list[int]:
        confirms = {stream: confirmed for stream, (confirmed, _) in workload.progress().items()}
        return [confirms.get(stream, 0) for stream in streams]

    before = count_confirms()
    for stream in newcomers:
        workload.publish(workload.queue, stream=stream, rate=5, window=10, patience=CONFIRM_TIMEOUT)
    with stage.timeline.waiting(f"clients to be served without {dead_proxy}"):
        return matches_in_time(
            count_confirms,
            lambda counts: all(now > then for now, then in zip(counts, before, strict=True)),
            what=f"a confirm for every publisher while {dead_proxy} is down",
            within=within,
        )


def _check_service(proxy: Balancer, within: Budget, *, is_served: bool, is_alone: bool) -> Verdict:
    """Check that clients were served. A failure carries the observed outage, so that an agreement can accept it."""
    name = "clients_are_served_without_the_proxy"
    down = f"while the host of {proxy} ({proxy.address}) was down"
    if is_served:
        return check(name, True, f"running and new clients were served {down}")

    if is_alone:
        remedy = "Add a second proxy, and share a VIP between the two or give clients both addresses"
    else:
        remedy = "Check that the other proxies reach the brokers, and that a majority of brokers runs on other hosts"
    reason = f"{proxy} is a single point of failure: clients were not served in {within} {down}"
    deviation = f"scenario: G13, measure: failover, seconds: {within.stated:g}"
    fix = f"{remedy}. To accept the risk, add a deviation to the agreement ({deviation})."
    verdict = check(name, False, reason, timed=not is_alone)
    # The outage lasted at least as long as it was watched, and none is allowed without a deviation.
    return replace(verdict, measured=within.seconds, budget=0, measure="failover", unit="s", fix=fix)
