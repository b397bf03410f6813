"""Compares the effective settings of one queue, and finds those under which it serves its clients worse."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass

from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE, ROUTING_KEY
from pytest_rmqha.model.queues.overflow import LENGTH_LIMITS
from pytest_rmqha.model.queues.queue import DEAD_LETTER_STRATEGY, Queue
from pytest_rmqha.rules.changes.cuts import is_cut
from pytest_rmqha.rules.changes.effective_queues import EffectiveQueues, dead_letters_at_least_once
from pytest_rmqha.rules.changes.subjects import name_all
from pytest_rmqha.rules.definitions.dead_lettering import DOWNGRADED
from pytest_rmqha.rules.definitions.dropping import DROPS_MESSAGES

DAY = 86_400_000
"""In milliseconds. A retention of at least that is no loss."""
DEFAULT_CONSUMER_TIMEOUT = 1_800_000
SMALL_LENGTHS = {"max-length": 1000, "max-length-bytes": 1024 * 1024}
"""A limit that rejects messages where there was none is a loss below this."""
FEW_DELIVERIES = 2
"""Below this delivery-limit, the reconnections of one failover can dead-letter a sound message."""
SINGLE_ACTIVE_CONSUMER = "single-active-consumer"
MAX_PRIORITY = "max-priority"
_MAX_AGE = re.compile(r"(\d{1,12})([YMDhms])")
"""Matches ``7D`` and ``30m``."""
_AGE_UNITS = {"Y": 365 * DAY, "M": 30 * DAY, "D": DAY, "h": 3_600_000, "m": 60_000, "s": 1000}


@dataclass(frozen=True, kw_only=True)
class Weakening:
    """A change of one setting. ``key`` is a policy's key, or a field of the queue's entry."""

    key: str
    before: str
    after: str
    effect: str
    """Continues a sentence about the queue."""
    example: str
    rules: tuple[str, ...] = ()
    """The rules that may report the same harm as a defect."""
    label: str = ""
    """What the subject calls the setting, if not by its key."""


@dataclass(frozen=True)
class RunningQueue:
    """A queue, and the stack that gives it its defaults."""

    queue: Queue
    stack: EffectiveQueues

    @property
    def dead_letters(self) -> bool:
        has_exchange = self.queue.type != "stream" and self.queue.setting(EXCHANGE) is not None
        return has_exchange and self.queue not in self.stack.unbound_routes

    @property
    def rejects(self) -> bool:
        return self.queue.rejects_publishes

    @property
    def has_single_active_consumer(self) -> bool:
        """Only an argument can ask for that. The consumers of a stream ask for it themselves."""
        return self.queue.type != "stream" and self.queue.arguments.get(f"x-{SINGLE_ACTIVE_CONSUMER}") is True

    @property
    def max_priority(self) -> int:
        """The highest priority that a classic queue tells from lower ones. Only an argument can set it."""
        value = self.queue.arguments.get(f"x-{MAX_PRIORITY}")
        return value if isinstance(value, int) else 0

    @property
    def drops_when_full(self) -> bool:
        """Whether its length limit destroys messages that nobody has consumed. A stream's limit is a retention."""
        return self.queue.type != "stream" and not self.rejects and not self.dead_letters

    def get_length_limit(self, key: str) -> float:
        if self.queue.type == "stream" and key == "max-length-bytes":
            size = self.queue.setting(key)
            return size if isinstance(size, int) else math.inf
        return self.queue.limit(key)

    def get_timer(self, key: str) -> float:
        """Return a retention in milliseconds, or infinity."""
        if key != "max-age":
            return self.queue.limit(key)
        age = _MAX_AGE.fullmatch(str(self.queue.setting(key))) if self.queue.type == "stream" else None
        return int(age[1]) * _AGE_UNITS[age[2]] if age else math.inf

    @property
    def consumer_timeout(self) -> float:
        own = _get_lowest(self.queue, "consumer-timeout")
        if math.isfinite(own):
            return own
        values = [broker.get_value("consumer_timeout") or "" for broker in self.stack.stack.brokers]
        return min((int(value) for value in values if value.isdecimal()), default=DEFAULT_CONSUMER_TIMEOUT)


def list_weakenings(old: RunningQueue, new: RunningQueue, *, is_delay_queue: bool) -> Iterator[Weakening]:
    yield from _compare_lengths(old, new)
    yield from _compare_receivers(old, new, is_delay_queue=is_delay_queue)
    yield from _compare_strategies(old, new)
    yield from _compare_timers(old, new, is_delay_queue=is_delay_queue)
    if is_delay_queue:
        yield from _compare_delays(old, new)
    yield from _compare_delivery_limits(old, new)
    yield from _compare_consumer_timeouts(old, new)
    yield from _compare_active_consumers(old, new)
    yield from _compare_priorities(old, new)
    yield from _compare_replicas(old, new)
    yield from _compare_types(old, new)


