"""Compares the limits on clients in the files with the connections of the agreement."""

from __future__ import annotations

import pytest

from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.plugin.planning.capacity import check_stated_connections, get_client_limits, get_stated_connections
from pytest_rmqha.plugin.runtest.inapplicable import deselect
from pytest_rmqha.rules.capacity.judging import SPARE_CONNECTIONS
from pytest_rmqha.rules.capacity.limits import count_clients
from pytest_rmqha.testing import KNOWN_RISK, Note, UnsupportedSetting, Verdict, format_list


def check_agreed_connections(item: pytest.Item) -> Verdict:
    """Return the verdict, or deselect the test if a pass would show nothing."""
    if not get_stated_connections(item.config):
        deselect(item, "requires a number of connections in the agreement's load")

    verdict = check_stated_connections(item.config)
    unread_proxies = get_client_limits(item.config).unread_proxies
    if verdict.outcome is Outcome.HELD and unread_proxies:
        deselect(item, f"requires HAProxy: the limits of {format_list(unread_proxies)} were not read")
    if verdict.outcome is Outcome.UNDECIDED:  # only the files were read, so another attempt would end alike
        raise UnsupportedSetting(verdict.reason, verdict.locations)
    return verdict


def list_headroom_risks(config: pytest.Config) -> list[Note]:
    """Return a known risk if the agreed connections only just fit."""
    room = count_clients(get_client_limits(config).overall) - get_stated_connections(config)
    if not 0 <= room < SPARE_CONNECTIONS:
        return []
    text = (
        f"the agreement's connections leave room for only {room:.0f} more. Other clients, including those of the "
        "scenarios, may have to wait or be refused"
    )
    return [Note(KNOWN_RISK, text)]
