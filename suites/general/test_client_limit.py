"""The promise about the number of clients. The report of every run states the limit, even without this test."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_rmqha.probes.clients.client_limits import check_agreed_connections, list_headroom_risks
from pytest_rmqha.testing import judge, scenario
from pytest_rmqha.testing.run import Run


@scenario(
    "G24",
    title="the limits on clients allow the agreed connections with one broker down",
    situation="limits on clients read",
    traits=["capacity"],
    on_servers=True,
    seconds=1,
    faults=[],
)
def test_limits_allow_the_agreed_connections(request: pytest.FixtureRequest, rmq_note: Callable[..., None]) -> None:
    """Only the files are read. With any one broker down, they must admit the connections of the agreement's load."""
    verdict = check_agreed_connections(request.node)

    rmq_note(*list_headroom_risks(Run(request.config)))
    judge(verdict)
