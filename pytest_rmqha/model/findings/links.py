"""The links of the path that every message takes, and the ways in which one can fail to absorb a fault."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum, auto


class Link(StrEnum):
    """A part of the path from a client to the disk."""

    VIP = auto()
    PROXY = auto()
    BROKER = auto()
    LEADER = auto()
    DISK = auto()


class FailureMode(StrEnum):
    """What a run saw a link do. The values are stored, and begin with the link. The locales have their sentences."""

    VIP_UNHELD = auto()
    VIP_NOT_MOVED = auto()
    VIP_CUT_OFF = auto()
    VIP_SHARED = auto()
    VIP_MOVED_AGAIN = auto()
    VIP_NOT_FOUND = auto()
    PROXY_DOWN = auto()
    PROXY_NO_SERVER = auto()
    PROXY_OTHER_ADDRESS = auto()
    PROXY_NOT_PASSING = auto()
    PROXY_NO_CHECK = auto()
    PROXY_KEPT_BROKER = auto()
    PROXY_KEPT_SESSIONS = auto()
    PROXY_UNUSED_BROKER = auto()
    PROXY_DROPPED_CLIENTS = auto()
    BROKER_REFUSED = auto()
    BROKER_BLOCKED = auto()
    BROKER_NOT_PAUSED = auto()
    BROKER_STAYED_SPLIT = auto()
    BROKER_DID_NOT_WAIT = auto()
    BROKER_NOT_JOINED = auto()
    BROKER_KEPT_CLIENT = auto()
    LEADER_MISSING = auto()
    LEADER_FEW_REPLICAS = auto()
    LEADER_NOT_SYNCHRONISED = auto()
    LEADER_LOST_MESSAGES = auto()
    DISK_LOST_DATA = auto()
    UNKNOWN = auto()
    """The observations do not decide."""

    @property
    def link(self) -> Link | None:
        return None if self is FailureMode.UNKNOWN else Link(self.partition("_")[0])


@dataclass(frozen=True)
class BrokenLink:
    """The link that failed to absorb a fault. No verdict and no known failure depends on it."""

    mode: FailureMode
    hosts: tuple[str, ...] = ()
    """The members that were seen to behave like this, if the timeline shows them."""
    subject: str = ""
    """The VIP, the broker, the queue or the server's address that it concerns, if the timeline shows it."""
    seconds: float | None = None
    """How long it lasted, if the timeline shows that."""
    reason: str = ""
    """The program's own words, such as the result of a health check."""
    failed_checks: tuple[str, ...] = ()
    """The checks of keepalived that were failing."""

    @property
    def link(self) -> Link | None:
        return self.mode.link
