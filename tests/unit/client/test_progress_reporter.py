"""The progress that the load client reports once a second."""

from __future__ import annotations

from pytest_rmqha.client.ledger import Ledger


def test_progress_sums_all_streams() -> None:
    ledger = Ledger()
    for name, confirmed, delivered in (("a", 3, 2), ("b", 4, 4)):
        ledger.stream(name, "q").counts.update(confirmed=confirmed, delivered=delivered)

    assert ledger.count_totals() == (7, 6)


def test_empty_ledger_reports_no_progress() -> None:
    assert Ledger().count_totals() == (0, 0)
