"""Derives from the faults of an episode, as they really ran, which pairs were covered and when clients had to be served."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import combinations, pairwise

from pytest_rmqha.budgets import Budgets
from pytest_rmqha.campaign.schedule import BALANCER, FAULTS, Repertoire, Step
from pytest_rmqha.checkers.availability import gaps_under_load
from pytest_rmqha.checkers.verdict import Outcome, Verdict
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

    A member counts as absent even after its heal, because its return takes a time that the stack decides. A cut between two
    brokers counts against both, because ``pause_minority`` pauses both.
    """
    hit = {role for step in steps if step.type.is_disabling for role in step.targets}
    has_entry_point = not repertoire.balancers or not hit.issuperset(repertoire.balancers)
    return has_entry_point and 2 * len(set(repertoire.brokers) - hit) > len(repertoire.brokers)


def list_periods(injections: Sequence[Injection], end: float, repertoire: Repertoire) -> Iterator[Period]:
    """Yield the periods up to ``end`` in which the faults leave a majority and an entry point."""
    changes = sorted({end, *(at for one in injections for at in (one.began, one.healed))})
    for start, stop in pairwise(changes):
        steps = tuple(one.step for one in injections if one.began <= start)
        if leaves_service(steps, repertoire):
            yield Period(start, stop, steps)


def get_limit(steps: Sequence[Step], budgets: Budgets, metric: str) -> Budget:
    """Return the most lenient limit of the steps. A failover moves clients to a broker that may have failed too, so they add up."""
    by_layer = [
        max(budgets.of(situation, metric).stated for step in layer for situation in step.type.situations)
        for is_balancer in (True, False)
        if (layer := [step for step in steps if (step.type.hits == BALANCER) == is_balancer])
    ]
    return Budget(sum(by_layer), metric)


def check_availability(history: History, periods: Sequence[Period], budgets: Budgets, metric: str) -> Verdict | None:
    """Check that no client waits longer than the limit of ``metric`` within one of the periods.

    Return None if no period lasted as long as its limit, because the check could then not have failed.
    """
    kind, noun = METRICS[metric]
    gaps = gaps_under_load(history, kind)
    waits = [
        (max([0.0, *(min(gap.end, one.end) - max(gap.start, one.start) for gap in gaps)]), limit, one)
        for one in periods
        if one.end - one.start > (limit := get_limit(one.steps, budgets, metric)).seconds
    ]
    if not waits:
        return None
    wait, limit, period = max(waits, key=lambda one: (one[0] > one[1].seconds, one[0]))
    faults = ", ".join(dict.fromkeys(f"{step.fault} of {' and '.join(step.targets)}" for step in period.steps))
    reason = f"the longest wait for a {noun} with a majority and an entry point was {wait:.1f} s (limit {limit}), after {faults}"
    outcome = Outcome.BROKEN if wait > limit.seconds else Outcome.HELD
    return Verdict(outcome, f"{SERVED}({metric})", reason, (), round(wait, 3), limit.seconds, metric, unit="s")
