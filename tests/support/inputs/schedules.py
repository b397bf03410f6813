"""A stack's repertoire and short ways to write schedules."""

from pytest_rmqha.campaign.schedule import FAULTS, Repertoire, Schedule, Step

THREE = Repertoire(tuple(FAULTS), ("leader", "follower-1", "follower-2"), ("vip-holder", "standby"))


def step(fault, *targets, at=0, seconds=5, repeat=1):
    return Step(at, fault, targets or ("leader",), seconds, repeat)


def schedule(*steps):
    return Schedule(()).with_steps(steps)
