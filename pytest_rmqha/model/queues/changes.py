"""What a change of the files does to the queues, as a plan or a run stores it."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

# These settings are derived. Any other has the name of its policy key, such as "max-length".
TYPE = "type"
REPLICAS = "replicas"
DEAD_LETTERS = "dead letters"
SOURCE = "fed by"
UNROUTABLE = "unroutable messages of"


class QueueEvent(StrEnum):
    """What happens to a queue, in the order in which changes are listed."""

    CHANGED = "changed"
    REMOVED = "removed"
    ADDED = "added"


@dataclass(frozen=True)
class QueueName:
    vhost: str
    name: str


@dataclass(frozen=True)
class SettingChange:
    """The effective values of a setting. An empty one means that the queue has none."""

    setting: str
    before: str
    after: str

    @property
    def cuts_route(self) -> bool:
        return self.setting in (DEAD_LETTERS, SOURCE, UNROUTABLE) and not self.after


@dataclass(frozen=True, order=True)
class CitedLine:
    """A line that differs. One that was removed is cited in the deployed file."""

    file: str
    line: int


@dataclass(frozen=True, kw_only=True)
class QueueChange:
    """One change, and all queues that undergo it."""

    event: QueueEvent
    queues: tuple[QueueName, ...]
    settings: tuple[SettingChange, ...] = ()
    lines: tuple[CitedLine, ...] = ()
