"""What an application was seen to do before a fault, and so must do again afterwards."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise

from pytest_rmqha.applications.activity import ACK, AUTO_ACK, CONFIRM, OWN_USER, PUBLISH, ROUTED, Activity, QueueName
from pytest_rmqha.checkers.notes import KNOWN_RISK, NOT_TESTED, Note

STEADY_FOR = 3.0
"""Work that ends within these seconds, such as a burst at start-up, is not expected again."""
BUSY_EVERY = 2.0
"""A queue must get messages this often to be expected again. A service may choose its queues at random."""
PROCESS, SUBSCRIBE, LISTEN = "process", "subscribe", "listen"
ACTIONS = {
    PUBLISH: "publish again",
    ROUTED: "publish to queue {} again",
    ACK: "acknowledge messages from queue {} again",
    AUTO_ACK: "receive messages from queue {} again",
    PROCESS: "log a received message again",
    SUBSCRIBE: "subscribe to queue {} again",
    LISTEN: "subscribe to a temporary queue again",
}


@dataclass(frozen=True, order=True)
class Duty:
    """One thing that a service does, on the ``connection`` with this id or else on any. ``kind`` is a key of ``ACTIONS``."""

    service: str
    kind: str
    queue: QueueName = ("", "")
    connection: str = ""

    @property
    def action(self) -> str:
        return ACTIONS[self.kind].format(self.queue[1])

    @property
    def is_publishing(self) -> bool:
        return self.kind in (PUBLISH, ROUTED)

    @property
    def of_service(self) -> Duty:
        return replace(self, connection="")


@dataclass(frozen=True)
class Share:
    """One connection's part in a duty: its messages a second, and the seconds that its pauses may add to a measurement."""

    rate: float = 0.0
    slack: float = 0.0


@dataclass(frozen=True)
class ActivitySample:
    """What the brokers saw at one moment, and how many messages each service had logged as received."""

    at: float
    activity: Activity
    received: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True)
class Profile:
    """``duties`` maps each duty to the seconds that its usual pauses may add to a measurement.

    ``queues`` holds the number of replicas of each lasting queue. ``suppliers`` is the publishing of services that are
    not judged, on which the judged ones may depend for work. ``shares`` holds the duties that several connections did.
    """

    duties: Mapping[Duty, float] = field(default_factory=dict)
    queues: Mapping[QueueName, int] = field(default_factory=dict)
    activity: Activity = field(default_factory=Activity)
    suppliers: Mapping[Duty, float] = field(default_factory=dict)
    shares: Mapping[Duty, Sequence[Share]] = field(default_factory=dict)

    @property
    def connections(self) -> Mapping[str, int]:
        return Counter(one.service for one in self.activity.connections)

    @property
    def publishers(self) -> set[str]:
        return {duty.service for duty in self.duties if duty.kind == PUBLISH}

    def list_notes(self, judged: Collection[str]) -> Iterator[Note]:
        """Yield the risks that the brokers can see, and what cannot be checked."""
        for kind, found in ((KNOWN_RISK, self._find_risks()), (NOT_TESTED, self._find_unchecked(judged))):
            yield from (Note(kind, text, tuple(sorted(names))) for text, names in found.items() if names)

    def _find_risks(self) -> dict[str, set[str]]:
        counters = self.activity.counters
        confirming = {one.channel for one in counters if one.kind == CONFIRM}
        unconfirmed = {c.connection.service for c in counters if c.kind == PUBLISH and c.channel not in confirming}
        return {
            "publishes without confirms, so it cannot know whether a message arrived": unconfirmed & self.publishers,
            "consumes with automatic acknowledgement, so messages in transit are lost with the connection": {
                c.connection.service for c in self.activity.consumers if not c.acknowledges and c.queue in self.queues
            },
            "has a connection without heartbeats, so it may not notice a dead peer": {
                one.service for one in self.activity.connections if not one.heartbeat
            },
            "is not replicated, so it is down while its node is": {
                f"queue {name}" for (_, name), replicas in self.queues.items() if replicas < 2
            },
        }

    def _find_unchecked(self, judged: Collection[str]) -> dict[str, set[str]]:
        busy = {(duty.service, duty.queue) for duty in self.duties if duty.kind in (ACK, AUTO_ACK)}
        published = {one.connection.service for one in self.activity.counters if one.kind == PUBLISH}
        own_users = {name for name in self.connections if name.startswith(OWN_USER)}
        idle = {*self.connections, *(() if own_users else judged)} - {duty.service for duty in self.duties}
        return {
            "no steady deliveries, so only the subscription is checked, and not that messages are processed": {
                f"queue {duty.queue[1]} of {duty.service}"
                for duty in self.duties
                if duty.kind == SUBSCRIBE and (duty.service, duty.queue) not in busy
            },
            "did not publish steadily, so it is not checked that it publishes again": published
            - self.publishers
            - idle,
            "was idle, so it is only checked that it keeps running and leaks no connections": idle,
            "is not $AMQP_USER, so the services that share it are judged as one": own_users
            if len(judged) > 1
            else set(),
        }


