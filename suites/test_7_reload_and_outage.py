"""Chapter 7, balancers and VIP: a reload of HAProxy, and an outage of every proxy at once."""

import math
from collections.abc import Sequence
from functools import partial

import pytest
from experiments.maintenance.rolling_upgrade import await_healthy
from experiments.waits import time_match

from pytest_rmqha.testing import (
    ALLOW_FAILED_BOOT,
    BALANCER_FAILOVER,
    PROBER,
    Balancer,
    Connect,
    Count,
    EventKind,
    InvariantNotUpheld,
    NoVerdict,
    PortState,
    Stage,
    Verdict,
    Workload,
    await_match,
    build_checkers,
    build_safety_checkers,
    check,
    check_time,
    check_vip_stays,
    clock,
    dialling,
    experiment,
    format_count,
    format_names,
    haproxy_reloaded,
    judge,
    proxy_killed,
    require,
    seconds,
    together,
    verify,
    watch_for,
    with_grace,
)

pytestmark = [
    pytest.mark.rmq_safety_checks,
    pytest.mark.rmq_requires("proxy_amqp", "quorum"),
    pytest.mark.rmq_profile("nightly"),
]

WATCH = 5.0  # seconds for keepalived's check to fail twice; a longer hard-stop-after ends the sessions unobserved
CONFIRM_TIMEOUT = 4.0  # seconds; a publisher notices a dead host only by its missing confirms


@pytest.mark.rmq_scenario(
    "V10", title="reloading HAProxy keeps the established sessions and the VIP", situation="HAProxy reloaded"
)
@pytest.mark.rmq_requires("haproxy")
@experiment(seconds=9)
def test_reloading_haproxy_keeps_the_established_sessions(rmq_stage, rmq_budget, rmq_diagnose):
    """On SIGUSR2, the old worker must keep its sessions and a new worker accept new ones. The VIP must stay."""
    holder = rmq_stage.find_vip_holder()
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load"))

    with workload.running():
        balancers = rmq_stage.find_serving_balancers()
        reload = together(*(haproxy_reloaded(balancer) for balancer in balancers))
        reloaded_at = clock.now()
        with rmq_stage.chaos.inject(reload), rmq_stage.timeline.waiting("the effects of the reload"):
            watch_for(WATCH, "the effects of the reload")
            if not reload.in_effect():  # from 3.1 on, a worker is forked before it reads the configuration
                raise NoVerdict("the new HAProxy worker has exited, so the reload failed; see the balancer's log")
            workload.await_progress(within=seconds(15))

    vip_stays = check_vip_stays((holder, rmq_stage.find_vip_holder()), rmq_stage.count_vip_moves())
    judge(check_sessions(workload.history.connects, reloaded_at), *vip_stays)
    verify(workload.history, *build_checkers(rmq_budget, BALANCER_FAILOVER, rmq_diagnose))


def check_sessions(connects: Sequence[Connect], reloaded_at: float) -> Verdict:
    """Check that no client that was connected at the reload had to connect again."""
    established = {connect.role for connect in connects if connect.ok and connect.at + connect.seconds < reloaded_at}
    established.discard(PROBER)
    require(established, "no client was connected when HAProxy was reloaded")

    ended = established & {connect.role for connect in connects if connect.at >= reloaded_at}
    sessions = format_count(len(established), "session")
    reason = f"{len(ended)} of {sessions} ended in the {WATCH:g} s after the reload (limit 0)"
    if ended:
        reason += f": {format_names(ended)}; look for hard-stop-after in haproxy.cfg"
    return check("sessions_survive_a_reload", not ended, reason, count=Count(len(ended), "clients"), timed=True)


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_scenario(
    "V17",
    title="clients return without message loss when one proxy starts after all were down",
    situation="all proxies killed, one started again",
)
@experiment(seconds=28)
def test_clients_return_when_one_proxy_does_after_all_were_down(rmq_stage, rmq_budget, rmq_diagnose):
    """Kill every proxy's host. Start the former standby first, because it must claim the VIP without a peer."""
    proxies = rmq_stage.entry_proxies
    holder = rmq_stage.find_vip_holder()
    standbys = [proxy for proxy in proxies if str(proxy) != holder]
    standby = standbys[0] if standbys else proxies[0]
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load"), patience=CONFIRM_TIMEOUT).shorten_heartbeats()
    kills_brokers = any(proxy.shares_host for proxy in proxies)
    if kills_brokers:
        rmq_stage.cluster.await_written(workload.queue)
    kills = (proxy_killed(proxy, partial(is_listening, rmq_stage, proxy)) for proxy in proxies)

    with workload.running():
        with rmq_stage.chaos.inject(together(*kills)):
            confirmed = workload.count_confirms_within(2, after=0.5)
            # Brokers that share the proxies' hosts must boot first, so the return is not timed.
            if not kills_brokers:
                took = start_and_time_confirm(rmq_stage, workload, standby)
        await_healthy(rmq_stage)

    history = workload.history
    limit = rmq_budget.of(BALANCER_FAILOVER, "recovery")
    reason = f"the clients bypass the proxies: {format_count(confirmed, 'message')} confirmed while all were down"
    require(not confirmed, reason)
    if not kills_brokers:
        action = f"resume once {standby} accepted connections"
        judge(check_time("clients_return_with_one_proxy", took, limit, "the publisher", action, history=history))
    verify(history, *build_safety_checkers(rmq_diagnose))


def is_listening(stage: Stage, proxy: Balancer) -> bool:
    address = stage.stack.vip.address if stage.stack.vip else proxy.address
    return dialling.probe(address, stage.services.front.port, 0.5) == PortState.OPEN


def start_and_time_confirm(stage: Stage, workload: Workload, proxy: Balancer) -> float:
    """Start the proxy, and return the seconds from the opening of the entry point to the next confirm, or infinity."""
    stream = workload.stream_of(workload.queue)

    def count_confirms() -> int:
        confirmed, _ = workload.progress()[stream]
        return confirmed

    before = count_confirms()
    stage.timeline.add(EventKind.NOTE, str(proxy), "started while every other proxy stays down")
    proxy.start()
    what = f"{proxy} alone to accept connections at the entry point"
    with stage.timeline.waiting(what):
        await_match(
            lambda: is_listening(stage, proxy),
            bool,
            what=what,
            within=with_grace(seconds(30)),
            error=InvariantNotUpheld,
        )

    opened_at = clock.now()
    what = f"a confirm through {proxy}"
    served_at = time_match(stage, count_confirms, lambda count: count > before, what, within=with_grace(seconds(20)))
    if math.isfinite(served_at):
        workload.await_progress(within=seconds(30))
    return served_at - opened_at
