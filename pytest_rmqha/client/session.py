"""The commands of the load client, which start, stop and query its publishers and consumers."""

from __future__ import annotations

import secrets
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from . import message, sabotage
from .amqp.connection import LONGEST, Client, ConnectionTarget, close_quietly, open_blocking
from .amqp.consumer import Consumer
from .amqp.crowd import Crowd
from .amqp.ordinary import OrdinaryPair
from .amqp.publisher import Publisher, PublisherOptions
from .amqp.quiet import Idle, Prober
from .meter import Meter

PROTOCOL = 1  # the version that ``hello`` reports
JOIN_TIMEOUT = 10.0  # seconds for the threads of stopped clients to end
JOIN_INTERVAL = 0.1  # seconds
DUPLICATE_WAIT = 0.3  # seconds
DRAIN_POLL_INTERVAL = 0.05  # seconds
REPUBLISH_WINDOW = 500  # messages that may await their confirms at once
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
    "ordinary": ("queue", "publishing", "delivery"),
    "ordinary_direct": ("host",),
}

Request = dict[str, Any]
Response = dict[str, Any]


class InvalidRequest(Exception):
    """The request is invalid. The message is returned to the caller."""


class Session:
    """Runs one workload at a time. ``reset`` ends it and starts an empty one.

    Requests name a publisher by its ``stream``, which is its numbered sequence of messages and not a RabbitMQ stream.
    They name any other client by its ``role``. The ``ledger`` records the fate of each message, and the ``meter`` the
    timing.
    """

    def __init__(self) -> None:
        self.target: ConnectionTarget | None = None
        self._begin_workload()

    def _begin_workload(self) -> None:
        sabotage.begin()
        token = secrets.token_hex(4)
        self.ledger = sabotage.create_ledger(token)
        self.meter = Meter()
        self.lock = threading.Lock()  # guards the deliveries in the ledger
        self.publishers: dict[str, Publisher] = {}
        self.roles: dict[str, Client] = {}  # all other clients
        self.ordinary: OrdinaryPair | None = None

    def do(self, verb: str, request: Request) -> Response:
        """Carry out one request, and return the fields of its answer."""
        verbs: dict[str, Callable[[Request], Response | None]] = {
            "hello": lambda _request: {"protocol": PROTOCOL, "monotonic": time.monotonic()},
            "open": self._open,
            "declare": self._declare,
            "publish": self._publish,
            "republish": self._republish,
            "consume": self._consume,
            "release": self._release,
            "idle": self._start_idle,
            "probe": self._start_prober,
            "crowd": self._start_crowd,
            "census": self._describe_crowd,
            "ordinary": self._start_ordinary_clients,
            "ordinary_direct": self._start_direct_publisher,
            "ordinary_status": self._describe_ordinary_clients,
            "ordinary_rescue": lambda _request: self._get_ordinary_clients().consumer.rescue(),
            "ordinary_end": self._end_ordinary_clients,
            "sizes": self._report_sizes,
            "stop": self._stop,
            "progress": lambda _request: self._report_progress(),
            "unacknowledged": self._count_unacknowledged,
            "drain": self._drain,
            "get": self._get,
            "dump": lambda _request: {"dump": {**self.ledger.dump(), **self.meter.dump()}},
            "reset": lambda _request: self._reset(),
        }
        if verb not in verbs:
            raise InvalidRequest(f"unknown verb {verb!r}; expected one of {', '.join(verbs)}, bye")
        missing = [name for name in REQUIRED_FIELDS.get(verb, ()) if name not in request]
        if missing:
            raise InvalidRequest(f"{verb} needs {', '.join(missing)}")
        return verbs[verb](request) or {}

    def _choose_target(self, request: Request) -> ConnectionTarget:
        """Return the endpoint from ``open``, with the request's own ``host`` and ``vhost`` if it has them."""
        if self.target is None:
            raise InvalidRequest("no endpoint is set; send 'open' first")
        return replace(self.target.at(request.get("host")), vhost=request.get("vhost", self.target.vhost))

    def _open(self, request: Request) -> None:
        """Set the endpoint and the credentials for all later connections."""
        direct = None
        if request.get("direct"):
            port, tls = request["direct"]
            direct = (int(port), bool(tls))
        self.target = ConnectionTarget(
            host=request["host"],
            port=int(request.get("port", 5672)),
            user=request["user"],
            password=request["password"],
            vhost=request["vhost"],
            heartbeat=int(request.get("heartbeat", 20)),
            tls=bool(request.get("tls")),
            direct=direct,
            lifetime=float(request.get("lifetime", LONGEST)),
        )

    def _declare(self, request: Request) -> None:
        connection = open_blocking(self._choose_target(request), "declarer", self.meter)
        try:
            channel = connection.channel()
            for queue in request["queues"]:
                channel.queue_declare(
                    queue["name"],
                    durable=queue.get("durable", True),
                    arguments=queue.get("arguments") or None,
                    passive=queue.get("passive", False),
                )
        finally:
            close_quietly(connection)

    def _publish(self, request: Request) -> None:
        name = str(request["stream"])
        previous = self.publishers.get(name)
        if previous is not None and previous.is_alive():
            raise InvalidRequest(f"stream {name} already has a publisher")
        ledger = self.ledger.stream(name, str(request["queue"]))
        target = self._choose_target(request)
        meter = self.meter if request.get("timed", True) else Meter()  # the second is never read
        self._start_publisher(Publisher(ledger, target, meter, PublisherOptions.from_request(request)))

    def _start_publisher(self, publisher: Publisher) -> None:
        self.publishers[publisher.name] = publisher
        publisher.start()

    def _republish(self, request: Request) -> Response:
        """Publish the unanswered messages of a stream again through ``host``, and wait for the answers."""
        name = str(request["stream"])
        self._stop_clients([self._get_publisher(name)], roles=[], within=5)
        ledger = self.ledger.streams[name]
        unanswered_numbers = list(ledger.unanswered().ones())

        options = PublisherOptions(ledger.queue, republish=unanswered_numbers, limit=0, window=REPUBLISH_WINDOW)
        publisher = Publisher(ledger, self._choose_target(request), self.meter, options)
        self._start_publisher(publisher)
        publisher.join(timeout=float(request.get("within", 20)))
        return {"republished": len(unanswered_numbers), "unanswered": ledger.unanswered().count()}

    def _consume(self, request: Request) -> None:
        target = self._choose_target(request)
        self._start_role(Consumer(str(request["role"]), self.ledger, self.lock, target, self.meter, request))

    def _release(self, request: Request) -> Response:
        """Make a holding consumer acknowledge its messages."""
        consumer = self.roles.get(str(request["role"]))
        if not isinstance(consumer, Consumer):
            raise InvalidRequest(f"no consumer {request['role']!r}; known roles: {_format_names(self.roles)}")
        return {"released": consumer.release()}

    def _start_idle(self, request: Request) -> None:
        """Start a client that connects and sends only heartbeats."""
        self._start_role(Idle(str(request["role"]), self._choose_target(request), self.meter))

    def _start_prober(self, request: Request) -> None:
        every = float(request.get("every", 0.5))
        timeout = float(request.get("timeout", 5))
        self._start_role(Prober(str(request["role"]), self._choose_target(request), self.meter, every, timeout))

    def _start_crowd(self, request: Request) -> None:
        """Start ``count`` idle clients in one thread."""
        self._start_role(Crowd(str(request["role"]), self._choose_target(request), int(request["count"])))

    def _describe_crowd(self, request: Request) -> Response:
        """Return the names of a crowd's open connections, and its last error."""
        crowd = self.roles.get(str(request["role"]))
        if not isinstance(crowd, Crowd):
            raise InvalidRequest(f"no crowd {request['role']!r}; known roles: {_format_names(self.roles)}")
        names = crowd.names.copy()  # the crowd's thread keeps changing them
        return {"names": list(names.values()), "last_error": crowd.error}

    def _start_ordinary_clients(self, request: Request) -> None:
        self.ordinary = OrdinaryPair(self._choose_target(request), request)
        for client in self.ordinary.clients:
            self._start_role(client)

    def _start_direct_publisher(self, request: Request) -> None:
        self._start_role(self._get_ordinary_clients().add_direct_publisher(self._choose_target(request)))

    def _describe_ordinary_clients(self, request: Request) -> Response:
        """Return their state, and how many confirmed messages with a number ``missing_below`` have not arrived.

        With ``probe_after``, they probe after that many seconds without progress from now on.
        """
        pair = self._get_ordinary_clients()
        if "probe_after" in request:
            pair.set_probe_delay(float(request["probe_after"]))
        return pair.describe(missing_below=int(request.get("missing_below", 0)))

    def _end_ordinary_clients(self, _request: Request) -> Response:
        pair = self._get_ordinary_clients()
        self._stop_clients(publishers=[], roles=pair.clients, within=1)
        return {"dump": pair.dump()}

    def _get_ordinary_clients(self) -> OrdinaryPair:
        if self.ordinary is None:
            raise InvalidRequest("no ordinary clients have started; send 'ordinary' first")
        return self.ordinary

    def _report_sizes(self, _request: Request) -> Response:
        """Return the smallest size among each consumer's latest message, in bytes."""
        sizes = [consumer.last_size for consumer in self._list_consumers()]
        return {"smallest": min(sizes, default=0)}

    def _list_consumers(self) -> list[Consumer]:
        return [client for client in self.roles.values() if isinstance(client, Consumer)]

    def _start_role(self, role: Client) -> None:
        previous = self.roles.get(role.name)
        if previous is not None and previous.is_alive():
            raise InvalidRequest(f"role {role.name} is already running")
        self.roles[role.name] = role
        role.start()

    def _stop(self, request: Request) -> Response:
        """Stop a ``stream``, waiting ``within`` seconds for outstanding answers, or a ``role``. ``*`` selects all."""
        if "stream" in request:
            return {"answered": self._stop_streams(request)}
        if "role" not in request:
            raise InvalidRequest("stop needs stream or role")
        self._stop_role(str(request["role"]))
        return {}

    def _stop_streams(self, request: Request) -> bool:
        """Stop the selected publishers, and return whether they got all their answers."""
        name = str(request["stream"])
        publishers = list(self.publishers.values()) if name == "*" else [self._get_publisher(name)]
        return self._stop_clients(publishers, roles=[], within=float(request.get("within", 10)))

    def _stop_role(self, name: str) -> None:
        if name == "*":
            self._end_workload(within=1)
        elif name in self.roles:
            self._stop_clients(publishers=[], roles=[self.roles[name]], within=1)
        else:
            raise InvalidRequest(f"no role {name!r}; known roles: {_format_names(self.roles)}")

    def _end_workload(self, within: float) -> None:
        self._stop_clients(list(self.publishers.values()), list(self.roles.values()), within, ends_workload=True)

    @staticmethod
    def _stop_clients(
        publishers: Sequence[Publisher], roles: Sequence[Client], within: float, ends_workload: bool = False
    ) -> bool:
        """Stop the clients, and return whether the publishers got all their answers ``within`` some seconds.

        They are stopped together, so that a frozen broker delays this only once. With ``ends_workload``, the
        messages that consumers hold are not counted as owed.
        """
        threads = [*publishers, *roles]
        for thread in threads:
            if ends_workload and isinstance(thread, Consumer):
                thread.end()
            else:
                thread.stop()

        deadline = time.monotonic() + within
        answered = [publisher.settle(deadline - time.monotonic()) for publisher in publishers]

        deadline = time.monotonic() + JOIN_TIMEOUT
        for thread in threads:
            _await_end(thread, deadline)
        return all(answered)

    def _get_publisher(self, name: str) -> Publisher:
        if name not in self.publishers:
            raise InvalidRequest(f"no stream {name!r}; known streams: {_format_names(self.publishers)}")
        return self.publishers[name]

    def _report_progress(self) -> Response:
        streams = {}
        for name, stream in list(self.ledger.streams.items()):
            publisher = self.publishers.get(name)
            streams[name] = {**stream.counts, "attempted": stream.attempted, **_describe_publisher(publisher)}
        roles = {name: _describe_role(client) for name, client in list(self.roles.items())}
        for name, role in roles.items():
            role["has_failed_to_connect"] = self.meter.has_failed_to_connect.get(name, False)
        return {"streams": streams, "roles": roles}

    def _count_unacknowledged(self, _request: Request) -> Response:
        with self.lock:
            return {"streams": self.ledger.describe_unacknowledged()}

    def _drain(self, request: Request) -> Response:
        """Let the consumers finish, and report the confirmed messages that are still missing."""
        self._await_silence(quiet=float(request.get("quiet", 1.0)), within=float(request.get("for", 15)))

        missing = self._count_missing()
        if self._have_consumers_caught_up(missing):
            self.meter.settle("deliver")
        served_queues = {consumer.queue for consumer in self._list_consumers() if consumer.is_alive()}
        return {"missing": sum(missing.values()), "queues": sorted(served_queues.intersection(missing))}

    def _await_silence(self, *, quiet: float, within: float) -> None:
        """Wait until nothing has arrived for ``quiet`` seconds, or ``within`` seconds have passed.

        Once no consumed queue is missing a message, only duplicates can still arrive, and they are given
        ``DUPLICATE_WAIT`` seconds.
        """
        consumers = self._list_consumers()
        if not consumers:
            return

        began = time.monotonic()
        while time.monotonic() < began + within:
            last_arrival = max(consumer.last_arrival for consumer in consumers)
            silence = time.monotonic() - max(began, last_arrival)
            if silence >= quiet:
                return
            if silence >= DUPLICATE_WAIT and self._have_consumers_caught_up(self._count_missing()):
                return
            time.sleep(DRAIN_POLL_INTERVAL)

    def _have_consumers_caught_up(self, missing_by_queue: dict[str, int]) -> bool:
        """Return whether no consumer's queue is missing a message. Dead consumers count: what they miss is a stall."""
        return all(consumer.queue not in missing_by_queue for consumer in self._list_consumers())

    def _count_missing(self) -> dict[str, int]:
        """Return the number of confirmed but undelivered messages per queue."""
        missing: Counter[str] = Counter()
        with self.lock:
            for stream in self.ledger.streams.values():
                missing[stream.queue] += stream.missing().count()
        return {queue: count for queue, count in missing.items() if count > 0}

    def _get(self, request: Request) -> Response:
        """Fetch messages, record them as late and acknowledge them.

        This ends when the queue is empty, after ``limit`` messages, or after ``within`` seconds.
        """
        connection = open_blocking(self._choose_target(request), "getter", self.meter)
        deadline = time.monotonic() + float(request.get("within", 60))
        fetched = 0
        is_empty = False
        try:
            channel = connection.channel()
            method: Any  # pika types every field of a method as optional
            body: Any
            for _ in range(int(request.get("limit", 10_000))):
                method, _, body = channel.basic_get(request["queue"])
                is_empty = method is None
                if is_empty or time.monotonic() > deadline:
                    break
                fetched += 1
                stream, number, token, _ = message.parse(body)
                with self.lock:
                    self.ledger.record_swept(stream, number, body, token)
                channel.basic_ack(method.delivery_tag)
        finally:
            close_quietly(connection)
        return {"found": fetched, "is_empty": is_empty}

    def _reset(self) -> None:
        self._end_workload(within=0.5)
        self._begin_workload()


def _await_end(client: Client, deadline: float) -> None:
    """Wait for a stopped client. A consumer that is stuck holds no message, and ends only when its queue is back."""
    while client.is_alive() and time.monotonic() < deadline:
        if isinstance(client, Consumer) and client.is_stuck:
            return
        client.join(timeout=JOIN_INTERVAL)


def _format_names(names: Iterable[str]) -> str:
    return ", ".join(names) or "none"


def _describe_role(client: Client) -> dict[str, Any]:
    """Return the state of any client. Only some kinds keep a single connection, or hold messages."""
    return {
        "alive": client.is_alive(),
        "connected": getattr(client, "connected", None),
        "held": getattr(client, "held", 0),
    }


def _describe_publisher(publisher: Publisher | None) -> dict[str, Any]:
    if publisher is None:
        return {"connected": False, "alive": False, "waiting": 0}
    return {"connected": publisher.connected, "alive": publisher.is_alive(), "waiting": publisher.unanswered}
