"""Chooses the queues that stay in the cluster when there are more than the machine can take through a fault."""

from __future__ import annotations

import json
import math
from collections import defaultdict
from collections.abc import Iterable, Mapping

from pytest_rmqha.model.queues.plan import Plan, Target
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, Route, Router


def find_surplus(plan: Plan, limit: int, needed: Iterable[Queue] = ()) -> list[Queue]:
    """Return queues whose removal brings the number down to ``limit``, as far as that cannot change a check.

    A queue is surplus only if it is healthy, and one that stays has the same kind, vhost, policy and timers. Queues
    that delete themselves stay, because experiments declare them again. So do the dead-letter queues of every queue
    that stays, and the ``needed`` ones.
    """
    routers = {target.queue.vhost: target.router for target in plan.targets}
    spare = _list_spare(plan)
    indispensable = set(plan.inventory.queues).difference(spare).union(needed)

    kept = _KeptQueues(routers)
    for queue in indispensable:
        kept.add(queue)
    for queue in spare:
        if len(kept.queues) < limit:
            kept.add(queue)
    return [queue for queue in spare if queue not in kept.queues]


class _KeptQueues:
    """A set of queues that always includes their dead-letter queues. ``routers`` has each vhost's routing table."""

    def __init__(self, routers: Mapping[str, Router]) -> None:
        self._routers = routers
        self.queues: set[Queue] = set()

    def add(self, queue: Queue) -> None:
        pending = [queue]
        while pending:
            current = pending.pop()
            if current in self.queues:
                continue
            self.queues.add(current)
            if current.vhost in self._routers:
                pending += _list_dead_letter_queues(current, self._routers[current.vhost])


def _list_spare(plan: Plan) -> list[Queue]:
    """Return all but the first of each group of interchangeable queues."""
    spare = []
    for kind in plan.kinds:
        groups: dict[str, list[Queue]] = defaultdict(list)
        for target in kind:
            if _is_replaceable(target):
                groups[_build_group_key(target)].append(target.queue)
        for group in groups.values():
            spare.extend(group[1:])
    return spare


def _is_replaceable(target: Target) -> bool:
    queue = target.queue
    return queue.replicas.in_sync == queue.replicas.members and not queue.auto_delete and not queue.setting("expires")


def _build_group_key(target: Target) -> str:
    """Return what sets queues of one kind apart: the vhost, the policy's name and the length of long timers."""
    return json.dumps([target.queue.vhost, target.queue.policy, target.retention(math.inf)])


def _list_dead_letter_queues(queue: Queue, router: Router) -> list[Queue]:
    """Follow every route, because the removal of other queues can change which one the workload uses."""
    routes = (Route(DEFAULT_EXCHANGE, queue.name), *router.routes_to(queue))
    queues: list[Queue] = []
    for route in routes:
        queues.extend(router.dead_letter_queues(queue, route))
    return queues
