"""Selects the collected scenarios that this session runs.

A test is *deselected* if it does not apply to the stack, was not asked for, belongs to another shard, or has a verdict
in a resumed run. Reports list each such test with its reason.
"""

from __future__ import annotations

import difflib
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.plugin.collection.applicability import NO_OBJECTION, Objection, explain_deselection
from pytest_rmqha.plugin.collection.capabilities import Lack
from pytest_rmqha.plugin.collection.sharding import explain_other_shards
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.results.model import Reason
from pytest_rmqha.results.runs.records import NOT_CHOSEN, Deselected
from pytest_rmqha.results.verdict.requests import parse_named_ids
from pytest_rmqha.scenarios.catalogue import Trait, find_only_id
from pytest_rmqha.settings.settings import PROFILES, Settings

NOT_NAMED = Reason("not chosen on the command line (--rmq-scenario)", NOT_CHOSEN.code)


@dataclass
class Selection:
    """The selected and deselected tests. ``all_shards`` holds the node ids that run in any shard."""

    selected: list[pytest.Item]
    deselected: list[pytest.Item] = field(default_factory=list)
    reasons: list[Deselected] = field(default_factory=list)
    all_shards: tuple[str, ...] = ()

    def deselect(self, find_reason: Callable[[pytest.Item], Objection]) -> None:
        """Deselect every test for which ``find_reason`` returns a reason."""
        kept = []
        for item in self.selected:
            reason = find_reason(item)
            if reason:
                self.deselected.append(item)
                marks = item.stash[MARKS]
                self.reasons.append(Deselected.because(reason, item.nodeid, marks.ids, marks.kind))
            else:
                kept.append(item)
        self.selected = kept


def select(
    items: Sequence[pytest.Item],
    settings: Settings,
    files: Configuration,
    user_capabilities: Mapping[str, Lack],
    settled: Mapping[str, Reason] | None = None,
    *,
    may_idle: bool = False,
    has_proven_harm: bool = False,
) -> Selection:
    """Select the tests that apply to the stack, belong to this shard and are not ``settled`` by an earlier run.

    Sharding comes before resuming, so that a resumed shard keeps the same tests. With ``may_idle``, a shard can be
    empty. With ``has_proven_harm``, the promise that fails for it is selected whichever ids were named.
    """
    if has_proven_harm and settings.scenario:
        settings = replace(settings, scenario=f"{settings.scenario},{find_only_id(Trait.PROVEN_DEFECTS)}")
    selection = Selection(list(items))
    _deselect_unwanted(selection, settings, files, user_capabilities)
    selection.all_shards = tuple(item.nodeid for item in selection.selected)
    if settings.shard is not None and selection.selected:
        elsewhere = explain_other_shards(selection.selected, settings.shard, may_idle=may_idle)
        selection.deselect(lambda item: elsewhere.get(item, NO_OBJECTION))
    if settled:
        selection.deselect(lambda item: settled.get(item.nodeid, NO_OBJECTION))
    return selection


def _get_upper_ids(item: pytest.Item) -> set[str]:
    return {name.upper() for name in item.stash[MARKS].ids}


def refuse_unknown_ids(settings: Settings, collected: Collection[str]) -> None:
    """Raise UserInputError if ``--rmq-scenario`` names an id that no collected test has."""
    known = {name.upper() for name in collected}
    if unknown := sorted(parse_named_ids(settings.scenario) - known):
        close = difflib.get_close_matches(unknown[0], known, n=3)
        remedy = f"write {' or '.join(close)}" if close else "copy the ids from a report, separated by commas"
        got = ", ".join(map(repr, unknown))
        raise UserInputError("--rmq-scenario", got, "the ids of collected scenarios, such as G4,V1", remedy)


def _deselect_unwanted(
    selection: Selection, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> None:
    """Deselect the tests that do not apply, and those that ``--rmq-scenario`` does not name.

    An id in ``--rmq-scenario`` selects its tests in the current profile. If it has none there, it selects those of the
    larger profiles.
    """
    objections: dict[pytest.Item, Objection] = {}
    runnable_ids: set[str] = set()
    for item in selection.selected:
        objections[item] = explain_deselection(item.stash[MARKS], settings, files, user_capabilities)
        if not objections[item]:
            runnable_ids |= _get_upper_ids(item)

    if named_ids := parse_named_ids(settings.scenario):
        ids_without_test = named_ids - runnable_ids
        largest_profile = replace(settings, profile=PROFILES[-1])
        for item in selection.selected:
            ids = _get_upper_ids(item)
            if ids & ids_without_test:
                objections[item] = explain_deselection(item.stash[MARKS], largest_profile, files, user_capabilities)
            elif ids.isdisjoint(named_ids) and not objections[item]:
                objections[item] = NOT_NAMED

    selection.deselect(lambda item: objections[item])
