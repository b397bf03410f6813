"""Chapter 7, balancers and VIP: a reload of HAProxy, and an outage of every proxy at once."""

import pytest
from experiments.balancers.outage import every_proxy_is_killed_and_one_returns
from experiments.balancers.reload import WATCH, haproxy_is_reloaded
from limits import Count, check, check_time, check_vip_stays
from oracle import ALLOW_FAILED_BOOT, build_checkers, build_safety_checkers, require

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.objectives import BALANCER_FAILOVER
from pytest_rmqha.workload.history import PROBER

pytestmark = pytest.mark.rmq_requires("proxy_amqp", "quorum")


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V10")
@pytest.mark.rmq_requires("haproxy")
def test_reloading_haproxy_keeps_the_established_sessions(observe, budget, blamed):
    seen = observe(haproxy_is_reloaded)

    judge(check_sessions(seen.history.connects, seen.reloaded_at), *check_vip_stays(seen.holders, seen.vip_moves))
    verify(seen.history, *build_checkers(budget, BALANCER_FAILOVER, blamed))


def check_sessions(connects, reloaded_at):
    """Check that no client that was connected at the reload had to connect again."""
    before = {c.role for c in connects if c.ok and c.at + c.seconds < reloaded_at} - {PROBER}
    require(before, "no client was connected when HAProxy was reloaded")
    again = before & {c.role for c in connects if c.at >= reloaded_at}
    reason = (
        f"{len(again)} of {format_count(len(before), 'session')} ended in the {WATCH:g} s after the reload (limit 0)"
    )
    reason += f": {format_names(again)}; look for hard-stop-after in haproxy.cfg" if again else ""
    return check("sessions_survive_a_reload", not again, reason, count=Count(len(again), "clients"), timed=True)


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("V17")
def test_clients_return_when_one_proxy_does_after_all_were_down(observe, budget, blamed):
    seen = observe(every_proxy_is_killed_and_one_returns)

    for verdict in check_return(seen, budget.of(BALANCER_FAILOVER, "recovery")):
        judge(verdict)
    verify(seen.history, *build_safety_checkers(blamed))


def check_return(seen, limit):
    """Check the time to resume. There is no verdict if brokers share the proxies' hosts, because they must boot first."""
    confirmed = format_count(seen.confirmed_while_down, "message")
    require(not seen.confirmed_while_down, f"the clients bypass the proxies: {confirmed} confirmed while all were down")
    if seen.served_after is None:
        return ()
    action = f"resume once {seen.returned} accepted connections"
    return (
        check_time(
            "clients_return_with_one_proxy", seen.served_after, limit, "the publisher", action, history=seen.history
        ),
    )
