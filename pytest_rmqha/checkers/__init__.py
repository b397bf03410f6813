"""Pure functions that judge a recorded history, timeline or log, and return a verdict."""

from pytest_rmqha.checkers.availability.availability import (
    delivery_stalls_for_at_most,
    new_connections_are_served_within,
    publishing_stalls_for_at_most,
)
from pytest_rmqha.checkers.availability.vip import holder_moved, one_holder_outside_transitions
from pytest_rmqha.checkers.messages.delivery import (
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    redeliveries_are_flagged,
)
from pytest_rmqha.checkers.messages.ordering import order_is_kept
from pytest_rmqha.checkers.messages.promotion import election, promoted
from pytest_rmqha.checkers.verdict import Checker, judge, recording, verify
from pytest_rmqha.model.findings.verdict import Outcome, Verdict

__all__ = [
    "Checker",
    "Outcome",
    "Verdict",
    "delivery_stalls_for_at_most",
    "election",
    "holder_moved",
    "judge",
    "new_connections_are_served_within",
    "nothing_comes_from_nowhere",
    "nothing_confirmed_is_lost",
    "one_holder_outside_transitions",
    "order_is_kept",
    "promoted",
    "publishing_stalls_for_at_most",
    "recording",
    "redeliveries_are_flagged",
    "verify",
]
