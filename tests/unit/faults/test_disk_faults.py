"""A fault of a disk counts only when its probe has confirmed it."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pytest_rmqha.errors import FaultNotInjected, ToolFailed, UnsupportedSetting
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.disk import MEGABYTE, disk_filled, disk_stalled, power_cut, power_cut_everywhere
from pytest_rmqha.stack.cluster import Cluster
from tests.support.doubles.fakes import FakeClock, World


@pytest.fixture
def world():
    world = World()
    world.disks, world.lost, pause = Mock(obstacle=""), set(), world.containers.pause

    def cut(services, halt):
        halt()
        world.lost |= {service for service in services if world.containers.state(service) == "paused"}

    world.containers.pause = lambda service: pause(service) or 100.0
    world.disks.cut.side_effect = cut
    world.disks.has_lost_unsynced = lambda service: service in world.lost
    world.cluster = Cluster(tuple(replace(node, disks=world.disks) for node in world.nodes), world.timeline)
    return world


def inject(world, fault):
    fake_clock = FakeClock(stride=5)
    with Chaos(world.timeline, clock=fake_clock.now, sleep=fake_clock.sleep).inject(fault):
        return dict(world.containers.states)


def test_cut_on_all_hosts_halts_the_brokers_first_and_takes_the_proxies_down(world):
    during = inject(world, power_cut_everywhere(world.cluster, world.balancers))

    assert (world.lost, set(during.values())) == ({"rmq1", "rmq2", "rmq3"}, {"exited"})
    assert set(world.containers.states.values()) == {"running"} and not world.hosts.off


def test_cut_on_one_host_spares_the_others(world):
    during = inject(world, power_cut(world.cluster, world.cluster.nodes[1]))

    assert world.lost == {service for service, state in during.items() if state != "running"} == {"rmq2"}


@pytest.mark.parametrize("case", ["skipped", "partial", "failed"])
def test_kill_without_a_cut_of_every_disk_is_not_confirmed(world, case):
    def cut(services, halt):
        halt()
        world.lost |= {*services[:-1]} if case == "partial" else set()
        if case == "failed":
            raise ToolFailed("the helper failed")

    world.disks.cut.side_effect = cut

    with pytest.raises(FaultNotInjected):
        inject(world, power_cut_everywhere(world.cluster))

    assert set(world.containers.states.values()) == {"running"}


@pytest.mark.parametrize(
    ("leave", "free", "is_confirmed"), [(0, 0, True), (0, 1, False), (50, 55, True), (50, 70, False)]
)
def test_full_disk_is_confirmed_by_its_free_space(world, leave, free, is_confirmed):
    world.disks.measure_free.return_value = free * MEGABYTE

    assert disk_filled(world.cluster.nodes[0], leave=leave * MEGABYTE).in_effect() == is_confirmed


def test_stall_that_blocks_no_write_is_not_confirmed_and_is_ended(world):
    world.disks.is_stalled.return_value, world.disks.measure_free.return_value = False, 1

    with pytest.raises(FaultNotInjected):
        inject(world, disk_stalled(world.cluster, world.cluster.nodes[0], duration=30))

    world.disks.stall.assert_called_once_with("rmq1", 90)
    world.disks.resume.assert_called_once_with("rmq1")


@pytest.mark.parametrize("build", [power_cut, lambda _, node: disk_filled(node), disk_stalled])
def test_broker_without_a_disk_is_refused(world, build):
    world.disks.obstacle = "no loop devices"

    with pytest.raises(UnsupportedSetting, match="no disk of its own: no loop devices"):
        build(world.cluster, world.cluster.nodes[0])
