"""Applies the edit of a rule to every place at which the rule finds its defect."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.edits.check_power import BalancerCheck, list_empowered, refuse_dead_checks
from pytest_rmqha.edits.reach import EditReach, measure_reach
from pytest_rmqha.edits.stand_ins import list_doubts, refuse_reliance_on_stand_ins
from pytest_rmqha.edits.workspace import MemoryWorkspace, Revision, Workspace
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.editing.changes import Change, NotEditable, Splice
from pytest_rmqha.model.findings.finding import FindingKind
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.rule import Certainty, Edit, Match, Rule
from pytest_rmqha.rules.engine.stack_check import match_configuration
from pytest_rmqha.rules.keepalived.edits import NEEDS_OF_REQUEST

MAX_PASSES = 8
AnyWorkspace = Workspace | MemoryWorkspace


class Basis(Enum):
    """Why an edit is made. It changes only the places for which that holds."""

    FILES = auto()
    """The files prove the defect."""
    PREDICTION = auto()
    """A promise is expected to fail because of it."""
    FAILURE = auto()
    """A promise has failed, and the rule has found a suspect line."""

    def covers(self, match: Match) -> bool:
        if self is Basis.FAILURE or match.supports(Certainty.WARNING):
            return True
        rule = match.rule
        if rule.predicts and self is Basis.FILES:  # the agreement or an earlier run may overrule it
            return False
        if match.is_predicted:
            return True
        # What a change does to a broker depends on its series, so that is made only on the evidence of a run.
        return (rule.concerns_balancer or rule.has_question) and match.kind is FindingKind.DEFECT


@dataclass(frozen=True)
class Repair:
    """An edit that was applied, with the files before and after it."""

    rule: Rule
    edit: Edit
    before: Revision
    after: Revision
    files_before: Configuration
    files_after: Configuration
    basis: Basis
    reach: EditReach
    empowered: tuple[BalancerCheck, ...] = ()
    """The checks of keepalived that gain power over the VIP."""

    def with_doubts(self, *doubts: str) -> Repair:
        distinct = dict.fromkeys((*self.reach.doubts, *doubts))
        return replace(self, reach=replace(self.reach, doubts=tuple(distinct)))

    @property
    def caution(self) -> str:
        """What it needs or does in production that a run on a copy cannot show. Several edits can add a check."""
        if self.reach.adds_check and NEEDS_OF_REQUEST not in self.edit.caution:
            return f"{self.edit.caution} {NEEDS_OF_REQUEST}"
        return self.edit.caution

    @property
    def needs_decision(self) -> bool:
        return bool(self.edit.question or self.reach.doubts)


def repair(workspace: AnyWorkspace, rule: Rule, series: Series, basis: Basis = Basis.FAILURE) -> Repair | None:
    """Apply a rule's edit until nothing is left to change. Return None if there was nothing from the start.

    An edit is whole or absent: if any place cannot be edited, the copy is restored and NotEditable is raised.
    """
    if rule.edit is None:
        return None
    before = workspace.revision
    files_before = workspace.files
    try:
        _edit_until_settled(workspace, rule, rule.edit, series, basis)
        if workspace.revision == before:
            return None
        refuse_reliance_on_stand_ins(files_before, workspace.files)
        reach = measure_reach(files_before, workspace.files)
        empowered = list_empowered(files_before, workspace.files)
        refuse_dead_checks(empowered)
    except NotEditable:
        workspace.check_out(before)
        raise
    except UserInputError as error:
        workspace.check_out(before)
        raise NotEditable(f"the edited files would be refused ({error.what})") from None

    applied = Repair(
        rule=rule,
        edit=rule.edit,
        before=before,
        after=workspace.revision,
        files_before=files_before,
        files_after=workspace.files,
        basis=basis,
        reach=reach,
        empowered=empowered,
    )
    return applied.with_doubts(*list_doubts(files_before, workspace.files, empowered))


def _edit_until_settled(workspace: AnyWorkspace, rule: Rule, edit: Edit, series: Series, basis: Basis) -> None:
    """Edit in passes, because the changes for two places can overlap. The later one is then made afresh."""
    for _ in range(MAX_PASSES):
        matches = filter(basis.covers, match_configuration([rule], workspace.files, series))
        groups = [list(edit.make(match, workspace.files)) for match in _distinct(matches, edit)]
        changes = _select_compatible(workspace, groups)
        if not changes:
            return
        workspace.apply(changes)
    raise NotEditable("hosts that share a file need different changes")


def _distinct(matches: Iterable[Match], edit: Edit) -> list[Match]:
    """Return one match for each member and line. An edit of definitions covers all their lines at once."""
    if edit.covers_all_balancers:
        return list(matches)[:1]
    by_place = {}
    for match in matches:
        line = None if match.rule.program == "definitions" else match.number
        is_for_whole_balancer = edit.adds_to_all_backends and not match.number
        scope = match.context.files if is_for_whole_balancer else match.context
        by_place[id(scope), id(match.file), line] = match
    return list(by_place.values())


def _select_compatible(workspace: AnyWorkspace, groups: Iterable[Sequence[Change]]) -> list[Change]:
    """Return the changes of those groups that conflict with no earlier one. Equal changes count once."""
    selected: dict[tuple[object, ...], Change] = {}
    taken: dict[str, list[Splice]] = defaultdict(list)
    for group in groups:
        keyed = {_identify(workspace, change): change for change in group}
        new_changes = {key: change for key, change in keyed.items() if key not in selected}
        splices = [change for change in new_changes.values() if isinstance(change, Splice)]
        if any(_overlap(splice, other) for splice in splices for other in taken[workspace.find_name(splice)]):
            continue
        selected.update(new_changes)
        for splice in splices:
            taken[workspace.find_name(splice)].append(splice)
    return list(selected.values())


def _identify(workspace: AnyWorkspace, change: Change) -> tuple[object, ...]:
    """Return what is equal for a change that several members make to a file that they share."""
    name = workspace.find_name(change)
    if isinstance(change, Splice):
        return name, change.start, change.end, change.text
    return (name,)


def _overlap(first: Splice, second: Splice) -> bool:
    """Return whether two splices share a character, or the place at which they begin."""
    return first.start == second.start or (first.start < second.end and second.start < first.end)
