"""Applies the limit on clients to a session: for its promise, its notes, its plan and the agreement's load."""

from __future__ import annotations

import pytest

from pytest_rmqha.model.findings.notes import CLIENT_LIMIT, Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.plugin.planning.upgrade import load_gate_files
from pytest_rmqha.plugin.stash import AGREEMENT, CONFIGURATION, SETTINGS
from pytest_rmqha.rules.capacity.judging import check_limits, describe_limits, explain_excess
from pytest_rmqha.rules.capacity.stack import ClientLimits, read_client_limits

_LIMITS: pytest.StashKey[ClientLimits] = pytest.StashKey()


def get_client_limits(config: pytest.Config) -> ClientLimits:
    stash = config.stash
    if _LIMITS not in stash:
        stash[_LIMITS] = read_client_limits(load_gate_files(stash[SETTINGS], stash[CONFIGURATION]))
    return stash[_LIMITS]


def get_stated_connections(config: pytest.Config) -> int:
    """Return the connections of the agreement's load, or 0 if it states none."""
    load = config.stash[AGREEMENT].load
    return load.connections if load else 0


def state_client_limit(config: pytest.Config) -> Note:
    return Note(CLIENT_LIMIT, describe_limits(get_client_limits(config)))


def check_stated_connections(config: pytest.Config) -> Verdict:
    return check_limits(get_client_limits(config), get_stated_connections(config))


def explain_excess_connections(config: pytest.Config, connections: int) -> str:
    """Return the limit that keeps this many test clients from connecting, or "" if there is none."""
    return explain_excess(get_client_limits(config), connections) if connections else ""
