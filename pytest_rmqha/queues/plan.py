"""Groups the user's queues into kinds, chooses how to publish to each, and accounts for everything that is not loaded."""

from __future__ import annotations

import json
import math
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.checkers.notes import ASSUMPTION, LOSS_BY_DESIGN, NOT_TESTED, TESTED, Note
from pytest_rmqha.objectives import RECONNECT, Objectives, delivery_after
from pytest_rmqha.queues.queue import LossyQueues, Queue, describe
from pytest_rmqha.queues.routing import BUILT_IN, Entry, Route, Router

MAX_KINDS = 40
MAX_FAN_OUT = 10
ABSENCE = delivery_after(RECONNECT)
"""Seconds without consumers, equal to the default time allowed for a broker failover."""
BACKLOG, MAX_BACKLOG = 100, 3000
"""Messages that accumulate during the absence. A length limit is filled up to what 150 messages per second amount to."""
MESSAGE_BYTES = 64
REDELIVERIES = 2
"""How often the experiment can return one message to its queue."""
LONG_TIMER = 3 * ABSENCE
"""Seconds from which a timer does not fire during the experiment."""
COUNT_LIMITS = ("max-length", "max-length-bytes", "delivery-limit")
MESSAGE_MOVERS = ("shovel", "federation-upstream")


@dataclass(frozen=True)
class Inventory:
    """The contents of the user's vhosts. ``consumed`` are the queues that a shovel or federation link currently reads."""

    queues: Sequence[Queue]
    exchanges: Sequence[Entry] = ()
    bindings: Sequence[Entry] = ()
    policies: Sequence[Entry] = ()
    parameters: Sequence[Entry] = ()
    consumed: Collection[Queue] = ()


@dataclass(frozen=True)
class Target:
    """A queue that can be loaded, and the route to it."""

    queue: Queue
    route: Route
    router: Router

    @property
    def dead_letter_queues(self) -> tuple[Queue, ...]:
        return self.router.dead_letter_queues(self.queue, self.route)

    @property
    def affected_queues(self) -> set[Queue]:
        """Return every queue that can receive a copy of its messages."""
        direct = self.router.reach(self.route).queues
        return {*direct, *(other for queue in direct for other in self.router.dead_letter_queues(queue, self.route))}

    @property
    def backlog(self) -> int:
        capacity = self.queue.capacity(MESSAGE_BYTES)
        return BACKLOG + (int(capacity) if capacity < MAX_BACKLOG else 0)

    @property
    def is_short_lived(self) -> bool:
        """Whether the broker deletes the queue as soon as its consumers are interrupted."""
        return self.queue.auto_delete or self.queue.limit("expires") < ABSENCE * 1000

    @property
    def forwards(self) -> bool:
        """Whether a failover alone can make it dead-letter messages, as a delay or retry queue does."""
        is_early = self.queue.limit("message-ttl") < ABSENCE * 1000 or self.queue.limit("delivery-limit") < REDELIVERIES
        return (is_early or self.queue.capacity(MESSAGE_BYTES) < BACKLOG) and bool(self.dead_letter_queues)

    def retention(self, horizon: float) -> float:
        return self.router.retention(self.queue, self.route, horizon)


