"""Chooses, for each shovel, where to publish a message and in which queue to look for it.

If the shovel ``export`` moves messages from the queue ``outbox`` to the exchange ``orders``, which routes them to
``billing`` and ``audit``, a message has two *trails*: one that ends in each of these queues. A *passage* is a route to
``outbox`` together with one of those trails. An *obstacle* is a sentence that says why a passage cannot be tested.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain

from pytest_rmqha.checkers.notes import ASSUMPTION, KNOWN_RISK, NOT_TESTED, Note
from pytest_rmqha.queues.plan import Inventory, Plan, Target, build_routers, limits_in_reach
from pytest_rmqha.queues.queue import LossyQueues, Queue, describe
from pytest_rmqha.queues.routing import BUILT_IN, DEFAULT_EXCHANGE, WILDCARDS, Entry, Route, Router
from pytest_rmqha.queues.shovel import Shovel

MAX_SHOVELS = 20


@dataclass(frozen=True)
class Trail:
    """The path of one copy of a message. ``vhost`` and ``route`` are those with which it was last published."""

    vhost: str
    route: Route
    shovels: tuple[Shovel, ...] = ()
    """The shovels that it has passed, in order."""
    sources: tuple[Queue, ...] = ()
    """The queues from which they took it."""
    end: Queue | None = None
    """The queue in which it stays, or None if it is routed to no queue."""
    is_cycle: bool = False
    """Whether it returns to a shovel that it has passed."""

    @property
    def queues(self) -> tuple[Queue, ...]:
        return (*self.sources, self.end) if self.end else self.sources

    def ends_in_queue_named(self, name: str) -> bool:
        """Return whether the copy stays in a queue of this name, in any vhost."""
        return self.end is not None and self.end.name == name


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
            if shovel.risk:
                return "it has a known risk" if shovel == self.shovel else f"it feeds {shovel}, which has a known risk"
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


class ShovelRouter:
    """Routes messages across vhosts, through the shovels that have both ends in the cluster."""

    def __init__(self, inventory: Inventory, shovels: Sequence[Shovel]) -> None:
        self.shovels = shovels
        self._consumed = inventory.consumed
        self._sources: dict[Shovel, Queue] = {}  # the queue that each shovel reads
        self._readers: dict[Queue, list[Shovel]] = defaultdict(list)  # the shovels that read each queue
        self._temporary: set[Queue] = set()  # the sources of the shovels that read from an exchange
        self._bindings = list(inventory.bindings)
        self._register_sources(inventory.queues)

        extended = replace(inventory, queues=[*inventory.queues, *self._temporary], bindings=self._bindings)
        # A shovel may lead to an empty vhost, which routes nothing.
        self._routers = defaultdict(lambda: Router(queues=(), exchanges=(), bindings=()), build_routers(extended))

    def _register_sources(self, queues: Sequence[Queue]) -> None:
        """Record the queue that each shovel reads. One that reads from an exchange gets a temporary queue."""
        queues_by_name = {(queue.vhost, queue.name): queue for queue in queues}
        for shovel in self.shovels:
            if not shovel.is_internal:
                continue
            source: Queue | None
            if shovel.source_queue is None and shovel.source_exchange:
                source = self._add_temporary_queue(shovel)
            else:
                source = queues_by_name.get((shovel.source_vhost or "", shovel.source_queue or ""))
            if source:
                self._sources[shovel] = source
                self._readers[source].append(shovel)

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
                plan.notes.extend(self._note_risks(chosen, passages))
        return plan

    def list_needed_queues(self) -> set[Queue]:
        """Return the queues whose removal would change where a shovel's messages go."""
        needed: set[Queue] = set()
        for shovel in self._sources:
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
        for trail in self._follow(Trail(target.queue.vhost, target.route)):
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

    def _add_temporary_queue(self, shovel: Shovel) -> Queue:
        """Stand in for the exclusive queue that a shovel binds to its src-exchange."""
        queue = Queue.from_api({"vhost": shovel.source_vhost, "name": f"amq.{shovel}"})
        self._temporary.add(queue)
        self._bindings.append(
            {
                "vhost": queue.vhost,
                "source": shovel.source_exchange,
                "destination": queue.name,
                "destination_type": "queue",
                "routing_key": shovel.source_key,
            }
        )
        return queue

    def _follow(self, trail: Trail) -> Iterator[Trail]:
        """Yield the complete trail of every copy."""
        queues = self._routers[trail.vhost].reach(trail.route).queues
        if not queues:
            yield trail
        for queue in sorted(queues, key=str):
            if not self._readers[queue]:
                yield replace(trail, end=queue)
            for shovel in self._readers[queue]:
                if shovel in trail.shovels:
                    yield replace(trail, is_cycle=True)
                    return
                yield from self._follow(self._extend_trail(trail, queue, shovel))

    def _extend_trail(self, trail: Trail, source: Queue, shovel: Shovel) -> Trail:
        """Return the trail after the shovel has taken the copy from ``source`` and republished it."""
        sources = trail.sources if source in self._temporary else (*trail.sources, source)
        return Trail(
            vhost=shovel.destination_vhost or "",
            route=shovel.forward(trail.route),
            shovels=(*trail.shovels, shovel),
            sources=sources,
        )

    def _list_routes(self, shovel: Shovel) -> list[Route]:
        """Return routes to the shovel's source. Where a binding leaves the key open, try the destination's keys."""
        source = self._sources[shovel]
        router = self._routers[source.vhost]
        routes = list(router.routes_to(source))
        if shovel.key is None:
            exchanges = sorted({route.exchange for route in routes})
            routes.extend(self._try_destination_keys(shovel, exchanges))

        # A shovel republishes with the message's own exchange and key, unless it sets both. If it does not, publishing
        # straight to the source changes where the message goes next, so that is the last resort.
        replaces_route = shovel.exchange is not None and shovel.key is not None
        if source not in self._temporary and (replaces_route or not routes):
            routes.append(Route(DEFAULT_EXCHANGE, source.name))
        return list(dict.fromkeys(routes))

    def _try_destination_keys(self, shovel: Shovel, exchanges: Sequence[str]) -> Iterator[Route]:
        """Yield the routes from these exchanges to the shovel's source that use a key of its destination."""
        source = self._sources[shovel]
        router = self._routers[source.vhost]
        for onward in self._routers[shovel.destination_vhost or ""].list_routes():
            for exchange in exchanges:
                route = replace(onward, exchange=exchange)
                if shovel.forward(route) == onward and source in router.reach(route).queues:
                    yield route

    def _list_passages(self, shovel: Shovel) -> Iterator[Passage]:
        """Yield a passage for each route to the shovel's source, and each trail that begins with this shovel."""
        for route in self._list_routes(shovel):
            trails = list(self._follow(Trail(self._sources[shovel].vhost, route)))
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
        passages = list(self._list_passages(shovel)) if shovel in self._sources else []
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

    def _note_risks(self, chosen: Passage, passages: Sequence[Passage]) -> Iterator[Note]:
        """Yield the shovel's own risk, and a note for each routing key that its destination drops."""
        names = (str(chosen.shovel),)
        if chosen.shovel.risk:
            yield Note(KNOWN_RISK, chosen.shovel.risk, names)
        if not chosen.trail.end:
            return

        routed = {passage.route for passage in passages if passage.trail.end}
        for passage in passages:
            if passage.route in routed:
                continue
            if self._is_key_declared(passage):
                text = (
                    f'drops messages with the routing key "{passage.route.key}", which its destination does not route'
                )
                yield Note(KNOWN_RISK, text, names)
            else:
                text = f'publishers use keys that its destination routes, such as "{chosen.route.key}"; it drops others'
                yield Note(ASSUMPTION, text, names)

    def _find_obstacle(self, passage: Passage, lossy: Sequence[LossyQueues]) -> str:
        """Return why a test of this passage would prove nothing, or an empty string if it can be tested."""
        trail = passage.trail
        copies = list(self._follow(Trail(passage.vhost, passage.route)))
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
            source = self._sources[shovel]
            if len(self._readers[source]) > 1:
                return f"several shovels share the messages of {source}"
            route = shovel.forward(route)
            exchange_types = self._list_exchange_types(shovel.destination_vhost or "", route)
            if not exchange_types.issubset(BUILT_IN):
                return "its messages pass through an exchange whose type comes from a plugin"
        return ""

    def _explain_dead_end(self, passage: Passage) -> str:
        """Return why real messages may be routed although the test message is not, or an empty string."""
        trail = passage.trail
        router = self._routers[trail.vhost]
        if not self._is_key_declared(passage) or "headers" in self._list_exchange_types(trail.vhost, trail.route):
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
        source = self._sources[passage.shovel]
        key = passage.route.key
        has_wildcard = not WILDCARDS.isdisjoint(key.split("."))
        if has_wildcard:
            return False
        bindings = self._list_bindings_to(source)
        return any(binding["routing_key"] == key and self._routes_by_key(binding) for binding in bindings)

    def _list_bindings_to(self, queue: Queue) -> Iterator[Entry]:
        """Yield the queue's bindings, except the implicit one from the default exchange."""
        for binding in self._bindings:
            destination = (binding["vhost"], binding["destination_type"], binding["destination"])
            if destination == (queue.vhost, "queue", queue.name) and binding["source"] != DEFAULT_EXCHANGE:
                yield binding

    def _routes_by_key(self, binding: Entry) -> bool:
        exchange = self._routers[binding["vhost"]].exchanges.get(binding["source"], {})
        return exchange.get("type") in ("direct", "topic")

    def _list_exchange_types(self, vhost: str, route: Route) -> set[str]:
        router = self._routers[vhost]
        return {router.exchanges[name]["type"] for name in router.reach(route).exchanges}


def _rank_passage(passage: Passage) -> tuple[bool, int]:
    """Return a sort key that prefers a passage that must survive a failover, and then one with few copies."""
    return bool(passage.failover_obstacle), len(passage.affected_queues)


def _find_queue_obstacle(queues: Sequence[Queue], lossy: Sequence[LossyQueues]) -> str:
    """Return why one of these queues need not keep the test messages, or an empty string."""
    for queue in queues:
        if any(declared.matches(queue.vhost, queue.name) for declared in lossy):
            return f"{queue} is listed under lossy_queues"
        if not queue.durable or queue.type not in ("classic", "quorum"):
            return f"{queue} is not a durable classic or quorum queue"
        if limits := limits_in_reach(queue):
            return f"the {limits[0]} of {queue} could drop the test messages"
    return ""
