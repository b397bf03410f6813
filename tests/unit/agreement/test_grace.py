"""A scenario waits for as long as the agreed objectives allow."""

from datetime import date

import pytest

from pytest_rmqha.agreement.terms import AgreementTerms, Deviation
from pytest_rmqha.base.waiting import grant_grace, seconds
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.objectives import BALANCER_FAILOVER, COLD_START, SILENT_CLIENT, SILENT_PARTITION, Objectives
from tests.support.doubles.fakes import FakeClock, World


@pytest.mark.parametrize(
    ("agreement", "grace"),
    [
        (AgreementTerms(), 0),
        (AgreementTerms({(BALANCER_FAILOVER, "failover"): 5}), 0),
        (AgreementTerms({(BALANCER_FAILOVER, "failover"): 14}), 4),
        (AgreementTerms({(SILENT_CLIENT, "noticed"): 900}), 0),
        (AgreementTerms(deviations=(Deviation("G7", "failover", 30, "we", "why", date(2099, 1, 1)),)), 30),
    ],
)
def test_grace_is_the_time_allowed_beyond_the_defaults(agreement, grace):
    assert agreement.grace == grace


def test_grace_extends_the_wait_for_a_takeover(monkeypatch, request):
    world = World()
    world.holders.clear()
    FakeClock().hold(monkeypatch, "stack.vip")
    request.addfinalizer(lambda: grant_grace(0))
    grant_grace(4)

    with pytest.raises(InvariantNotUpheld, match="after 14 s"):
        world.vip.await_holder(world.balancers[0], within=seconds(10))


def test_most_lenient_objective_limits_the_absence_of_consumers():
    assert Objectives().longest_absence == (125, COLD_START)
    assert Objectives({(COLD_START, "publishing"): 40}).longest_absence == (95, SILENT_PARTITION)
