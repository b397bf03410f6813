"""Reads and checks what a session is to test, before any test is selected."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from datetime import date
from functools import cached_property

from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.common.upgrade_files import derive_settings, load_files_for
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.importers.describe import Description, describe
from pytest_rmqha.model.findings.difference import Difference
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.model.releases.upgrade_steps import UpgradeStep
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plan.deployed import DeployedStack
from pytest_rmqha.plan.gate import Gate
from pytest_rmqha.plan.impact.impact import Impact
from pytest_rmqha.results.upgrade_findings import UpgradeBlocker
from pytest_rmqha.results.verdict.untested import SINGLE_BROKER
from pytest_rmqha.rules.changes.assumptions import apply_confirmations
from pytest_rmqha.rules.engine.stack_check import check_configuration, check_importable
from pytest_rmqha.scenarios.catalogue import Trait
from pytest_rmqha.settings.settings import Settings


@dataclass(frozen=True)
class NewConfig:
    """The files of ``--rmq-new-config``, and the warnings of the static checks about them."""

    files: Configuration
    warnings: tuple[Finding, ...]


@dataclass(frozen=True, kw_only=True)
class RolloutForecast:
    """Whether a rollout can be tested, and how long that takes."""

    is_empty: bool = False
    """Whether the deployed files equal the tested ones."""
    obstacle: str = ""
    """Why a running test stack cannot follow the change."""
    notes: tuple[Note, ...] = ()
    seconds: float | None = None


@dataclass(frozen=True, kw_only=True)
class Inputs:
    """What a session tests, and what follows from that whichever tests are selected.

    Each derived value is computed when it is first read, and then kept.
    """

    settings: Settings
    """Their release series is resolved."""
    topology: Topology
    files: Configuration
    agreement: AgreementTerms
    day: date
    """The day on which the run started, which decides whether an entry of the agreement has expired."""
    new_config: NewConfig | None = None
    """The corrected files of an upgrade, if there are any. Its feature sets this."""
    upgrade_blockers: tuple[UpgradeBlocker, ...] = ()
    """What the files show will stop the upgrade, if there is one. Its feature sets this."""
    rollout: RolloutForecast = RolloutForecast()
    """What the files show about the rollout, if there is one. Its feature sets this."""

    @property
    def objectives(self) -> Objectives:
        return Objectives(self.agreement.objectives, self.settings.is_reference, len(self.topology.brokers))

    @property
    def compares_failures(self) -> bool:
        return can_compare_failures(self.settings, self.agreement)

    @property
    def may_share_faults(self) -> bool:
        """Whether one experiment may observe the fault of another: only in the gate on a copy, without a stated load.

        The longer profiles can afford every fault. Servers get exactly the faults and the load that their owner has
        confirmed, and a stated load is not added to.
        """
        return self.settings.profile == "gate" and is_disposable(self.settings) and self.agreement.load is None

    @property
    def corrected_files(self) -> Configuration:
        """The files of ``--rmq-new-config``, or else the tested ones."""
        return self.new_config.files if self.new_config else self.files

    @cached_property
    def deployed(self) -> DeployedStack:
        return DeployedStack(self.settings, self.files, self.agreement, self.day)

    @cached_property
    def impact(self) -> Impact:
        return Impact(self.deployed)

    @cached_property
    def gate_settings(self) -> Settings:
        """The settings that apply to all scenarios but the upgrade itself."""
        if self._upgrades_before_gate:
            return derive_settings(self.settings, self.settings.upgrade_steps[-1].after)
        return self.settings

    @cached_property
    def gate(self) -> Gate:
        files = self.files
        if self._upgrades_before_gate:
            files = load_files_for(self.settings, files, self.settings.upgrade_steps[-1].after)
        return Gate(
            settings=self.gate_settings, files=files, agreement=self.agreement, day=self.day, deployed=self.deployed
        )

    @property
    def _upgrades_before_gate(self) -> bool:
        return bool(self.settings.upgrade_first and self.settings.upgrade_steps)

    @cached_property
    def deployment_as_run(self) -> Deployment:
        """The deployment, with the differences that the back end and the settings add."""
        return get_backend(self.settings).apply_settings(self.files.deployment, self.settings)

    @cached_property
    def description(self) -> Description:
        """The hosts and the differences of that deployment, in words."""
        return describe(self.deployment_as_run)

    @cached_property
    def static_findings(self) -> tuple[Finding, ...]:
        """The errors and warnings of the static checks, without the defects and risks."""
        return check_files(self.files, self.settings)

    @cached_property
    def file_verdicts(self) -> tuple[tuple[Trait, Verdict], ...]:
        """The verdicts that need no run, each with the trait of its promise."""
        if self.settings.subject == SINGLE_BROKER:
            return ()
        verdicts = [(Trait.REDUNDANCY, self.gate.redundancy)]
        verdicts += [(Trait.PODS, verdict) for verdict in self.gate.pod_verdicts]
        if self.gate.stated_connections:
            verdicts.append((Trait.CAPACITY, self.gate.check_stated_connections()))
        return tuple(verdicts)

    @property
    def has_unaccepted_harm(self) -> bool:
        """Whether the user's files prove a loss or an outage that the agreement does not accept."""
        return bool(self.files.own) and self.gate.has_unaccepted_harm(self.gate.findings)

    @cached_property
    def inventions(self) -> tuple[Difference, ...]:
        """What the copy makes up for the user's files, with the agreement's confirmations."""
        if self.files.own is None:
            return ()
        assumptions = get_backend(self.settings).list_assumptions(self.files, self.settings)
        inventions = [assumption for assumption in assumptions if assumption.is_always_named]
        return tuple(apply_confirmations(inventions, self.agreement.confirmations))

    @property
    def unconfirmed_inventions(self) -> tuple[Difference, ...]:
        """Those that keep every run from a verdict."""
        return tuple(invention for invention in self.inventions if invention.is_blocking)

    @cached_property
    def upgrade_seconds(self) -> dict[UpgradeStep, float]:
        """The seconds that each step of the upgrade may take."""
        return {step: step.estimate_seconds(len(self.topology.brokers)) for step in self.settings.upgrade_steps}


