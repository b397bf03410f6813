"""Turns the edits of findings that share a backend or a VRRP instance into finished blocks to paste.

The blocks are what ``rmqha fix`` would make of the files, because the same edits are applied, here in memory. A finding
whose edit is refused, needs a decision or leaves something to do keeps its own cause.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.fix.output.blocks import list_blocks, list_changed_sections
from pytest_rmqha.fix.patch.repairs import repair
from pytest_rmqha.fix.patch.workspace import MemoryWorkspace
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
    causes_by_program = Counter(program for program, _cause in {(rule.program, rule.cause) for rule in rules})
    rules = [rule for rule in rules if causes_by_program[rule.program] > 1]

    replacements: list[Replacement] = []
    for group in _group_by_section(rules, files, series):
        if len({rule.cause for rule in group.rules}) > 1:
            replacements += _draft_replacement(group.rules, files, series)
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
        raise NotEditable("a finding remains")


def _group_by_section(rules: Sequence[Rule], files: Configuration, series: Series) -> list[_Group]:
    groups: list[_Group] = []
    for cause in dict.fromkeys(rule.cause for rule in rules):
        own_rules = [rule for rule in rules if rule.cause == cause]
        workspace = MemoryWorkspace(files)
        try:
            for rule in own_rules:
                _apply(rule, workspace, series)
            sections = set(list_changed_sections(workspace.edited_files, own_rules[0].program))
        except NotEditable:
            continue

        joined = _Group(own_rules, sections)
        for group in [group for group in groups if not group.sections.isdisjoint(sections)]:
            groups.remove(group)
            joined = _Group([*group.rules, *joined.rules], group.sections | joined.sections)
        groups.append(joined)
    return groups


def _draft_replacement(rules: Sequence[Rule], files: Configuration, series: Series) -> Iterator[Replacement]:
    """Yield nothing if the edits do not work together, or if the changed lines cannot be shown."""
    workspace = MemoryWorkspace(files)
    program = rules[0].program
    try:
        for rule in sorted(rules, key=ALL_RULES.index):
            _apply(rule, workspace, series)
        sections = list_changed_sections(workspace.edited_files, program)
        blocks = list_blocks(workspace.edited_files, program)
    except NotEditable:
        return
    conditional = [rule.cause for rule in rules if rule.edit and rule.edit.has_conditions]
    yield Replacement(
        sections=tuple(sections),
        rules=tuple(dict.fromkeys(rule.cause for rule in rules)),
        blocks=tuple(blocks),
        conditional_rules=tuple(dict.fromkeys(conditional)),
    )
