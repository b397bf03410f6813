"""Compares the limits on clients in the files with the connections of the agreement.

The limits are read with each broker down in turn. Those of virtual hosts and users count only if all have one, apart
from operators.
"""

from __future__ import annotations

import pytest

from pytest_rmqha.errors import UnsupportedSetting
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note, format_list
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.rules.capacity.judging import SPARE_CONNECTIONS
from pytest_rmqha.rules.capacity.limits import count_clients
from pytest_rmqha.testing.run import Run, deselect


def check_agreed_connections(item: pytest.Item) -> Verdict:
    """Return the verdict, or deselect the test if a pass would show nothing."""
    run = Run(item.config)
    if not run.agreed_connections:
        deselect(item, "requires a number of connections in the agreement's load")

    verdict = run.check_connections()
    unread_proxies = run.client_limits.unread_proxies
    if verdict.outcome is Outcome.HELD and unread_proxies:
        deselect(item, f"requires HAProxy: the limits of {format_list(unread_proxies)} were not read")
    if verdict.outcome is Outcome.UNDECIDED:  # only the files were read, so another attempt would end alike
        raise UnsupportedSetting(verdict.reason, verdict.locations)
    return verdict


def list_headroom_risks(run: Run) -> list[Note]:
    """Return a known risk if the agreed connections only just fit."""
    room = count_clients(run.client_limits.overall) - run.agreed_connections
    if not 0 <= room < SPARE_CONNECTIONS:
        return []
    text = (
        f"the agreement's connections leave room for only {room:.0f} more. Other clients, including those of the "
        "scenarios, may have to wait or be refused"
    )
    return [Note(KNOWN_RISK, text)]
