"""``--rmq-config-base``: what the judged files change in those that are deployed now, and how much a play has to do with it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace

import pytest

from pytest_rmqha.catalogue import BALANCERS
from pytest_rmqha.config.diagnosis.suspects import governed
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import clean
from pytest_rmqha.results.compare.files import FileChange, deployed_changes
from pytest_rmqha.runs.settings import Settings
from pytest_rmqha.session.experiments import Play, words_of
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.stash import CONFIGURATION, RUN, SETTINGS
from pytest_rmqha.stack import from_settings

FACT = "config_changes"
CHANGES: pytest.StashKey[list[FileChange]] = pytest.StashKey()
MOST = 200
QUEUES, BROKERS = frozenset({0, 2}), frozenset({1, 3, 4, 5})
"""Chapters that ask after what definitions declare, and after the brokers themselves."""


def noted_changes(config: pytest.Config) -> list[FileChange]:
    """Read once the judged files are known, and noted for the document. UsageError where the option can't be used."""
    settings, files = config.stash[SETTINGS], config.stash[CONFIGURATION]
    if settings.config_base is None:
        return []
    try:
        found = _changes(settings, files)
    except UserInputError as error:
        raise pytest.UsageError(str(error)) from None
    config.stash[CHANGES] = found
    config.stash[RUN].facts[FACT] = [asdict(_shortened(change)) for change in found]
    return found


def _shortened(change: FileChange) -> FileChange:
    """For the document: an export of definitions may have changed in thousands of lines."""
    more = len(change.lines) - MOST
    return replace(change, lines=change.lines[:MOST], note=f"and {more} more lines") if more > 0 else change


def _changes(settings: Settings, files: Configuration) -> list[FileChange]:
    if settings.config is None:
        raise UserInputError(
            "--rmq-config-base",
            "it without --rmq-config",
            "both: what is deployed now, and what is to be judged",
            "name the folder with your change by --rmq-config",
        )
    base = from_settings.unchecked_configuration(replace(settings, config=settings.config_base), files.topology)
    return deployed_changes(base, files, clean)


class Relevance:
    """Called with a play: 0 if a changed line governs what one of its tests measures, 1 if a file of its chapter's kind has
    changed, else 2."""

    def __init__(self, found: Sequence[FileChange], files: Configuration) -> None:
        self._measures = {
            measure for change in found for line in change.lines for measure in governed(change.name, line[1:])
        }
        self._chapters = {chapter for change in found for chapter in _chapters(change, files.balancers)}

    def __call__(self, play: Play) -> int:
        if any(self._measures & words_of(item) for item in play.items):
            return 0
        turns = {scenario.turn for item in play.items for scenario in item.stash[MARKS].scenarios}
        return 1 if self._chapters & turns else 2


def _chapters(change: FileChange, balancers: Mapping[str, object]) -> frozenset[int]:
    if set(change.members) & balancers.keys():
        return frozenset({BALANCERS})
    return QUEUES if change.name.endswith(".json") else BROKERS


def lines(config: pytest.Config) -> list[str]:
    """For the header: the files that differ, and what follows from it."""
    if CHANGES not in config.stash:
        return []
    found, base = config.stash[CHANGES], config.stash[SETTINGS].config_base
    if not found:
        return [f"nothing has changed in {base}"]
    files = "; ".join(f"{change.name} of {', '.join(change.members)}" for change in found)
    return [f"changed in {base}: {files}. What that touches runs first"]
