"""The areas that a change can concern, and the record of the scenarios that were left out because of them."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum, auto


class Area(StrEnum):
    """What a change concerns in effect. The values are stored, and the locales have their wording as ``area_VALUE``."""

    # A healthy stack shows all that these can break.
    MONITORING = auto()
    WEB_PORTS = auto()
    ACCESS = auto()
    ROUTES = auto()
    TESTED_QUEUES = auto()

    # These need some of the faults.
    CERTIFICATES = auto()
    QUEUES = auto()
    CLIENT_TIMEOUTS = auto()
    CAPACITY = auto()
    PORTS = auto()
    ONE_BALANCER = auto()
    BROKER_FAILOVER = auto()
    PARTITIONS = auto()
    VRRP = auto()
    TRACKING = auto()

    # These can affect any scenario.
    OTHER_HAPROXY = auto()
    OTHER_KEEPALIVED = auto()
    OTHER_RABBITMQ = auto()
    OTHER_FILES = auto()
    HOSTS = auto()
    AGREEMENT = auto()
    HARNESS = auto()
    UNKNOWN_FILES = auto()
    UNKNOWN_AGREEMENT = auto()
    UNKNOWN_HARNESS = auto()


@dataclass(frozen=True, kw_only=True)
class ChangeSelection:
    """What ``--rmq-affected`` has left out, and why."""

    areas: tuple[Area, ...]
    """What the change concerns. If something is left out, none of them can affect it."""
    left_out: tuple[str, ...]
    """The ids of the scenarios."""
    not_compared: tuple[Area, ...] = ()
    """The agreement and the version of the harness, if they are not kept with the files."""
