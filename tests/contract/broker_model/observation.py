"""Loads the generated cases into a running broker, and records what it does. Nothing here consults our model."""

from __future__ import annotations

import contextlib
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import pika
import pika.exceptions
from pika.adapters.blocking_connection import BlockingChannel

from pytest_rmqha.backends.clients.management import Management
from pytest_rmqha.backends.clients.queue_depth import AmqpEndpoint
from pytest_rmqha.model.probes import Right
from pytest_rmqha.model.queues.routing import Route
from tests.contract.broker_model.cases import MESSAGE_BYTES, PASSWORD, SHORT_EXPIRY, SHORT_TTL, SINKS, Case, Vhost

PUBLISHED = 8
"""How many messages each queue is sent. That exceeds every length limit."""
MAX_DELIVERIES = 5
"""How often a message is requeued at most. That exceeds every delivery limit that a case sets."""
TIMEOUT = 120
TICK = 5.0
"""The seconds between a queue's reports, at which a quorum queue also notices that it has expired."""
POLICY_SECTIONS = ("policies", "parameters")


@dataclass
class Behaviour:
    """What one case did. A message is known by its number."""

    refused: list[int] = field(default_factory=list)
    kept: list[int] = field(default_factory=list)
    deliveries: int = 0
    """How often the last message was delivered, when it was requeued each time."""
    refused_routes: set[int] = field(default_factory=set)
    refused_rights: set[Right] | None = None
    """None if the user could not log in."""


class Observation:
    """What a broker has done with the cases. ``refresh`` adds what it does only after a while."""

    def __init__(self, api: Management, amqp: AmqpEndpoint, vhosts: Sequence[Vhost]) -> None:
        self._api = api
        self._amqp = amqp
        self._loaded_at = 0.0
        self.vhosts = vhosts
        self.behaviours: dict[str, Behaviour] = defaultdict(Behaviour)
        self.reports: dict[tuple[str, str], dict[str, Any]] = {}
        self.sinks: dict[tuple[str, str, int], set[str]] = defaultdict(set)
        """The sinks that a message has reached, by its case, its purpose ("route" or "fill") and its number."""

    def exercise(self) -> None:
        for vhost in self.vhosts:
            self._load(vhost)
        self._loaded_at = time.monotonic()
        for vhost in self.vhosts:
            self._exercise_vhost(vhost)

    def refresh(self) -> None:
        # That a queue does not expire shows only with time.
        time.sleep(max(0.0, self._loaded_at + SHORT_EXPIRY / 1000 + 1.5 * TICK - time.monotonic()))
        for vhost in self.vhosts:
            with self._connect(vhost) as connection:
                channel = connection.channel()
                for sink in SINKS:
                    self._empty_sink(channel, sink)
        self.reports = {(queue["vhost"], queue["name"]): queue for queue in self._api.get("queues", TIMEOUT)}

    def _load(self, vhost: Vhost) -> None:
        sections = dict(vhost.sections)
        late = {name: sections.pop(name, []) for name in POLICY_SECTIONS} if vhost.has_late_policies else {}
        access = {"user": self._amqp.user, "vhost": vhost.name, "configure": ".*", "write": ".*", "read": ".*"}
        sections["permissions"] = [*sections.get("permissions", []), access]
        for body in filter(None, (sections, late)):
            self._api.ask("POST", "definitions", body, TIMEOUT)

    @contextlib.contextmanager
    def _connect(self, vhost: Vhost) -> Iterator[pika.BlockingConnection]:
        with self._amqp.connect(vhost.name, "rmqha.model") as connection:
            yield connection

    def _exercise_vhost(self, vhost: Vhost) -> None:
        types = {queue["name"]: queue["type"] for queue in self._api.get(f"queues/{vhost.name}", TIMEOUT)}
        fillable = [case for case in vhost.cases if types[case.queue] != "stream"]
        with self._connect(vhost) as connection:
            channel = _open_confirming(connection)
            for case in fillable:
                self._fill(channel, case)
            for case in vhost.cases:
                self._publish_routes(connection, case)
            time.sleep(4 * SHORT_TTL / 1000)
            for case in fillable:
                self._reject_all(channel, case)
        for case in vhost.cases:
            refused = self._api.try_rights(case.name, PASSWORD, vhost.name, case.rights)
            self.behaviours[case.name].refused_rights = refused

    def _fill(self, channel: BlockingChannel, case: Case) -> None:
        for number in range(PUBLISHED):
            try:
                _publish(channel, Route("", case.queue), f"{case.name} fill {number}".ljust(MESSAGE_BYTES))
            except pika.exceptions.NackError:
                self.behaviours[case.name].refused.append(number)

    def _publish_routes(self, connection: pika.BlockingConnection, case: Case) -> None:
        channel = _open_confirming(connection)
        for number, route in enumerate(case.routes):
            try:
                _publish(channel, route, f"{case.name} route {number}")
            except pika.exceptions.ChannelClosedByBroker:
                self.behaviours[case.name].refused_routes.add(number)
                channel = _open_confirming(connection)
        channel.close()

    def _reject_all(self, channel: BlockingChannel, case: Case) -> None:
        """Reject each message that the queue has kept, and the last one only after requeuing it."""
        behaviour = self.behaviours[case.name]
        tags = []
        while (message := channel.basic_get(case.queue))[0]:
            method, _properties, body = message
            tags.append(method.delivery_tag)
            behaviour.kept.append(int(body.split()[2]))
        for tag in tags[:-1]:
            channel.basic_reject(tag, requeue=False)

        last_tag = tags[-1] if tags else None
        while last_tag is not None:
            behaviour.deliveries += 1
            channel.basic_reject(last_tag, requeue=behaviour.deliveries < MAX_DELIVERIES)
            method, _properties, _body = channel.basic_get(case.queue)
            last_tag = method.delivery_tag if method else None

    def _empty_sink(self, channel: BlockingChannel, sink: str) -> None:
        count = channel.queue_declare(sink, passive=True).method.message_count
        if not count:
            return
        for method, _properties, body in channel.consume(sink, inactivity_timeout=TIMEOUT):
            assert method, f"{sink} has not delivered its last {count} messages"
            case, purpose, number = body.decode().split()
            self.sinks[case, purpose, int(number)].add(sink)
            count -= 1
            if not count:
                channel.basic_ack(method.delivery_tag, multiple=True)
                break
        channel.cancel()


def _open_confirming(connection: pika.BlockingConnection) -> BlockingChannel:
    channel = connection.channel()
    channel.confirm_delivery()
    return channel


def _publish(channel: BlockingChannel, route: Route, body: str) -> None:
    channel.basic_publish(route.exchange, route.key, body.encode(), pika.BasicProperties(headers=dict(route.headers)))
