"""Finds the queues that a run cannot judge, because it has their definitions but not the policies that go with them."""

from __future__ import annotations

import re
from collections import defaultdict
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.definitions.declared_queues import DeclaredQueue, resolve_queues
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.queue import UnjudgedQueues
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.stack_context import StackContext

_DROPPING_LIMITS = ("message-ttl", "max-length", "max-length-bytes", "delivery-limit")


def find_unjudged_queues(files: Configuration, series: Series) -> tuple[UnjudgedQueues, ...]:
    """Return the queues of a set-up job's definitions that would fail unless the rest of the set-up protects them."""
    deployment = files.deployment
    if not deployment.is_imported_by_setup or not deployment.skipped_setup:
        return ()

    can_mirror = series.has_mirrors and len(files.brokers) > 1
    stack = StackContext(list(files.members.values()), series)
    definitions = replace(stack.definitions, files=tuple(files.definitions))
    names_by_vhost = defaultdict(list)
    for declared in resolve_queues(definitions):
        if _needs_policy(declared, can_mirror=can_mirror):
            names_by_vhost[declared.queue.vhost].append(re.escape(declared.queue.name))

    reason = (
        f"the result depends on the policies of {format_list(deployment.skipped_setup)}, which the copy lacks. "
        "Run rabbitmqctl export_definitions, and name the file under 'definitions:' in rmqha.yaml"
    )
    return tuple(
        UnjudgedQueues(rf"\A(?:{'|'.join(names)})\Z", reason, vhost) for vhost, names in names_by_vhost.items()
    )


def _needs_policy(declared: DeclaredQueue, *, can_mirror: bool) -> bool:
    """Return whether the queue lacks what a policy can give it: a mirror, or a place for the messages that it drops."""
    queue = declared.queue
    if can_mirror and queue.type == "classic" and declared.may_lack_mirror:
        return True
    drops_messages = any(queue.setting(limit) is not None for limit in _DROPPING_LIMITS)
    return drops_messages and queue.setting("dead-letter-exchange") is None and not queue.rejects_publishes