def _compare_lengths(old: RunningQueue, new: RunningQueue) -> Iterator[Weakening]:
    fate = "dead-letters" if new.dead_letters else "drops"
    manner = "dead-lettering" if new.dead_letters else "dropping"
    was_bounded = any(math.isfinite(old.get_length_limit(key)) for key in LENGTH_LIMITS)
    is_bounded = any(math.isfinite(new.get_length_limit(key)) for key in LENGTH_LIMITS)
    if was_bounded and is_bounded and old.rejects and not new.rejects:
        yield Weakening(
            key="overflow",
            before=str(old.queue.setting("overflow")),
            after="drop-head",
            effect=f"{fate} its oldest messages when it is full, where it rejects new ones today",
            example="a publisher gets its confirm, and an earlier message never reaches the queue's consumers",
        )

    for key in LENGTH_LIMITS:
        before = old.get_length_limit(key)
        after = new.get_length_limit(key)
        drops_sooner = after < before and new.drops_when_full
        if drops_sooner or is_cut(before, after, generous=SMALL_LENGTHS[key] if new.rejects else math.inf):
            action = "rejects new messages" if new.rejects else f"{fate} its oldest messages"
            yield Weakening(
                key=key,
                before=_format_limit(before),
                after=str(after) if new.rejects else f"{after}, {manner}",
                effect=f"{action} at a {key} of {after}, in place of {_format_limit(before)}",
                example="that happens when its consumers fall so far behind",
                rules=(DROPS_MESSAGES,),
            )


def _compare_receivers(old: RunningQueue, new: RunningQueue, *, is_delay_queue: bool) -> Iterator[Weakening]:
    """Yield a dead-letter setting that leads past a queue that stays. A new dead-letter queue may take its place."""
    keys = [key for key in (EXCHANGE, ROUTING_KEY) if old.queue.setting(key) != new.queue.setting(key)]
    if not keys or old.queue not in old.stack.declared or new.queue not in new.stack.declared:
        return
    before = old.stack.trace_dead_letters(old.queue).queues
    after = new.stack.trace_dead_letters(new.queue).queues
    missed = [queue.name for queue in before - after if queue in new.stack.declared]
    is_replaced = not is_delay_queue and any(queue not in old.stack.declared for queue in after)
    if missed and after and not is_replaced:
        receivers = name_all(queue.name for queue in after)
        yield Weakening(
            key=keys[0],
            label="dead letters",
            before=name_all(missed),
            after=receivers,
            effect=f"no longer sends its dead letters to {name_all(missed)}",
            example=f"a message that expires or is rejected arrives only in {receivers}",
        )


def _compare_strategies(old: RunningQueue, new: RunningQueue) -> Iterator[Weakening]:
    was_safe = old.queue.type == "quorum" and dead_letters_at_least_once(old.queue)
    is_safe = new.queue.type == "quorum" and dead_letters_at_least_once(new.queue)
    if was_safe and new.dead_letters and not is_safe:
        yield Weakening(
            key="overflow" if new.queue.asks_for_safe_dead_lettering else DEAD_LETTER_STRATEGY,
            label=DEAD_LETTER_STRATEGY,
            before="at-least-once",
            after="at-most-once",
            effect="dead-letters at most once, where it does so at least once today",
            example="a rejected message is lost if a broker fails while it is on its way",
            rules=(DOWNGRADED,),
        )


def _compare_timers(old: RunningQueue, new: RunningQueue, *, is_delay_queue: bool) -> Iterator[Weakening]:
    fates = {
        "message-ttl": "dead-letters a message after" if new.dead_letters else "drops a message after",
        "expires": "is deleted with its messages once it has been unused for",
        "max-age": "may drop a message after",
    }
    for key, fate in fates.items():
        before = old.get_timer(key)
        after = new.get_timer(key)
        if after >= min(before, DAY):
            continue
        if key == "message-ttl" and is_delay_queue and not is_cut(before, after):
            continue  # its messages only return a little earlier
        example = "its consumers miss messages if they are away for longer than that"
        if key == "message-ttl" and is_delay_queue:
            example = "a message that is meant to wait there moves on much earlier"
        yield Weakening(
            key=key,
            before=_format_time(before),
            after=_format_time(after),
            effect=f"{fate} {_format_time(after)}, in place of {_format_time(before)}",
            example=example,
            rules=(DROPS_MESSAGES,),
        )


def _compare_delays(old: RunningQueue, new: RunningQueue) -> Iterator[Weakening]:
    """Yield the end of a delay queue's TTL. It has no consumers, so only expiry moves its messages on."""
    if math.isinf(new.get_timer("message-ttl")):
        receivers = name_all(queue.name for queue in old.stack.trace_dead_letters(old.queue).queues)
        yield Weakening(
            key="message-ttl",
            before=_format_time(old.get_timer("message-ttl")),
            after=_format_time(math.inf),
            effect=f"has no message-ttl any more, so its messages no longer expire into {receivers}",
            example="a message that is meant to be tried again stays there for ever",
        )