@dataclass(frozen=True)
class Plan:
    """``kinds`` are groups of equivalent queues, of which one each is loaded. ``excess`` are the queues beyond ``MAX_KINDS``."""

    inventory: Inventory
    kinds: tuple[tuple[Target, ...], ...]
    excess: tuple[Target, ...]
    notes: tuple[Note, ...]

    @property
    def targets(self) -> list[Target]:
        return [*(target for kind in self.kinds for target in kind), *self.excess]

    def coverage(
        self, loaded: Sequence[Target], moved: Sequence[Target], noted: Collection[str] = ()
    ) -> Iterator[Note]:
        """Yield notes that name everything that holds or moves messages. ``moved``: seen to dead-letter messages.

        ``noted`` names the shovels and source queues for which the caller has notes of its own.
        """
        yield from (note for note in self.notes if note.names[0] not in noted)
        for kind in self.kinds:
            names = tuple(str(target.queue) for target in kind)
            if (chosen := next((target for target in kind if target in loaded), None)) is None:
                yield Note(NOT_TESTED, "the experiment ended before the broker that leads it was killed", names)
            else:
                yield from _coverage_of_kind(chosen, names, chosen in moved)
        routes = [(target, target.route) for target in loaded]
        routes += [
            (one, route) for one in moved for route in one.router.dead_letter_hops(one.queue, one.route).values()
        ]
        used = {(one.queue.vhost, name) for one, route in routes for name in one.router.reach(route).exchanges}
        yield from (Note(TESTED, "routed test messages", (describe("exchange", *key),)) for key in sorted(used))
        applied = {(target.queue.vhost, target.queue.policy) for kind in self.kinds for target in kind}
        for policy in self.inventory.policies:
            if (key := (policy["vhost"], policy["name"])) not in applied:
                yield Note(NOT_TESTED, "applies to no tested queue", (describe("policy", *key),))
        for one in self.inventory.parameters:
            if one["component"] in MESSAGE_MOVERS:
                name = describe(one["component"], one["vhost"], one["name"])
                if name not in noted:
                    yield Note(NOT_TESTED, "messages are not followed through it", (name,))


def make_plan(inventory: Inventory, lossy: Sequence[LossyQueues] = ()) -> Plan:
    """Group the queues into kinds, and note why each remaining queue is not loaded."""
    routers = build_routers(inventory)
    kinds: dict[str, list[Target]] = defaultdict(list)
    notes = []
    for queue in inventory.queues:
        if declared := next((one for one in lossy if one.matches(queue.vhost, queue.name)), None):
            notes.append(Note(LOSS_BY_DESIGN, declared.reason, (str(queue),)))
            continue
        target = Target(queue, _choose_route(queue, routers[queue.vhost]), routers[queue.vhost])
        if reason := _obstacle(target, inventory.consumed):
            notes.append(Note(NOT_TESTED, reason, (str(queue),)))
        else:
            onward = sorted({_behaviour(other) for other in target.dead_letter_queues})
            kinds[json.dumps([_behaviour(queue), onward])].append(target)
    ranked = sorted(kinds.values(), key=lambda kind: (not limits_in_reach(kind[0].queue), -len(kind)))
    excess = tuple(target for kind in ranked[MAX_KINDS:] for target in kind)
    notes += [Note(NOT_TESTED, f"at most {MAX_KINDS} kinds of queue are loaded", (str(one.queue),)) for one in excess]
    return Plan(inventory, tuple(map(tuple, ranked[:MAX_KINDS])), excess, tuple(notes))


def limits_in_reach(queue: Queue, absence: float = LONG_TIMER) -> list[str]:
    """Return the keys that are low enough to drop messages here. They explain a loss; they never decide a verdict."""
    thresholds = {
        "delivery-limit": REDELIVERIES,
        "expires": absence * 1000,
        "message-ttl": absence * 1000,
        "max-length": MAX_BACKLOG,
        "max-length-bytes": MAX_BACKLOG * MESSAGE_BYTES,
    }
    keys = [key for key, threshold in thresholds.items() if queue.limit(key) < threshold]
    return ["auto_delete", *keys] if queue.auto_delete else keys


def build_routers(inventory: Inventory) -> Mapping[str, Router]:
    """Return the routing table of each vhost."""
    parts: dict[str, tuple[list[Queue], list[Entry], list[Entry]]] = defaultdict(lambda: ([], [], []))
    policies = {(policy["vhost"], policy["name"]): policy["definition"] for policy in inventory.policies}
    for queue in inventory.queues:
        parts[queue.vhost][0].append(queue)
    for exchange in inventory.exchanges:
        arguments = {
            **policies.get((exchange["vhost"], exchange.get("policy")), {}),
            **(exchange.get("arguments") or {}),
        }
        parts[exchange["vhost"]][1].append({**exchange, "arguments": arguments})
    for binding in inventory.bindings:
        parts[binding["vhost"]][2].append(binding)
    return {vhost: Router(*entries) for vhost, entries in parts.items()}


