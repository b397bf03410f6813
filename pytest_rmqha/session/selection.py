"""Which of the collected scenarios run, in which order, and what is refused before anything starts."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import pytest

from pytest_rmqha import catalogue
from pytest_rmqha.catalogue import Scenario
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import REFERENCE
from pytest_rmqha.results.model import Reason
from pytest_rmqha.runs import shards
from pytest_rmqha.runs.parsers import Shard
from pytest_rmqha.runs.records import NOT_CHOSEN, LeftOut, left_to_profile
from pytest_rmqha.runs.settings import PROFILES, Settings
from pytest_rmqha.session.capabilities import CAPABILITIES, Lack, lacking
from pytest_rmqha.session.experiments import plays_of
from pytest_rmqha.session.markers import MARKS, Marks, read
from pytest_rmqha.topology import Services

REPEATERS = ("reruns", "retries", "force_flaky")
PARALLEL = str(
    UserInputError("-n", "workers", "-n0 with scenarios, one cluster at a time: none was run", "run without -n")
)
REFUSED_MARKS = {
    "flaky": "a verdict is never retried",
    "xfail": "an expected red is a demonstration: it asserts what it costs and is green when it sees it",
    "skip": "a scenario that does not apply says so with rmq_requires or rmq_profile, and is listed with the reason",
    "skipif": "a scenario that does not apply says so with rmq_requires or rmq_profile, and is listed with the reason",
}


def read_marks(
    items: Sequence[pytest.Item], scenarios: Mapping[str, Scenario], more: Mapping[str, Lack]
) -> list[pytest.Item]:
    """Puts ``Marks`` on every item and returns the scenarios among them; UsageError lists everything that is wrong."""
    wrong: list[str] = []
    known = tuple({**CAPABILITIES, **more})
    for item in items:
        item.stash[MARKS], errors = read(item, scenarios, known)
        wrong += dict.fromkeys(errors)
    ours = [item for item in items if item.stash[MARKS].ids]
    for item in ours:
        wrong += [
            str(UserInputError(f"{item.nodeid}: marker {name}", "it on a scenario", f"none: {reason}", "take it off"))
            for name, reason in REFUSED_MARKS.items()
            if item.get_closest_marker(name)
        ]
    if wrong:
        raise pytest.UsageError("\n".join(wrong[:20] + ([f"and {len(wrong) - 20} more"] if len(wrong) > 20 else [])))
    return ours


def refuse_repeats(config: pytest.Config) -> None:
    """UsageError when some plugin would run a red scenario again."""
    for name in REPEATERS:
        value = config.getoption(name, None) or _ini(config, name)
        if value and str(value) not in ("0", "False"):
            option = "--" + name.replace("_", "-")
            never = "0 with scenarios, because a verdict is never retried: a stack that loses messages now and then is not safe"
            raise pytest.UsageError(
                str(UserInputError(option, value, never, f"remove {option} (also from the ini file)"))
            )


def _ini(config: pytest.Config, name: str) -> object:
    try:
        return config.getini(name)
    except (KeyError, ValueError):
        return None


def why_left_out(marks: Marks, settings: Settings, files: Configuration, more: Mapping[str, Lack]) -> Reason | str:
    """Empty when the scenario runs."""
    if "upgrade" in marks.requires and settings.upgrade_to is None:
        return "no --rmq-upgrade-to names a version to upgrade to"
    if PROFILES.index(marks.profile) > PROFILES.index(settings.profile):
        return left_to_profile(marks.profile)
    if marks.kind == catalogue.DEMONSTRATION and not settings.is_reference:
        return Reason(
            "a demonstration sets an unsafe thing itself: it runs on the reference stack only", "demonstration"
        )
    if "reference" in marks.requires and not settings.is_reference:
        return "it looks at what only the reference configuration has (its logs, its way to return)"
    if files.topology.vip and (reason := _not_behind_it(marks, files.services)):
        return reason
    if marks.variant and not settings.is_reference:
        return f"variant {marks.variant} changes the reference configuration, and this run judges another one"
    if (
        marks.variant
        and settings.line.configured_like != REFERENCE
        and any(shipped.variant_folder(marks.variant).glob("rabbitmq*"))
    ):
        return f"variant {marks.variant} has brokers' files of line {REFERENCE}"
    return lacking(marks.requires, files.topology, settings.line, more)


def _not_behind_it(marks: Marks, services: Services) -> str:
    ways = {
        "vip_amqp": ("AMQP", services.amqp_at_vip),
        "vip_management": ("the management", services.management_at_vip),
    }
    lacks = [name for needed, (name, way) in ways.items() if needed in marks.requires and way is None]
    return f"no haproxy.cfg leads to it: {' and '.join(lacks)} is not behind the VIP" if lacks else ""


def why_anyway(
    one: LeftOut, marks: Marks, settings: Settings, files: Configuration, more: Mapping[str, Lack]
) -> LeftOut:
    """What nobody chose and would not have run either: the reason that lies in the stack or the profile says more."""
    reason = why_left_out(marks, settings, files, more) if one.code == NOT_CHOSEN.code else ""
    return LeftOut.because(reason, one.nodeid, one.ids, one.kind) if reason else one


@dataclass
class Selection:
    """``runs``, ``out`` and why; ``whole``: node ids of everything that runs in one of the shards."""

    runs: list[pytest.Item]
    out: list[pytest.Item] = field(default_factory=list)
    reasons: list[LeftOut] = field(default_factory=list)
    whole: tuple[str, ...] = ()

    def leave_out(self, why: Callable[[pytest.Item], Reason | str]) -> None:
        """Whatever ``why`` has a reason for."""
        kept = []
        for item in self.runs:
            reason = why(item)
            if reason:
                self.out.append(item)
                marks = item.stash[MARKS]
                self.reasons.append(LeftOut.because(reason, item.nodeid, marks.ids, marks.kind))
            else:
                kept.append(item)
        self.runs = kept


def select(
    items: Sequence[pytest.Item],
    settings: Settings,
    files: Configuration,
    more: Mapping[str, Lack],
    settled: Mapping[str, Reason] | None = None,
) -> Selection:
    """What applies here, of that what belongs to this shard, of that what an earlier run has not ``settled``.

    The shards are cut before anything is left out as settled, so that they stay the same when one of them is resumed.
    """
    selection = Selection(list(items))
    selection.leave_out(lambda item: why_left_out(item.stash[MARKS], settings, files, more))
    selection.whole = tuple(item.nodeid for item in selection.runs)
    if settings.shard is not None and selection.runs:
        selection.leave_out(_elsewhere(in_order(selection.runs), settings.shard))
    selection.leave_out(lambda item: (settled or {}).get(item.nodeid, ""))
    return selection


def _elsewhere(items: Sequence[pytest.Item], shard: Shard) -> Callable[[pytest.Item], Reason | str]:
    """Why an item is not in this shard. UserInputError if there are fewer plays than shards: an empty one proves nothing.

    Each shard has a stack of its own, so what is asked of every stack (``shards.ON_EVERY_STACK``) is not dealt out.
    """
    dealt = [item for item in items if not set(item.stash[MARKS].ids) <= shards.ON_EVERY_STACK] or list(items)
    plays = plays_of(dealt)
    if len(plays) < shard.count:
        raise UserInputError(
            "--rmq-shard",
            shard,
            f"at most {len(plays)} shards",
            f"{len(plays)} plays run, and the tests of a play stay together: take fewer shards",
        )
    costs = {play.nodeids[0]: play.estimate.seconds for play in plays}
    parts = shards.dealt(costs, shard.count)
    part_of = {nodeid: parts[play.nodeids[0]] for play in plays for nodeid in play.nodeids}
    place = {item.nodeid: number for number, item in enumerate(items)}
    struck = {place[play.nodeids[0]]: parts[play.nodeids[0]] for play in plays if play.faults}

    def asked_in(item: pytest.Item) -> Collection[int]:
        if item.nodeid in part_of:
            return (part_of[item.nodeid],)
        before = [part for number, part in struck.items() if number < place[item.nodeid]]
        return shards.asked_in(shard.count, before, after_faults="G11" in item.stash[MARKS].ids)

    def why(item: pytest.Item) -> Reason | str:
        parts_of_it = asked_in(item)
        return "" if shard.index in parts_of_it else shards.why_elsewhere(min(parts_of_it), shard.count)

    return why


def in_order(items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Plain configuration first, then each variant once, chapter by chapter in each; fresh clusters last.

    A fresh cluster is built with its variant, so entering it there costs nothing more.
    """
    variants = {v: n for n, v in enumerate(sorted({item.stash[MARKS].variant or "" for item in items}))}

    def key(item: pytest.Item) -> tuple[Any, ...]:
        marks = item.stash[MARKS]
        return marks.fresh_cluster, variants[marks.variant or ""], min(s.turn for s in marks.scenarios)

    return sorted(items, key=key)


def put_back(items: list[pytest.Item], ours: Sequence[pytest.Item], ordered: Sequence[pytest.Item]) -> None:
    """Replaces ``ours`` in ``items`` by ``ordered`` in the places that they had; other tests stay where they are."""
    mine, waiting = set(ours), iter(ordered)
    placed = [next(waiting, None) if item in mine else item for item in items]
    items[:] = [item for item in placed if item is not None]


def refuse_mixed_plays(items: Sequence[pytest.Item]) -> None:
    """A play is run once for all its tests, under one set of markers: tests that state different ones are a UsageError."""
    for play in plays_of(items):
        said = {
            (m.fresh_cluster, frozenset(log.pattern.pattern for log in m.allowed_logs))
            for m in (item.stash[MARKS] for item in play.items)
        }
        if len(said) > 1:
            wrong = UserInputError(
                f"markers of tests that share the play {play.name}",
                f"different ones on {', '.join(play.nodeids)}",
                "the same rmq_fresh_cluster and rmq_allows_log on each, for the play is run once",
                "put them on all of these tests",
            )
            raise pytest.UsageError(str(wrong))
