"""One queue with its arguments and effective policy, and the agreement's declarations of queues that lose messages."""

from __future__ import annotations

import json
import math
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.base.user_patterns import compile_pattern
from pytest_rmqha.model.queues.effective import choose_setting, has_effect
from pytest_rmqha.model.replicas import Replicas

EFFECTIVE_POLICY = "effective_policy_definition"
DEAD_LETTER_STRATEGY = "dead-letter-strategy"


@dataclass(frozen=True)
class Queue:
    """A queue as the management API reports it. Two are equal if vhost and name are."""

    vhost: str
    name: str
    type: str = field(compare=False)
    durable: bool = field(compare=False)
    auto_delete: bool = field(compare=False)
    arguments: Mapping[str, Any] = field(compare=False)
    policy: str = field(compare=False)
    effective_policy: Mapping[str, Any] = field(compare=False)
    replicas: Replicas = field(compare=False)
    release: str = field(default="", compare=False)
    """That of its brokers. If it is not known, the queue behaves as in the newest one."""

    @staticmethod
    def from_api(entry: Mapping[str, Any], release: str = "") -> Queue:
        return Queue(
            vhost=entry["vhost"],
            name=entry["name"],
            type=str(entry.get("type", "classic")),
            durable=bool(entry.get("durable")),
            auto_delete=bool(entry.get("auto_delete")),
            arguments=entry.get("arguments") or {},
            policy=str(entry.get("policy") or ""),
            effective_policy=entry.get(EFFECTIVE_POLICY) or {},
            replicas=Replicas.of(entry),
            release=release,
        )

    def setting(self, key: str) -> Any:
        """Return the value that applies for a policy key such as ``dead-letter-exchange``, or None."""
        argument = self.arguments.get(f"x-{key}")
        policy_value = self.effective_policy.get(key)
        if (argument is None and policy_value is None) or not has_effect(key, self.type, self.release):
            return None
        if argument is None or policy_value is None:
            return policy_value if argument is None else argument
        return choose_setting(key, argument, policy_value, queue_type=self.type, release=self.release)

    def limit(self, key: str) -> float:
        """Return a numeric limit, or infinity."""
        if self.type == "stream":  # its retention deletes whole segments only, which no workload fills
            return math.inf
        value = self.setting(key)
        return value if isinstance(value, int) and value >= 0 else math.inf

    def capacity(self, message_size: int) -> float:
        """Return how many messages of this many bytes its length limits allow."""
        return min(self.limit("max-length"), self.limit("max-length-bytes") / max(1, message_size))

    @property
    def overflow(self) -> str:
        """What it does when it is full. A quorum queue takes ``reject-publish-dlx`` for ``drop-head``."""
        stated = str(self.setting("overflow") or "drop-head")
        return "drop-head" if self.type == "quorum" and stated == "reject-publish-dlx" else stated

    @property
    def rejects_publishes(self) -> bool:
        return self.overflow.startswith("reject-publish")

    @property
    def asks_to_reject_publishes(self) -> bool:
        """Whether it is defined to reject them. A quorum queue may still not, as ``overflow`` tells."""
        values = (self.arguments.get("x-overflow"), self.setting("overflow"))
        return any(str(value).startswith("reject-publish") for value in values)

    @property
    def asks_for_safe_dead_lettering(self) -> bool:
        """Whether it is defined to dead-letter at least once, which the broker grants only with reject-publish."""
        has_exchange = self.setting("dead-letter-exchange") is not None
        return self.type == "quorum" and has_exchange and self.setting(DEAD_LETTER_STRATEGY) == "at-least-once"

    def replicas_required(self, brokers: int) -> int:
        """Return how many replicas it needs to survive the loss of its leader."""
        return min(3 if self.type in ("quorum", "stream") else 2, brokers)

    def __str__(self) -> str:
        return describe("queue", self.vhost, self.name)


@dataclass(frozen=True)
class LossyQueues:
    """Queues that lose messages by design.

    ``pattern`` is a regular expression in Python's syntax. An empty ``vhost`` means every vhost.
    """

    pattern: str
    reason: str
    vhost: str = ""

    def matches(self, vhost: str, name: str) -> bool:
        """Return whether the queue is one of them. Raise PatternTimeout if the match takes too long."""
        return self.vhost in ("", vhost) and compile_pattern(self.pattern).search(name)

    def select(self, vhost: str, names: Collection[str]) -> set[str]:
        """Return the names that ``matches`` accepts. This is much faster than to ask for each."""
        return compile_pattern(self.pattern).select(names) if self.vhost in ("", vhost) else set()


@dataclass(frozen=True)
class UnjudgedQueues(LossyQueues):
    """Queues that may lose messages in the copy, but not in the user's stack. They keep a promise from passing."""


def find_exemption(exemptions: Iterable[LossyQueues], queue: Queue) -> LossyQueues | None:
    """Return the first reason for which the queue need not keep its messages in the run."""
    return next((exemption for exemption in exemptions if exemption.matches(queue.vhost, queue.name)), None)


@dataclass(frozen=True)
class RecoveryPoint(LossyQueues):
    """Queues that may lose the messages of the last ``seconds`` before a power cut, and no others."""

    seconds: float = 0.0


def find_recovery_point(points: Iterable[RecoveryPoint], vhost: str, name: str) -> RecoveryPoint | None:
    """Return the strictest recovery point that applies to a queue."""
    matching = [point for point in points if point.matches(vhost, name)]
    return min(matching, key=lambda point: point.seconds, default=None)


def describe(kind: str, vhost: str, name: str) -> str:
    return f"{kind} {quote_name(name)} in vhost {quote_name(vhost)}"


def quote_name(name: str) -> str:
    """Return the name, as a JSON string if it is empty or has white space that would be lost in a printed line."""
    if name and name == " ".join(name.split()) and "\N{ZERO WIDTH SPACE}" not in name:
        return name
    return json.dumps(name).replace("  ", " \\u0020")