def _choose_route(queue: Queue, router: Router) -> Route:
    """Prefer a binding whose dead letters go nowhere, then the one with the fewest copies; else the default exchange."""

    def is_usable(route: Route) -> bool:
        # A confirm waits for every queue that gets a copy: another queue's outage must not count against this one.
        reach = router.reach(route)
        return (
            len(reach.queues) <= MAX_FAN_OUT
            and all(router.exchanges[name]["type"] in BUILT_IN for name in reach.exchanges)
            and all(len(other.replicas.members) > 1 and not other.rejects_publishes for other in reach.queues - {queue})
        )

    return min(
        filter(is_usable, router.routes_to(queue)),
        key=lambda route: (bool(router.dead_letter_hops(queue, route)), len(router.reach(route).queues)),
        default=Route("", queue.name),
    )


def _obstacle(target: Target, consumed: Collection[Queue]) -> str:
    """Return why the queue cannot be judged, or an empty string."""
    queue, router = target.queue, target.router
    if not queue.durable:
        return "not durable, so its messages are not expected to survive a broker failure"
    if queue.type not in ("classic", "quorum", "stream"):
        return f"the workload cannot consume from a queue of type {queue.type}; only its replicas are checked"
    if queue in consumed:
        return "a shovel or federation link consumes from it"
    limits = {*limits_in_reach(queue, Objectives().longest_absence[0])}
    if not limits or limits & {"auto_delete", "expires"}:  # no dead-letter route can change the result
        return ""
    if any(other in consumed or other.type == "stream" for other in target.dead_letter_queues):
        return "it dead-letters to a stream or a shovel, where messages cannot be counted"
    is_guess = not target.route.exchange and router.is_bound(queue) and router.dead_letters_by_published_key(queue)
    if is_guess and not target.dead_letter_queues:
        return "its dead-letter route depends on a routing key that the workload cannot publish with"
    return ""


def _behaviour(queue: Queue) -> str:
    """Return everything about a queue but names. Unknown arguments count, so that none of them is a blind spot."""

    def normalised(key: str, value: object) -> object:
        key = key.removeprefix("x-")
        is_high = key in ("message-ttl", "expires", *COUNT_LIMITS) and key not in limits_in_reach(queue)
        return "set" if is_high or key in ("dead-letter-exchange", "dead-letter-routing-key") else value

    settings = {key: normalised(key, value) for key, value in {**queue.effective_policy, **queue.arguments}.items()}
    settings["x-queue-type"] = queue.type
    return json.dumps([queue.durable, queue.auto_delete, len(queue.replicas.members), settings], sort_keys=True)


def _coverage_of_kind(target: Target, names: tuple[str, ...], has_moved: bool) -> Iterator[Note]:
    queue, route = target.queue, target.route
    way = f'exchange {route.exchange} with routing key "{route.key}"' if route.exchange else "the default exchange"
    yield Note(TESTED, f"loaded through {way}", (str(queue),))
    if others := tuple(name for name in names if name != str(queue)):
        yield Note(TESTED, f"represented by {queue}, which is of the same kind", others)
    if target.forwards:
        yield Note(NOT_TESTED, "messages in it while its leader fails: it was loaded after the election", names)
    if target.router.depends_on_chosen_key(queue, route):
        text = f'publishers use keys that its dead-letter exchange routes, such as "{route.key}"; other dead letters are dropped'
        yield Note(ASSUMPTION, text, (str(queue),))
    if queue.setting("dead-letter-exchange") is not None and not has_moved:
        found = "no message was dead-lettered" if target.dead_letter_queues else "it leads to no durable queue"
        yield Note(NOT_TESTED, f"the dead-letter route: {found}", names)
    if REDELIVERIES <= queue.limit("delivery-limit") < math.inf:
        yield Note(NOT_TESTED, "what happens at its delivery-limit, which the workload does not reach", names)
