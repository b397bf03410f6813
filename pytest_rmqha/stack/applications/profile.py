"""What an application was seen to do before a fault, and so must do again afterwards.

``build_profile`` compares successive samples of the brokers' counters. Whatever advanced steadily becomes a *duty*,
such as "worker acknowledges messages from queue orders". Each duty is tracked twice: for the whole service, and for
each connection, whose part is its *share*. A *lasting* queue is neither exclusive nor auto-delete.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from itertools import pairwise

from pytest_rmqha.model.findings.notes import CONDITION, KNOWN_RISK, NOT_TESTED, Note, NoteKind
from pytest_rmqha.stack.applications.activity import (
    ACK,
    AUTO_ACK,
    CONFIRM,
    NO_QUEUE,
    OWN_USER,
    PUBLISH,
    ROUTED,
    Activity,
    CounterKind,
    ObservedConsumer,
    QueueName,
)

STEADY_FOR = 3.0
"""Work that ends within these seconds, such as a burst at start-up, is not expected again."""
BUSY_EVERY = 2.0
"""A queue must get messages this often to be expected again. A service may choose its queues at random."""
ANY_CONNECTION = ""


class DutyKind(StrEnum):
    """The kinds of duty for which the brokers have no counter. Any other duty has a ``CounterKind``."""

    PROCESS = "process"  # log a received message
    SUBSCRIBE = "subscribe"  # subscribe to a lasting queue
    LISTEN = "listen"  # subscribe to any temporary queue


PROCESS = DutyKind.PROCESS
SUBSCRIBE = DutyKind.SUBSCRIBE
LISTEN = DutyKind.LISTEN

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
    """One thing that a service does, such as publishing or consuming from a queue.

    ``kind`` is a key of ``ACTIONS``. ``connection`` is the id of the connection that does it, or ``ANY_CONNECTION``.
    """

    service: str
    kind: CounterKind | DutyKind
    queue: QueueName = NO_QUEUE
    connection: str = ANY_CONNECTION

    @property
    def action(self) -> str:
        _vhost, queue_name = self.queue
        return ACTIONS[self.kind].format(queue_name)

    @property
    def is_publishing(self) -> bool:
        return self.kind in (PUBLISH, ROUTED)

    @property
    def is_subscription(self) -> bool:
        return self.kind in (SUBSCRIBE, LISTEN)

    @property
    def is_of_one_connection(self) -> bool:
        return self.connection != ANY_CONNECTION

    @property
    def of_service(self) -> Duty:
        """The same duty on any connection of the service."""
        return replace(self, connection=ANY_CONNECTION)


@dataclass(frozen=True)
class Share:
    """One connection's part in a duty.

    ``rate`` is in messages per second. ``slack`` is the seconds that its usual pauses may add to a measurement.
    """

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
    """The behaviour of an application without faults."""

    duties: Mapping[Duty, float] = field(default_factory=dict)
    """The slack of each duty: the seconds that its usual pauses may add to a measurement."""
    queues: Mapping[QueueName, int] = field(default_factory=dict)
    """The number of replicas of each lasting queue."""
    activity: Activity = field(default_factory=Activity)
    suppliers: Mapping[Duty, float] = field(default_factory=dict)
    """The publishing of services that are not judged, on which the judged ones may depend for work, with its slack."""
    shares: Mapping[Duty, Sequence[Share]] = field(default_factory=dict)
    """The duties that several connections did."""

    @property
    def connections(self) -> Mapping[str, int]:
        return Counter(connection.service for connection in self.activity.connections)

    @property
    def publishers(self) -> set[str]:
        return {duty.service for duty in self.duties if duty.kind == PUBLISH}

    def list_notes(self, judged: Collection[str]) -> Iterator[Note]:
        """Yield the risks that the brokers can see, and what cannot be checked."""
        yield from _make_notes(CONDITION, self._find_ways_to_lose_messages())
        yield from _make_notes(KNOWN_RISK, self._find_risks())
        yield from _make_notes(NOT_TESTED, self._find_unchecked(judged))

    def _find_ways_to_lose_messages(self) -> dict[str, set[str]]:
        """Map the text of each way to the services that have it."""
        activity = self.activity
        confirming = {counter.channel for counter in activity.counters if counter.kind == CONFIRM}
        publishes = [counter for counter in activity.counters if counter.kind == PUBLISH]
        unconfirmed = {counter.connection.service for counter in publishes if counter.channel not in confirming}

        consumers = [consumer for consumer in activity.consumers if consumer.queue in self.queues]
        auto_acking = {consumer.connection.service for consumer in consumers if not consumer.acknowledges}
        return {
            "publishes without confirms, so it cannot know whether a message arrived": unconfirmed & self.publishers,
            "consumes with automatic acknowledgement, so messages in transit are lost with the connection": auto_acking,
        }

    def _find_risks(self) -> dict[str, set[str]]:
        """Map the text of each risk to the services or queues that have it."""
        connections = self.activity.connections
        without_heartbeats = {connection.service for connection in connections if not connection.heartbeat}
        unreplicated = {f"queue {name}" for (_, name), replicas in self.queues.items() if replicas < 2}
        return {
            "has a connection without heartbeats, so it may not notice a dead peer": without_heartbeats,
            "is not replicated, so it is down while its node is": unreplicated,
        }

    def _find_unchecked(self, judged: Collection[str]) -> dict[str, set[str]]:
        """Map the text of each gap in the checks to the services or queues that it concerns."""
        busy = {(duty.service, duty.queue) for duty in self.duties if duty.kind in (ACK, AUTO_ACK)}
        quiet = set()
        for duty in self.duties:
            if duty.kind == SUBSCRIBE and (duty.service, duty.queue) not in busy:
                _vhost, queue_name = duty.queue
                quiet.add(f"queue {queue_name} of {duty.service}")

        services = set(self.connections)
        own_users = {name for name in services if name.startswith(OWN_USER)}
        if not own_users:  # otherwise, a service that seems absent may be working under such a user name
            services.update(judged)
        idle = services - {duty.service for duty in self.duties}

        published = {counter.connection.service for counter in self.activity.counters if counter.kind == PUBLISH}
        sporadic_publishers = published - self.publishers - idle
        shared_users = own_users if len(judged) > 1 else set()
        return {
            "no steady deliveries, so only the subscription is checked, and not that messages are processed": quiet,
            "did not publish steadily, so it is not checked that it publishes again": sporadic_publishers,
            "was idle, so it is only checked that it keeps running and leaks no connections": idle,
            "is not $AMQP_USER, so the services that share it are judged as one": shared_users,
        }


def _make_notes(kind: NoteKind, names_by_text: Mapping[str, set[str]]) -> list[Note]:
    return [Note(kind, text, tuple(sorted(names))) for text, names in names_by_text.items() if names]


def is_judged(service: str, judged: Collection[str]) -> bool:
    """Return whether a connection's service is judged. Credentials of its own could belong to any service."""
    return service in judged or service.startswith(OWN_USER)


