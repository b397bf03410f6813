"""The diagnosis rule for the size that the brokers give a new quorum queue."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.deployment.copy.site_settings import QUORUM_SIZE_KEY, RECONCILIATION_KEY, is_small_quorum
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.definitions.queues import GROUP_SIZE
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import changed_setting
from pytest_rmqha.rules.engine.rule import Certainty, Match, Place, always, finder_rule
from pytest_rmqha.rules.engine.values import measure_too_low
from pytest_rmqha.rules.rabbitmq.quorum_size_edits import raise_quorum_size


def _applies_to_declared_queue(match: Match) -> bool:
    if match.context.settings.get_value(RECONCILIATION_KEY) == "true":
        return False
    queues = [declared.queue for declared in match.context.stack.queues]
    return any(queue.type == "quorum" and GROUP_SIZE not in queue.arguments for queue in queues)


@finder_rule(
    id="rabbitmq.small-quorum",
    title="Quorum queues get too few members by default",
    harm=Severity.LOSS,
    pattern=rf"\s*{re.escape(QUORUM_SIZE_KEY)}\s*=",
    symptoms=[Symptom.REPLICAS],
    claims={Certainty.DEFECT: _applies_to_declared_queue, Certainty.RISK: always},
    depends_on="whether quorum queues are declared without a size of their own",
    message="a quorum queue needs three members to survive the loss of one",
    fix=(
        "Set it to at least 3. Existing queues do not grow from that: for each broker, run 'rabbitmq-queues grow NODE "
        "all'."
    ),
    edit=raise_quorum_size,
    values=measure_too_low,
    example=changed_setting(QUORUM_SIZE_KEY, before=2, after=3, series="4.3"),
)
def find_small_quorum_size(context: Context) -> Iterator[Place]:
    """Yield the setting unless it already gives a queue a member on every broker."""
    size = context.settings.values.get(QUORUM_SIZE_KEY)
    if size and is_small_quorum(size) and int(size.value) < len(context.stack.brokers):
        yield Place.at_setting(size)
