"""Deletes queues that others represent, before the first fault, if the machine cannot take all of them through it.

Each Raft vote is synced to disk by one process per broker. With 1,000 quorum queues on two cores, the votes of some 330
simultaneous elections take longer than the election time-out, and the elections never end.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import pytest

from pytest_rmqha.backends import machine
from pytest_rmqha.backends.choice import is_disposable
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import BudgetSpent, HarnessError
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note, format_count
from pytest_rmqha.model.protocols import BrokerApi
from pytest_rmqha.model.queues.passages import ShovelRouter
from pytest_rmqha.model.queues.plan import Inventory, make_plan
from pytest_rmqha.model.queues.queue import EFFECTIVE_POLICY, Queue
from pytest_rmqha.model.queues.sample import find_surplus
from pytest_rmqha.model.queues.shovel import read_shovels
from pytest_rmqha.model.queues.size import MANY_QUEUES
from pytest_rmqha.plugin.inputs import get_agreement
from pytest_rmqha.plugin.runtest.notes import add_notes
from pytest_rmqha.plugin.stash import SETTINGS
from pytest_rmqha.scenarios.leased_stack import list_host_names
from pytest_rmqha.settings.settings import Settings

QUEUES_PER_BATCH = 50
API_TIMEOUT = 30


def reduce_queues(item: pytest.Item, stack: ManagedStack) -> None:
    """Reduce a new cluster to ``MANY_QUEUES`` per core, and note the deleted queues on the test.

    A stack that outlives the run keeps all queues, or the next run would miss them.
    """
    cores = machine.count_cores()
    limit = MANY_QUEUES * cores
    if stack.steady.queue_count <= limit:
        return
    has_been_used = bool(stack.leases)
    if has_been_used or _outlives_run(item.config.stash[SETTINGS]):
        return

    api = stack.cluster.any_answering().api
    try:
        inventory = _read_inventory(api)
    except BudgetSpent:  # without its policy, a queue's kind is unknown
        return
    hosts = list_host_names(stack.cluster.nodes, stack.entry_proxies, stack.vip) if inventory.parameters else ()
    needed = ShovelRouter(inventory, read_shovels(inventory.parameters, hosts)).list_needed_queues()
    plan = make_plan(inventory, get_agreement(item.config).lossy_queues)
    surplus = find_surplus(plan, limit, needed)
    if not surplus:
        return

    text = (
        f"deleted before the first fault, because {format_count(cores, 'core')} can take about {limit} queues "
        "through one. Queues with the same settings were tested; the time that a failover takes with all queues was not"
    )
    add_notes(item, Note(NOT_TESTED, text, tuple(map(str, surplus))))
    stack.deleted_queues |= {(queue.vhost, queue.name) for queue in surplus}
    stack.steady = replace(stack.steady, queue_count=len(inventory.queues) - len(surplus))
    _delete_queues(stack, api, surplus)


def _outlives_run(settings: Settings) -> bool:
    return bool(settings.reuse) or not is_disposable(settings) or settings.keep != "never"


def _delete_queues(stack: ManagedStack, api: BrokerApi, queues: Sequence[Queue]) -> None:
    for first in range(0, len(queues), QUEUES_PER_BATCH):
        batch = queues[first : first + QUEUES_PER_BATCH]
        with stack.timeline.waiting(f"deleting surplus queues {first + 1} to {first + len(batch)} of {len(queues)}"):
            for queue in batch:
                api.delete_queue(queue.vhost, queue.name)


def _read_inventory(api: BrokerApi) -> Inventory:
    entries = await_match(
        api.queues,
        lambda queues: all(EFFECTIVE_POLICY in entry for entry in queues),
        what="the policies of each queue in the API",
        within=seconds(API_TIMEOUT),
        every=2,
        ignore=(HarnessError,),
    )
    return Inventory(
        queues=[Queue.from_api(entry) for entry in entries],
        exchanges=api.get("exchanges", API_TIMEOUT),
        bindings=api.get("bindings", API_TIMEOUT),
        policies=api.get("policies", API_TIMEOUT),
        parameters=api.get("parameters", API_TIMEOUT),
        consumed={Queue.from_api(entry) for entry in entries if entry.get("consumers")},
    )
