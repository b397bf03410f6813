"""The diagnosis rule for streams, which confirm messages before any replica has them on disk."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.queues.plan import LONGEST_POWER_CUT, MESSAGE_MOVERS, limits_in_reach
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.entries import list_defined
from pytest_rmqha.rules.engine.examples import Example, queue_json
from pytest_rmqha.rules.engine.rule import Certainty, Match, Place, Prediction, always, finder_rule

UNSYNCED_STREAM = "definitions.unsynced-stream"
ACCEPT_OR_REPLACE = (
    "Decide whether that loss is acceptable: if so, add the stream to recovery_points in the agreement, and if not, "
    "use a quorum queue."
)


def _is_loaded_in_power_cut(match: Match) -> bool:
    """Return whether no limit, shovel or federation link may keep a run from loading the stream."""
    stack = match.context.stack
    parameters = stack.definitions.list_entries("parameters")
    if any(entry.get("component") in MESSAGE_MOVERS for entry in parameters):
        return False
    return not limits_in_reach(stack.queues_by_subject[match.subject], LONGEST_POWER_CUT)


@finder_rule(
    id=UNSYNCED_STREAM,
    title="A stream loses its latest messages when all hosts lose power",
    harm=Severity.LOSS,
    pattern=r'.*"x-queue-type"\s*:\s*"stream"',
    claims={Certainty.RISK: always},
    depends_on="whether its publishers can send them again",
    predicts=Prediction("G20", confirmed_on=(), when=_is_loaded_in_power_cut, is_by_design=True),
    message="a stream confirms messages before they are on disk",
    fix=ACCEPT_OR_REPLACE,
    prefers_fix_of_check=True,
    example=Example(before=queue_json({"x-queue-type": "stream"}), after=queue_json({"x-queue-type": "quorum"})),
)
def find_streams(context: Context) -> Iterator[Place]:
    for source in list_defined(context, "queues"):
        queue = context.stack.queues_by_subject.get(source.subject)
        if queue and queue.type == "stream":
            yield source.place("name", f"{queue} is a stream, which confirms messages before they are on disk")