def count_work(samples: Sequence[ActivitySample]) -> list[Counter[Duty]]:
    """Return, for each sample but the first, by how much each duty has advanced, on each connection and in all."""
    if not samples:
        return []
    last_known = _read_totals(samples[0])
    work = []
    for sample in samples[1:]:
        totals = _read_totals(sample)
        work.append(_count_advances(last_known, totals))
        last_known.update(totals)  # a broker that misses a sample must not seem to start again from 0
    return work


def _count_advances(before: Mapping[_WorkSource, int], after: Mapping[_WorkSource, int]) -> Counter[Duty]:
    advances: Counter[Duty] = Counter()
    for source, total in after.items():
        increase = total - before.get(source, 0)
        if increase > 0:
            advances[source.duty] += increase
            if source.duty.is_of_one_connection:
                advances[source.duty.of_service] += increase
    return advances


@dataclass(frozen=True)
class _WorkSource:
    """One running total that counts towards a duty: a counter of a broker, or the output of a service."""

    duty: Duty
    channel: str = ""
    resource: QueueName = NO_QUEUE


def _read_totals(sample: ActivitySample) -> dict[_WorkSource, int]:
    totals = {_WorkSource(Duty(service, PROCESS)): count for service, count in sample.received.items()}
    for counter in sample.activity.counters:
        if counter.kind != CONFIRM:
            queue = NO_QUEUE if counter.kind == PUBLISH else counter.resource
            duty = Duty(counter.connection.service, counter.kind, queue, connection=counter.connection.id)
            totals[_WorkSource(duty, counter.channel, counter.resource)] = counter.count
    return totals


