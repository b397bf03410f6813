"""N19 needs a consumer that has connected again since the kill, however soon."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.testing import Event, EventKind, NoVerdict
from suites.node_failure import test_streams as stream_tests

KILLED_AT = 10.0
CONFIRMED_AT = 10.4


def run_scenario(monkeypatch, connected_at):
    """Run N19 on a stage whose consumer last connected at that time. Return the double of ``verify_service``."""
    for name in ("killed", "declare_streams", "consume_on"):
        monkeypatch.setattr(stream_tests, name, MagicMock())
    stage = MagicMock()
    stage.events = [
        Event(KILLED_AT, EventKind.FAULT_INJECTED, "rmq3"),
        Event(CONFIRMED_AT, EventKind.FAULT_SEEN, "rmq3"),
    ]
    connect = SimpleNamespace(ok=True, role=stream_tests.READER, at=connected_at)
    stage.workload().collect().connects = [connect]

    stream_tests.test_a_stream_survives_its_leader_and_consumers_resume_at_their_offset(stage)
    return stage.verify_service


@pytest.mark.parametrize("connected_at", [CONFIRMED_AT - 0.1, CONFIRMED_AT + 0.1])
def test_consumer_may_be_back_before_the_kill_is_confirmed(monkeypatch, connected_at):
    run_scenario(monkeypatch, connected_at).assert_called_once()


def test_connection_from_before_the_kill_is_no_evidence(monkeypatch):
    with pytest.raises(NoVerdict, match="did not connect again"):
        run_scenario(monkeypatch, connected_at=KILLED_AT - 0.1)
