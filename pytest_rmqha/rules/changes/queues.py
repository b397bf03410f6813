"""Lists what changes in effect for the queues, from the deployed files to those under test."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping

from pytest_rmqha.model.queues.changes import (
    DEAD_LETTERS,
    SOURCE,
    CitedLine,
    QueueChange,
    QueueEvent,
    QueueName,
    SettingChange,
)
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.rules.changes.effective_queues import EffectiveQueues
from pytest_rmqha.rules.changes.queue_lines import QueueLines

_Effect = tuple[QueueEvent, tuple[SettingChange, ...]]


def compare_queues(deployed: EffectiveQueues, tested: EffectiveQueues) -> tuple[QueueChange, ...]:
    """Return each change once, with its queues. Those that cut a route come first."""
    differences = QueueLines(deployed, tested)
    names: dict[_Effect, list[QueueName]] = defaultdict(list)
    lines: dict[_Effect, set[CitedLine]] = defaultdict(set)
    for queue in deployed.declared | tested.declared:
        effect: _Effect
        if queue not in tested.declared:
            effect = (QueueEvent.REMOVED, ())
            cited = differences.cite_declaration(queue)
        elif queue not in deployed.declared:
            effect = (QueueEvent.ADDED, tuple(_compare_settings({}, tested.describe(queue))))
            cited = differences.cite_declaration(queue)
        elif settings := tuple(_compare_queue(deployed, tested, queue)):
            effect = (QueueEvent.CHANGED, settings)
            cited = differences.cite_settings(queue, [change.setting for change in settings])
        else:
            continue
        names[effect].append(QueueName(queue.vhost, queue.name))
        lines[effect].update(cited)

    changes = []
    for effect, queues in names.items():
        event, settings = effect
        cited = sorted(lines[effect])
        changes.append(QueueChange(event=event, queues=tuple(queues), settings=settings, lines=tuple(cited)))
    return tuple(sorted(changes, key=_rank))


def _compare_queue(deployed: EffectiveQueues, tested: EffectiveQueues, queue: Queue) -> Iterator[SettingChange]:
    before = deployed.describe(queue)
    after = tested.describe(queue)
    # The bindings of a former alternate exchange remain, but clients hardly publish to it.
    former_targets = [alternate.target for alternate in deployed.list_alternates(queue)]
    if former_targets and SOURCE in after and not tested.is_fed_besides(queue, former_targets):
        before[SOURCE] = "unroutable messages"
        after[SOURCE] = "nothing that the files show"
    return _compare_settings(before, after)


def _compare_settings(before: Mapping[str, str], after: Mapping[str, str]) -> Iterator[SettingChange]:
    for setting in {**before, **after}:
        old_value = before.get(setting, "")
        new_value = after.get(setting, "")
        if setting == DEAD_LETTERS and not new_value:
            # To lose the route is the same change, wherever the route led.
            yield SettingChange(setting, "routed", "")
        elif old_value != new_value:
            yield SettingChange(setting, old_value, new_value)


def _rank(change: QueueChange) -> tuple[bool, int]:
    cuts_route = any(setting.cuts_route for setting in change.settings)
    return not cuts_route, list(QueueEvent).index(change.event)
