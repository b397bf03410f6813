"""What a run says of its stack: passed, passed with conditions, failed or incomplete. Pure: a manifest in, a value out.

The document to sign, the last sentence of the terminal and the exit code of ``rmqha verify`` are all made from it.

Promises alone speak against the stack. A demonstration does harm on purpose; one that did not see its harm leaves the run
incomplete, because a loss may have gone unseen elsewhere, too.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from pytest_rmqha import catalogue
from pytest_rmqha.runs.manifest import NARROWED, UNCOLLECTED, Manifest, left_out_of, records_of
from pytest_rmqha.runs.merge import ended_oddly
from pytest_rmqha.runs.missing import has_failed
from pytest_rmqha.runs.records import ACCEPTED, FAILED, GREEN, NOT_CHOSEN, PASSED, LeftOut, ScenarioRecord
from pytest_rmqha.runs.resume import is_settled
from pytest_rmqha.runs.shards import is_elsewhere

KEPT, CONDITIONS, BROKEN, INCOMPLETE = STATES = ("passed", "conditions", "failed", "incomplete")
OPEN = (
    "nothing",
    "undecided",
    "blind",
    "not_chosen",
    "shard",
    "elsewhere",
    "not_reached",
    "not_collected",
    "uncollected",
    "narrowed",
    "lacking",
    "ended",
)
"""Why a promise has no answer; the texts have a sentence for each."""


@dataclass(frozen=True)
class Open:
    """Promises without an answer. ``why``: one of ``OPEN``; ``detail`` names a run, a test or an exit status."""

    why: str
    ids: tuple[str, ...] = ()
    detail: str = ""


@dataclass(frozen=True)
class Standing:
    """``state``: one of ``STATES``. ``promises`` and ``kept`` count ids: one is kept when all its tests have passed.

    ``broken``: ids of promises that were not kept and that nobody has accepted.
    """

    state: str
    promises: int
    kept: int
    broken: tuple[str, ...] = ()
    open: tuple[Open, ...] = ()


def standing(manifest: Manifest, accepted: Collection[str] = ()) -> Standing:
    """``accepted``: node ids of tests whose red is an accepted deviation: they make conditions, not a failure."""
    promises = [record for record in records_of(manifest) if record.kind == catalogue.PROMISE]
    failed = [record for record in promises if record.outcome == FAILED]
    broken = [name for record in failed if record.nodeid not in accepted for name in record.ids]
    broken += [name for one in left_out_of(manifest) if has_failed(one.reason) and _counts(one) for name in one.ids]
    still_open = tuple(_open(manifest, promises))
    conditions = any(r.outcome == ACCEPTED or (r in failed and r.nodeid in accepted) for r in promises)
    state = BROKEN if broken else INCOMPLETE if still_open else CONDITIONS if conditions else KEPT
    asked = {name for record in promises for name in record.ids} | set(broken)
    red = {name for record in promises if record.outcome != PASSED for name in record.ids} | set(broken)
    return Standing(state, len(asked), len(asked - red), _in_order(broken), still_open)


def _open(manifest: Manifest, promises: list[ScenarioRecord]) -> Iterator[Open]:
    left_out = left_out_of(manifest)
    if not promises:
        yield Open("nothing")
    undecided = [record for record in promises if record.outcome not in (FAILED, *GREEN)]
    if undecided:
        yield Open("undecided", _in_order(name for record in undecided for name in record.ids))
    if blind := _in_order(_blind(manifest)):
        yield Open("blind", blind)
    asked = {record.nodeid for record in promises}
    unasked: dict[tuple[str, str], list[str]] = {}
    for one in left_out:
        why = why_open(one)
        if why[0] and one.nodeid not in asked and _counts(one):
            unasked.setdefault(why, []).extend(one.ids)
    yield from (Open(why, _in_order(ids), detail) for (why, detail), ids in unasked.items())
    known = [record.ids for record in promises] + [one.ids for one in left_out]
    yield from _never_asked(manifest, {name for ids in known for name in ids})
    if uncollected := manifest.get(UNCOLLECTED):
        yield Open("uncollected", detail=" ".join(map(str, uncollected)))
    yield from (Open("narrowed", detail=str(clause)) for clause in manifest.get(NARROWED, ()))
    yield from (Open("lacking", detail=str(sentence)) for sentence in manifest.get("lacking", ()))
    if oddly := ended_oddly(manifest):
        yield Open("ended", detail=oddly)


FROM_THE_START = tuple(f"G{number}" for number in range(1, 12))


def _blind(manifest: Manifest) -> Iterator[str]:
    """Ids of demonstrations that did not show what they must, in this run or in the one that it goes on with."""
    for record in records_of(manifest):
        if record.kind == catalogue.DEMONSTRATION and record.outcome not in GREEN:
            yield from record.ids
    for one in left_out_of(manifest):
        if one.kind == catalogue.DEMONSTRATION and has_failed(one.reason):
            yield from one.ids


def _never_asked(manifest: Manifest, seen: set[str]) -> Iterator[Open]:
    """What the session ended before, and what it has not even collected: a run of one file is not the whole profile."""
    missing = _in_order(set(promised_in(manifest)) - seen)
    not_reached = manifest.get("not_reached", ())
    if not_reached or manifest.get("unfinished"):
        yield Open("not_reached", missing, str(len(not_reached)))
        if ended_by := manifest.get("ended_by"):
            yield Open("ended", detail=str(ended_by))
    elif missing:
        yield Open("not_collected", missing)


def promised_in(manifest: Manifest) -> Collection[str]:
    """A run that did not note them is older than some of today's: it had those that its suites had, which nobody knows.

    Eleven of the promises on any configuration were there from the start.
    """
    noted = manifest.get("promises")
    if isinstance(noted, list):
        return [str(name) for name in noted]
    return FROM_THE_START


def why_open(one: LeftOut) -> tuple[str, str]:
    """(one of ``OPEN``, detail); ("", "") for a reason that lies in the test and its stack: it does not apply."""
    if one.reason == NOT_CHOSEN:
        return "not_chosen", ""
    if is_elsewhere(one.reason):
        return "shard", ""
    run = is_settled(one.reason)
    return ("elsewhere", run) if run and not has_failed(one.reason) else ("", "")


def _counts(one: LeftOut) -> bool:
    return one.kind == catalogue.PROMISE


def _in_order(ids: Collection[str] | Iterator[str]) -> tuple[str, ...]:
    return tuple(sorted(dict.fromkeys(ids), key=catalogue.place))
