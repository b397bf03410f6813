"""Reads and checks what a session is to test, before any test is selected."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.campaign.reader import read_schedule
from pytest_rmqha.campaign.schedule import CHECKS, Repertoire
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.planning import agreement, new_config
from pytest_rmqha.plugin.planning.known_failures import record_baseline
from pytest_rmqha.plugin.stash import CONFIGURATION, SETTINGS, TOPOLOGY
from pytest_rmqha.settings.settings import Settings
from pytest_rmqha.upgrade.inspection.alert_rules import read_alert_rules


@dataclass(frozen=True)
class SessionInputs:
    """The checked inputs of a session. Its ``settings`` have their release series resolved."""

    settings: Settings
    topology: Topology
    files: Configuration


def load_inputs(config: pytest.Config, items: Sequence[pytest.Item], known_ids: Collection[str]) -> SessionInputs:
    """Read and check the agreement, alert rules, topology, configuration, application and schedule.

    Hooks and fixtures find them in the stash. They are stored together, and only if all of them are valid.
    """
    requested = config.stash[SETTINGS]
    terms = read_agreement(requested.agreement, known_ids) if requested.agreement else AgreementTerms()
    if requested.is_reference:
        of_reference = read_agreement(shipped.reference_agreement(), known_ids)
        terms = replace(terms, accepted_defects=(*terms.accepted_defects, *of_reference.accepted_defects))
    if requested.alerts is not None:
        read_alert_rules(requested.alerts)
    topology = config.stash.get(TOPOLOGY, None) or config.hook.pytest_rmqha_topology(config=config)

    backend = get_backend(requested)
    settings = backend.resolve_series(requested, topology)
    files = load_configuration(settings, topology)
    backend.validate_files(files)
    new_config.load_new_files(config, settings, files)
    if settings.app is not None:
        backend.validate_application(settings.app, files)
    if settings.replay is not None:
        _validate_schedule(settings.replay, topology, items)

    config.stash[SETTINGS] = settings
    config.stash[TOPOLOGY] = topology
    config.stash[CONFIGURATION] = files
    agreement.apply_agreement(config, terms, settings, topology)
    record_baseline(config)
    return SessionInputs(settings, topology, files)


def _validate_schedule(file: Path, topology: Topology, items: Sequence[pytest.Item]) -> None:
    """Raise UserInputError for a mistake in the schedule. A user's own replay may make checks of any name."""
    replays = [item.path.resolve() for item in items if "replay" in item.stash[MARKS].requires]
    is_shipped = replays and all(path.is_relative_to(shipped.suites_folder().resolve()) for path in replays)
    read_schedule(file, Repertoire.of(topology, with_disks=True), CHECKS if is_shipped else None)
