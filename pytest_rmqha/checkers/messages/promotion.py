"""Checks on the leader of a queue after its previous leader was lost. Pass the results to ``verdict.judge``."""

from __future__ import annotations

from pytest_rmqha.base.waiting import Budget, to_budget
from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.model.findings.verdict import Outcome, Verdict

PROMOTED = "promoted"
ELECTION = "election"


def promoted(before_leader: str | None, after_leader: str | None, was_synced: frozenset[str]) -> Verdict:
    """Check that a synchronised mirror was promoted. All names are Erlang node names.

    ``was_synced`` is the state before the fault; the old leader is ignored in it. The result is undecided if there was
    no leader or no synchronised mirror, or if the leader did not change. Whether the oldest mirror was chosen is not
    checked.
    """
    undecided = _check_unchanged(PROMOTED, before_leader, after_leader)
    if undecided is not None:
        return undecided

    mirrors = was_synced - {before_leader}
    if after_leader in mirrors:
        return Verdict(Outcome.HELD, PROMOTED, f"synchronised mirror {after_leader} replaced {before_leader} as leader")
    if after_leader is None:
        if not mirrors:
            reason = f"there was no synchronised mirror to promote when {before_leader} was lost"
            return Verdict(Outcome.UNDECIDED, PROMOTED, reason)
        problem = f"no leader replaced {before_leader}"
    else:
        problem = f"unsynchronised mirror {after_leader} replaced {before_leader} as leader"
    reason = f"{problem} (synchronised mirrors: {format_names(mirrors)})"
    return Verdict(Outcome.BROKEN, PROMOTED, reason, depends_on_timing=after_leader is None)


def election(
    before_leader: str | None,
    after_leader: str | None,
    members: frozenset[str],
    *,
    took: float | None = None,
    within: Budget | float | None = None,
) -> Verdict:
    """Check that another member was elected leader and, given ``within``, that ``took`` seconds were soon enough.

    The result is undecided if there was no leader, if the leader did not change, or if ``within`` is given without
    ``took``.
    """
    undecided = _check_unchanged(ELECTION, before_leader, after_leader)
    if undecided is not None:
        return undecided

    voters = format_names(members - {before_leader})
    if after_leader is None:
        reason = f"no leader replaced {before_leader} (other members: {voters})"
        return Verdict(Outcome.BROKEN, ELECTION, reason, depends_on_timing=True)
    if after_leader not in members:
        reason = f"the new leader {after_leader} is not a member (other members: {voters})"
        return Verdict(Outcome.BROKEN, ELECTION, reason)

    elected = f"{after_leader} was elected to replace {before_leader}"
    if within is None:
        return Verdict(Outcome.HELD, ELECTION, elected, measured=took, unit="s")
    within = to_budget(within)
    if took is None:
        reason = f"{elected}, but the election time was not measured"
        return Verdict(Outcome.UNDECIDED, ELECTION, reason, budget=within.seconds, unit="s")
    outcome = Outcome.HELD if took <= within.seconds else Outcome.BROKEN
    reason = f"{elected} in {took:.1f} s (limit {within})"
    return Verdict(outcome, ELECTION, reason, measured=took, budget=within.seconds, unit="s")


def _check_unchanged(name: str, before: str | None, after: str | None) -> Verdict | None:
    """Return an undecided verdict if there was no change of leader to judge, and otherwise None."""
    if before is None:
        return Verdict(Outcome.UNDECIDED, name, "the queue had no leader before the fault")
    if before == after:
        return Verdict(Outcome.UNDECIDED, name, f"the leader did not change: it is still {before}")
    return None