def read_inputs(
    requested: Settings, read_topology: Callable[[], Topology], known_ids: Collection[str], day: date
) -> Inputs:
    """Read the agreement, topology and configuration. Raise UserInputError for a mistake.

    ``read_topology`` may connect to servers, so the files that need no topology are checked before it is called.
    ``known_ids`` are the scenarios that the agreement may name.
    """
    terms = read_agreement(requested.agreement, known_ids) if requested.agreement else AgreementTerms()
    if requested.is_reference:
        of_reference = read_agreement(shipped.reference_agreement(), known_ids)
        terms = replace(terms, accepted_defects=(*terms.accepted_defects, *of_reference.accepted_defects))
    topology = read_topology()

    backend = get_backend(requested)
    settings = backend.resolve_series(requested, topology)
    files = load_configuration(settings, topology)
    backend.validate_files(files)
    return Inputs(settings=settings, topology=topology, files=files, agreement=terms, day=day)


def check_files(files: Configuration, settings: Settings) -> tuple[Finding, ...]:
    """Return the findings of the static checks on the user's files. The programs' own checks need Docker."""
    if not files.own:
        return ()
    findings = list(check_configuration(files, settings.version))
    if files.imported is not None and get_backend(settings).HAS_PREFLIGHT:
        findings += check_importable(files.imported, settings.version)
    return tuple(dict.fromkeys(findings))


def runs_profile_on_copy(settings: Settings) -> bool:
    return not (settings.servers or settings.campaign or settings.replay or settings.upgrade_to)


def can_compare_failures(settings: Settings, agreement: AgreementTerms) -> bool:
    """Return whether the run distinguishes known failures from new ones. Only a profile on a copy can do that."""
    if not runs_profile_on_copy(settings):
        return False
    return settings.fail_on_new or bool(agreement.known_failures or agreement.made_for)
