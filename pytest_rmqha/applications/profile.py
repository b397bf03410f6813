"""What an application was seen to do before a fault, and so must do again afterwards."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from pytest_rmqha.applications.activity import ACK, AUTO_ACK, CONFIRM, PUBLISH, Activity, QueueName
from pytest_rmqha.checkers.notes import KNOWN_RISK, NOT_TESTED, Note

PROCESS, SUBSCRIBE = "process", "subscribe"
ACTIONS = {
    PUBLISH: "publish again",
    ACK: "acknowledge messages from queue {} again",
    AUTO_ACK: "receive messages from queue {} again",
    PROCESS: "log a received message again",
    SUBSCRIBE: "subscribe to queue {} again",
}


@dataclass(frozen=True, order=True)
class Duty:
    """One thing that a service does. ``kind`` is a key of ``ACTIONS``."""

    service: str
    kind: str
    queue: QueueName = ("", "")

    @property
    def action(self) -> str:
        return ACTIONS[self.kind].format(self.queue[1])


@dataclass(frozen=True)
class Profile:
    """``duties`` maps each duty to the usual seconds between two messages. ``queues`` holds the replicas of lasting queues."""

    duties: Mapping[Duty, float]
    connections: Mapping[str, int]
    queues: Mapping[QueueName, int]
    activity: Activity

    def list_notes(self, services: Collection[str]) -> Iterator[Note]:
        """Yield the risks that the brokers can see, and what cannot be checked because a service was idle."""
        counters, consumers = self.activity.counters, self.activity.consumers
        confirming = {one.channel for one in counters if one.kind == CONFIRM}
        publishing = {duty.service for duty in self.duties if duty.kind == PUBLISH}
        unconfirmed = {
            one.connection.service for one in counters if one.kind == PUBLISH and one.channel not in confirming
        }
        busy = {(duty.service, duty.queue) for duty in self.duties if duty.kind in (ACK, AUTO_ACK)}
        notes = {
            (KNOWN_RISK, "publishes without confirms, so it cannot know whether a message arrived"): unconfirmed
            & publishing,
            (
                KNOWN_RISK,
                "consumes with automatic acknowledgement, so messages in transit are lost with the connection",
            ): {one.connection.service for one in consumers if not one.acknowledges and one.queue in self.queues},
            (KNOWN_RISK, "has a connection without heartbeats, so it may not notice a dead peer"): {
                one.service for one in self.activity.connections if not one.heartbeat
            },
            (KNOWN_RISK, "is not replicated, so it is down while its node is"): {
                f"queue {name}" for (_, name), replicas in self.queues.items() if replicas < 2
            },
            (
                NOT_TESTED,
                "no steady deliveries, so only the subscription is checked, and not that messages are processed",
            ): {
                f"queue {duty.queue[1]} of {duty.service}"
                for duty in self.duties
                if duty.kind == SUBSCRIBE and (duty.service, duty.queue) not in busy
            },
            (NOT_TESTED, "was idle, so it is only checked that it keeps running and leaks no connections"): {*services}
            - {duty.service for duty in self.duties},
        }
        yield from (Note(kind, text, tuple(sorted(names))) for (kind, text), names in notes.items() if names)
