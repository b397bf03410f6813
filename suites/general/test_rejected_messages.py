"""The promise that dead-lettering works. It publishes to the user's queues, so it never runs on servers."""

from __future__ import annotations

from pytest_rmqha.probes.definitions.dead_letters import check_dead_letters, follow_dead_letters
from pytest_rmqha.testing import judge, scenario
from pytest_rmqha.testing.run import Run, deselect

NOTHING_TO_REJECT = "requires a queue whose dead letters can be followed to another"


@scenario(
    "G26",
    title="a rejected message reaches its dead-letter queue",
    situation="messages rejected",
    traits=["no_fault"],
    seconds=1,
    faults=[],
)
def test_rejected_message_reaches_its_dead_letter_queue(request, rmq_stage, rmq_note):
    """One message is rejected on each kind of the user's queues that has dead-lettering. It must reach a queue."""
    defects, _conditions = Run(request.config).check_defects()

    letters = follow_dead_letters(rmq_stage)

    verdicts = check_dead_letters(rmq_stage, letters, defects)
    if not verdicts:
        deselect(request.node, NOTHING_TO_REJECT, letters.notes)
    rmq_note(*letters.notes)
    judge(*verdicts)
