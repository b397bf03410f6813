"""The steps between two versions, and the runbook's commands for one broker."""

import pytest

from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrade_steps import Waypoint, plan_upgrade


@pytest.mark.parametrize(
    ("start", "store", "waypoints", "names"),
    [
        ("3.12", "mnesia", "4.3", "3.12-to-3.13 3.13-to-4.2 khepri 4.2-to-4.3"),
        ("3.13", "mnesia", "4.1", "3.13-to-4.1"),
        ("3.13", "mnesia", "4.2", "3.13-to-4.2 khepri"),
        ("3.13", "mnesia", "4.1 4.3", "3.13-to-4.1 4.1-to-4.2 khepri 4.2-to-4.3"),
        ("4.1", "khepri", "4.3", "4.1-to-4.2 4.2-to-4.3"),
        ("4.2", "mnesia", "4.3", "khepri 4.2-to-4.3"),
        ("4.2.1", "mnesia", "4.2.5", "4.2.1-to-4.2.5"),
    ],
)
def test_path_includes_the_required_series_and_the_migration(start, store, waypoints, names):
    steps = plan_upgrade(Series(start, store), [Waypoint(version) for version in waypoints.split()])

    assert [step.name for step in steps] == ["prepare", *names.split()]


def test_named_image_and_the_end_of_mirroring_each_belong_to_one_step():
    steps = plan_upgrade(Series("3.12"), [Waypoint("4.3.1", "team/rabbit:new")])

    assert [step.name for step in steps if step.image] == ["4.2-to-4.3.1"]
    assert [step.name for step in steps if step.ends_mirroring] == ["3.13-to-4.2"]


def test_estimate_is_near_the_time_of_a_rehearsal():
    measured = [260.9, 210.5, 54.0, 181.9]  # the steps of examples/upgrade, alone on two cores

    estimated = [step.estimate_seconds(brokers=3) for step in plan_upgrade(Series("3.13"), [Waypoint("4.3")])]

    assert len(estimated) == len(measured)
    assert sum(estimated) == pytest.approx(sum(measured), rel=0.2)
