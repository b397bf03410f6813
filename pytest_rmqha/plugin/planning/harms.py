"""Applies the findings of the plan to a session's verdict, through the promise that the files prove no harm."""

from __future__ import annotations

import pytest

from pytest_rmqha.agreement import harms
from pytest_rmqha.agreement.stream_loss import list_unaccepted_streams, omit_accepted_streams
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.findings import Finding
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.planning.agreement import get_day
from pytest_rmqha.plugin.planning.deployed import list_cut_routes, list_formerly_bound_routes
from pytest_rmqha.plugin.planning.upgrade import derive_gate_settings, load_gate_files
from pytest_rmqha.plugin.stash import AGREEMENT, CHOSEN, CONFIGURATION, DEFECTS, SETTINGS
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.scenarios.catalogue import Trait


def _load_files(config: pytest.Config) -> Configuration:
    return load_gate_files(config.stash[SETTINGS], config.stash[CONFIGURATION])


def _list_findings(config: pytest.Config) -> list[Finding]:
    """Return the findings in the files that the gate tests. After an upgrade, those are not the ones of the plan."""
    settings = config.stash[SETTINGS]
    files = _load_files(config)
    if DEFECTS in config.stash and files.own and settings.upgrade_to is None:
        return config.stash[DEFECTS]

    terms = config.stash[AGREEMENT]
    series = derive_gate_settings(settings).series
    findings = list_findings(
        files,
        series,
        lossy=terms.lossy_queues,
        further=list_cut_routes(config),
        formerly_bound=list_formerly_bound_routes(config),
    )
    findings = omit_accepted_streams(findings, list_unaccepted_streams(files, series, terms))
    return harms.mark_accepted(findings, terms, get_day(config))


def check_defects(config: pytest.Config) -> tuple[list[Verdict], list[Note]]:
    """Return the checks of the defects, and the conditions that follow from the risks."""
    findings = _list_findings(config)
    files = _load_files(config)
    terms = config.stash[AGREEMENT]
    day = get_day(config)
    verdicts = harms.check_harms(harms.select_harms(findings, terms, day), files)
    return verdicts, list(harms.list_conditions(findings, files, terms, day))


def has_unaccepted_harm(config: pytest.Config) -> bool:
    """Return whether the user's files prove a loss or an outage that the agreement does not accept."""
    if not config.stash[CONFIGURATION].own:
        return False
    proven = harms.select_harms(_list_findings(config), config.stash[AGREEMENT], get_day(config))
    return not all(finding.is_accepted for finding in proven)


def is_judged(config: pytest.Config) -> bool:
    """Return whether the promise is among the session's tests. A campaign, for example, does not have it."""
    return any(item.stash[MARKS].has(Trait.PROVEN_DEFECTS) for item in config.stash.get(CHOSEN, []))


def draft_deviations(config: pytest.Config) -> list[str]:
    return harms.draft_deviations(_list_findings(config), get_day(config)) if is_judged(config) else []
