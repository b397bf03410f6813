"""Counts what a result takes for granted or leaves untested, for the final line and the cover of the sign-off document."""

from __future__ import annotations

import shlex
from collections import Counter

from pytest_rmqha.checkers.notes import ASSUMPTION, KNOWN_RISK, LOSS_BY_DESIGN, NOT_TESTED, merge_notes
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.model import Manifest

SINGLE_BROKER = "1node"
SUBSTITUTION = "substitution"
COUNTED = (KNOWN_RISK, ASSUMPTION, SUBSTITUTION, LOSS_BY_DESIGN, NOT_TESTED)


def count_caveats(manifest: Manifest) -> dict[str, int]:
    """Return kind -> count. A risk or an assumption counts once, but each untested or lossy object counts."""
    counts: Counter[str] = Counter()
    for note in merge_notes(note for record in manifest.scenarios for note in record.notes):
        counts[note.kind] += max(len(note.names), 1) if note.kind in (LOSS_BY_DESIGN, NOT_TESTED) else 1
    if deployment := manifest.deployment:
        counts.update({ASSUMPTION: len(deployment.assumptions), SUBSTITUTION: len(list_substitutions(manifest))})
    return {kind: counts[kind] for kind in COUNTED if counts[kind]}


def list_substitutions(manifest: Manifest) -> list[str]:
    """Return what a copy has in place of the real thing. Servers have no substitutes."""
    return list(manifest.deployment.substitutions) if manifest.deployment and not manifest.cluster else []


def describe_audit(words: Words, manifest: Manifest) -> str:
    """Return the result of the final audit of servers, with the command that removes what may be left."""
    command = f"rmqha clean --servers {shlex.quote(str(manifest.setting('servers')))}"
    if manifest.servers and (traces := manifest.servers.traces):
        return words("audit_traces", traces="; ".join(traces), command=command)
    if manifest.needs_cleaning:
        return words("audit_missing", command=command)
    if differences := manifest.unexpected_differences:
        return words("audit_changed", n=len(differences))
    return words("audit_clean")


def describe_caveats(words: Words, manifest: Manifest) -> list[str]:
    """Return the sentences that qualify the result."""
    counts = words("comma").join(words.count(f"n_{kind}", number) for kind, number in count_caveats(manifest).items())
    # B13 runs only on one broker. It identifies the deployments that stored runs did not fail for that.
    ids = {name for record in manifest.scenarios for name in record.ids}
    is_single = manifest.subject == SINGLE_BROKER or ("B13" in ids and "G14" not in manifest.promises)
    return [words("single_broker")] * is_single + [words("caveats", counts=counts)] * bool(counts)
