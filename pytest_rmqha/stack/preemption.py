"""Ends a ``preempt_delay`` early, so that a copy need not sit it out after every fault.

When its delay has passed, keepalived discards the advertisements that have a lower priority than its own, and takes the
VIP once it has missed enough of them (vrrp_state_backup in vrrp.c). A packet filter that drops the same advertisements
has the same effect at once. No file, process or timer of the user's changes.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from pytest_rmqha.model.preemption import DelayedPreemption
from pytest_rmqha.stack.advertisements import match_lower_priorities
from pytest_rmqha.stack.balancers import Balancer


@contextlib.contextmanager
def end_delay(balancer: Balancer, preemption: DelayedPreemption) -> Iterator[None]:
    """Make the balancer behave during the block as if its delay had passed. Its filter must have no rules."""
    rules = []
    for router_id, priority in preemption.priorities.items():
        rules += [("input", match) for match in match_lower_priorities(router_id, priority)]
    try:
        balancer.filter.drop(rules)
        yield
    finally:
        balancer.filter.lift()
