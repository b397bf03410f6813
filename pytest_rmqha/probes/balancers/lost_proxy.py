"""Finds out whether running and new publishers are served while the host of a proxy is down."""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.base.waiting import Budget, matches_in_time, seconds
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.rules.engine.stack_check import locate_defect
from pytest_rmqha.scenarios.checks import blame, check
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.workload.workload import Workload

SERVED_BY_OTHER_PROXY_WITHIN = seconds(15)
WATCH_WITHOUT_PROXY = seconds(5)
"""Used for an only proxy: nothing can take over from it, so a longer wait would show nothing more."""
RESUMED_WITHIN = seconds(30)
CONFIRM_TIMEOUT = 4.0  # seconds; a publisher notices a dead host only by its missing confirms


def is_entry_open(stage: Stage, proxy: Balancer) -> bool:
    """Return whether the AMQP port accepts connections at the address under which clients reach this proxy."""
    address = stage.stack.vip.address if stage.stack.vip else proxy.address
    return dialling.probe(address, stage.services.front.port) == PortState.OPEN


def start_and_await_publishers(stage: Stage, workload: Workload, dead_proxy: Balancer) -> bool:
    """Start new publishers. Return whether each of them, and the running one, received a confirm in time."""
    newcomers = _name_newcomers(stage, dead_proxy)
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
            within=_choose_limit(stage),
        )


def await_return(stage: Stage, workload: Workload, proxy: Balancer) -> None:
    """Wait for those publishers and the stack. An outage is the proxy's only if they are served once it is back."""
    streams = (workload.stream_of(workload.queue), *_name_newcomers(stage, proxy))
    workload.await_progress(within=RESUMED_WITHIN, deliveries=False, streams=streams)
    stage.stack.steady.wait(within=seconds(60), error=NoVerdict, what=f"a healthy stack after the return of {proxy}")


def check_service(stage: Stage, proxy: Balancer, *, is_served: bool) -> Verdict:
    """Check that clients were served. A failure carries the observed outage, so that an agreement can accept it."""
    name = "clients_are_served_without_the_proxy"
    down = f"while the host of {proxy} ({proxy.address}) was down"
    if is_served:
        return check(name, True, f"running and new clients were served {down}").about_one(proxy)

    is_alone = len(stage.entry_proxies) == 1
    if is_alone:
        remedy = "Add a second proxy, and share a VIP between the two or give clients both addresses"
    else:
        remedy = "Check that the other proxies reach the brokers, and that a majority of brokers runs on other hosts"
    within = _choose_limit(stage)
    reason = f"{proxy} is a single point of failure: clients were not served in {within} {down}"
    deviation = f"scenario: G13, measure: failover, seconds: {within.stated:g}"
    fix = f"{remedy}. To accept the risk, add a deviation to the agreement ({deviation})."
    verdict = check(name, False, reason, timed=not is_alone)
    # The outage lasted at least as long as it was watched, and none is allowed without a deviation.
    verdict = replace(verdict, measured=within.seconds, budget=0, measure="failover", unit="s", fix=fix)
    verdict = verdict.about_one(proxy)
    if not is_alone:
        return verdict

    lines_in_plan = locate_defect("deployment.single-proxy", stage.stack.configuration, stage.stack.series)
    return blame(verdict, Diagnosis(lines_in_plan))


def _name_newcomers(stage: Stage, dead_proxy: Balancer) -> list[str]:
    """Name a stream for each address. Each client starts at the next one, so one of them tries the dead proxy first."""
    return [f"without.{dead_proxy}.{number}" for number in range(len(stage.entry_addresses))]


def _choose_limit(stage: Stage) -> Budget:
    is_alone = len(stage.entry_proxies) == 1
    return WATCH_WITHOUT_PROXY if is_alone else SERVED_BY_OTHER_PROXY_WITHIN
