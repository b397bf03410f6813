"""Describes what a result takes for granted or leaves untested, for the final line and the sign-off document."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Sequence

from pytest_rmqha.model.findings.known_risks import HELD_MESSAGES, UNNOTICED_CONNECTION_LOSS
from pytest_rmqha.model.findings.notes import (
    ASSUMPTION,
    CONDITION,
    KNOWN_RISK,
    LOSS_BY_DESIGN,
    NAMES_IN_SUMMARY,
    NOT_TESTED,
    REPEATED,
    Note,
    merge_notes,
    summarise_notes,
)
from pytest_rmqha.report.locales.translator import ENGLISH, Words
from pytest_rmqha.report.wording.overview import summarise_risk
from pytest_rmqha.report.wording.untested import MOST_NAMES, list_untested_lines
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.results.verdict.untested import collect_notes, collect_untested
from pytest_rmqha.scenarios.catalogue import Trait, find_ids

COUNTED = (CONDITION, KNOWN_RISK, ASSUMPTION, LOSS_BY_DESIGN, NOT_TESTED)
SENTENCES = {"single_broker": "single_broker", "orchestrator": "orchestrator_untested"}
"""The untested items that limit a result so much that they stand beside it, each with the key of its sentence."""


def count_caveats(manifest: Manifest) -> dict[str, int]:
    """Return kind -> count. A risk or an assumption counts once, but each untested or lossy object counts."""
    counts: Counter[str] = Counter()
    for note in merge_notes(collect_notes(manifest)):
        if note.kind in (LOSS_BY_DESIGN, NOT_TESTED) and note.names:
            counts[note.kind] += len(note.names)
        else:
            counts[note.kind] += 1

    if manifest.deployment:
        counts[ASSUMPTION] += len(list_assumptions(manifest)) + len(list_substitutions(manifest))
    return {kind: counts[kind] for kind in COUNTED if counts[kind]}


def list_note_lines(assessment: Assessment, *, is_short: bool = False) -> list[str]:
    """Return a line for each note that qualifies the result, and then those for what was not tested."""
    notes = [note for note in merge_notes(collect_notes(assessment.manifest)) if note.kind != NOT_TESTED]
    if is_short:
        notes = _shorten_known_risks(notes, has_failures=bool(assessment.failed))
    lines = summarise_notes(notes)
    items = collect_untested(assessment.manifest)
    if is_short:  # the final lines count these
        items = [item for item in items if item.code not in ("not_reached", "not_selected")]
    untested = list_untested_lines(ENGLISH, items, NAMES_IN_SUMMARY if is_short else MOST_NAMES)
    if is_short and len(untested) > 1 and assessment.failed:
        return lines  # the final lines have the count
    return lines + [f"not tested: {line}" for line in untested]


def _shorten_known_risks(notes: Sequence[Note], *, has_failures: bool) -> list[Note]:
    """Leave the advice for ordinary clients to the line on their outage. Beside failures, omit several risks."""
    others = [note for note in notes if note.kind != KNOWN_RISK]
    if has_failures and len(notes) - len(others) > 1:
        return others

    shortened = []
    for note in notes:
        has_advice_for_clients = note.text in (UNNOTICED_CONNECTION_LOSS, HELD_MESSAGES)
        shortened.append(Note(note.kind, summarise_risk(ENGLISH, note)) if has_advice_for_clients else note)
    return shortened


def list_assumptions(manifest: Manifest) -> list[str]:
    """Return what was assumed about the deployment's files."""
    return _omit_untested(manifest, manifest.deployment.assumptions) if manifest.deployment else []


def list_substitutions(manifest: Manifest) -> list[str]:
    """Return what a copy has in place of the real thing. Servers have no substitutes."""
    if manifest.cluster or not manifest.deployment:
        return []
    return _omit_untested(manifest, manifest.deployment.substitutions)


def _omit_untested(manifest: Manifest, texts: Sequence[str]) -> list[str]:
    """Return the texts that the list of untested things does not have too."""
    untested = {item.text for item in collect_untested(manifest)}
    return [text for text in texts if text not in untested]


def describe_audit(words: Words, manifest: Manifest) -> str:
    """Return the result of the final audit of servers, with the command that removes what may be left."""
    folder = shlex.quote(str(manifest.setting("servers")))
    command = f"rmqha clean --servers {folder}"
    if manifest.servers and manifest.servers.traces:
        return words("audit_traces", traces="; ".join(manifest.servers.traces), command=command)
    if manifest.needs_cleaning:
        return words("audit_missing", command=command)
    if differences := manifest.unexpected_differences:
        return words("audit_changed", n=len(differences))
    return words("audit_clean")


def describe_scope(words: Words, manifest: Manifest) -> list[str]:
    """Return the sentences that limit what the result is about, and the one that counts repeated experiments."""
    sentences = []
    for item in collect_untested(manifest):
        if item.code in SENTENCES:
            sentences.append(words(SENTENCES[item.code], **item.details))
        elif item.code == "power_cuts" and _has_left_out_power_cuts(manifest):
            is_waived = manifest.setting("disks") == "off"
            sentences.append(words("power_cuts_waived" if is_waived else "power_cuts_untested"))
    repeated = [note for note in merge_notes(collect_notes(manifest)) if note.kind == REPEATED]
    if repeated:
        sentences.append(words.count("n_repeated", sum(len(note.names) for note in repeated)))
    return sentences


def _has_left_out_power_cuts(manifest: Manifest) -> bool:
    """Return whether the power cuts were waived, or do not apply to the stack. Such a run can be SAFE."""
    left_out = [test for test in manifest.left_out if test.code == "not_applicable"]
    return not manifest.cluster and any(find_ids(Trait.POWER_CUT).intersection(test.ids) for test in left_out)


def describe_caveats(words: Words, manifest: Manifest) -> list[str]:
    """Return the sentences that qualify the result."""
    return [*describe_scope(words, manifest), *describe_caveat_counts(words, manifest)]


def describe_caveat_counts(words: Words, manifest: Manifest) -> list[str]:
    """Return the sentence that counts what was assumed or not tested, if there is any."""
    counts = [words.count(f"n_{kind}", number) for kind, number in count_caveats(manifest).items()]
    return [words("caveats", counts=words("comma").join(counts))] if counts else []
