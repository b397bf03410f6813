"""Finds the warnings with which a broker ignores or replaces a setting of a queue."""

from __future__ import annotations

import re
from dataclasses import dataclass

_LEVEL = r'(?:\[{0}\w*\]|"level": ?"{0}\w*")'
_WARNING, _INFO = re.compile(_LEVEL.format("warn")), re.compile(_LEVEL.format("info"))
_QUEUE = re.compile(r"queue '(?P<name>.+?)' in vhost '(?P<vhost>.+?)'")
_IGNORES = re.compile(r"(?i)\b(?:invalid|disabling|falling back|ignor(?:ing|ed|es)|unsupported|not supported)\b")
_SETTING = re.compile(r"\b(?:overflow|dead-letter|delivery.limit|max.length|ttl|expires|priority|argument|policy)")
_MESSAGE = re.compile(r'<\d+\.\d+\.\d+> ([^\x1b]*)|"msg": ?"((?:[^"\\]|\\.)*)"')


@dataclass(frozen=True)
class IgnoredSetting:
    """A warning about one queue. ``text`` is the broker's message, with "the queue" in place of its name."""

    vhost: str
    queue: str
    text: str

    @property
    def replaces_overflow(self) -> bool:
        return self.text.startswith("Invalid overflow strategy")


def find_ignored_settings(log: str) -> list[IgnoredSetting]:
    """Return each such warning in a text or JSON log once (see ``overflow`` and ``dlh`` in rabbit_quorum_queue.erl)."""
    found = []
    for line in filter(_WARNING.search, log.splitlines()):
        parts = _MESSAGE.search(line)
        message = (parts[1] or parts[2] or "") if parts else line
        text = _QUEUE.sub("the queue", message).strip()
        if (queue := _QUEUE.search(message)) and _IGNORES.search(text) and _SETTING.search(text):
            found.append(IgnoredSetting(queue["vhost"], queue["name"], text))
    return list(dict.fromkeys(found))


def shows_warnings(log: str) -> bool:
    """Return whether the log's level is known to include warnings."""
    return bool(_INFO.search(log) or _WARNING.search(log))
