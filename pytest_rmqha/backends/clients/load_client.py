"""Connects to the load client: requests, responses and the events that it reports.

The client's times are converted to the run's clock here, and nowhere else.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import socket
import threading
import weakref
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeout
from dataclasses import dataclass, field
from typing import Any, NoReturn, Protocol

from pytest_rmqha.backends.clients.debug_log import log_request
from pytest_rmqha.backends.clients.frames import STDOUT, FramedSocket, receive_frame
from pytest_rmqha.base.clock import RemoteClock, now
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.client.events import ClientEventKind
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.workload.load import PREFIX

STOP_TIME = 10.0  # seconds for the client to close its connections
RESPONSE_TIME = 2.0  # seconds for a response to arrive
RESERVED = {"stop": STOP_TIME + RESPONSE_TIME, "republish": RESPONSE_TIME, "get": STOP_TIME + RESPONSE_TIME}
"""The verbs that block, each with the seconds that the client needs after it has given up waiting."""

SERVICE = "rmqha-client"
CLOCK_READINGS = 5  # of the client's clocks in a row; the quickest exchange decides the accuracy
KEPT_STDERR_FRAMES = 200


class ClientPlace(Protocol):
    """Where the client runs. ``attach`` returns the socket of its standard streams."""

    clock: RemoteClock

    def attach(self, service: str) -> FramedSocket: ...


@dataclass
class LoadClient:
    """The load client of a run. ``wire`` is None while it is detached.

    ``on_load`` is called in the reader thread with the monotonic time and the confirmed and delivered totals.
    """

    engine: ClientPlace
    timeline: Timeline
    on_load: Callable[[float, int, int], None] = lambda _at, _confirmed, _delivered: None
    wire: Wire | None = field(default=None, init=False)

    def attach(self) -> None:
        """Attach to the running container. Raise ToolFailed if the client does not respond within 20 s."""
        self.wire = Wire(self.engine.attach(SERVICE), self._dispatch, self.engine.clock)
        self.wire.ask("hello", within=20)
        self.engine.clock.synchronise = self._read_clocks
        self._read_clocks()
        offset = self.engine.clock.monotonic.seconds
        if offset:
            self.timeline.add(EventKind.NOTE, "clock", f"the engine's clock differs by {offset:+.3f} s", offset=offset)

    def _read_clocks(self) -> None:
        with contextlib.suppress(ToolFailed):  # the next request reports a client that is gone
            for _ in range(CLOCK_READINGS):
                if self.wire is not None:
                    self.wire.ask("hello", within=RESPONSE_TIME)

    def end(self) -> None:
        """Close the stream, which ends the client's process whether or not it responds."""
        if self.wire is not None:
            with contextlib.suppress(HarnessError, OSError):
                self.wire.ask("bye", within=3)
            self.wire.close()
            self.wire = None

    def _dispatch(self, event: Mapping[str, Any]) -> None:
        if event["event"] == ClientEventKind.LOAD:
            self.on_load(float(event["at"]), int(event["confirmed"]), int(event["delivered"]))
            return
        is_background_load = PREFIX in str(event.get("role"))
        if is_background_load:  # experiments read the timeline as a record of their own clients
            return
        details = {key: value for key, value in event.items() if key not in ("event", "at", "role")}
        role = str(event.get("role", "client"))
        self.timeline.add(EventKind.CLIENT, role, str(event["event"]), at=event.get("at"), **details)


