"""The baseline for the load client: a plain pika publisher and consumer, run in the load client's container.

It keeps no ledger. Its argument is a JSON file with host, user, password, vhost, queue, window, seconds and consume. It
prints ``[[time, confirmed, delivered], ...]``, sampled every 0.2 s.
"""

from __future__ import annotations

import itertools
import json
import sys
import threading
import time
from pathlib import Path
from typing import Any

import pika

SAMPLE_INTERVAL = 0.2
BODY = b"x" * 64
PERSISTENT = pika.BasicProperties(delivery_mode=2)


class Consumer:
    """A consumer that counts and acknowledges messages until its connection closes."""

    def __init__(self, parameters: pika.ConnectionParameters, queue: str) -> None:
        self.queue = queue
        self.delivered = 0
        self.connection = pika.SelectConnection(
            parameters, on_open_callback=self._on_connection_open, on_close_callback=self._on_connection_closed
        )

    def _on_connection_open(self, connection: Any) -> None:
        connection.channel(on_open_callback=self._on_channel_open)

    def _on_channel_open(self, channel: Any) -> None:
        channel.basic_qos(prefetch_count=200)
        channel.basic_consume(self.queue, self._on_message)

    def _on_message(self, channel: Any, method: Any, _properties: Any, _body: bytes) -> None:
        self.delivered += 1
        channel.basic_ack(method.delivery_tag)

    def _on_connection_closed(self, connection: Any, _reason: Any) -> None:
        connection.ioloop.stop()


class Publisher:
    """A publisher that keeps ``window`` messages unconfirmed for ``length`` seconds."""

    def __init__(
        self, parameters: pika.ConnectionParameters, queue: str, window: int, length: float, consumer: Consumer | None
    ) -> None:
        self.queue = queue
        self.window = window
        self.length = length
        self.consumer = consumer
        self.confirmed = 0
        self.tag = 0
        self.waiting: dict[int, None] = {}  # the unconfirmed delivery tags, as an ordered set
        self.samples: list[tuple[float, int, int]] = []
        self.channel: Any = None
        self.until = 0.0
        self.connection = pika.SelectConnection(
            parameters, on_open_callback=self._on_connection_open, on_close_callback=self._on_connection_closed
        )

    def _on_connection_open(self, connection: Any) -> None:
        connection.channel(on_open_callback=self._on_channel_open)

    def _on_channel_open(self, channel: Any) -> None:
        self.channel = channel
        channel.confirm_delivery(self._on_confirm, callback=self._on_confirms_enabled)

    def _on_confirms_enabled(self, _frame: Any) -> None:
        self.until = time.monotonic() + self.length
        self._sample()
        self._publish()

    def _sample(self) -> None:
        now = time.monotonic()
        delivered = self.consumer.delivered if self.consumer else 0
        self.samples.append((now, self.confirmed, delivered))
        if now >= self.until:
            self.connection.close()
        else:
            self.connection.ioloop.call_later(SAMPLE_INTERVAL, self._sample)

    def _publish(self) -> None:
        while len(self.waiting) < self.window:
            self.tag += 1
            self.waiting[self.tag] = None
            self.channel.basic_publish("", self.queue, BODY, PERSISTENT, mandatory=True)

    def _on_confirm(self, frame: Any) -> None:
        method = frame.method
        if not isinstance(method, pika.spec.Basic.Ack):
            raise SystemExit(f"not confirmed: {method}")
        if method.multiple:
            for tag in list(itertools.takewhile(lambda tag: tag <= method.delivery_tag, self.waiting)):
                del self.waiting[tag]
                self.confirmed += 1
        else:
            del self.waiting[method.delivery_tag]
            self.confirmed += 1
        if time.monotonic() < self.until:
            self._publish()

    def _on_connection_closed(self, connection: Any, _reason: Any) -> None:
        connection.ioloop.stop()


def main(options: dict[str, Any]) -> None:
    parameters = pika.ConnectionParameters(
        host=options["host"],
        virtual_host=options["vhost"],
        credentials=pika.PlainCredentials(options["user"], options["password"]),
        heartbeat=20,
    )
    consumer = Consumer(parameters, options["queue"]) if options["consume"] else None
    if consumer is not None:
        threading.Thread(target=consumer.connection.ioloop.start, daemon=True).start()
    publisher = Publisher(parameters, options["queue"], int(options["window"]), float(options["seconds"]), consumer)
    publisher.connection.ioloop.start()
    print(json.dumps(publisher.samples))


if __name__ == "__main__":
    main(json.loads(Path(sys.argv[1]).read_text()))
