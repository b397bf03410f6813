"""Chooses the queues that stay in the cluster when there are more than the machine can take through a fault."""

from __future__ import annotations

import json
import math
from collections import defaultdict
from collections.abc import Iterable

from pytest_rmqha.queues.plan import Plan, Target
from pytest_rmqha.queues.queue import Queue
from pytest_rmqha.queues.routing import Route, Router


def find_surplus(plan: Plan, limit: int, needed: Iterable[Queue] = ()) -> list[Queue]:
    """Return queues whose removal brings the number down to ``limit``, as far as that cannot change a check of the queues.

    A queue is surplus only if it is healthy, and one that stays has the same kind, vhost, policy and timers. Queues that
    delete themselves stay, because experiments declare them again. So do the dead-letter queues of every queue that stays,
    and the ``needed`` ones.
    """
    groups: dict[tuple[int, str], list[Queue]] = defaultdict(list)
    for number, kind in enumerate(plan.kinds):
        for target in filter(_is_replaceable, kind):
            groups[number, _describe_timers(target)].append(target.queue)
    spare = [queue for group in groups.values() for queue in group[1:]]
    kept: set[Queue] = set()

    def keep(queues: Iterable[Queue]) -> None:
        pending = [*queues]
        while pending:
            if (queue := pending.pop()) not in kept:
                kept.add(queue)
                pending += _list_dead_letter_queues(queue, routers[queue.vhost]) if queue.vhost in routers else []

    routers = {target.queue.vhost: target.router for target in plan.targets}
    keep({*plan.inventory.queues} - {*spare})
    keep(needed)
    for queue in spare:
        if len(kept) < limit:
            keep([queue])
    return [queue for queue in spare if queue not in kept]


def _is_replaceable(target: Target) -> bool:
    queue = target.queue
    return queue.replicas.in_sync == queue.replicas.members and not queue.auto_delete and not queue.setting("expires")


def _describe_timers(target: Target) -> str:
    """Return what sets queues of one kind apart: a kind treats all long timers as equal, and ignores vhost and policy name."""
    return json.dumps([target.queue.vhost, target.queue.policy, target.retention(math.inf)])


def _list_dead_letter_queues(queue: Queue, router: Router) -> list[Queue]:
    """Follow every route, because the removal of other queues can change which one the workload uses."""
    routes = (Route("", queue.name), *router.routes_to(queue))
    return [other for route in routes for other in router.dead_letter_queues(queue, route)]
