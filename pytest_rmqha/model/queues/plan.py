"""Groups the user's queues into kinds, chooses how to publish to each, and accounts for what is not loaded.

Queues are of one *kind* if they behave alike, such as ``orders.1`` to ``orders.500`` under one policy. To *load* a
queue is to send test messages through it while its leader fails and its consumers are absent.

Alike means the same type, flags, arguments, effective policy and number of replicas, and dead-lettering to equivalent
queues. Timers of a minute or more count as equal, as do limits that the load does not reach.

Messages go through one of the queue's bindings. The default exchange is used if it has none, or if that binding also
reaches more than nine other queues, an unreplicated queue or one that rejects publishes. A copy of a message in another
queue does not count as kept.
"""

from __future__ import annotations

import json
import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain

from pytest_rmqha.model.findings.notes import ASSUMPTION, LOSS_BY_DESIGN, NOT_TESTED, TESTED, Note
from pytest_rmqha.model.objectives import RECONNECT, Objectives, delivery_after
from pytest_rmqha.model.queues.queue import LossyQueues, Queue, UnjudgedQueues, describe, find_exemption
from pytest_rmqha.model.queues.routing import BUILT_IN, DEFAULT_EXCHANGE, Entry, Route, Router

MAX_KINDS = 40
MAX_FAN_OUT = 10
ABSENCE = delivery_after(RECONNECT)
"""Seconds without consumers, equal to the default time allowed for a broker failover."""
ABSENCE_MS = ABSENCE * 1000
LONGEST_ABSENCE, _ = Objectives().longest_absence
"""The longest that any situation allows by default."""
BACKLOG = 100
"""Messages that accumulate during the absence."""
LONGEST_POWER_CUT = 300  # seconds that a message may spend in its queue before it is read back
MAX_BACKLOG = 3000
"""The experiment overfills a queue whose length limit is below this: 150 messages per second during the absence."""
MESSAGE_BYTES = 64
REDELIVERIES = 2
"""How often the experiment can return one message to its queue."""
LONG_TIMER = 3 * ABSENCE
"""A TTL or an expiry of at least this many seconds does not run out during the experiment."""
COUNT_LIMITS = ("max-length", "max-length-bytes", "delivery-limit")
MESSAGE_MOVERS = ("shovel", "federation-upstream")


@dataclass(frozen=True)
class Inventory:
    """The contents of the user's vhosts. ``consumed`` are the queues that a shovel or federation link reads."""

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
    kind: tuple[Queue, ...] = field(default=(), compare=False, repr=False)
    """All queues of its kind. Chance decides which of them is loaded, so a result is about them all."""

    @property
    def dead_letter_queues(self) -> tuple[Queue, ...]:
        return self.router.dead_letter_queues(self.queue, self.route)

    @property
    def affected_queues(self) -> set[Queue]:
        """Return every queue that can receive a copy of its messages."""
        direct = self.router.reach(self.route).queues
        affected = set(direct)
        for queue in direct:
            affected.update(self.router.dead_letter_queues(queue, self.route))
        return affected

    @property
    def backlog(self) -> int:
        """The number of messages to publish without consumers. It exceeds a length limit that is low enough."""
        capacity = self.queue.capacity(MESSAGE_BYTES)
        if capacity < MAX_BACKLOG:
            return BACKLOG + int(capacity)
        return BACKLOG

    @property
    def is_short_lived(self) -> bool:
        """Whether the broker deletes the queue as soon as its consumers are interrupted."""
        return self.queue.auto_delete or self.queue.limit("expires") < ABSENCE_MS

    @property
    def forwards(self) -> bool:
        """Whether a failover alone can make it dead-letter messages, as a delay or retry queue does."""
        reaches_a_limit = (
            self.queue.limit("message-ttl") < ABSENCE_MS
            or self.queue.limit("delivery-limit") < REDELIVERIES
            or self.queue.capacity(MESSAGE_BYTES) < BACKLOG
        )
        return reaches_a_limit and bool(self.dead_letter_queues)

    def retention(self, horizon: float) -> float:
        """Return the seconds for which an unconsumed message is kept in some queue, at most ``horizon``."""
        return self.router.retention(self.queue, self.route, horizon)


