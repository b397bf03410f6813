"""Describes what a result takes for granted or leaves untested, for the final line and the sign-off document."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator

from pytest_rmqha.model.notes import ASSUMPTION, KNOWN_RISK, LOSS_BY_DESIGN, NOT_TESTED, Note, merge_notes
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.scenarios.catalogue import Trait, find_ids

SINGLE_BROKER = "1node"

SUBSTITUTION = "substitution"
COUNTED = (KNOWN_RISK, ASSUMPTION, SUBSTITUTION, LOSS_BY_DESIGN, NOT_TESTED)


def count_caveats(manifest: Manifest) -> dict[str, int]:
    """Return kind -> count. A risk or an assumption counts once, but each untested or lossy object counts."""
    counts: Counter[str] = Counter()
    for note in merge_notes(collect_notes(manifest)):
        if note.kind in (LOSS_BY_DESIGN, NOT_TESTED) and note.names:
            counts[note.kind] += len(note.names)
        else:
            counts[note.kind] += 1

    if manifest.deployment:
        counts[ASSUMPTION] += len(manifest.deployment.assumptions)
        counts[SUBSTITUTION] += len(list_substitutions(manifest))
    return {kind: counts[kind] for kind in COUNTED if counts[kind]}


def collect_notes(manifest: Manifest) -> Iterator[Note]:
    """Yield the notes of all tests."""
    for record in manifest.scenarios:
        yield from record.notes


def list_substitutions(manifest: Manifest) -> list[str]:
    """Return what a copy has in place of the real thing. Servers have no substitutes."""
    if manifest.cluster or not manifest.deployment:
        return []
    return list(manifest.deployment.substitutions)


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
    """Return the sentences that limit what the result is about."""
    sentences = []
    if _tolerates_single_broker(manifest):
        sentences.append(words("single_broker"))
    if manifest.deployment and manifest.deployment.orchestrator:
        sentences.append(words("orchestrator_untested", name=manifest.deployment.orchestrator))
    return sentences


def describe_caveats(words: Words, manifest: Manifest) -> list[str]:
    """Return the sentences that qualify the result."""
    sentences = describe_scope(words, manifest)
    counts = [words.count(f"n_{kind}", number) for kind, number in count_caveats(manifest).items()]
    if counts:
        sentences.append(words("caveats", counts=words("comma").join(counts)))
    return sentences


def _tolerates_single_broker(manifest: Manifest) -> bool:
    """Return whether the stack has one broker, and no promise fails it for that, as in older stored runs."""
    if manifest.subject == SINGLE_BROKER:
        return True
    has_one_broker = any(find_ids(Trait.SINGLE_BROKER).intersection(record.ids) for record in manifest.scenarios)
    return has_one_broker and find_ids(Trait.REDUNDANCY).isdisjoint(manifest.promises)
