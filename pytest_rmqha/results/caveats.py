"""Counts what a result takes for granted or leaves untested, for the final line and the cover of the sign-off document."""

from __future__ import annotations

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
        counts.update({ASSUMPTION: len(deployment.assumptions), SUBSTITUTION: len(deployment.substitutions)})
    return {kind: counts[kind] for kind in COUNTED if counts[kind]}


def describe_caveats(words: Words, manifest: Manifest) -> list[str]:
    """Return the sentences that qualify the result."""
    counts = words("comma").join(words.count(f"n_{kind}", number) for kind, number in count_caveats(manifest).items())
    # B13 runs only on one broker. It identifies the deployments that stored runs did not fail for that.
    ids = {name for record in manifest.scenarios for name in record.ids}
    is_single = manifest.subject == SINGLE_BROKER or ("B13" in ids and "G14" not in manifest.promises)
    return [words("single_broker")] * is_single + [words("caveats", counts=counts)] * bool(counts)
