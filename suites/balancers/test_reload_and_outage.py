"""Balancers and VIP: a reload of HAProxy, and an outage of every proxy at once."""

import math
from functools import partial

import pytest

from pytest_rmqha.probes.brokers.rolling_restart import await_healthy
from pytest_rmqha.probes.waits import count_confirmed, time_match
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    NOT_TESTED,
    Balancer,
    Count,
    Diagnoser,
    EventKind,
    InvariantNotUpheld,
    Note,
    PortState,
    Stage,
    Symptom,
    Verdict,
    Workload,
    await_match,
    check,
    check_time,
    check_vip_stays,
    clock,
    dialling,
    format_count,
    format_names,
    judge,
    proxy_killed,
    require,
    scenario,
    seconds,
    together,
    with_grace,
)

from .reload import Reload, reload_haproxy, require_reload

pytestmark = [
    pytest.mark.rmq_requires("proxy_amqp", "quorum"),
    pytest.mark.rmq_profile("nightly"),
]

CONFIRM_TIMEOUT = 4.0  # seconds; a publisher notices a dead host only by its missing confirms


@scenario(
    "V10",
    title="reloading HAProxy keeps the established sessions and the VIP",
    situation="HAProxy reloaded",
    requires=["haproxy"],
    observes=[reload_haproxy],
)
def test_reloading_haproxy_keeps_the_established_sessions(request, rmq_observe, rmq_note):
    """On SIGUSR2, the old worker must keep its sessions and a new worker accept new ones. The VIP must stay."""
    reload = require_reload(request.node, rmq_observe(reload_haproxy))

    rmq_note(*reload.list_risks(), *reload.untried)
    judge(check_sessions(reload, rmq_observe.diagnose), *check_vip_stays(reload.holders, reload.vip_moves))
    rmq_observe.verify_service(reload.history, situation=BALANCER_FAILOVER, symptoms=[Symptom.RELOAD])


def check_sessions(reload: Reload, diagnose: Diagnoser) -> Verdict:
    """Check that no client that was connected at the reload had to connect again."""
    ended = reload.sessions.ended
    sessions = format_count(len(reload.sessions.established), "session")
    reason = f"{len(ended)} of {sessions} ended in the {reload.watched:g} s after the reload (limit 0)"
    diagnosis = None
    if ended:
        reason += f": {format_names(ended)}"
        diagnosis = diagnose(Symptom.RELOAD)
    return check("sessions_survive_a_reload", not ended, reason, diagnosis, Count(len(ended), "clients"), timed=True)


@scenario(
    "V17",
    title="clients return without message loss when one proxy starts after all were down",
    situation="all proxies killed, one started again",
    seconds=28,
    faults=[together, proxy_killed],
)
def test_clients_return_when_one_proxy_does_after_all_were_down(rmq_stage, rmq_note):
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
    limit = rmq_stage.budget.of(BALANCER_FAILOVER, "recovery")
    reason = f"the clients bypass the proxies: {format_count(confirmed, 'message')} confirmed while all were down"
    require(not confirmed, reason)
    if kills_brokers:
        rmq_note(Note(NOT_TESTED, "the return of one proxy alone, because brokers share the proxies' hosts"))
    else:
        action = f"resume once {standby} accepted connections"
        judge(check_time("clients_return_with_one_proxy", took, limit, "the publisher", action, history=history))
    rmq_stage.verify_safety(history)


def is_listening(stage: Stage, proxy: Balancer) -> bool:
    address = stage.vip.address if stage.has_vip else proxy.address
    return dialling.probe(address, stage.services.front.port, 0.5) == PortState.OPEN


def start_and_time_confirm(stage: Stage, workload: Workload, proxy: Balancer) -> float:
    """Start the proxy, and return the seconds from the opening of the entry point to the next confirm, or infinity."""
    count_confirms = partial(count_confirmed, workload, workload.stream_of(workload.queue))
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
