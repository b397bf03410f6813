"""Turns the edits of findings that share a backend or a VRRP instance into finished blocks to paste.

The blocks are what ``rmqha fix`` would make of the files, because the same edits are applied, here in memory. A finding
whose edit is refused, needs a decision or leaves something to do keeps its own cause.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.edits.blocks import list_blocks, list_changed_sections, list_sections_with
from pytest_rmqha.edits.repairs import repair
from pytest_rmqha.edits.workspace import MemoryWorkspace
from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.model.findings.finding import Finding, FindingKind, select_errors
from pytest_rmqha.model.findings.replacement import Replacement
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.engine.rule import Certainty, Edit, Rule
from pytest_rmqha.rules.engine.stack_check import match_configuration


class _Group(NamedTuple):
    """Rules whose edits meet in these sections."""

    rules: list[Rule]
    sections: set[str]


def draft_replacements(files: Configuration, series: Series, findings: Sequence[Finding]) -> list[Replacement]:
    """Return a replacement for each place in which at least two causes are repaired."""
    if select_errors(findings):  # a file that its program refuses may be misread
        return []
    stated = {finding.rule for finding in findings}
    # A block would repeat the broken line, and undo its repair.
    broken_programs = {rule.program for rule in ALL_RULES if rule.id in stated and rule.hides_settings}
    rules = [rule for rule in _select_rules(findings) if rule.program not in broken_programs]

    replacements: list[Replacement] = []
    for program in dict.fromkeys(rule.program for rule in rules):
        own_rules = [rule for rule in rules if rule.program == program]
        if len({rule.cause for rule in own_rules}) > 1:
            replacements += _draft_for_program(own_rules, files, series, findings)
    return replacements


def _select_rules(findings: Sequence[Finding]) -> list[Rule]:
    """Return the rules of the balancers' defects and warnings that have an edit, in the order of the catalogue."""
    stated = {finding.rule for finding in findings}
    accepted = {finding.rule for finding in findings if finding.is_accepted}
    certain = {finding.rule for finding in findings if finding.kind is FindingKind.DEFECT}
    certain.update(rule.id for rule in ALL_RULES if rule.id in stated and rule.can_claim(Certainty.WARNING))

    rules = [rule for rule in ALL_RULES if rule.id in stated and rule.concerns_balancer]
    wanted_causes = {rule.cause for rule in rules if rule.id in certain}
    wanted_causes -= {rule.cause for rule in rules if rule.id in accepted or _choose_edit(rule) is None}
    return [rule for rule in rules if rule.cause in wanted_causes]


def _choose_edit(rule: Rule) -> Edit | None:
    if rule.edit and rule.edit.make_block:
        return replace(rule.edit, make=rule.edit.make_block, question="")
    return None if rule.has_question else rule.edit


def _apply(rule: Rule, workspace: MemoryWorkspace, series: Series) -> None:
    """Raise NotEditable unless the edit settles the rule's findings, beyond doubt."""
    applied = repair(workspace, replace(rule, edit=_choose_edit(rule)), series)
    if applied and applied.needs_decision:
        raise NotEditable("it needs a decision")
    if any(match.kind for match in match_configuration([rule], workspace.files, series)):
        raise NotEditable("a defect remains")


def _draft_for_program(
    rules: Sequence[Rule], files: Configuration, series: Series, findings: Sequence[Finding]
) -> Iterator[Replacement]:
    """Apply the edits of one program in turn, and cut the result into the places in which they meet."""
    workspace = MemoryWorkspace(files)
    groups: list[_Group] = []
    for cause in dict.fromkeys(rule.cause for rule in rules):
        own_rules = [rule for rule in rules if rule.cause == cause]
        before = workspace.revision
        try:
            joined = _Group(own_rules, _apply_all(own_rules, workspace, series))
        except NotEditable:
            workspace.check_out(before)
            continue

        # An earlier edit may have settled its findings in a section, and left it nothing to change there.
        place = joined.sections | _find_edited_sections(own_rules, findings, workspace)
        for group in [group for group in groups if not group.sections.isdisjoint(place)]:
            groups.remove(group)
            joined = _Group([*group.rules, *joined.rules], group.sections | joined.sections)
        groups.append(joined)

    for group in groups:
        if len({rule.cause for rule in group.rules}) > 1:
            with suppress(NotEditable):  # the changed lines cannot be shown
                yield _describe(group, workspace)


def _apply_all(rules: Sequence[Rule], workspace: MemoryWorkspace, series: Series) -> set[str]:
    """Return the sections that the edits have changed."""
    earlier = workspace.edited_files
    for rule in rules:
        _apply(rule, workspace, series)
    versions = {earlier.get(original, original): edited for original, edited in workspace.edited_files.items()}
    return set(list_changed_sections(versions, rules[0].program))


def _find_edited_sections(rules: Sequence[Rule], findings: Sequence[Finding], workspace: MemoryWorkspace) -> set[str]:
    """Return the sections with a finding of these rules, in the files that any edit has changed."""
    ids = {rule.id for rule in rules}
    sections: set[str] = set()
    for file in workspace.edited_files:
        numbers = {finding.line for finding in findings if finding.rule in ids and finding.file == str(file.origin)}
        sections.update(list_sections_with(file, numbers))
    return sections


def _describe(group: _Group, workspace: MemoryWorkspace) -> Replacement:
    program = group.rules[0].program
    edited_files = workspace.edited_files
    sections = [name for name in list_changed_sections(edited_files, program) if name in group.sections]
    blocks = list_blocks(edited_files, program, group.sections, workspace.files.services.management.prefix)
    conditional = [rule.cause for rule in group.rules if rule.edit and rule.edit.has_conditions]
    return Replacement(
        sections=tuple(sections),
        rules=tuple(dict.fromkeys(rule.cause for rule in group.rules)),
        blocks=tuple(blocks),
        conditional_rules=tuple(dict.fromkeys(conditional)),
    )
