"""An outage that outlasts its fault is that fault's, and does not fail the promise on idle clients."""

import pytest

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.patience import Wait, find_excused_periods, idle_client_survives
from pytest_rmqha.model.findings.verdict import Outcome


@pytest.mark.parametrize(
    ("publisher", "served_at", "outcome"),
    [("old", 75, Outcome.HELD), ("old", 17, Outcome.BROKEN), ("new", 75, Outcome.BROKEN), ("old", 82, Outcome.BROKEN)],
    ids=["long outage", "short outage", "another publisher", "another scenario"],
)
def test_reset_is_excused_only_if_the_publishers_were_cut_off_too(publisher, served_at, outcome):
    rows = [
        (5, EventKind.CLIENT, "old", "first_confirm"),
        (10, EventKind.FAULT_INJECTED, "VRRP dropped", ""),
        (15, EventKind.FAULT_GONE, "VRRP dropped", ""),
        (17, EventKind.CLIENT, "old", "disconnected"),
        (served_at, EventKind.CLIENT, publisher, "first_confirm"),
        (80, EventKind.SCENARIO_END, "split", ""),
    ]
    events = [Event(at=at, kind=kind, subject=subject, text=text) for at, kind, subject, text in rows]
    waits = [Wait("idle", "reset", 0, 84.9, 60), Wait("idle", "later", 100, None, 60)]

    assert idle_client_survives(waits, find_excused_periods(events), 200, seconds(90)).outcome is outcome


@pytest.mark.parametrize(
    ("disconnected_at", "is_same_publisher", "outcome"),
    [(11, True, Outcome.HELD), (18, True, Outcome.HELD), (74, True, Outcome.BROKEN), (11, False, Outcome.BROKEN)],
    ids=["during the fault", "at the heal", "served meanwhile", "started again by the experiment"],
)
def test_late_confirm_is_an_excuse_only_if_the_fault_delayed_it(disconnected_at, is_same_publisher, outcome):
    events = [
        Event(at=5, kind=EventKind.CLIENT, subject="flood", text="first_confirm"),
        Event(at=10, kind=EventKind.FAULT_INJECTED, subject="kill"),
        Event(at=15, kind=EventKind.FAULT_GONE, subject="kill"),
        Event(at=disconnected_at, kind=EventKind.CLIENT, subject="flood", text="disconnected"),
        Event(at=75, kind=EventKind.CLIENT, subject="flood", text="connected", data={"again": is_same_publisher}),
        Event(at=76, kind=EventKind.CLIENT, subject="flood", text="first_confirm"),
    ]
    waits = [Wait("idle", "reset", 0, 74, 60), Wait("idle", "later", 100, None, 60)]

    assert idle_client_survives(waits, find_excused_periods(events), 200, seconds(90)).outcome is outcome