def is_judged(service: str, judged: Collection[str]) -> bool:
    """Return whether a connection's service is judged. Credentials of its own could belong to any service."""
    return service in judged or service.startswith(OWN_USER)


def count_work(samples: Sequence[ActivitySample]) -> list[Counter[Duty]]:
    """Return, for each sample but the first, by how much each duty has advanced, on each connection and in all."""
    known: dict[object, int] = {}
    work = []
    for sample in samples:
        totals: dict[tuple[Duty, object], int] = {(Duty(name, PROCESS), ""): n for name, n in sample.received.items()}
        for one in sample.activity.counters:
            if one.kind != CONFIRM:
                queue = ("", "") if one.kind == PUBLISH else one.resource
                duty = Duty(one.connection.service, one.kind, queue, one.connection.id)
                totals[duty, (one.channel, one.resource)] = one.count
        risen = Counter[Duty]()
        for key, count in totals.items():
            if count > known.get(key, 0):
                risen.update(dict.fromkeys((key[0], key[0].of_service), count - known.get(key, 0)))
        work.append(risen)
        known.update(totals.items())
    return work[1:]


def list_subscriptions(activity: Activity, queues: Collection[QueueName]) -> set[Duty]:
    """Return what each connection and each service consumes from. All but the lasting ``queues`` count as one."""
    return {
        Duty(one.connection.service, SUBSCRIBE, one.queue, connection)
        if one.queue in queues
        else Duty(one.connection.service, LISTEN, connection=connection)
        for one in activity.consumers
        for connection in (one.connection.id, "")
    }


def has_settled(samples: Sequence[ActivitySample]) -> bool:
    """Return whether there is work, all of it is steady, and no connection or consumer is new."""
    first_seen: dict[object, float] = {}
    for sample in samples:
        for one in (*sample.activity.connections, *sample.activity.consumers):
            first_seen.setdefault(one, sample.at)
    work = (seen for duty, seen in _index_work(samples).items() if duty.kind != ROUTED)
    spans = [samples[seen[-1]].at - samples[seen[0]].at for seen in work]
    return bool(spans) and min(*spans, samples[-1].at - max(first_seen.values(), default=0.0)) >= STEADY_FOR


def build_profile(
    samples: Sequence[ActivitySample], queues: Mapping[QueueName, int], judged: Collection[str]
) -> Profile:
    """Derive the duties from the samples. Only the lasting ``queues`` are named: others may come back under a new name."""
    activity = samples[-1].activity.select(lambda one: is_judged(one.service, judged))
    steady = dict(_find_steady_work(samples))
    found = {duty: share for duty, share in steady.items() if duty.kind in (PUBLISH, PROCESS) or duty.queue in queues}
    for one in activity.consumers:
        kind = ACK if one.acknowledges else AUTO_ACK
        if one.queue in queues or Duty(one.connection.service, kind, one.queue, one.connection.id) in steady:
            found |= dict.fromkeys(list_subscriptions(Activity(consumers=(one,)), queues), Share())
    # With one destination, publishing says it all. A queue without replicas takes no messages while its node is down.
    destinations = Counter(duty.service for duty in _index_work(samples) if duty.kind == ROUTED and not duty.connection)
    duties = {
        duty: share.slack
        for duty, share in found.items()
        if not duty.connection and (duty.kind != ROUTED or min(destinations[duty.service], queues[duty.queue]) > 1)
    }
    own = {duty: slack for duty, slack in duties.items() if is_judged(duty.service, judged)}
    suppliers = {duty: slack for duty, slack in duties.items() if duty not in own and duty.kind == PUBLISH}
    shares, still_open = defaultdict(list), {one.id for one in activity.connections}
    for duty, share in found.items():
        if duty.connection in still_open and duty.kind != ROUTED and duty.of_service in own:
            shares[duty.of_service].append(share)
    return Profile(own, queues, activity, suppliers, {duty: parts for duty, parts in shares.items() if len(parts) > 1})


def _find_steady_work(samples: Sequence[ActivitySample]) -> Iterator[tuple[Duty, Share]]:
    work = count_work(samples)
    for duty, seen in _index_work(samples).items():
        span = samples[seen[-1]].at - samples[seen[0]].at
        is_steady = span >= STEADY_FOR or (len(seen) > 1 and seen[-1] == len(work) and not duty.connection)
        if duty.kind == ROUTED:
            is_steady = is_steady and _find_longest_pause(samples, [0, *seen, len(samples)]) < BUSY_EVERY
        if is_steady:
            rate = sum(work[index - 1][duty] for index in seen[1:]) / span
            yield duty, Share(rate, span / (len(seen) - 1) + _find_longest_pause(samples, seen))


def _find_longest_pause(samples: Sequence[ActivitySample], seen: Sequence[int]) -> float:
    return max(samples[later - 1].at - samples[earlier].at for earlier, later in pairwise(seen))


def _index_work(samples: Sequence[ActivitySample]) -> dict[Duty, list[int]]:
    seen = defaultdict(list)
    for index, duties in enumerate(count_work(samples), 1):
        for duty in duties:
            seen[duty].append(index)
    return seen