@dataclass(frozen=True)
class Plan:
    """The queues to load, and notes on the others."""

    inventory: Inventory
    kinds: tuple[tuple[Target, ...], ...]
    """Groups of equivalent queues. One queue of each group is loaded."""
    excess: tuple[Target, ...]
    """The queues of the groups beyond ``MAX_KINDS``."""
    notes: tuple[Note, ...]
    unjudged: tuple[Note, ...] = ()
    """The queues that are not loaded because of what the copy lacks."""

    @property
    def targets(self) -> list[Target]:
        return list(chain(*self.kinds, self.excess))

    def coverage(
        self, loaded: Sequence[Target], moved: Sequence[Target], noted: Collection[str] = ()
    ) -> Iterator[Note]:
        """Yield notes that name everything that holds or moves messages.

        ``moved`` are the targets that were seen to dead-letter messages. ``noted`` names the shovels and source queues
        for which the caller has notes of its own.
        """
        yield from (note for note in self.notes if note.names[0] not in noted)
        yield from self._note_kinds(loaded, moved)
        yield from _note_used_exchanges(loaded, moved)
        yield from self._note_unused_policies()
        yield from self._note_message_movers(noted)

    def _note_kinds(self, loaded: Sequence[Target], moved: Sequence[Target]) -> Iterator[Note]:
        for kind in self.kinds:
            names = tuple(str(target.queue) for target in kind)
            tested = [target for target in kind if target in loaded]
            if tested:
                yield from _note_loaded_kind(tested[0], names, has_moved=tested[0] in moved)
            else:
                yield Note(NOT_TESTED, "the scenario ended before the broker that leads it was killed", names)

    def _note_unused_policies(self) -> Iterator[Note]:
        applied = {(target.queue.vhost, target.queue.policy) for target in chain(*self.kinds)}
        for policy in self.inventory.policies:
            if (policy["vhost"], policy["name"]) not in applied:
                name = describe("policy", policy["vhost"], policy["name"])
                yield Note(NOT_TESTED, "applies to no tested queue", (name,))

    def _note_message_movers(self, noted: Collection[str]) -> Iterator[Note]:
        for parameter in self.inventory.parameters:
            if parameter["component"] in MESSAGE_MOVERS:
                name = describe(parameter["component"], parameter["vhost"], parameter["name"])
                if name not in noted:
                    yield Note(NOT_TESTED, "messages are not followed through it", (name,))


def make_plan(inventory: Inventory, lossy: Sequence[LossyQueues] = ()) -> Plan:
    """Group the queues into kinds, and note why each remaining queue is not loaded."""
    routers = build_routers(inventory)
    kinds: dict[str, list[Target]] = defaultdict(list)
    notes = []
    for queue in inventory.queues:
        if exemption := find_exemption(lossy, queue):
            kind = NOT_TESTED if isinstance(exemption, UnjudgedQueues) else LOSS_BY_DESIGN
            notes.append(Note(kind, exemption.reason, (str(queue),)))
            continue

        target = Target(queue, _choose_route(queue, routers[queue.vhost]), routers[queue.vhost])
        if reason := _find_obstacle(target, inventory.consumed):
            notes.append(Note(NOT_TESTED, reason, (str(queue),)))
        else:
            kinds[build_kind_key(target)].append(target)

    ranked = sorted(kinds.values(), key=_rank_kind)
    chosen = tuple(_link_kind(kind) for kind in ranked[:MAX_KINDS])
    excess = tuple(chain.from_iterable(ranked[MAX_KINDS:]))
    for target in excess:
        notes.append(Note(NOT_TESTED, f"at most {MAX_KINDS} kinds of queue are loaded", (str(target.queue),)))
    unjudged = note_unjudged(inventory.queues, lossy)
    return Plan(inventory=inventory, kinds=chosen, excess=excess, notes=tuple(notes), unjudged=unjudged)


def note_unjudged(queues: Iterable[Queue], lossy: Sequence[LossyQueues]) -> tuple[Note, ...]:
    """Return a note for each reason for which the copy can say nothing about some of the queues."""
    names_by_reason = defaultdict(list)
    for queue in queues:
        exemption = find_exemption(lossy, queue)
        if isinstance(exemption, UnjudgedQueues):
            names_by_reason[exemption.reason].append(str(queue))
    return tuple(Note(NOT_TESTED, reason, tuple(names)) for reason, names in names_by_reason.items())


