"""What a campaign draws, on each kind of stack."""

import itertools
from dataclasses import replace

import pytest

from pytest_rmqha.campaign.analysis import METRICS, Injection, get_limit, leaves_service, list_pairs
from pytest_rmqha.campaign.schedule import DISK_FAULTS, FAULTS, Repertoire
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.objectives import Objectives
from tests.support.campaigns import BALANCERS, BROKERS, FULL_TOPOLOGY, THREE, draw
from tests.support.inputs.schedules import schedule, step

PROGRAMS = {"kill-haproxy", "freeze-haproxy", "stop-keepalived"}
LINKS = {"isolate", "isolate-silently", "slow", "cut", "cut-silently"}


def test_seed_determines_the_schedules():
    assert draw(1, 10) == draw(1, 10) != draw(2, 10)


@pytest.mark.parametrize("seed", range(20))
def test_five_episodes_include_flapping_a_round_of_all_brokers_and_a_long_fault(seed):
    steps = [episode.steps for episode in draw(seed, 5)]

    assert any(step.repeat > 1 for sequence in steps for step in sequence)
    assert any(step.seconds > 20 for sequence in steps for step in sequence)
    assert any(
        {step.targets for step in sequence if step.fault == name} >= {*zip(THREE.brokers)}
        for sequence in steps
        for name in FAULTS
    )


@pytest.mark.parametrize("metric", METRICS)
def test_the_long_fault_outlasts_the_limits_of_the_reference(metric):
    budgets = Budgets(objectives=Objectives(is_reference=True))
    lasting = [episode.steps for episode in draw(1, 300) if episode.steps[0].seconds > 20]

    assert len(lasting) == 60
    assert all(leaves_service(steps, THREE) for steps in lasting)
    assert all(steps[0].seconds > get_limit(steps[:1], budgets, metric).seconds for steps in lasting)


def test_a_long_campaign_combines_every_pair_of_faults():
    episodes = ([Injection(step, step.at, step.end) for step in episode.steps] for episode in draw(1, 500))

    assert len(set().union(*map(list_pairs, episodes))) == 91


@pytest.mark.parametrize(
    ("topology", "missing", "balancers"),
    [
        (FULL_TOPOLOGY, set(), ("vip-holder", "standby")),
        (replace(FULL_TOPOLOGY, vip=None), PROGRAMS, ("proxy-1", "proxy-2")),
        (replace(FULL_TOPOLOGY, vip=None, balancers=(), brokers=BROKERS[:1]), {*PROGRAMS, *LINKS, "kill-balancer"}, ()),
        (
            replace(FULL_TOPOLOGY, balancers=(replace(BALANCERS[0], address=BROKERS[0].address),)),
            {"kill-host", "kill-balancer"},
            ("vip-holder",),
        ),
    ],
)
def test_only_faults_and_roles_of_the_stack_are_drawn(topology, missing, balancers):
    repertoire = Repertoire.of(topology)

    schedules = draw(3, 200, repertoire)

    assert repertoire.balancers == balancers
    assert {step.fault for episode in schedules for step in episode.steps} == FAULTS.keys() - missing - {*DISK_FAULTS}
    assert not any(a.conflicts_with(b) for episode in schedules for a, b in itertools.combinations(episode.steps, 2))


def test_a_repeated_step_alternates_and_a_heal_precedes_an_injection_at_the_same_time():
    actions = schedule(step("kill", seconds=1.5, repeat=2), step("freeze", at=4.5, seconds=1)).list_actions()

    assert [(action.at, action.is_injection, action.number) for action in actions] == [
        (0, True, 0), (1.5, False, 0), (3, True, 0), (4.5, False, 0), (4.5, True, 1), (5.5, False, 1),
    ]  # fmt: skip