def list_subscriptions(activity: Activity, queues: Collection[QueueName]) -> set[Duty]:
    """Return what each connection and each service consumes from. All but the lasting ``queues`` count as one."""
    subscriptions: set[Duty] = set()
    for consumer in activity.consumers:
        subscriptions |= _derive_subscriptions(consumer, queues)
    return subscriptions


def _derive_subscriptions(consumer: ObservedConsumer, lasting_queues: Collection[QueueName]) -> set[Duty]:
    """Return a consumer's subscription as a duty of its connection, and as one of its service."""
    connection = consumer.connection
    if consumer.queue in lasting_queues:
        duty = Duty(connection.service, SUBSCRIBE, consumer.queue, connection=connection.id)
    else:
        duty = Duty(connection.service, LISTEN, connection=connection.id)
    return {duty, duty.of_service}


def has_settled(samples: Sequence[ActivitySample]) -> bool:
    """Return whether there is work, all of it is steady, and no connection or consumer is new."""
    first_seen: dict[object, float] = {}
    for sample in samples:
        for client in (*sample.activity.connections, *sample.activity.consumers):
            first_seen.setdefault(client, sample.at)
    newest_at = max(first_seen.values(), default=0.0)

    spans = [trace.span for duty, trace in _trace_duties(samples).items() if duty.kind != ROUTED]
    if not spans:
        return False
    return min(spans) >= STEADY_FOR and samples[-1].at - newest_at >= STEADY_FOR


def build_profile(
    samples: Sequence[ActivitySample], queues: Mapping[QueueName, int], judged: Collection[str]
) -> Profile:
    """Derive the duties from the samples.

    Only the lasting ``queues`` are named, because others may come back under a new name.
    """
    activity = samples[-1].activity.select(lambda connection: is_judged(connection.service, judged))
    work = _find_lasting_work(samples, activity, queues)
    destinations = _count_destinations(samples)

    duties = {}
    suppliers = {}
    for duty, share in work.items():
        if duty.is_of_one_connection:
            continue
        if duty.kind == ROUTED:
            is_only_destination = destinations[duty.service] < 2  # the duty to publish covers it
            is_unreplicated = queues[duty.queue] < 2  # it takes no messages while its node is down
            if is_only_destination or is_unreplicated:
                continue
        if is_judged(duty.service, judged):
            duties[duty] = share.slack
        elif duty.kind == PUBLISH:
            suppliers[duty] = share.slack

    shares = _find_shared_duties(work, activity, duties)
    return Profile(duties=duties, queues=queues, activity=activity, suppliers=suppliers, shares=shares)


def _count_destinations(samples: Sequence[ActivitySample]) -> Counter[str]:
    """Return the number of queues to which each service has published."""
    routed = [duty for duty in _trace_duties(samples) if duty.kind == ROUTED]
    return Counter(duty.service for duty in routed if not duty.is_of_one_connection)