def _link_kind(targets: Sequence[Target]) -> tuple[Target, ...]:
    queues = tuple(target.queue for target in targets)
    return tuple(replace(target, kind=queues) for target in targets)


def list_represented(targets: Iterable[Target]) -> list[Queue]:
    """Return the queues for which these targets stand."""
    queues: dict[Queue, None] = {}
    for target in targets:
        if target.queue not in queues:
            queues.update(dict.fromkeys(target.kind or (target.queue,)))
    return list(queues)


def _rank_kind(kind: Sequence[Target]) -> tuple[bool, int]:
    """Return a sort key that puts the kinds that can drop messages first, and then the most common ones."""
    keeps_every_message = not limits_in_reach(kind[0].queue)
    return keeps_every_message, -len(kind)


def limits_in_reach(queue: Queue, absence: float = LONG_TIMER) -> list[str]:
    """Return the queue's limits that the experiment can reach, such as ``["message-ttl"]`` for a TTL of 5 s.

    ``absence`` is the seconds without consumers. The limits explain a loss; they never decide a verdict.
    """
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
    queues = defaultdict(list)
    for queue in inventory.queues:
        queues[queue.vhost].append(queue)

    policies = {(policy["vhost"], policy["name"]): policy["definition"] for policy in inventory.policies}
    exchanges = defaultdict(list)
    for exchange in inventory.exchanges:
        arguments = dict(policies.get((exchange["vhost"], exchange.get("policy")), {}))
        arguments.update(exchange.get("arguments") or {})
        exchanges[exchange["vhost"]].append({**exchange, "arguments": arguments})

    bindings = defaultdict(list)
    for binding in inventory.bindings:
        bindings[binding["vhost"]].append(binding)

    vhosts = dict.fromkeys([*queues, *exchanges, *bindings])
    return {vhost: Router(queues[vhost], exchanges[vhost], bindings[vhost]) for vhost in vhosts}


def _choose_route(queue: Queue, router: Router) -> Route:
    """Return the route on which to publish to the queue, by default through the default exchange.

    A route whose dead letters go nowhere is preferred, because it exposes a loss; then the one with the fewest copies.
    """

    def is_usable(route: Route) -> bool:
        reach = router.reach(route)
        if len(reach.queues) > MAX_FAN_OUT:
            return False
        if any(router.exchanges[name]["type"] not in BUILT_IN for name in reach.exchanges):
            return False
        # A confirm waits for every queue that gets a copy: another queue's outage must not count against this one.
        return all(_keeps_confirming(other) for other in reach.queues - {queue})

    def rank(route: Route) -> tuple[bool, int]:
        keeps_dead_letters = bool(router.dead_letter_hops(queue, route))
        copies = len(router.reach(route).queues)
        return keeps_dead_letters, copies

    usable_routes = filter(is_usable, router.routes_to(queue))
    return min(usable_routes, key=rank, default=Route(DEFAULT_EXCHANGE, queue.name))


def _keeps_confirming(queue: Queue) -> bool:
    """Return whether the queue accepts messages after the loss of a broker, and when it is full."""
    return len(queue.replicas.members) > 1 and not queue.rejects_publishes


def _find_obstacle(target: Target, consumed: Collection[Queue]) -> str:
    """Return why the queue cannot be judged, or an empty string."""
    queue = target.queue
    if not queue.durable:
        return "not durable, so its messages are not expected to survive a broker failure"
    if queue.type not in ("classic", "quorum", "stream"):
        return f"the workload cannot consume from a queue of type {queue.type}; only its replicas are checked"
    if queue in consumed:
        return "a shovel or federation link consumes from it"
    if _depends_on_dead_letters(queue):
        return _find_dead_letter_obstacle(target, consumed)
    return ""


def _depends_on_dead_letters(queue: Queue) -> bool:
    """Return whether the queue can reach a limit at which only its dead-letter route saves the messages."""
    limits = limits_in_reach(queue, LONGEST_ABSENCE)
    may_be_deleted = "auto_delete" in limits or "expires" in limits  # a deleted queue dead-letters nothing
    return bool(limits) and not may_be_deleted


