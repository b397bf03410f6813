"""A full topology, and the schedules that a campaign draws for it."""

import itertools
import random

from pytest_rmqha.campaign.draw import draw_schedules
from pytest_rmqha.campaign.schedule import Repertoire
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, Topology

BROKERS = tuple(BrokerSpec(f"rmq{n}", f"rmq{n}", f"198.18.40.{n}") for n in (1, 2, 3))
BALANCERS = tuple(BalancerSpec(f"lb{n}", f"lb{n}", f"198.18.40.1{n}") for n in (1, 2))
FULL_TOPOLOGY = Topology("t", BROKERS, BALANCERS, "198.18.40.46", "198.18.40.0/24", "198.18.40.254", "stack")
THREE = Repertoire.of(FULL_TOPOLOGY)


def draw(seed, count, repertoire=THREE):
    return list(itertools.islice(draw_schedules(random.Random(seed), repertoire), count))
