"""Writes the entries that the known failures lack as YAML, which can be appended to the agreement."""

from __future__ import annotations

import math
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import date
from pathlib import Path

import yaml

from pytest_rmqha.agreement.terms import KNOWN_FAILURES, SAME_SUBJECTS
from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.model.findings.difference import CONFIRMED, Difference, group_differences
from pytest_rmqha.model.findings.known_failures import (
    BOUND_ROUTES,
    DRAFT_LIFETIME,
    MADE_FOR,
    PLACEHOLDER,
    Baseline,
    Extent,
    FailureKey,
)
from pytest_rmqha.model.findings.loss import Loss, format_confirmation, select_unconfirmed
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.assumptions import name_hosts
from pytest_rmqha.report.wording.known_failures import find_title
from pytest_rmqha.results.known.draft import DraftEntry, draft_causes
from pytest_rmqha.results.known.entries import ComparedFailure
from pytest_rmqha.results.known.timers import imply_ceiling
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.verdict.assessment import Assessment

DRAFT = "known-failures.yaml"


class _IndentingDumper(yaml.SafeDumper):
    """Indents a list beneath its key."""

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:  # noqa: ARG002
        super().increase_indent(flow, indentless=False)


def format_draft(baseline: Baseline, items: Sequence[ComparedFailure], losses: Sequence[Loss] = ()) -> str:
    """Return the missing entries as YAML, or "". They continue the agreement's list, or begin one if it has none."""
    if any(defect.prevents_start for defect in baseline.defects):  # such files do not show what the stack has
        return ""
    entries = [_format_cause(baseline, cause, drafted) for cause, drafted in draft_causes(baseline, items).items()]
    needs_update = bool(entries) or any(MADE_FOR in item.causes for item in items)
    if needs_update and baseline.unlisted_routes:
        comment = "A change that cuts one of these dead-letter routes fails the check"
        entries.append(_format_entry(comment, {BOUND_ROUTES: list(baseline.unlisted_routes)}))
    if needs_update and baseline.size != baseline.made_for:
        comment = "A stack that has less than this fails the check"
        if baseline.made_for:
            comment += f" (replaces the earlier {MADE_FOR})"
        entries.insert(0, _format_entry(comment, {MADE_FOR: baseline.size}))
    entries += draft_confirmations(baseline.unconfirmed)
    entries += [f"{format_confirmation(loss)}\n" for loss in select_unconfirmed(losses)]
    has_list = baseline.entries or baseline.made_for or baseline.has_confirmations
    if entries and not has_list:
        entries.insert(0, f"{KNOWN_FAILURES}:\n")
    return "".join(entries)


def format_replacements(baseline: Baseline, items: Sequence[ComparedFailure]) -> str:
    """Return the part of the draft that replaces the entries without a number of messages, or ""."""
    causes = draft_causes(baseline, [item for item in items if item.lacks_count])
    return "".join(_format_cause(baseline, cause, drafted) for cause, drafted in causes.items())


def draft_confirmations(assumptions: Sequence[Difference]) -> list[str]:
    """Return the entries of ``known_failures`` for those of the assumptions that a command can confirm."""
    confirmable = [assumption for assumption in assumptions if not assumption.remedy]
    return [_format_confirmation(group) for group in group_differences(confirmable)]


def _format_confirmation(group: Sequence[Difference]) -> str:
    comment = sanitise(f"This command has succeeded on {name_hosts(group)}: {group[0].command}")
    names = list(dict.fromkeys(assumption.name for assumption in group))
    return _format_entry(comment, {CONFIRMED: names, "owner": PLACEHOLDER})


def _format_cause(baseline: Baseline, cause: str, drafted: DraftEntry) -> str:
    """Return an entry. One that continues a listed cause has no terms of its own, so it cannot renew that."""
    listed = [entry for entry in baseline.entries if entry.cause == cause]
    comment = find_title(ENGLISH, cause)
    fields: dict[str, object] = {"cause": cause}
    if listed:
        comment += " (continued)"
    elif former := drafted.replaces:
        fields |= {"owner": former.owner, "reason": former.reason, "expires": date.fromisoformat(former.expires)}
    else:
        expires = date.fromisoformat(baseline.day) + DRAFT_LIFETIME
        fields |= {"owner": PLACEHOLDER, "reason": PLACEHOLDER, "expires": expires}

    subjects = {entry.key.subject for entry in listed if entry.key.rule}
    subjects.update(subject for subject, _ in drafted.subjects)
    fields["subjects"] = [_describe_subject(baseline, subject, extent) for subject, extent in drafted.subjects]
    fields["effects"] = list(_describe_effects(drafted, subjects))
    return _format_entry(comment, {name: value for name, value in fields.items() if value})


def _describe_subject(baseline: Baseline, subject: str, extent: Extent) -> object:
    bounds = _describe_extent(extent, upper_bound="at_most")
    if ceiling := imply_ceiling(extent, baseline.longest_timer):
        bounds["ceiling"] = ceiling
    return {"subject": subject, **bounds} if bounds else subject


def _describe_effects(drafted: DraftEntry, subjects_of_cause: set[str]) -> Iterator[dict[str, object]]:
    """Yield one effect for all subjects of a check that have the same extent."""
    groups: dict[tuple[FailureKey, Extent, bool], list[str]] = {}
    for key, extent in drafted.effects.items():
        groups.setdefault((replace(key, subject=""), extent, bool(key.subject)), []).append(key.subject)

    for (key, extent, has_subjects), subjects in groups.items():
        effect: dict[str, object] = {name: value for name, value in vars(key).items() if value}
        if has_subjects:
            effect["subjects"] = SAME_SUBJECTS if set(subjects) == subjects_of_cause else subjects
        yield effect | _describe_extent(extent, upper_bound="seconds")


def _describe_extent(extent: Extent, *, upper_bound: str) -> dict[str, object]:
    fields: dict[str, object] = {}
    if extent.value:
        fields["value"] = extent.value
    for name, number in ((upper_bound, extent.at_most), ("at_least", extent.at_least)):
        if number is not None:
            fields[name] = int(number) if number == int(number) else number
    if extent.hosts:
        fields["hosts"] = extent.hosts
    if extent.messages is not None:
        fields["messages"] = extent.messages
    if extent.cut_short and not extent.until_repaired:
        fields["cut_short"] = True
    if extent.until_repaired:
        fields["until_repaired"] = True
    return fields


def _format_entry(comment: str, fields: Mapping[str, object]) -> str:
    text = yaml.dump([fields], Dumper=_IndentingDumper, sort_keys=False, allow_unicode=True, width=math.inf)
    return textwrap.indent(f"# {comment}\n{text}", "  ")


def draft_run(assessment: Assessment) -> str:
    manifest = assessment.manifest
    draft = format_draft(manifest.baseline, assessment.known_failures, manifest.losses) if manifest.baseline else ""
    return f"# {ENGLISH('known_partial_draft')}\n{draft}" if draft and is_partial(manifest) else draft


def is_partial(manifest: Manifest) -> bool:
    """Return whether the run, or one of a merge, ended early, as with ``-x``, or left out what is unaffected."""
    if manifest.selection and manifest.selection.left_out:
        return True
    return bool(manifest.not_reached) or any(gap.code == "not_reached" for gap in manifest.gaps)


def write_draft(assessment: Assessment, folder: Path) -> None:
    """Write the run's draft, if it has one. The empty first line lets it be appended to any file."""
    if draft := draft_run(assessment):
        folder.mkdir(parents=True, exist_ok=True)
        (folder / DRAFT).write_text(f"\n{draft}", encoding="utf-8")
