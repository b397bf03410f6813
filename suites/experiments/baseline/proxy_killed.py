"""The loss of a proxy's host, where no second balancer shares a VIP with it."""

from __future__ import annotations

from dataclasses import replace

from limits import check

from pytest_rmqha import dialling
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.checkers.verdict import Verdict
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.faults import vip as vip_faults
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import Budget, matches_in_time, seconds
from pytest_rmqha.workload.workload import Workload

SERVED_WITHIN = seconds(15)
WATCH_WITHOUT_PROXY = seconds(5)
"""Used for an only proxy: nothing can take over from it, so a longer wait would show nothing more."""
RESUMED_WITHIN = seconds(30)
CONFIRM_TIMEOUT = 4.0  # seconds; a publisher notices a dead host only by its missing confirms


def kill_proxy_and_check(stage: Stage, workload: Workload, proxy: Balancer) -> Verdict:
    """Kill the proxy's host, and check that the running publisher and every new one receive a confirm meanwhile."""
    address = stage.stack.vip.address if stage.stack.vip else proxy.address
    is_alone = len(stage.entry_proxies) == 1
    within = WATCH_WITHOUT_PROXY if is_alone else SERVED_WITHIN
    # Each client starts at the next address, so one of them tries the dead proxy first.
    newcomers = [f"without.{proxy}.{number}" for number in range(len(stage.entry_addresses))]
    streams = (workload.stream_of(workload.queue), *newcomers)

    def count_confirms() -> list[int]:
        progress = workload.progress()
        return [progress.get(stream, (0, 0))[0] for stream in streams]

    def listens() -> bool:
        return dialling.probe(address, stage.services.front.port) == "open"

    with stage.chaos.inject(vip_faults.proxy_killed(proxy, listens)):
        before = count_confirms()
        for stream in newcomers:
            workload.publish(workload.queue, stream=stream, rate=5, window=10, patience=CONFIRM_TIMEOUT)
        with stage.timeline.waiting(f"clients to be served without {proxy}"):
            is_served = matches_in_time(
                count_confirms,
                lambda counts: all(now > then for now, then in zip(counts, before, strict=True)),
                what=f"a confirm for every publisher while {proxy} is down",
                within=within,
            )
    # An outage is the proxy's only if the same clients are served once it is back.
    workload.await_progress(within=RESUMED_WITHIN, deliveries=False, streams=streams)
    stage.stack.steady.wait(within=seconds(60), error=NoVerdict, what=f"a healthy stack after the return of {proxy}")
    return _check_service(proxy, within, is_served=is_served, is_alone=is_alone)


def _check_service(proxy: Balancer, within: Budget, *, is_served: bool, is_alone: bool) -> Verdict:
    """Check that clients were served. A failure carries the observed outage, so that an agreement can accept it."""
    name, down = "clients_are_served_without_the_proxy", f"while the host of {proxy} ({proxy.address}) was down"
    if is_served:
        return check(name, True, f"running and new clients were served {down}")
    remedy = (
        "Add a second proxy, and share a VIP between the two or give clients both addresses"
        if is_alone
        else "Check that the other proxies reach the brokers, and that a majority of brokers runs on other hosts"
    )
    reason = f"{proxy} is a single point of failure: clients were not served in {within} {down}"
    deviation = f"scenario: G13, measure: failover, seconds: {within.stated:g}"
    fix = f"{remedy}. To accept the risk, add a deviation to the agreement ({deviation})."
    verdict = check(name, False, reason, timed=not is_alone)
    return replace(verdict, measured=within.seconds, budget=0, measure="failover", unit="s", fix=fix)
