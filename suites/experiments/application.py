"""Aims faults at the user's application, and checks that it recovers from them."""

from __future__ import annotations

from collections.abc import Callable, Collection

from pytest_rmqha.applications.activity import PUBLISH, Activity
from pytest_rmqha.applications.profile import Profile
from pytest_rmqha.testing import (
    COLD_START,
    NOT_TESTED,
    Application,
    Budgets,
    Fault,
    Node,
    Note,
    Outcome,
    Stage,
    Verdict,
    clock,
    poll_until,
    require,
    seconds,
)

MAX_ROUNDS = 3
HELD_FOR = seconds(3)
"""An alarm or an outage lasts this long after it has reached the application, so that its error handling runs."""
Targets = Callable[[Activity], dict[str, str]]
"""Maps each thing that a fault must hit to the node that it is on, the most important first."""


def locate_connections(profile: Profile, activity: Activity) -> dict[str, str]:
    """Locate each service's publishing and consuming, and each working connection that no fault has closed yet.

    Publishing comes first, because that is where messages are lost.
    """
    found: dict[str, str] = {}
    for one in (one for one in activity.counters if one.kind == PUBLISH):
        found.setdefault(f"the publisher of {one.connection.service}", one.connection.node)
    for consumer in sorted(activity.consumers, key=lambda one: not one.acknowledges):
        found.setdefault(f"the consumer of {consumer.connection.service}", consumer.connection.node)
    for connection in (one for one in profile.activity.working if one in activity.connections):
        found[f"the connection of {connection.service} to {connection.node}"] = connection.node
    return found


def hit_each(
    stage: Stage, application: Application, locate: Targets, fault: Callable[[Node], Fault], situation: str
) -> tuple[list[Verdict], list[Note]]:
    """Inject the fault on one broker after another, until every target has been on a broker at the moment of its fault.

    Return the verdicts on recovery, leaks and loss, and a note on the targets that no fault reached.
    """
    verdicts: list[Verdict] = []
    hit = set[str]()

    def locate_pending() -> dict[str, str]:
        found = locate(application.read()) if has_passed(verdicts) else {}
        return {target: node for target, node in found.items() if target not in hit}

    for _ in range(MAX_ROUNDS):
        if not (pending := locate_pending()):
            break
        victim = stage.cluster.node(next(iter(pending.values())))
        hit |= {target for target, node in pending.items() if node == victim.name}
        with stage.chaos.inject(fault(victim)) as injected:
            verdicts += check_recovery(stage, application, situation, f"with {injected}", avoiding=victim)
        if has_passed(verdicts):
            verdicts += check_recovery(stage, application, situation, f"after {victim} had returned", since=clock.now())
    require(hit, "the application had no publisher, consumer or queue at which to aim the fault")
    missed = list_missed(f"was on none of the brokers that were hit in {MAX_ROUNDS} rounds", locate_pending())
    return finish_checks(stage, application, verdicts), missed


def list_missed(text: str, names: Collection[str]) -> list[Note]:
    """Return a note on the parts of the application that the fault did not reach, if there are any."""
    return [Note(NOT_TESTED, text, tuple(sorted(names)))] if names else []


def check_recovery(
    stage: Stage,
    application: Application,
    situation: str,
    when: str,
    *,
    since: float | None = None,
    avoiding: Node | None = None,
    severed: Collection[str] = (),
) -> list[Verdict]:
    """Check that the application publishes and consumes again within the limits of the situation."""
    budgets = Budgets(objectives=stage.objectives)
    since = since or find_last(stage, "fault.healed" if situation == COLD_START else "fault.injected")
    limits = (budgets.of(situation, "publishing"), budgets.of(situation, "delivery"))
    return application.check_recovery(since, *limits, when=when, avoiding=avoiding, severed=severed)


def finish_checks(stage: Stage, application: Application, verdicts: list[Verdict], again: str = "") -> list[Verdict]:
    """Add the checks for leaks and loss. With a situation as ``again``, the application must also survive the heal."""
    if again and has_passed(verdicts):
        verdicts += check_recovery(stage, application, again, "after the fault was healed", since=clock.now())
    is_working = has_passed(verdicts)
    verdicts += application.check_connections() if is_working else []
    verdicts += application.check_messages(is_working=is_working)
    return verdicts


def has_passed(verdicts: Collection[Verdict]) -> bool:
    """Return whether the application works. It may have been late, which an agreement can accept."""
    return all(one.outcome is Outcome.HELD or 0 < (one.measured or 0) < float("inf") for one in verdicts)


def find_last(stage: Stage, kind: str) -> float:
    return max(event.at for event in stage.events if event.kind == kind)


def hold_fault(stage: Stage) -> None:
    until, what = clock.now() + HELD_FOR.seconds, "the fault to act on the application"
    with stage.timeline.waiting(what):
        poll_until(clock.now, lambda at: at >= until, what=what, within=HELD_FOR)
