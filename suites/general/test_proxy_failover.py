"""Promises about the entry point when each balancer or proxy is lost in turn."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from functools import partial

import pytest

from pytest_rmqha.probes.balancers.lost_proxy import (
    CONFIRM_TIMEOUT,
    RESUMED_WITHIN,
    await_return,
    check_service,
    is_entry_open,
    start_and_await_publishers,
)
from pytest_rmqha.probes.vip.takeover import LONGEST_WATCH
from pytest_rmqha.probes.vip.turns import Takeover, TakeoverCause, name_turn
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    PROXY_CHECKS,
    Balancer,
    Budget,
    Count,
    Diagnoser,
    Severity,
    Stage,
    Symptom,
    Verdict,
    Workload,
    build_checkers,
    check,
    check_time,
    format_count,
    judge,
    proxy_killed,
    require,
    require_testable,
    rule_out,
    scenario,
    seconds,
    verify,
    with_grace,
)

from .balancer_failover import fail_over_each_balancer

pytestmark = pytest.mark.rmq_requires("two_nodes")


@scenario(
    "G7",
    title="each balancer can carry the load when it holds the VIP",
    situation="VIP moved to each balancer in turn",
    runs_with="balancers",
    traits=["dead_balancer", "failed_haproxy", "drops_vip"],
    requires=["vip", "two_balancers"],
    observes=[fail_over_each_balancer],
)
def test_each_balancer_takes_over_the_vip_and_serves_clients(rmq_observe, rmq_note):
    """The VIP holder's host is killed. Each balancer then holds each VIP for AMQP in turn, and its HAProxy is frozen.
    Another balancer must take over every time."""
    failovers = rmq_observe(fail_over_each_balancer)

    rmq_note(*failovers.notes)
    limit = rmq_observe.budget.of(BALANCER_FAILOVER, "failover")
    verdicts: list[Verdict] = []
    for takeover in failovers.turns:
        verdicts += check_takeover(takeover, limit, rmq_observe.diagnose, failovers.untried)
    judge(*verdicts)

    symptoms = [Symptom.TAKE_OVER]
    if any(takeover.served is False for takeover in failovers.turns):
        symptoms.append(Symptom.CONNECTIONS_SERVED)
    diagnose = rmq_observe.diagnose
    late_faults = {takeover.how for takeover in failovers.turns if measure_takeover(takeover) >= limit.seconds}
    if late_faults == {TakeoverCause.HAPROXY_FROZEN}:
        diagnose = rule_out(diagnose, Symptom.SILENT_HOLDER)
    for history in failovers.histories:
        verify(history, *build_checkers(rmq_observe.budget, BALANCER_FAILOVER, diagnose, symptoms=symptoms))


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
def test_restarted_balancer_does_not_interrupt_clients(rmq_observe):
    """The VIP holder's host is killed and booted again. It must not take the VIP back from its successor."""
    failovers = rmq_observe(fail_over_each_balancer)

    changes = failovers.after_return
    require_testable(failovers.watched <= LONGEST_WATCH, changes.why_unknown)
    require(changes.why_unknown is None, changes.why_unknown)

    returned_host = failovers.turns[0].failed
    interruptions = changes.interruptions
    cost = format_count(interruptions, "interruption")
    reason = f"the return of {returned_host} caused {cost} in {failovers.watched:g} s (limit 0)"
    diagnosis = rmq_observe.diagnose(Symptom.RETURN, returned_host) if interruptions else None
    count = Count(interruptions, "interruptions")
    name = "the_return_interrupts_nobody"
    judge(check(name, not interruptions, reason, diagnosis, count, timed=True, severity=Severity.OUTAGE))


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
    with stage.chaos.inject(proxy_killed(proxy, partial(is_entry_open, stage, proxy))):
        is_served = start_and_await_publishers(stage, workload, proxy)
    await_return(stage, workload, proxy)
    return check_service(stage, proxy, is_served=is_served)
