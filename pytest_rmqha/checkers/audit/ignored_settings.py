"""Finds the warnings with which a broker ignores or replaces a setting of a queue."""

from __future__ import annotations

import re
from dataclasses import dataclass

# [warning] in a text log, or "level":"warning" in a JSON log
_WARNING = re.compile(r'\[warn\w*\]|"level": ?"warn\w*"')
# [info], or "level":"info"
_INFO = re.compile(r'\[info\w*\]|"level": ?"info\w*"')
# queue 'orders' in vhost '/'
_QUEUE = re.compile(r"queue '(?P<name>.+?)' in vhost '(?P<vhost>.+?)'")
# "Invalid" in "Invalid overflow strategy"
_IGNORES = re.compile(r"(?i)\b(?:invalid|disabling|falling back|ignor(?:ing|ed|es)|unsupported|not supported)\b")
# "overflow" in "Invalid overflow strategy"
_SETTING = re.compile(r"\b(?:overflow|dead-letter|delivery.limit|max.length|ttl|expires|priority|argument|policy)")
# <0.612.0> the message, up to a colour code; or "msg":"the message"
_MESSAGE = re.compile(r'<\d+\.\d+\.\d+> (?P<text>[^\x1b]*)|"msg": ?"(?P<json>(?:[^"\\]|\\.)*)"')


@dataclass(frozen=True)
class IgnoredSetting:
    """A warning about one queue. ``text`` is the broker's message, with "the queue" in place of its name."""

    vhost: str
    queue: str
    text: str

    @property
    def replaces_overflow(self) -> bool:
        return self.text.startswith("Invalid overflow strategy")

    @property
    def downgrades_dead_lettering(self) -> bool:
        return self.text.startswith("Falling back to dead-letter-strategy at-most-once")

    @property
    def disables_dead_letter_route(self) -> bool:
        """Whether the queue has a dead-letter routing key, but no exchange."""
        return self.text.startswith("Disabling dead-lettering") and "dead-letter-routing-key" in self.text


def find_ignored_settings(log: str) -> list[IgnoredSetting]:
    """Return each such warning in a text or JSON log once (see ``overflow`` and ``dlh`` in rabbit_quorum_queue.erl)."""
    settings = []
    for line in log.splitlines():
        if not _WARNING.search(line):
            continue
        message = _extract_message(line)
        queue = _QUEUE.search(message)
        text = _QUEUE.sub("the queue", message).strip()
        if queue and _IGNORES.search(text) and _SETTING.search(text):
            settings.append(IgnoredSetting(queue["vhost"], queue["name"], text))
    return list(dict.fromkeys(settings))


def _extract_message(line: str) -> str:
    match = _MESSAGE.search(line)
    if match is None:
        return line
    return match["text"] or match["json"] or ""


def shows_warnings(log: str) -> bool:
    """Return whether the log's level is known to include warnings."""
    return bool(_INFO.search(log) or _WARNING.search(log))
