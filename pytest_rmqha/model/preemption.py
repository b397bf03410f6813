"""A ``preempt_delay`` as keepalived's files state it. ``stack/preemption`` ends one early."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class DelayedPreemption:
    """How one balancer takes a VIP from a healthy holder."""

    delay: float
    """Its ``preempt_delay``, in seconds."""
    outranks: frozenset[str]
    """The services from which it takes the VIP."""
    priorities: Mapping[int, int]
    """Its priority in each virtual router in which it may preempt. A sync group moves only if all of them do."""
