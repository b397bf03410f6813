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
    """Return queues whose removal brings the number down to ``limit``, as far as that cannot change a check.

    A queue is surplus only if it is healthy, and one that stays has the same kind, vhost, policy and timers. Queues
    that delete themselves stay, because experiments declare them again. So do the dead-letter queues of every queue
    that stays, and the ``needed`` ones.
    """
    routers = {target.queue.vhost: target.router for target in plan.targets}
    kept: set[Queue] = set()

    def keep_with_dead_letter_queues(queues: Iterable[Queue]) -> None:
        pending = list(queues)
        while pending:
            queue = pending.pop()
            if queue in kept:
                continue
            kept.add(queue)
            if queue.vhost in routers:
                pending += _list_dead_letter_queues(queue, routers[queue.vhost])

    spare = _list_spare(plan)
    keep_with_dead_letter_queues(set(plan.inventory.queues) - set(spare))
    keep_with_dead_letter_queues(needed)
    for queue in spare:
        if len(kept) < limit:
            keep_with_dead_letter_queues([queue])
    return [queue for queue in spare if queue not in kept]


def _list_spare(plan: Plan) -> list[Queue]:
    """Return all but the first of each group of interchangeable queues."""
    spare = []
    for kind in plan.kinds:
        groups: dict[str, list[Queue]] = defaultdict(list)
        for target in kind:
            if _is_replaceable(target):
                groups[_describe_timers(target)].append(target.queue)
        for group in groups.values():
            spare.extend(group[1:])
    return spare


def _is_replaceable(target: Target) -> bool:
    queue = target.queue
    return queue.replicas.in_sync == queue.replicas.members and not queue.auto_delete and not queue.setting("expires")


def _describe_timers(target: Target) -> str:
    """Return what sets queues of one kind apart: the vhost, the policy's name and the length of long timers."""
    return json.dumps([target.queue.vhost, target.queue.policy, target.retention(math.inf)])


def _list_dead_letter_queues(queue: Queue, router: Router) -> list[Queue]:
    """Follow every route, because the removal of other queues can change which one the workload uses."""
    routes = (Route("", queue.name), *router.routes_to(queue))
    queues: list[Queue] = []
    for route in routes:
        queues.extend(router.dead_letter_queues(queue, route))
    return queues
