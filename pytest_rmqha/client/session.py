"""The commands of the load client, which start, stop and query its publishers and consumers."""

from __future__ import annotations

import secrets
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from . import message, sabotage
from .connection import Client, ConnectionTarget, close_quietly, open_blocking
from .consumer import Consumer
from .crowd import Crowd
from .meter import Meter
from .publisher import Publisher
from .quiet import Idle, Prober

PROTOCOL, CLOSING = 1, 10.0
REPEATS = 0.3
REQUIRED_FIELDS = {
    "open": ("host", "user", "password", "vhost"),
    "declare": ("queues",),
    "publish": ("stream", "queue"),
    "republish": ("stream",),
    "consume": ("role", "queue"),
    "release": ("role",),
    "idle": ("role",),
    "probe": ("role",),
    "crowd": ("role", "count"),
    "census": ("role",),
    "get": ("queue",),
}
Response = dict[str, Any]


class InvalidRequest(Exception):
    """The request is invalid. The message is returned to the caller."""


class Session:
    """Runs one workload at a time. ``reset`` ends it and starts an empty one."""

    def __init__(self) -> None:
        self.target: ConnectionTarget | None = None
        self._loads: list[str] = []
        self._begin()

    def _begin(self) -> None:
        sabotage.begin()
        load = secrets.token_hex(4)
        self.ledger, self.meter, self.lock = sabotage.create_ledger(load, self._loads), Meter(), threading.Lock()
        self._loads.append(load)
        self.publishers: dict[str, Publisher] = {}
        self.roles: dict[str, Client] = {}

    def do(self, verb: str, request: dict[str, Any]) -> Response:
        verbs: dict[str, Callable[[dict[str, Any]], Response | None]] = {
            "hello": lambda _r: {"protocol": PROTOCOL, "monotonic": time.monotonic()},
            "open": self._open,
            "declare": self._declare,
            "publish": self._publish,
            "republish": self._republish,
            "consume": self._consume,
            "release": self._release,
            "idle": self._idle,
            "probe": self._probe,
            "crowd": self._crowd,
            "census": self._census,
            "sizes": self._sizes,
            "stop": self._stop,
            "progress": lambda _r: self._progress(),
            "drain": self._drain,
            "get": self._get,
            "dump": lambda _r: {"dump": {**self.ledger.dump(), **self.meter.dump()}},
            "reset": lambda _r: self._reset(),
        }
        if verb not in verbs:
            raise InvalidRequest(f"unknown verb {verb!r}; expected one of {', '.join(verbs)}, bye")
        missing = [name for name in REQUIRED_FIELDS.get(verb, ()) if name not in request]
        if missing:
            raise InvalidRequest(f"{verb} needs {', '.join(missing)}")
        return verbs[verb](request) or {}

    def _at(self, request: dict[str, Any]) -> ConnectionTarget:
        if self.target is None:
            raise InvalidRequest("no endpoint is set; send 'open' first")
        return replace(self.target.at(request.get("host")), vhost=request.get("vhost", self.target.vhost))

    def _open(self, r: dict[str, Any]) -> None:
        port, heartbeat = int(r.get("port", 5672)), int(r.get("heartbeat", 20))
        direct = (int(r["direct"][0]), bool(r["direct"][1])) if r.get("direct") else None
        self.target = ConnectionTarget(
            r["host"], port, r["user"], r["password"], r["vhost"], heartbeat, bool(r.get("tls")), direct
        )

    def _declare(self, r: dict[str, Any]) -> None:
        connection = open_blocking(self._at(r), "declarer", self.meter)
        try:
            channel = connection.channel()
            for queue in r["queues"]:
                channel.queue_declare(
                    queue["name"],
                    durable=queue.get("durable", True),
                    arguments=queue.get("arguments") or None,
                    passive=queue.get("passive", False),
                )
        finally:
            close_quietly(connection)

    def _publish(self, r: dict[str, Any]) -> None:
        name = str(r["stream"])
        old = self.publishers.get(name)
        if old is not None and old.is_alive():
            raise InvalidRequest(f"stream {name} already has a publisher")
        self._start_publisher(Publisher(self.ledger.stream(name, str(r["queue"])), self._at(r), self.meter, r))

    def _start_publisher(self, publisher: Publisher) -> None:
        self.publishers[publisher.name] = publisher
        publisher.start()

    def _republish(self, r: dict[str, Any]) -> Response:
        """Publish the unanswered messages of a stream again through ``host``, and wait for the answers."""
        name = str(r["stream"])
        self._end([self._publisher(name)], [], 5)
        ledger = self.ledger.streams[name]
        unknown = list(ledger.unanswered().ones())
        options = {"queue": ledger.queue, "again": unknown, "limit": 1, "window": 500}
        publisher = Publisher(ledger, self._at(r), self.meter, options)
        publisher.limit = 0
        self._start_publisher(publisher)
        publisher.join(timeout=float(r.get("within", 20)))
        return {"republished": len(unknown), "unanswered": ledger.unanswered().count()}

    def _consume(self, r: dict[str, Any]) -> None:
        self._start(Consumer(str(r["role"]), self.ledger, self.lock, self._at(r), self.meter, r))

    def _release(self, r: dict[str, Any]) -> Response:
        consumer = self.roles.get(str(r["role"]))
        if not isinstance(consumer, Consumer):
            raise InvalidRequest(f"no consumer {r['role']!r}; known roles: {', '.join(self.roles) or 'none'}")
        return {"released": consumer.release()}

    def _idle(self, r: dict[str, Any]) -> None:
        self._start(Idle(str(r["role"]), self._at(r), self.meter))

    def _probe(self, r: dict[str, Any]) -> None:
        every, timeout = float(r.get("every", 0.5)), float(r.get("timeout", 5))
        self._start(Prober(str(r["role"]), self._at(r), self.meter, every, timeout))

    def _crowd(self, r: dict[str, Any]) -> None:
        self._start(Crowd(str(r["role"]), self._at(r), int(r["count"])))

    def _census(self, r: dict[str, Any]) -> Response:
        crowd = self.roles.get(str(r["role"]))
        if not isinstance(crowd, Crowd):
            raise InvalidRequest(f"no crowd {r['role']!r}; known roles: {', '.join(self.roles) or 'none'}")
        return {"names": list(crowd.names.copy().values()), "last_error": crowd.error}

    def _sizes(self, _r: dict[str, Any]) -> Response:
        """Return the smallest size among each consumer's latest message, in bytes."""
        return {"smallest": min((c.last_size for c in self.roles.values() if isinstance(c, Consumer)), default=0)}

    def _start(self, role: Client) -> None:
        old = self.roles.get(role.name)
        if old is not None and old.is_alive():
            raise InvalidRequest(f"role {role.name} is already running")
        self.roles[role.name] = role
        role.start()

    def _stop(self, r: dict[str, Any]) -> Response:
        """Stop a ``stream``, waiting ``within`` seconds for outstanding answers, or a ``role``. ``*`` selects all."""
        if "stream" in r:
            streams = list(self.publishers) if r["stream"] == "*" else [str(r["stream"])]
            return {"answered": self._end([self._publisher(n) for n in streams], [], float(r.get("within", 10)))}
        if "role" not in r:
            raise InvalidRequest("stop needs stream or role")
        names = list(self.roles) if r["role"] == "*" else [str(r["role"])]
        for name in names:
            if name not in self.roles:
                raise InvalidRequest(f"no role {name!r}; known roles: {', '.join(self.roles) or 'none'}")
        is_over = r["role"] == "*"
        publishers = list(self.publishers.values()) if is_over else []
        self._end(publishers, [self.roles[name] for name in names], 1, is_over)
        return {}

    @staticmethod
    def _end(publishers: Sequence[Publisher], roles: Sequence[Client], within: float, is_over: bool = False) -> bool:
        """Stop all clients together, so that a frozen broker delays this only once. Return False if answers are missing.

        With ``is_over``, the workload has ended and the messages that consumers hold are not counted as owed.
        """
        threads = [*publishers, *roles]
        for thread in threads:
            if is_over and isinstance(thread, Consumer):
                thread.end()
            else:
                thread.stop()
        until = time.monotonic() + within
        answered = [publisher.settle(until - time.monotonic()) for publisher in publishers]
        until = time.monotonic() + CLOSING
        for thread in threads:
            thread.join(timeout=max(0.0, until - time.monotonic()))
        return all(answered)

    def _publisher(self, name: str) -> Publisher:
        if name not in self.publishers:
            raise InvalidRequest(f"no stream {name!r}; known streams: {', '.join(self.publishers) or 'none'}")
        return self.publishers[name]

    def _progress(self) -> Response:
        streams = {
            name: {**s.counts, "attempted": s.attempted, **_publisher_status(self.publishers.get(name))}
            for name, s in list(self.ledger.streams.items())
        }
        roles = {
            name: {"alive": r.is_alive(), "connected": getattr(r, "connected", None), "held": getattr(r, "held", 0)}
            for name, r in list(self.roles.items())
        }
        return {"streams": streams, "roles": roles}

    def _drain(self, r: dict[str, Any]) -> Response:
        """Let the consumers run until nothing has arrived for ``quiet`` seconds, or ``for`` seconds have passed.

        Once no consumed queue is missing a message, only duplicates can still arrive, and they are given ``REPEATS`` seconds.
        """
        until, quiet = time.monotonic() + float(r.get("for", 15)), float(r.get("quiet", 1.0))
        began = time.monotonic()
        while time.monotonic() < until:
            arrivals = [c.last_arrival for c in self.roles.values() if isinstance(c, Consumer)]
            silent = time.monotonic() - max(began, *arrivals) if arrivals else quiet
            if silent >= quiet or (silent >= REPEATS and not self._consumed() & self._missing().keys()):
                break
            time.sleep(0.05)
        missing = self._missing()
        if not self._consumed() & missing.keys():
            self.meter.settle("deliver")
        alive = {c.queue for c in self.roles.values() if isinstance(c, Consumer) and c.is_alive()}
        return {"missing": sum(missing.values()), "queues": sorted(alive & missing.keys())}

    def _consumed(self) -> set[str]:
        """Return the queues that were given a consumer. Dead consumers are included, because what they missed is a stall."""
        return {c.queue for c in self.roles.values() if isinstance(c, Consumer)}

    def _missing(self) -> dict[str, int]:
        """Return the number of confirmed but undelivered messages per queue."""
        with self.lock:
            found: Counter[str] = Counter()
            for stream in self.ledger.streams.values():
                found[stream.queue] += stream.missing().count()
        return dict(+found)

    def _get(self, r: dict[str, Any]) -> Response:
        """Fetch, record as late and acknowledge messages until the queue is empty or ``limit`` or ``within`` is reached."""
        connection = open_blocking(self._at(r), "getter", self.meter)
        until = time.monotonic() + float(r.get("within", 60))
        found, is_empty = 0, False
        try:
            channel = connection.channel()
            method: Any  # pika types every field of a method as optional
            body: Any
            for _ in range(int(r.get("limit", 10_000))):
                method, _, body = channel.basic_get(r["queue"])
                is_empty = method is None
                if is_empty or time.monotonic() > until:
                    break
                found += 1
                stream, number, load, _ = message.parse(body)
                with self.lock:
                    self.ledger.swept(stream, number, body, load)
                channel.basic_ack(method.delivery_tag)
        finally:
            close_quietly(connection)
        return {"found": found, "is_empty": is_empty}

    def _reset(self) -> None:
        self._end(list(self.publishers.values()), list(self.roles.values()), 0.5, True)
        self._begin()


def _publisher_status(publisher: Publisher | None) -> dict[str, Any]:
    if publisher is None:
        return {"connected": False, "alive": False, "waiting": 0}
    return {"connected": publisher.connected, "alive": publisher.is_alive(), "waiting": publisher.unanswered}
