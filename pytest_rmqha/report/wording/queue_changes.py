"""Words what a change does to the queues, with one line for all queues that undergo the same change."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.base.text.short_paths import shorten_path
from pytest_rmqha.model.queues.changes import (
    DEAD_LETTERS,
    UNROUTABLE,
    CitedLine,
    QueueChange,
    QueueEvent,
    QueueName,
    SettingChange,
)
from pytest_rmqha.model.queues.queue import quote_name
from pytest_rmqha.report.locales.translator import Words

MAX_CHANGES = 8
"""The plan's JSON and the manifest have all changes, with all of their queues and lines."""
MAX_NAMES = 4
"""The queues, the files, or the lines of one file that a change names."""


def describe_queue_changes(words: Words, changes: Sequence[QueueChange]) -> list[str]:
    texts = [_describe_change(words, change) for change in changes[:MAX_CHANGES]]
    if omitted := changes[MAX_CHANGES:]:
        texts.append(words("queues_more", n=sum(len(change.queues) for change in omitted)))
    return texts


def _describe_change(words: Words, change: QueueChange) -> str:
    if change.event is QueueEvent.REMOVED:
        effect = words("queue_removed")
    elif change.event is QueueEvent.ADDED:
        settings = [f"{setting.setting} {setting.after}" for setting in change.settings]
        effect = words("queue_added", settings="; ".join(settings))
    else:
        effect = "; ".join(_describe_setting(words, setting) for setting in change.settings)
    text = f"{_name_queues(words, change.queues)}: {effect}"
    return f"{text} ({_cite(words, change.lines)})" if change.lines else text


def _describe_setting(words: Words, change: SettingChange) -> str:
    if change.cuts_route and change.setting == UNROUTABLE:
        return words("queue_no_unroutable", exchanges=change.before)
    if change.cuts_route:
        return words("queue_no_dead_letters" if change.setting == DEAD_LETTERS else "queue_no_source")
    none = words("queue_no_value")
    return f"{change.setting} {change.before or none} → {change.after or none}"


def _name_queues(words: Words, queues: Sequence[QueueName]) -> str:
    names_by_vhost: dict[str, list[str]] = {}
    for queue in queues[:MAX_NAMES]:
        names_by_vhost.setdefault(queue.vhost, []).append(quote_name(queue.name))
    parts = []
    for vhost, names in names_by_vhost.items():
        parts.append(words("queues_in_vhost", names=", ".join(names), vhost=quote_name(vhost)))
    shown = ", ".join(parts)
    return words("and_more", shown=shown, n=len(queues) - MAX_NAMES) if len(queues) > MAX_NAMES else shown


def _cite(words: Words, lines: Sequence[CitedLine]) -> str:
    numbers_by_file: dict[str, list[str]] = {}
    for line in lines:
        numbers_by_file.setdefault(line.file, []).append(str(line.line))
    places = []
    for file, numbers in numbers_by_file.items():
        places.append(f"{shorten_path(Path(file))}:{words.format_list(numbers, MAX_NAMES)}")
    return words.format_list(places, MAX_NAMES)
