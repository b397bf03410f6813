"""Compares the tested files with those of ``--rmq-config-base``, and ranks experiments by relevance to the change."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from enum import IntEnum

import pytest

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.notes import CONDITION, Note, format_count, summarise_notes
from pytest_rmqha.plugin.collection.capabilities import explain_missing
from pytest_rmqha.plugin.collection.experiments import ExperimentGroup
from pytest_rmqha.plugin.stash import CONFIGURATION, RUN, SETTINGS
from pytest_rmqha.results.compare.files import CHANGED, deployed_changes
from pytest_rmqha.results.compare.services import compare_services
from pytest_rmqha.results.model import FileChange
from pytest_rmqha.rollout.steps import list_obstacles, plan_steps
from pytest_rmqha.rules.engine.suspects import find_symptoms
from pytest_rmqha.scenarios.catalogue import BALANCERS
from pytest_rmqha.settings.inputs import replace_own_files
from pytest_rmqha.settings.settings import Settings

ROLLOUT_NEEDS = ("majority", "all_disc")

CHANGES: pytest.StashKey[list[FileChange]] = pytest.StashKey()
MAX_LINES = 200
EVERYTHING = "everything"
"""Stands in for the name of the changed file if the deployed files cannot be read."""
DEFINITION_CHAPTERS = frozenset({0, 2})
"""The chapters that test the definitions."""
BROKER_CHAPTERS = frozenset({1, 3, 4, 5})
"""The chapters that test the brokers."""


def record_changes(config: pytest.Config) -> list[FileChange]:
    """Find the changes and record them for the report. Raise UsageError if the option cannot be used."""
    settings = config.stash[SETTINGS]
    files = config.stash[CONFIGURATION]
    if settings.config_base is None:
        return []
    try:
        changes = _find_changes(settings, files)
    except UserInputError as error:
        raise pytest.UsageError(str(error)) from None
    config.stash[CHANGES] = changes
    config.stash[RUN].facts["config_changes"] = [_truncate(change) for change in changes]
    return changes


def _truncate(change: FileChange) -> FileChange:
    """Truncate a change for the report: a definitions export can differ in thousands of lines."""
    excess = len(change.lines) - MAX_LINES
    if excess <= 0:
        return change
    return replace(change, lines=change.lines[:MAX_LINES], note=f"and {format_count(excess, 'more line')}")


def read_deployed(settings: Settings, files: Configuration) -> Configuration:
    """Load the files of ``--rmq-config-base`` in the way that the tested ``files`` were loaded, but unchecked."""
    base = settings.config_base
    assert base is not None
    if settings.own_files is None:
        raise UserInputError(
            "--rmq-config-base",
            "no --rmq-config or --rmq-deployment",
            "both the deployed configuration and the one to test",
            "pass the folder with your change as --rmq-config or --rmq-deployment",
        )
    return load_configuration(replace_own_files(settings, base), files.topology, checks_layout=False)


def has_nothing_to_roll_out(settings: Settings, files: Configuration) -> bool:
    """Return whether the deployed files equal the tested ones. If they are unusable, the rollout itself reports it."""
    try:
        deployed = read_deployed(settings, files)
        return not list_obstacles(deployed, files) and not plan_steps(deployed, files)
    except UserInputError:
        return False


def explain_untested_rollout(settings: Settings, files: Configuration) -> str:
    """Return why a running test stack cannot follow the change, or "" if it can or no rollout was requested."""
    if not settings.rollout:
        return ""
    if lack := explain_missing(ROLLOUT_NEEDS, files.topology, settings.series):
        return f"it {lack}"
    try:
        obstacles = list_obstacles(read_deployed(settings, files), files)
    except UserInputError:  # the rollout itself reports unusable files
        return ""
    if not obstacles:
        return ""
    return "a running test stack cannot follow a change of " + "; ".join(obstacles)


def list_rollout_notes(settings: Settings, files: Configuration) -> list[Note]:
    """Return a condition if the requested rollout cannot be tested."""
    reason = explain_untested_rollout(settings, files)
    if not reason:
        return []
    text = f"the rollout is not tested, because {reason}. The result covers only a fresh boot of the new files"
    return [Note(CONDITION, text)]


def _find_changes(settings: Settings, files: Configuration) -> list[FileChange]:
    try:
        base = read_deployed(settings, files)
    except UserInputError as error:
        if not files.deployment.is_inferred:
            raise
        # The change under test may be the one that lets the importer understand the files.
        note = clean(f"the deployed files cannot be compared: {error}")
        return [FileChange(EVERYTHING, tuple(files.members), CHANGED, note=note)]
    return [*deployed_changes(base, files, clean), *compare_services(base.deployment, files.deployment, clean)]


class Closeness(IntEnum):
    """How closely an experiment relates to a change. The closest run first."""

    TESTS_CHANGED_LINE = 0
    TESTS_CHANGED_FILE = 1
    UNRELATED = 2


class Relevance:
    """Ranks experiments by the symptoms that the changed lines can cause, and the chapters of the changed files."""

    def __init__(self, changes: Sequence[FileChange], files: Configuration) -> None:
        self._symptoms: set[str] = set()
        self._chapters: set[int] = set()
        for change in changes:
            for line in change.lines:
                self._symptoms.update(find_symptoms(change.name, line[1:]))  # without the leading + or -
            self._chapters.update(_find_chapters(change, files.balancers))

    def __call__(self, experiment: ExperimentGroup) -> Closeness:
        if self._symptoms & experiment.symptoms:
            return Closeness.TESTS_CHANGED_LINE
        if any(scenario.turn in self._chapters for scenario in experiment.scenarios):
            return Closeness.TESTS_CHANGED_FILE
        return Closeness.UNRELATED


def _find_chapters(change: FileChange, balancers: Mapping[str, object]) -> frozenset[int]:
    if set(change.members) & balancers.keys():
        return frozenset({BALANCERS})
    return DEFINITION_CHAPTERS if change.name.endswith(".json") else BROKER_CHAPTERS


def format_header(config: pytest.Config) -> list[str]:
    """Return the header lines that list the changed files, and say if their rollout is not tested."""
    if CHANGES not in config.stash:
        return []
    changes = config.stash[CHANGES]
    base = config.stash[SETTINGS].config_base
    untested = summarise_notes(list_rollout_notes(config.stash[SETTINGS], config.stash[CONFIGURATION]))
    if not changes:
        return untested or [f"the copy's files are the same as in {base}"]
    files = "; ".join(dict.fromkeys(f"{change.name} of {', '.join(change.members)}" for change in changes))
    unreadable = [change.note for change in changes if change.name == EVERYTHING]
    return [f"changed in {base}: {files}. The affected scenarios run first", *unreadable, *untested]
