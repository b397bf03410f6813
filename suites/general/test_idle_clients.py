"""Promises about clients that stay idle, or fall silent, for the length of the run."""

from __future__ import annotations

import pytest

from pytest_rmqha.probes.clients.idle_connections import IDLE_FOR
from pytest_rmqha.testing import (
    SILENT_CLIENT,
    Symptom,
    blame,
    judge,
    scenario,
)

pytestmark = pytest.mark.rmq_requires("two_nodes")


@scenario(
    "G1",
    title="an idle client stays connected for 90 s",
    situation="client idle for 90 s",
    runs_with="end",
    traits=["idle_clients"],
    on_servers=True,
    seconds=1,
    faults=[],
    symptoms=[Symptom.IDLE_CLIENT],
)
def test_an_idle_client_survives_ninety_seconds(idle_clients, rmq_diagnose):
    """Clients that send only heartbeats through the entry point must stay connected for 90 s without a fault."""
    verdict = idle_clients.measure_survival(IDLE_FOR)
    judge(blame(verdict, rmq_diagnose(Symptom.IDLE_CLIENT)))


@scenario(
    "G2",
    title="an unresponsive client is detected in time",
    situation="client unresponsive",
    runs_with="end",
    traits=["idle_clients"],
    on_servers=True,
    seconds=4,
    faults=[],
    symptoms=[Symptom.SILENT_CLIENT],
)
def test_a_client_that_falls_silent_is_noticed(idle_clients, rmq_budget, rmq_diagnose):
    """A client that keeps its socket open but sends nothing, not even heartbeats, must be disconnected in time."""
    verdict = idle_clients.measure_detection(rmq_budget.of(SILENT_CLIENT, "noticed"))
    judge(blame(verdict, rmq_diagnose(Symptom.SILENT_CLIENT)))
