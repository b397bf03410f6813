"""Chooses, for each shovel, where to publish a message and in which queue to look for it.

If the shovel ``export`` moves messages from the queue ``outbox`` to the exchange ``orders``, which routes them to
``billing`` and ``audit``, a message has two *trails*: one that ends in each of these queues. A *passage* is a route to
``outbox`` together with one of those trails. An *obstacle* is a sentence that says why a passage cannot be tested.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain

from pytest_rmqha.model.findings.notes import ASSUMPTION, KNOWN_RISK, NOT_TESTED, Note
from pytest_rmqha.model.queues.plan import Inventory, Plan, Target, limits_in_reach
from pytest_rmqha.model.queues.queue import LossyQueues, Queue, UnjudgedQueues, describe, find_exemption
from pytest_rmqha.model.queues.routing import BUILT_IN, DEFAULT_EXCHANGE, Route
from pytest_rmqha.model.queues.shovel import LossySetting, Shovel
from pytest_rmqha.model.queues.trails import ShovelNetwork, Trail

MAX_SHOVELS = 20


@dataclass(frozen=True)
class Passage:
    """A route into a shovel, and the trail that its messages should take. ``affected_queues`` get a copy of them."""

    shovel: Shovel
    route: Route
    trail: Trail
    affected_queues: frozenset[Queue]

    @property
    def vhost(self) -> str:
        return self.shovel.source_vhost or ""

    @property
    def failover_obstacle(self) -> str:
        """Return why a failover may lose or delay its messages by design, or an empty string."""
        for shovel in self.trail.shovels:
            if shovel.lossy_setting:
                return (
                    "it can lose messages" if shovel == self.shovel else f"it feeds {shovel}, which can lose messages"
                )
            if shovel.risk:
                return "it has a weakness" if shovel == self.shovel else f"it feeds {shovel}, which has a weakness"
        for queue in sorted(self.affected_queues, key=str):
            if len(queue.replicas.members) < 2:
                return f"{queue} is not replicated"
            if queue.rejects_publishes and limits_in_reach(queue):
                return f"{queue} would fill up and reject its messages"
        return ""


class _UntestableShovel(Exception):
    """A shovel has no passage that can be tested. The message is the obstacle."""


@dataclass
class ShovelPlan:
    """The passages to test, and notes on the shovels that are at risk or are not tested."""

    passages: list[Passage] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)
    lossy_settings: list[tuple[Shovel, LossySetting]] = field(default_factory=list)


class ShovelRouter:
    """Plans the tests of the shovels, and keeps their copies from disturbing the tests of the user's queues."""

    def __init__(self, inventory: Inventory, shovels: Sequence[Shovel]) -> None:
        self.shovels = shovels
        self._consumed = inventory.consumed
        self._network = ShovelNetwork(inventory, shovels)

    def plan(self, lossy: Sequence[LossyQueues] = ()) -> ShovelPlan:
        """Choose a passage through each shovel, or note why there is none."""
        plan = ShovelPlan()
        for shovel in self.shovels:
            try:
                passages = self._require_passages(shovel, already_planned=len(plan.passages))
                chosen = self._choose_passage(passages, lossy)
            except _UntestableShovel as obstacle:
                plan.notes.append(Note(NOT_TESTED, str(obstacle), (str(shovel),)))
            else:
                plan.passages.append(chosen)
                self._add_findings(plan, chosen, passages)
        return plan

    def list_needed_queues(self) -> set[Queue]:
        """Return the queues whose removal would change where a shovel's messages go."""
        needed: set[Queue] = set()
        for shovel in self._network.sources:
            for passage in self._list_passages(shovel):
                needed |= passage.affected_queues
        return needed

    def avoid_copies(self, target: Target) -> Target:
        """Use the default exchange if a shovel copies the target's messages to a queue of the same name.

        The load client knows queues by name, and would take the copies for duplicates.
        """
        if not self._has_confusable_copy(target):
            return target

        direct = replace(target, route=Route(DEFAULT_EXCHANGE, target.queue.name))
        # The routing key may decide where dead letters go, which matters if the queue can reach a limit.
        diverts_dead_letters = direct.dead_letter_queues != target.dead_letter_queues
        if diverts_dead_letters and limits_in_reach(target.queue):
            return target
        return direct

    def _has_confusable_copy(self, target: Target) -> bool:
        """Return whether shovels carry the target's messages in a cycle, or to a queue of the same name."""
        for trail in self._network.follow(target.queue.vhost, target.route):
            if trail.is_cycle:
                return True
            if trail.shovels and trail.ends_in_queue_named(target.queue.name):
                return True
        return False

    def reroute(self, plan: Plan) -> Plan:
        """Apply ``avoid_copies`` to every queue that the plan loads."""
        kinds = []
        for kind in plan.kinds:
            kinds.append(tuple(self.avoid_copies(target) for target in kind))
        return replace(plan, kinds=tuple(kinds))

    def _list_passages(self, shovel: Shovel) -> Iterator[Passage]:
        """Yield a passage for each route to the shovel's source, and each trail that begins with this shovel."""
        for route in self._network.list_routes(shovel):
            trails = list(self._network.follow(self._network.sources[shovel].vhost, route))
            affected = frozenset(chain.from_iterable(trail.queues for trail in trails))
            for trail in trails:
                if trail.shovels and trail.shovels[0] == shovel:
                    yield Passage(shovel=shovel, route=route, trail=trail, affected_queues=affected)

    def _require_passages(self, shovel: Shovel, already_planned: int) -> list[Passage]:
        """Return at least one passage through the shovel, or raise _UntestableShovel."""
        if shovel.obstacle:
            raise _UntestableShovel(shovel.obstacle)
        if already_planned == MAX_SHOVELS:
            raise _UntestableShovel(f"at most {MAX_SHOVELS} shovels are followed")
        passages = list(self._list_passages(shovel)) if shovel in self._network.sources else []
        if not passages:
            raise _UntestableShovel("the workload cannot publish to its source")
        return passages

    def _choose_passage(self, passages: Sequence[Passage], lossy: Sequence[LossyQueues]) -> Passage:
        """Return the best passage without an obstacle, or raise _UntestableShovel with the obstacle of the best."""
        # A destination that takes only some keys may be a deliberate filter, so prefer the keys that it takes.
        routed = [passage for passage in passages if passage.trail.end]
        candidates = sorted(routed or passages, key=_rank_passage)
        for candidate in candidates:
            if not self._find_obstacle(candidate, lossy):
                return candidate
        raise _UntestableShovel(self._find_obstacle(candidates[0], lossy))

    def _add_findings(self, plan: ShovelPlan, chosen: Passage, passages: Sequence[Passage]) -> None:
        """Add what the shovel's own settings show, and each routing key that its destination drops."""
        shovel = chosen.shovel
        names = (str(shovel),)
        if shovel.lossy_setting:
            plan.lossy_settings.append((shovel, shovel.lossy_setting))
        if shovel.risk:
            plan.notes.append(Note(KNOWN_RISK, shovel.risk, names))
        if not chosen.trail.end:
            return

        routed = {passage.route for passage in passages if passage.trail.end}
        for passage in passages:
            if passage.route in routed:
                continue
            if self._is_key_declared(passage):
                key = passage.route.key
                harm = f'drops messages with the routing key "{key}", which its destination does not route'
                fix = f'Bind a queue to its destination with the key "{key}".'
                plan.lossy_settings.append((shovel, LossySetting("dest-exchange", harm, fix)))
            else:
                text = f'publishers use keys that its destination routes, such as "{chosen.route.key}"; it drops others'
                plan.notes.append(Note(ASSUMPTION, text, names))

    def _find_obstacle(self, passage: Passage, lossy: Sequence[LossyQueues]) -> str:
        """Return why a test of this passage would prove nothing, or an empty string if it can be tested."""
        trail = passage.trail
        copies = list(self._network.follow(passage.vhost, passage.route))
        if any(copy.is_cycle for copy in copies):
            return "its messages would circulate in a cycle of shovels"
        if obstacle := self._find_shovel_obstacle(passage):
            return obstacle
        if obstacle := _find_queue_obstacle(trail.queues, lossy):
            return obstacle

        if trail.end is None:
            return self._explain_dead_end(passage)
        if trail.end in self._consumed:
            return f"another consumer takes its messages from {trail.end}"
        for copy in copies:
            if copy.ends_in_queue_named(trail.end.name) and passage.shovel not in copy.shovels:
                return f"its messages cannot be distinguished from the copies that reach {copy.end} without it"
        return ""

    def _find_shovel_obstacle(self, passage: Passage) -> str:
        """Return why messages cannot be followed through one of the passage's shovels, or an empty string."""
        route = passage.route
        for shovel in passage.trail.shovels:
            if shovel.obstacle:
                return f"it feeds {shovel}, which is not tested"
            source = self._network.sources[shovel]
            if len(self._network.readers[source]) > 1:
                return f"several shovels share the messages of {source}"
            route = shovel.forward(route)
            exchange_types = self._network.list_exchange_types(shovel.destination_vhost or "", route)
            if not exchange_types.issubset(BUILT_IN):
                return "its messages pass through an exchange whose type comes from a plugin"
        return ""

    def _explain_dead_end(self, passage: Passage) -> str:
        """Return why real messages may be routed although the test message is not, or an empty string."""
        trail = passage.trail
        router = self._network.routers[trail.vhost]
        if not self._is_key_declared(passage) or "headers" in self._network.list_exchange_types(
            trail.vhost, trail.route
        ):
            return "publishers choose the routing key or headers, and its destination routes none that were tried"
        if trail.route.exchange == DEFAULT_EXCHANGE:
            return f"{describe('queue', trail.vhost, trail.route.key)} does not exist; an application may declare it"
        for name in (trail.route.exchange, *sorted(router.reach(trail.route).exchanges)):
            if not router.has_bindings(name):
                exchange = describe("exchange", trail.vhost, name)
                return f"{exchange} has no binding; nothing keeps the shovel's messages until an application adds one"
        return ""

    def _is_key_declared(self, passage: Passage) -> bool:
        """Return whether the definitions, and not the workload, have chosen the key at the end of the trail."""
        if any(shovel.key is not None for shovel in passage.trail.shovels):
            return True
        source = self._network.sources[passage.shovel]
        return self._network.is_bound_with_key(source, passage.route.key)


def _rank_passage(passage: Passage) -> tuple[bool, int]:
    """Return a sort key that prefers a passage that must survive a failover, and then one with few copies."""
    return bool(passage.failover_obstacle), len(passage.affected_queues)


def _find_queue_obstacle(queues: Sequence[Queue], lossy: Sequence[LossyQueues]) -> str:
    """Return why one of these queues need not keep the test messages, or an empty string."""
    for queue in queues:
        exemption = find_exemption(lossy, queue)
        if isinstance(exemption, UnjudgedQueues):
            return f"the copy may lack a policy of {queue}"
        if exemption:
            return f"{queue} is listed under lossy_queues"
        if not queue.durable or queue.type not in ("classic", "quorum"):
            return f"{queue} is not a durable classic or quorum queue"
        if limits := limits_in_reach(queue):
            return f"the {limits[0]} of {queue} could drop the test messages"
    return ""
