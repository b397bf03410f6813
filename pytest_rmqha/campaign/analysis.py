"""Derives from the faults of an episode, as they really ran, which pairs were covered and when clients had to be served."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import combinations, pairwise

from pytest_rmqha.budgets import Budgets
from pytest_rmqha.campaign.schedule import BALANCER, FAULTS, Repertoire, Step
from pytest_rmqha.checkers.availability import gaps_under_load
from pytest_rmqha.checkers.timers import excuse_slow_return
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.clock import TOLERANCE
from pytest_rmqha.waiting import Budget
from pytest_rmqha.workload.history import History

SERVED = "clients_are_served_by_a_majority"
METRICS = {"publishing": ("publish", "confirm"), "delivery": ("deliver", "delivery")}
"""The metrics of availability, each with its kind of gap and with what a client waits for."""
RECOVERY = 10.0
"""Seconds after a heal in which a further fault counts as combined with it. A killed broker takes about that to rejoin."""


@dataclass(frozen=True)
class Injection:
    """A confirmed fault, from the start of its injection to the end of its heal, in monotonic seconds.

    It ``is_masked`` if other faults had impaired all its links already. It then counts as neither a fault nor part of a pair.
    """

    step: Step
    began: float
    healed: float
    is_masked: bool = False


@dataclass(frozen=True)
class Period:
    """A time without injections and heals. ``steps`` are those that have begun before it."""

    start: float
    end: float
    steps: tuple[Step, ...]


def list_pairs(injections: Sequence[Injection]) -> set[tuple[str, str]]:
    """Return the pairs of faults of which one began during the other or its recovery, each in the order of ``FAULTS``."""
    ordered = sorted((one for one in injections if not one.is_masked), key=lambda one: one.began)
    pairs = ((a.step.fault, b.step.fault) for a, b in combinations(ordered, 2) if b.began < a.healed + RECOVERY)
    order = list(FAULTS).index
    return {(min(pair, key=order), max(pair, key=order)) for pair in pairs}


def leaves_service(steps: Sequence[Step], repertoire: Repertoire) -> bool:
    """Return whether these steps spare a majority of the brokers and, if there are balancers, one of them.

    A cut between two brokers counts against both, because ``pause_minority`` pauses both.
    """
    if any(step.type.blocks_all for step in steps):
        return False
    hit = {role for step in steps if step.type.is_disabling for role in step.targets}
    has_entry_point = not repertoire.balancers or not hit.issuperset(repertoire.balancers)
    return has_entry_point and 2 * len(set(repertoire.brokers) - hit) > len(repertoire.brokers)


def list_periods(
    injections: Sequence[Injection], end: float, repertoire: Repertoire, rejoin: float = math.inf
) -> Iterator[Period]:
    """Yield the periods up to ``end``, or until the faults first leave no majority or no entry point.

    A member counts as absent for ``rejoin`` seconds after its heal, because the stack may take that long to bring it back.
    """
    changes = sorted({end, *(at for one in injections for at in (one.began, one.healed))})
    for start, stop in pairwise(changes):
        begun = [one for one in injections if one.began <= start]
        if not leaves_service([one.step for one in begun if start < one.healed + rejoin], repertoire):
            return
        yield Period(start, stop, tuple(one.step for one in begun))


def get_limit(steps: Sequence[Step], budgets: Budgets, metric: str) -> Budget:
    """Return the most lenient limit of the steps. A failover moves clients to a broker that may have failed too, so they add up."""
    by_layer = [
        max(budgets.of(situation, metric).stated for step in layer for situation in step.type.situations)
        for is_balancer in (True, False)
        if (layer := [step for step in steps if (step.type.hits == BALANCER) == is_balancer])
    ]
    return Budget(sum(by_layer), metric)


def get_total_limit(steps: Sequence[Step], budgets: Budgets, metric: str) -> Budget:
    """Return the limit of an outage that continues through injections and heals.

    A member that returns or fails again can interrupt a recovery, so each adds its own limit. It does so only once: however
    often it fails, the others must take over.
    """
    members = {role for step in steps for role in step.targets}
    again = (get_limit([step for step in steps if role in step.targets], budgets, metric) for role in members)
    return Budget(get_limit(steps, budgets, metric).stated + sum(limit.stated for limit in again), metric)


def check_availability(history: History, periods: Sequence[Period], budgets: Budgets, metric: str) -> Verdict | None:
    """Check that no client waits longer than the limit of ``metric`` within a period, or the total limit across periods.

    Return None if the periods were shorter than these limits, because the check could then not have failed. A pass
    requires that the workload ran throughout the periods.
    """
    kind, noun = METRICS[metric]
    gaps = gaps_under_load(history, kind)
    windows = [(one, get_limit(one.steps, budgets, metric)) for one in periods]
    windows += [(replace(one, start=periods[0].start), get_total_limit(one.steps, budgets, metric)) for one in periods]
    waits = [
        (max([0.0, *(min(gap.end, one.end) - max(gap.start, one.start) for gap in gaps)]), limit, one)
        for one, limit in windows
        if one.end - one.start > limit.seconds
    ]
    if not waits:
        return None
    wait, limit, period = max(waits, key=lambda one: (one[0] > one[1].seconds, one[0]))
    start, end = (at - periods[0].start for at in history.window)
    if wait <= limit.seconds and (start > TOLERANCE or history.window[1] < periods[-1].end - TOLERANCE):
        reason = f"not measured: the workload ran from {start:+.1f} s to {end:+.1f} s after the first fault, and missed faults"
        return Verdict(Outcome.UNDECIDED, f"{SERVED}({metric})", reason)
    faults = ", ".join(dict.fromkeys(f"{step.fault} of {' and '.join(step.targets)}" for step in period.steps))
    reason = f"the longest wait for a {noun} with a majority and an entry point was {wait:.1f} s (limit {limit}), after {faults}"
    outcome = Outcome.BROKEN if wait > limit.seconds else Outcome.HELD
    verdict = Verdict(outcome, f"{SERVED}({metric})", reason, (), round(wait, 3), limit.seconds, metric, unit="s")
    return excuse_slow_return(verdict, history)