def _find_lasting_work(
    samples: Sequence[ActivitySample], activity: Activity, queues: Collection[QueueName]
) -> dict[Duty, Share]:
    """Return the steady work that names no temporary queue, and the subscriptions to lasting or busy queues."""
    steady = {duty: trace.to_share() for duty, trace in _trace_duties(samples).items() if _is_steady(duty, trace)}
    work = {}
    for duty, share in steady.items():
        names_no_queue = duty.kind in (PUBLISH, PROCESS)
        if names_no_queue or duty.queue in queues:
            work[duty] = share

    for consumer in activity.consumers:
        kind = ACK if consumer.acknowledges else AUTO_ACK
        receiving = Duty(consumer.connection.service, kind, consumer.queue, connection=consumer.connection.id)
        if consumer.queue in queues or receiving in steady:
            for subscription in _derive_subscriptions(consumer, queues):
                work[subscription] = Share()  # a subscription has no rate and no pauses
    return work


def _find_shared_duties(
    work: Mapping[Duty, Share], activity: Activity, duties: Collection[Duty]
) -> dict[Duty, list[Share]]:
    """Return the shares of those ``duties`` that several open connections do."""
    still_open = {connection.id for connection in activity.connections}
    shares = defaultdict(list)
    for duty, share in work.items():
        is_expected_again = duty.kind != ROUTED and duty.of_service in duties
        if is_expected_again and duty.connection in still_open:
            shares[duty.of_service].append(share)
    return {duty: parts for duty, parts in shares.items() if len(parts) > 1}


@dataclass(frozen=True)
class _DutyTrace:
    """When one duty advanced during a series of samples, and by how much."""

    sample_times: Sequence[float]
    advanced_in: list[int] = field(default_factory=list)  # the indexes of the samples that showed an advance
    amounts: list[int] = field(default_factory=list)  # the messages of each advance

    @property
    def span(self) -> float:
        """The seconds from the first advance to the last."""
        return self.sample_times[self.advanced_in[-1]] - self.sample_times[self.advanced_in[0]]

    @property
    def is_ongoing(self) -> bool:
        """Whether the duty advanced in the last sample, and at least once before."""
        last_sample = len(self.sample_times) - 1
        return len(self.advanced_in) > 1 and self.advanced_in[-1] == last_sample

    def find_longest_pause(self, *, including_ends: bool = False) -> float:
        """Return the longest time without an advance, optionally also before the first and after the last.

        With advances in samples 2 and 6, the duty certainly stood still only from sample 2 to sample 5.
        """
        times = self.sample_times
        bounds = [0, *self.advanced_in, len(times)] if including_ends else self.advanced_in
        return max(times[later - 1] - times[earlier] for earlier, later in pairwise(bounds))

    def to_share(self) -> Share:
        within_span = self.amounts[1:]  # the span begins after the first advance
        mean_interval = self.span / len(within_span)
        return Share(rate=sum(within_span) / self.span, slack=mean_interval + self.find_longest_pause())


def _trace_duties(samples: Sequence[ActivitySample]) -> dict[Duty, _DutyTrace]:
    """Return the trace of each duty that advanced at all."""
    sample_times = [sample.at for sample in samples]
    traces: dict[Duty, _DutyTrace] = {}
    for index, advances in enumerate(count_work(samples), start=1):
        for duty, amount in advances.items():
            trace = traces.setdefault(duty, _DutyTrace(sample_times))
            trace.advanced_in.append(index)
            trace.amounts.append(amount)
    return traces


def _is_steady(duty: Duty, trace: _DutyTrace) -> bool:
    """Return whether a duty can be expected to continue."""
    if duty.kind == ROUTED and trace.find_longest_pause(including_ends=True) >= BUSY_EVERY:
        return False
    if trace.span >= STEADY_FOR:
        return True
    # Work that has only just begun is expected of the service, but not of a connection, which may be short-lived.
    return trace.is_ongoing and not duty.is_of_one_connection