def _find_dead_letter_obstacle(target: Target, consumed: Collection[Queue]) -> str:
    """Return why the target's dead letters cannot be followed, or an empty string."""
    queue = target.queue
    router = target.router
    if any(other in consumed or other.type == "stream" for other in target.dead_letter_queues):
        return "it dead-letters to a stream or a shovel, where messages cannot be counted"

    # Through the default exchange, the routing key is the queue's name, and not the key that applications use.
    bypasses_bindings = target.route.exchange == DEFAULT_EXCHANGE and router.is_bound(queue)
    uses_wrong_key = bypasses_bindings and router.dead_letters_by_published_key(queue)
    if uses_wrong_key and not target.dead_letter_queues:
        return "its dead-letter route depends on a routing key that the workload cannot publish with"
    return ""


def build_kind_key(target: Target) -> str:
    """Return a key that is equal for queues that behave alike, and whose dead-letter queues do too."""
    onward = sorted({_build_behaviour_key(queue) for queue in target.dead_letter_queues})
    return json.dumps([_build_behaviour_key(target.queue), onward])


def _build_behaviour_key(queue: Queue) -> str:
    """Return the queue's settings as JSON, without names. Unknown arguments are included, since they may matter."""

    def normalise(key: str, value: object) -> object:
        """Replace a value with "set" where only its presence matters."""
        key = key.removeprefix("x-")
        is_name = key in ("dead-letter-exchange", "dead-letter-routing-key")
        is_high_limit = key in ("message-ttl", "expires", *COUNT_LIMITS) and key not in limits_in_reach(queue)
        return "set" if is_name or is_high_limit else value

    declared = {**queue.effective_policy, **queue.arguments}
    settings = {key: normalise(key, value) for key, value in declared.items()}
    settings["x-queue-type"] = queue.type
    return json.dumps([queue.durable, queue.auto_delete, len(queue.replicas.members), settings], sort_keys=True)


def _note_used_exchanges(loaded: Sequence[Target], moved: Sequence[Target]) -> Iterator[Note]:
    """Yield a note for each exchange that test messages passed, when published or when dead-lettered."""
    routes = [(target, target.route) for target in loaded]
    for target in moved:
        hops = target.router.dead_letter_hops(target.queue, target.route)
        routes.extend((target, route) for route in hops.values())

    exchanges: set[tuple[str, str]] = set()
    for target, route in routes:
        exchanges.update((target.queue.vhost, name) for name in target.router.reach(route).exchanges)
    for vhost, name in sorted(exchanges):
        yield Note(TESTED, "routed test messages", (describe("exchange", vhost, name),))


def _note_loaded_kind(target: Target, names: tuple[str, ...], has_moved: bool) -> Iterator[Note]:
    """Yield what loading ``target`` has and has not shown about the queues of its kind, which are in ``names``."""
    queue = target.queue
    route = target.route
    way = f'exchange {route.exchange} with routing key "{route.key}"' if route.exchange else "the default exchange"
    yield Note(TESTED, f"loaded through {way}", (str(queue),))

    others = tuple(name for name in names if name != str(queue))
    if others:
        yield Note(TESTED, f"represented by {queue}, which is of the same kind", others)
    if target.forwards:
        yield Note(NOT_TESTED, "messages in it while its leader fails: it was loaded after the election", names)
    if target.router.depends_on_chosen_key(queue, route):
        text = (
            "publishers use keys that its dead-letter exchange routes, "
            f'such as "{route.key}"; other dead letters are dropped'
        )
        yield Note(ASSUMPTION, text, (str(queue),))
    if queue.setting("dead-letter-exchange") is not None and not has_moved:
        why = "no message was dead-lettered" if target.dead_letter_queues else "it leads to no durable queue"
        yield Note(NOT_TESTED, f"the dead-letter route during a failover: {why}", names)
    delivery_limit = queue.limit("delivery-limit")
    if math.isfinite(delivery_limit) and delivery_limit >= REDELIVERIES:
        yield Note(NOT_TESTED, "what happens at its delivery-limit, which the workload does not reach", names)
