"""The questions that a broker answers over AMQP: what a user may do, and where a rejected message goes."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum, auto

from pytest_rmqha.model.queues.queue import describe, quote_name
from pytest_rmqha.model.queues.routing import Route

ABSENT_NAME = "rmqha-absent"
"""No queue or exchange has this name. A stand-in may read and write it, so that a refusal concerns something else."""


class Action(StrEnum):
    """All but the first are the fields of a permission."""

    LOG_IN = "log in to"
    CONFIGURE = auto()
    WRITE = auto()
    READ = auto()


@dataclass(frozen=True, kw_only=True)
class Right:
    """Something that a user does within a vhost. ``kind`` is "vhost", "queue" or "exchange"."""

    vhost: str
    action: Action
    kind: str
    name: str
    key: str | None = None
    """A routing key, if the right concerns a topic permission."""

    def __str__(self) -> str:
        if self.action is Action.LOG_IN:
            return f"{self.action} vhost {quote_name(self.vhost)}"
        target = describe(self.kind, self.vhost, self.name)
        if self.key is None:
            return f"{self.action} {target}"
        return f"{self.action} key {quote_name(self.key)} of {target}"


@dataclass(frozen=True, kw_only=True)
class Rejection:
    """A message to publish on ``route``, to reject in ``queue``, and to look for in the ``watched`` queues."""

    queue: str
    route: Route
    watched: tuple[str, ...]
    is_expected: bool
    """Whether it should arrive, and is therefore worth a long wait."""


@dataclass(frozen=True)
class DeadLetter:
    """What became of a ``Rejection``. ``receiver`` is the first queue in which it arrived, if any."""

    is_rejected: bool
    receiver: str | None = None
