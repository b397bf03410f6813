"""Selects the collected scenarios that this session runs.

A test is *deselected* if it does not apply to the stack, was not asked for, cannot show the change, belongs to
another shard, or has a verdict in a resumed run. Reports list each such test with its reason.
"""

from __future__ import annotations

import difflib
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.change_selection import Area, ChangeSelection
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.selection.affected import list_unaffected, list_unplaced
from pytest_rmqha.plan.selection.applicability import NO_OBJECTION, Objection, explain_deselection
from pytest_rmqha.plan.selection.capabilities import Lack
from pytest_rmqha.plan.selection.sharding import explain_other_shards
from pytest_rmqha.plan.selection.tests import CollectedTest
from pytest_rmqha.results.model import Reason
from pytest_rmqha.results.runs.records import NOT_CHOSEN, UNAFFECTED, Deselected
from pytest_rmqha.results.verdict.requests import parse_named_ids
from pytest_rmqha.scenarios.catalogue import Trait, find_only_id, place
from pytest_rmqha.settings.options import PROFILES
from pytest_rmqha.settings.settings import Settings

NOT_NAMED = Reason("not chosen on the command line (--rmq-scenario)", NOT_CHOSEN.code)


@dataclass
class Selection:
    """The selected and deselected tests. ``all_shards`` holds the node ids that run in any shard."""

    selected: list[CollectedTest]
    deselected: list[CollectedTest] = field(default_factory=list)
    reasons: list[Deselected] = field(default_factory=list)
    all_shards: tuple[str, ...] = ()
    by_change: ChangeSelection | None = None

    def deselect(self, find_reason: Callable[[CollectedTest], Objection]) -> None:
        """Deselect every test for which ``find_reason`` returns a reason."""
        kept = []
        for test in self.selected:
            reason = find_reason(test)
            if reason:
                self.deselected.append(test)
                marks = test.marks
                self.reasons.append(Deselected.because(reason, test.nodeid, marks.ids, marks.kind))
            else:
                kept.append(test)
        self.selected = kept


def select(
    tests: Sequence[CollectedTest],
    inputs: Inputs,
    user_capabilities: Mapping[str, Lack],
    settled: Mapping[str, Reason] | None = None,
    *,
    may_idle: bool = False,
) -> Selection:
    """Select the tests that apply to the stack, belong to this shard and are not ``settled`` by an earlier run.

    Sharding comes before resuming, so that a resumed shard keeps the same tests. With ``may_idle``, a shard can be
    empty. If the files prove a harm, the promise that fails for it is selected whichever ids were named.
    """
    settings = inputs.settings
    named_ids = parse_named_ids(settings.scenario)
    if settings.scenario and inputs.has_unaccepted_harm:
        named_ids.add(find_only_id(Trait.PROVEN_DEFECTS))
    selection = Selection(list(tests))
    _deselect_unwanted(selection, named_ids, inputs, user_capabilities)
    if settings.affected and not named_ids:
        _deselect_unaffected(selection, inputs)
    selection.all_shards = tuple(test.nodeid for test in selection.selected)
    if settings.shard is not None and selection.selected:
        elsewhere = explain_other_shards(
            selection.selected, settings.shard, may_idle=may_idle, is_selected_by_change=settings.affected
        )
        selection.deselect(lambda test: elsewhere.get(test, NO_OBJECTION))
    if settled:
        selection.deselect(lambda test: settled.get(test.nodeid, NO_OBJECTION))
    if settings.upgrade_first:
        _require_rehearsal(selection)
    return selection


def _deselect_unaffected(selection: Selection, inputs: Inputs) -> None:
    impact = inputs.impact
    unaffected = set(list_unaffected(selection.selected, impact.areas))
    selection.deselect(lambda test: UNAFFECTED if test in unaffected else NO_OBJECTION)
    selection.by_change = ChangeSelection(
        areas=tuple(list_unplaced(impact.areas) or [area for area in Area if area in impact.areas]),
        left_out=tuple(sorted({name for test in unaffected for name in test.marks.ids}, key=place)),
        not_compared=impact.not_compared if unaffected else (),
    )


def _require_rehearsal(selection: Selection) -> None:
    """Raise UserInputError unless the upgrade, which all other scenarios need, is selected."""
    if any(test.marks.has(Trait.REHEARSAL) for test in selection.selected):
        return
    rehearsal = find_only_id(Trait.REHEARSAL)
    reason = next((test.reason for test in selection.reasons if rehearsal in test.ids), NOT_CHOSEN.text)
    raise UserInputError(
        "the rehearsal of an upgrade",
        f"no {rehearsal}: {reason}",
        f"scenario {rehearsal}, on three or more disc nodes",
        "select it, or test only the new version with rmqha verify --version",
    )


def _get_upper_ids(test: CollectedTest) -> set[str]:
    return {name.upper() for name in test.marks.ids}


def refuse_unknown_ids(settings: Settings, collected: Collection[str]) -> None:
    """Raise UserInputError if ``--rmq-scenario`` names an id that no collected test has."""
    known = {name.upper() for name in collected}
    if unknown := sorted(parse_named_ids(settings.scenario) - known):
        close = difflib.get_close_matches(unknown[0], known, n=3)
        remedy = f"write {' or '.join(close)}" if close else "copy the ids from a report, separated by commas"
        got = ", ".join(map(repr, unknown))
        raise UserInputError("--rmq-scenario", got, "the ids of collected scenarios, such as G4,V1", remedy)


def _deselect_unwanted(
    selection: Selection, named_ids: set[str], inputs: Inputs, user_capabilities: Mapping[str, Lack]
) -> None:
    """Deselect the tests that do not apply, and those that ``--rmq-scenario`` does not name.

    An id in ``--rmq-scenario`` selects its tests in the current profile. If it has none there, it selects those of the
    larger profiles.
    """
    objections: dict[CollectedTest, Objection] = {}
    runnable_ids: set[str] = set()
    for test in selection.selected:
        objections[test] = explain_deselection(test.marks, inputs, user_capabilities)
        if not objections[test]:
            runnable_ids |= _get_upper_ids(test)

    if named_ids:
        ids_without_test = named_ids - runnable_ids
        for test in selection.selected:
            ids = _get_upper_ids(test)
            if ids & ids_without_test:
                objections[test] = explain_deselection(test.marks, inputs, user_capabilities, PROFILES[-1])
            elif ids.isdisjoint(named_ids) and not objections[test]:
                objections[test] = NOT_NAMED

    selection.deselect(lambda test: objections[test])
