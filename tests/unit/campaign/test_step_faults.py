"""Faults that overlap on the same links, and the roles that they hit."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.campaign import faults
from pytest_rmqha.campaign.faults import StepFaults
from pytest_rmqha.campaign.schedule import Repertoire
from tests.support.doubles.fakes import World
from tests.support.inputs.schedules import THREE, step
from tests.support.inputs.topologies import make_topology


@pytest.fixture
def world(monkeypatch):
    monkeypatch.setattr(faults, "epmd_answers", lambda link, _timeout: link.is_clear())
    return World(holders=["lb2"])


@pytest.fixture
def steps(world):
    stage = SimpleNamespace(cluster=world.cluster, links=world.links, entry_proxies=world.balancers, stack=world)
    return StepFaults.resolve(stage, THREE, world.nodes[1])


def list_impaired(world):
    return {f"{link.source}{link.target}" for link in world.links.all if not link.is_clear()}


def test_roles_follow_the_leader_and_the_vip(steps):
    assert steps.describe_roles() == "leader rmq2, follower-1 rmq1, follower-2 rmq3, vip-holder lb2, standby lb1"


def test_healing_one_fault_leaves_a_shared_link_to_the_other(world, steps):
    first, second = steps.build(step("isolate")), steps.build(step("isolate-silently", "follower-1"))
    first.inject()
    second.inject()

    first.heal()

    assert list_impaired(world) == {"rmq1rmq2", "rmq2rmq1", "rmq1rmq3", "rmq3rmq1"}
    assert all(world.proxies.enabled.values())
    assert (first.in_effect(), first.is_gone(), second.in_effect()) == (False, True, True)
    second.heal()
    assert not list_impaired(world)


def test_a_step_on_links_that_are_cut_already_is_masked(steps):
    steps.build(step("isolate")).inject()

    assert steps.is_masked(step("cut-silently", "leader", "follower-1"))
    assert not steps.is_masked(step("slow", "follower-1"))


def test_a_dead_peer_does_not_confirm_a_cut_that_failed(world, steps, monkeypatch):
    monkeypatch.setattr(faults, "epmd_answers", lambda *_: False)
    monkeypatch.setattr(world.proxies, "add_toxic", lambda *_: None)
    fault = steps.build(step("cut-silently", "leader", "follower-1"))

    fault.inject()

    assert not fault.in_effect()


def test_a_cut_is_not_confirmed_while_the_peer_answers(steps, monkeypatch):
    monkeypatch.setattr(faults, "epmd_answers", lambda *_: True)
    fault = steps.build(step("isolate"))

    fault.inject()

    assert not fault.in_effect()


def test_every_balancer_behind_a_vip_has_a_role():
    assert Repertoire.of(make_topology(3, balancers=3)).balancers == ("vip-holder", "standby", "standby-2")
