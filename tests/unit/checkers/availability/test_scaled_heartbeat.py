"""The short measurements of G1 and G2 may pass a stack early, but only with evidence, and never fail one."""

import json

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.patience import GAVE_UP, Wait, scale_heartbeat_timeout, scale_idle_time
from pytest_rmqha.client.amqp import patience
from pytest_rmqha.model.findings.verdict import Outcome
from tests.support.doubles.fake_handshake import HandshakeBroker

LIMIT = seconds(185)


def short(lasted=3.2, proposed=60, why="closed by the peer"):
    return Wait("silent", "short", 100.0, None if lasted is None else 100.0 + lasted, 1, why, proposed)


def test_default_heartbeat_is_scaled_with_the_measured_overhead():
    verdict = scale_heartbeat_timeout([short(2.1), short(3.2)], [], LIMIT)

    assert (verdict.outcome, verdict.measured) == (Outcome.HELD, 180.2)


@pytest.mark.parametrize(
    "waits",
    [
        pytest.param([], id="no client connected"),
        pytest.param([short(), short(None)], id="one is still connected"),
        pytest.param([short(), short(8.0, why=GAVE_UP)], id="one gave up"),
        pytest.param([short(0.2)], id="closed before any timeout"),
        pytest.param([short(9.0)], id="closed late"),
        pytest.param([short(), short(proposed=0)], id="one broker has no heartbeat"),
        pytest.param([short(), short(proposed=62)], id="one broker's heartbeat is too long"),
    ],
)
def test_heartbeat_that_cannot_be_scaled_needs_the_full_wait(waits):
    assert scale_heartbeat_timeout(waits, [], LIMIT).outcome is Outcome.UNDECIDED


def test_a_proposal_to_an_earlier_connection_counts():
    idle = Wait("idle", "idle", 0.0, None, 0, "", 0)

    assert scale_heartbeat_timeout([short()], [idle], LIMIT).outcome is Outcome.UNDECIDED


def test_client_asks_for_its_own_heartbeat_and_connects_once(tmp_path):
    broker = HandshakeBroker(heartbeat=60)

    patience.run_client("silent", 0, broker.asked(heartbeat=1, give_up=5), patience.Log(tmp_path / "log"))

    last = Wait(**json.loads((tmp_path / "log").read_text().splitlines()[-1]))
    assert (last.heartbeat, last.proposed, last.why) == (1, 60, "closed by the peer")
    assert b"\x00\x02\x00\x00\x00\x01\xce" in broker.heard  # tune-ok ends with frame_max and the heartbeat


@pytest.mark.parametrize(
    ("waits", "outcome"),
    [
        ([short(6.0, why=GAVE_UP), short(6.1, why=GAVE_UP)], Outcome.HELD),
        ([short(6.0, why=GAVE_UP), short(3.0)], Outcome.UNDECIDED),
        ([short(3.0, why=GAVE_UP)], Outcome.UNDECIDED),
        ([short(None)], Outcome.UNDECIDED),
        ([], Outcome.UNDECIDED),
    ],
)
def test_idle_clients_must_all_outlast_the_short_timeout(waits, outcome):
    assert scale_idle_time(waits, seconds(90)).outcome is outcome