def _compare_delivery_limits(old: RunningQueue, new: RunningQueue) -> Iterator[Weakening]:
    before = old.stack.get_delivery_limit(old.queue)
    after = new.stack.get_delivery_limit(new.queue)
    if new.dead_letters:
        is_loss = after < FEW_DELIVERIES and is_cut(before, after)
        fate = "dead-letters"
        example = "a message leaves the queue once its consumers have failed on it more often than that"
    else:
        is_loss = after < before
        fate = "drops"
        example = "a message is gone once its consumers have failed on it more often than that"

    if is_loss:
        is_default = new.queue.setting("delivery-limit") is None
        origin = ", the default of a quorum queue," if is_default else ""
        yield Weakening(
            key="delivery-limit",
            before=_format_limit(before),
            after=_format_limit(after),
            effect=f"{fate} a message at a delivery-limit of {after}{origin} in place of {_format_limit(before)}",
            example=example,
        )


def _compare_consumer_timeouts(old: RunningQueue, new: RunningQueue) -> Iterator[Weakening]:
    if _get_lowest(old.queue, "consumer-timeout") == _get_lowest(new.queue, "consumer-timeout"):
        return  # the broker's own setting is compared with the other limits of rabbitmq.conf
    before = old.consumer_timeout
    after = new.consumer_timeout
    if is_cut(before, after):
        yield Weakening(
            key="consumer-timeout",
            before=_format_time(before),
            after=_format_time(after),
            effect=f"gives a consumer {_format_time(after)} to acknowledge, in place of {_format_time(before)}",
            example="a slower consumer loses its channel",
        )


def _compare_active_consumers(old: RunningQueue, new: RunningQueue) -> Iterator[Weakening]:
    """Yield a change in either direction: consumers rely on the order of messages, or else on sharing them."""
    if "stream" in (old.queue.type, new.queue.type):
        return  # the change of its type is the loss
    if old.has_single_active_consumer and not new.has_single_active_consumer:
        yield Weakening(
            key=SINGLE_ACTIVE_CONSUMER,
            before="true",
            after="false",
            effect="delivers to all its consumers at once, where only one is active today",
            example="a standby consumer gets messages too, so they are no longer processed in order",
        )
    elif new.has_single_active_consumer and not old.has_single_active_consumer:
        yield Weakening(
            key=SINGLE_ACTIVE_CONSUMER,
            before="false",
            after="true",
            effect="delivers to only one of its consumers, where they all share its messages today",
            example="a second consumer gets no message while the first is connected",
        )


def _compare_priorities(old: RunningQueue, new: RunningQueue) -> Iterator[Weakening]:
    if old.queue.type == new.queue.type == "classic" and new.max_priority < old.max_priority:
        yield Weakening(
            key=MAX_PRIORITY,
            before=str(old.max_priority),
            after=str(new.max_priority),
            effect=f"has a max-priority of {new.max_priority} in place of {old.max_priority}",
            example=f"a message of priority {old.max_priority} waits behind those of priority {new.max_priority}",
        )


def _compare_replicas(old: RunningQueue, new: RunningQueue) -> Iterator[Weakening]:
    before = old.stack.count_replicas(old.queue)
    if before > 1 and new.stack.count_replicas(new.queue) == 1:
        key = "ha-mode" if old.queue.type == "classic" else "quorum-initial-group-size"
        yield Weakening(
            key=key if old.queue.type == new.queue.type else "queue-type",
            label="replicas",
            before=str(before),
            after="1",
            effect=f"has one copy in place of {before}",
            example="its messages are out of reach while one broker is down",
            rules=("definitions.classic-queue", "definitions.unmirrored-queue", "definitions.small-quorum"),
        )


def _compare_types(old: RunningQueue, new: RunningQueue) -> Iterator[Weakening]:
    """Yield a change to or from a stream, which its consumers read in another way than a queue."""
    before = old.queue.type
    after = new.queue.type
    if before == after or "stream" not in (before, after):
        return
    if after == "stream":
        effect = "becomes a stream"
        example = "a consumer that names no offset misses the messages that were published while it was away"
    else:
        effect = "is no longer a stream"
        example = "a message that one consumer has acknowledged is gone for all others"
    yield Weakening(key="queue-type", before=before, after=after, effect=effect, example=example)


def _get_lowest(queue: Queue, key: str) -> float:
    values = (queue.arguments.get(f"x-{key}"), queue.effective_policy.get(key))
    return min((value for value in values if isinstance(value, int) and value >= 0), default=math.inf)


def _format_limit(limit: float) -> str:
    return "none" if math.isinf(limit) else str(limit)


def _format_time(milliseconds: float) -> str:
    return "no limit" if math.isinf(milliseconds) else f"{milliseconds / 1000:.12g} s"
