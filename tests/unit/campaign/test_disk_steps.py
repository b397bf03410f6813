"""A campaign draws faults of disks only on request, so that a seed keeps its schedules."""

import hashlib
from dataclasses import astuple, replace
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.campaign.episodes import Episodes
from pytest_rmqha.campaign.schedule import DISK_FAULTS, Repertoire
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.plugin.stash import RUN, SETTINGS
from tests.support.campaigns import BALANCERS, BROKERS, FULL_TOPOLOGY, draw
from tests.support.run_settings import make_settings

RELEASED = "1a387d92df5d14e8"
"""The digest of the first 100 schedules of seed 1, as the released version draws them."""


def draw_steps(**options):
    item = MagicMock(config=SimpleNamespace(stash={SETTINGS: make_settings(campaign="5", **options), RUN: Mock()}))
    return [
        step
        for schedule in draw(1, 100, Episodes(item, Mock(topology=FULL_TOPOLOGY), Mock()).repertoire)
        for step in schedule.steps
    ]


def test_seed_keeps_its_released_schedules():
    steps = [astuple(step) for step in draw_steps()]

    assert hashlib.sha256(repr(steps).encode()).hexdigest()[:16] == RELEASED


def test_campaign_draws_faults_of_disks_on_request():
    assert {step.fault for step in draw_steps(campaign_disks="1")} >= {*DISK_FAULTS}


def test_shared_host_gets_no_power_cut():
    shared = replace(FULL_TOPOLOGY, balancers=(replace(BALANCERS[0], address=BROKERS[0].address),))

    assert {*DISK_FAULTS} - {*Repertoire.of(shared, with_disks=True).faults} == {"power-cut"}


@pytest.mark.parametrize(
    ("options", "expected"), [({}, "no --rmq-campaign"), ({"campaign": "5", "disks": "off"}, "=off")]
)
def test_request_needs_a_campaign_and_disks(options, expected):
    with pytest.raises(UserInputError, match=expected):
        make_settings(campaign_disks="1", **options)
