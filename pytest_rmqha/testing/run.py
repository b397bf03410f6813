"""What a scenario can know about the run to which it belongs, and what it can add to that run's results.

This is the only way from the suites to the state of the pytest session.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NoReturn

import pytest

from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plan.gate import Gate
from pytest_rmqha.plugin.inputs import get_agreement, get_objectives
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.runtest import inapplicable
from pytest_rmqha.plugin.runtest.notes import (
    add_losses,
    add_run_notes,
)
from pytest_rmqha.plugin.stash import INPUTS, PLAN, SETTINGS, TOPOLOGY
from pytest_rmqha.rules.capacity.stack import ClientLimits
from pytest_rmqha.rules.changes.revision import Revision
from pytest_rmqha.scenarios.catalogue import SHIPPED, rank_subject
from pytest_rmqha.settings.settings import Settings

__all__ = ["Run", "add_losses", "deselect", "has_shipped_id", "is_known_to_run", "rank_subject"]


@dataclass(frozen=True)
class Run:
    """The facts about the current run. Create it from pytest's config, as in ``Run(request.config)``."""

    _config: pytest.Config

    @property
    def _gate(self) -> Gate:
        return self._config.stash[INPUTS].gate

    @property
    def settings(self) -> Settings:
        return self._config.stash[SETTINGS]

    @property
    def topology(self) -> Topology:
        return self._config.stash[TOPOLOGY]

    @property
    def agreement(self) -> AgreementTerms:
        return get_agreement(self._config)

    @property
    def objectives(self) -> Objectives:
        """The time limits, for a test or a fixture that has no stage."""
        return get_objectives(self._config)

    @property
    def gate_files(self) -> Configuration:
        """The files that the promises judge. If an upgrade precedes the gate, they are those of the new version."""
        return self._gate.files

    @property
    def gate_series(self) -> Series:
        """The release series that runs ``gate_files``."""
        return self._gate.settings.series

    @property
    def client_limits(self) -> ClientLimits:
        return self._gate.client_limits

    @property
    def agreed_connections(self) -> int:
        """The connections of the agreement's load, or 0 if it states none."""
        return self._gate.stated_connections

    @property
    def findings(self) -> tuple[Finding, ...]:
        """The defects, risks and warnings of the plan."""
        return self._gate.findings

    @property
    def revisions(self) -> tuple[Revision, Revision]:
        """The deployed and the tested files, for a test with ``rmq_requires("deployed")``."""
        revisions = self._gate.deployed.revisions
        if revisions is None:
            raise HarnessError("there are no deployed files; mark the scenario with rmq_requires('deployed')")
        return revisions

    def check_connections(self) -> Verdict:
        """Return whether the limits in the files admit the agreed connections."""
        return self._gate.check_stated_connections()

    def check_brokers(self) -> Verdict:
        """Return whether enough brokers remain when one is lost."""
        return self._gate.redundancy

    def check_pods(self) -> tuple[Verdict, ...]:
        """Return the verdicts on the volumes and the start order of a deployment that has pods."""
        return self._gate.pod_verdicts

    def check_defects(self) -> tuple[list[Verdict], list[Note]]:
        """Return the verdicts on the defects that the files prove, and the conditions that follow from their risks."""
        return self._gate.check_defects()

    def has_scenario(self, scenario_id: str) -> bool:
        """Return whether a selected test checks this scenario."""
        return any(scenario_id in test.marks.ids for test in self._config.stash[PLAN].scenario_tests)

    def is_final_restart(self, item: pytest.Item) -> bool:
        """Return whether the test restarts the cluster, with no long series of milder faults after it."""
        return item.nodeid in self._config.stash[PLAN].final_restarts

    def add_notes(self, *notes: Note) -> None:
        """Add notes to the whole run, for a fixture or a test that has no record of its own."""
        add_run_notes(self._config, *notes)


def has_shipped_id(item: pytest.Item) -> bool:
    """Return whether a test's markers name a shipped scenario. This works during collection."""
    ids = [name for mark in item.iter_markers("rmq_scenario") for name in mark.args]
    return any(scenario.id in ids for scenario in SHIPPED)


def is_known_to_run(item: pytest.Item) -> bool:
    """Return whether the plugin has read the test's markers."""
    return MARKS in item.stash


def deselect(item: pytest.Item, reason: str, notes: Iterable[Note] = ()) -> NoReturn:
    """End a test that turns out not to apply. Its notes go to the whole run, because it has no record to hold them."""
    add_run_notes(item.config, *notes)
    inapplicable.deselect(item, reason)