class Wire:
    """The JSON-lines protocol over the client's standard streams. ``on_event`` is called in the reader thread.

    Request ids are unique within the process, so a late response never matches another request, even on another wire.
    Each response carries a reading for ``clock``.
    """

    _ids = itertools.count(1)

    def __init__(
        self, connection: FramedSocket, on_event: Callable[[Mapping[str, Any]], None], clock: RemoteClock | None = None
    ) -> None:
        self._close_stream = weakref.finalize(self, connection.close)
        self._clock = clock or RemoteClock()
        self._socket = connection
        self._socket.settimeout(None)
        self._on_event = on_event
        self._waiting: dict[int, Future[Mapping[str, Any]]] = {}
        self._lock = threading.Lock()
        self.closed: str | None = None  # why the stream ended, once it has
        self.stderr: list[str] = []
        self._reader = threading.Thread(target=self._read, name="rmqha-client-wire", daemon=True)
        self._reader.start()

    def ask(self, verb: str, within: float = 30, **arguments: Any) -> Mapping[str, Any]:
        """Send one request. Raise ToolFailed if it fails or has no response after ``within`` seconds.

        The client handles requests in turn, so blocking verbs (``RESERVED``) receive a time limit: an abandoned request
        would otherwise delay the next one.
        """
        __tracebackhide__ = True  # arguments may hold a password; pytest would print them
        log_request(verb, "the load client")
        request_id = next(self._ids)
        sent_at = now()
        if verb in RESERVED:
            arguments["within"] = max(1.0, within - RESERVED[verb])
            within = arguments["within"] + RESERVED[verb]  # the client may use all of a short limit before it answers

        future = self._send(request_id, verb, arguments)
        try:
            response = future.result(timeout=within)
        except FutureTimeout:
            raise ToolFailed(f"the load client did not answer {verb!r} within {within:.0f} s") from None
        finally:
            with self._lock:
                self._waiting.pop(request_id, None)

        if "clocks" in response:
            with self._lock:
                self._clock.add(sent_at, response["clocks"], now())
            if "dump" in response:
                response = {**response, "dump": convert_times(response["dump"], self._clock.to_local)}
        if not response.get("ok"):
            raise ToolFailed(f"the load client refused {verb!r}: {response.get('error')}")
        return response

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        with contextlib.suppress(OSError):
            self._close_stream()

    def _send(self, request_id: int, verb: str, arguments: Mapping[str, Any]) -> Future[Mapping[str, Any]]:
        """Write a request, and return the future in which the reader thread puts the response."""
        __tracebackhide__ = True
        future: Future[Mapping[str, Any]] = Future()
        with self._lock:
            if self.closed:
                raise ToolFailed(f"the load client is gone ({self.closed}); the request was {verb!r}")
            self._waiting[request_id] = future
            line = json.dumps({"id": request_id, "do": verb, **arguments}).encode() + b"\n"
            try:
                self._socket.sendall(line)
            except OSError as error:
                del self._waiting[request_id]
                raise ToolFailed(f"the load client is gone ({error}); the request was {verb!r}") from error
        return future

    def _read(self) -> None:
        """Dispatch messages until the stream ends, then fail the requests that are still waiting."""
        try:
            self._dispatch_forever()
        except (EOFError, OSError):
            reason = "its stream ended"
        except ValueError as error:
            reason = f"it sent something that is not a JSON line: {error}"
        except Exception as error:  # pending requests must fail immediately, whatever ended this thread
            reason = f"its message could not be processed: {format_error(error)}"

        with self._lock:
            self.closed = reason
            for future in self._waiting.values():
                if not future.done():
                    future.set_exception(ToolFailed(f"the load client is gone: {reason}"))

    def _dispatch_forever(self) -> NoReturn:
        incomplete_line = b""
        while True:
            stream_number, payload = receive_frame(self._socket)
            if stream_number != STDOUT:
                self.stderr.append(payload.decode(errors="replace"))
                del self.stderr[:-KEPT_STDERR_FRAMES]
                continue
            *lines, incomplete_line = (incomplete_line + payload).split(b"\n")
            for line in lines:
                if line.strip():
                    self._dispatch(json.loads(line))

    def _dispatch(self, message: Mapping[str, Any]) -> None:
        if "event" in message:
            event = {**message}
            if "at" in event:
                # After a jump of the client's clock that no response has revealed yet, the time may lie in the future.
                event["at"] = min(self._clock.to_local(event["at"]), now())
            self._on_event(event)
            return
        with self._lock:
            future = self._waiting.get(int(message["id"]))
        if future is not None and not future.done():
            future.set_result(message)


def convert_times(dump: Mapping[str, Any], convert: Callable[[float], float]) -> dict[str, Any]:
    """Return a dump with each of its times converted. The window of a workload that never began stays 0."""
    converted = dict(dump)
    for key in ("gaps", "activity"):
        converted[key] = [[role, kind, convert(start), convert(end)] for role, kind, start, end in dump[key]]
    for key in ("rates", "latencies"):
        converted[key] = {}
        for kind, samples in dump[key].items():
            converted[key][kind] = [[convert(at), value] for at, value in samples]
    converted["connects"] = [{**attempt, "at": convert(attempt["at"])} for attempt in dump["connects"]]
    converted["redeliveries"] = []
    for published, redelivered, count, delivered in dump.get("redeliveries", ()):
        previous_delivery = convert(delivered) if delivered else 0
        converted["redeliveries"].append([convert(published), convert(redelivered), count, previous_delivery])
    converted["streams"] = [_convert_stream(stream, convert) for stream in dump.get("streams", ())]
    converted["session_ends"] = [convert(at) for at in dump.get("session_ends", ())]
    for key in ("hangs", "lags", "lost_connections"):
        if key in dump:
            converted[key] = [_convert_fields(entry, convert) for entry in dump[key]]
    converted["window"] = [convert(at) if at else at for at in dump["window"]]
    return converted


def _convert_fields(entry: Mapping[str, Any], convert: Callable[[float], float]) -> dict[str, Any]:
    """Return an entry with its times converted. A time of 0 means "never"."""
    time_fields = ("opened", "start", "end", "unserved_until", "answered_at")
    return {key: convert(value) if key in time_fields and value else value for key, value in entry.items()}


def _convert_stream(stream: Mapping[str, Any], convert: Callable[[float], float]) -> dict[str, Any]:
    late_originals = [[convert(second), count] for second, count in stream.get("late_originals", ())]
    return {**stream, "late_originals": late_originals}
