"""The totals that the load client reports for the status line."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.client import __main__ as program


def session_with(confirmed, delivered):
    return Mock(ledger=Mock(count_totals=lambda: (confirmed, delivered)))


def test_totals_include_the_workload_of_a_shared_fault(monkeypatch):
    event = Mock(side_effect=SystemExit)  # ends the loop after its first report
    monkeypatch.setattr(program, "event", event)
    monkeypatch.setattr(program, "PROGRESS_EVERY", 0)

    with pytest.raises(SystemExit):
        program._report_progress({"": session_with(10, 9), "companion": session_with(200, 100)})

    event.assert_called_once_with("load", "load", confirmed=210, delivered=109)
