"""Applies the checks that need only the files to a session, for their promises and for the plan."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.base.text.escaping import join_lines
from pytest_rmqha.base.text.location import format_locations
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.plugin.planning.capacity import check_stated_connections, get_stated_connections
from pytest_rmqha.plugin.planning.upgrade import derive_gate_settings, load_gate_files
from pytest_rmqha.plugin.stash import AGREEMENT, CONFIGURATION, SETTINGS
from pytest_rmqha.results.verdict.untested import SINGLE_BROKER
from pytest_rmqha.rules.definitions.mirroring import declares_mirroring
from pytest_rmqha.rules.deployment.single_points import check_redundancy
from pytest_rmqha.scenarios.catalogue import Trait, find_only_id

NOT_HIGHLY_AVAILABLE = f"the topology {SINGLE_BROKER} has one broker by design, so high availability is not tested"


def check_session(config: pytest.Config) -> Verdict:
    stash = config.stash
    files = load_gate_files(stash[SETTINGS], stash[CONFIGURATION])
    series = replace(derive_gate_settings(stash[SETTINGS]).series, may_mirror=declares_mirroring(files))
    return check_redundancy(files, series, stash[AGREEMENT].lossy_queues)


def check_pods(config: pytest.Config) -> tuple[Verdict, ...]:
    """Return the verdicts on the volumes and the start order of a deployment that has pods."""
    orchestration = load_gate_files(config.stash[SETTINGS], config.stash[CONFIGURATION]).deployment.orchestration
    return orchestration.verdicts if orchestration else ()


def check_files(config: pytest.Config) -> list[tuple[Trait, Verdict]]:
    """Return the verdicts that need no run, each with the trait of its promise."""
    if CONFIGURATION not in config.stash or config.stash[SETTINGS].subject == SINGLE_BROKER:
        return []
    verdicts = [(Trait.REDUNDANCY, check_session(config)), *((Trait.PODS, verdict) for verdict in check_pods(config))]
    if get_stated_connections(config):
        verdicts.append((Trait.CAPACITY, check_stated_connections(config)))
    return verdicts


def is_failure_certain(config: pytest.Config) -> bool:
    return any(verdict.outcome is Outcome.BROKEN for _, verdict in check_files(config))


def predict_failure(config: pytest.Config) -> str:
    """Return the lines of the plan that say why the stack cannot be SAFE whichever tests are selected, or else ""."""
    lines = []
    for trait, verdict in check_files(config):
        if verdict.outcome is Outcome.BROKEN:
            suspects = format_locations(verdict.locations)
            lines.append(f"This stack is NOT SAFE ({find_only_id(trait)}): {verdict.reason}{suspects}. {verdict.fix}")
        elif verdict.outcome is Outcome.UNDECIDED:
            lines.append(f"This stack cannot be SAFE yet ({find_only_id(trait)}): {verdict.reason}. {verdict.fix}")
    return join_lines(lines)
