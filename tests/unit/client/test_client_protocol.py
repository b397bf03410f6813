"""The load client without a network: its protocol, messages, errors and timing."""

from __future__ import annotations

import io
import json
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pika
import pytest
from pika.adapters.utils.connection_workflow import AMQPConnectorSocketConnectError

from pytest_rmqha.client import message, sabotage, wire
from pytest_rmqha.client.amqp.connection import BACK_OFF, ConnectionTarget, back_off, format_error
from pytest_rmqha.client.amqp.consumer import Consumer, Starvation
from pytest_rmqha.client.amqp.publisher import Publisher, PublisherOptions
from pytest_rmqha.client.ledger import Ledger, StreamLedger
from pytest_rmqha.client.meter import Meter
from pytest_rmqha.client.session import InvalidRequest, Session
from tests.support.waits import WAIT_TIMEOUT

CLIENT = Path(message.__file__).parent
TARGET = ConnectionTarget("198.18.2.1", 5672, "u", "p", "/", 20)


@pytest.fixture
def planted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    monkeypatch.setattr(sabotage, "PLACE", tmp_path / "sabotage")

    def plant(name: str) -> None:
        sabotage.PLACE.write_text(name)
        sabotage.begin()

    yield plant
    sabotage.PLACE.unlink(missing_ok=True)
    sabotage.begin()


# messages


@pytest.mark.parametrize("stream", ["p", "p.ha.orders", "p:orders:eu", "p.q ü%25", "%3A:%", ""])
def test_message_carries_its_identity(stream: str) -> None:
    header = message.build_header(stream)

    assert message.parse(message.body(header, 42, 1.5, 64)) == (stream, 42, "", 1_500_000)
    assert message.parse(message.body(header, 42, 1.5, 64, b"0af3")) == (stream, 42, "0af3", 1_500_000)


def test_message_has_the_requested_size() -> None:
    assert len(message.body(message.build_header("p"), 1, 1.0, 64)) == 64
    assert message.body(message.build_header("p"), 1, 1.0, 0) == b"p:1:1000000::5bf1e521"


@pytest.mark.parametrize("body", [b"", b"hello", b"p:", b"p:1", b"p:1:2", b"p:-1:2:", b"p:x:2:", b"\xff:1:2:"])
def test_foreign_message_has_no_identity(body: bytes) -> None:
    assert message.parse(body) == message.FOREIGN


# lines


def test_invalid_request_lines_are_answered_and_skipped(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    lines = ["", "nonsense", "[1]", "3", '{"do": "hello"}', '{"id": 1, "do": "hello"}']
    monkeypatch.setattr("sys.stdin", io.StringIO("\n".join(lines) + "\n"))

    assert list(wire.requests()) == [{"id": 1, "do": "hello"}]
    answers = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [response["ok"] for response in answers] == [False] * 4


def test_event_has_a_time_and_a_source(capsys: pytest.CaptureFixture[str]) -> None:
    wire.event("connected", "p.q", again=True)
    output = json.loads(capsys.readouterr().out)

    assert output.pop("at") > 0
    assert output == {"event": "connected", "role": "p.q", "again": True}


# verbs


@pytest.mark.parametrize(
    ("verb", "fields", "message"),
    [
        ("dance", {}, "unknown verb 'dance'; expected one of hello, open, "),
        ("publish", {"stream": "p"}, "publish needs queue"),
        ("open", {}, "open needs host, user, password, vhost"),
        ("publish", {"stream": "p", "queue": "q"}, "send 'open' first"),
        ("stop", {}, "stop needs stream or role"),
        ("stop", {"stream": "p"}, "no stream 'p'; known streams: none"),
        ("stop", {"role": "c"}, "no role 'c'; known roles: none"),
        ("republish", {"stream": "p"}, "no stream 'p'; known streams: none"),
        ("release", {"role": "c"}, "no consumer 'c'; known roles: none"),
    ],
)
def test_invalid_request_is_refused_with_a_reason(verb: str, fields: dict[str, Any], message: str) -> None:
    with pytest.raises(InvalidRequest, match=message):
        Session().do(verb, fields)


def test_a_new_session_is_empty() -> None:
    session = Session()

    assert session.do("progress", {}) == {"streams": {}, "roles": {}}
    assert session.do("stop", {"role": "*"}) == {}
    assert session.do("dump", {})["dump"]["window"] == [0.0, 0.0]


def test_the_program_answers_until_its_input_ends() -> None:
    program = "import sys; from pytest_rmqha.client.__main__ import main; main()"
    lines = '{"id": 1, "do": "hello"}\n{"id": 2, "do": "dance"}\n'
    result = subprocess.run(
        [sys.executable, "-c", program], input=lines, capture_output=True, text=True, timeout=WAIT_TIMEOUT
    )
    hello, refused = map(json.loads, result.stdout.splitlines())

    assert result.returncode == 0
    assert (hello["id"], hello["ok"], hello["protocol"]) == (1, True, 1)
    assert (refused["id"], refused["ok"]) == (2, False)


def test_client_does_not_import_itself_by_its_package_name() -> None:
    assert not [path.name for path in CLIENT.glob("*.py") if "pytest_rmqha" in path.read_text(encoding="utf-8")]


# connections


def test_retry_delay_grows_to_one_second() -> None:
    assert [back_off(n) for n in range(7)] == [*BACK_OFF, 1.0, 1.0]


def test_error_without_a_message_shows_its_cause() -> None:
    refused = AMQPConnectorSocketConnectError(ConnectionRefusedError(111, "Connection refused"))
    error = pika.exceptions.AMQPConnectionError(refused)

    assert format_error(error).startswith(
        "AMQPConnectionError AMQPConnectorSocketConnectError: ConnectionRefusedError(111"
    )
    assert format_error(ValueError("x" * 500)) == ("ValueError " + "x" * 500)[:120]
    assert format_error(TimeoutError()) == "TimeoutError"


def test_changing_the_host_keeps_the_other_connection_settings() -> None:
    assert TARGET.at("198.18.2.9").peer == "198.18.2.9:5672"
    assert TARGET.at(None) == TARGET


def test_direct_broker_address_uses_the_connection_settings_of_brokers() -> None:
    vip = replace(TARGET, port=5671, tls=True, direct=(5672, False))

    assert (vip.at("198.18.2.9").peer, vip.at("198.18.2.9").tls) == ("198.18.2.9:5672", False)
    assert (vip.at(TARGET.host).port, vip.at(None).tls) == (5671, True)


def test_hosts_rotate_and_each_role_starts_with_a_different_one() -> None:
    several = replace(TARGET, host="a,b,c")
    roles = [several.at(None) for _ in range(3)]

    assert {role.next().host for role in roles} == {"a", "b", "c"}
    assert {roles[0].next().host for _ in range(3)} == {"a", "b", "c"}


# publishers and consumers, fed by hand


def make_publisher(**options: Any) -> Publisher:
    publisher = Publisher(
        Ledger().stream("p", "q"), TARGET, Meter(), PublisherOptions.from_request({"queue": "q", **options})
    )
    publisher._channel = _Channel()
    return publisher


class _Channel:
    is_open = True

    def __init__(self) -> None:
        self.sent: list[tuple[str, str, bytes, Any, bool]] = []
        self.acked: list[Any] = []

    def basic_publish(self, exchange: str, queue: str, body: bytes, properties: Any, mandatory: bool) -> None:
        self.sent.append((exchange, queue, body, properties, mandatory))

    def basic_ack(self, tag: int) -> None:
        self.acked.append(tag)


def answer(publisher: Publisher, tag: int, *, is_ack: bool = True, multiple: bool = False) -> None:
    kind = pika.spec.Basic.Ack if is_ack else pika.spec.Basic.Nack
    publisher._on_answer(pika.frame.Method(1, kind(delivery_tag=tag, multiple=multiple)))


def test_window_limits_the_unconfirmed_messages() -> None:
    publisher = make_publisher(window=3)
    publisher._publish_due()

    assert publisher.ledger.attempted == publisher.unanswered == 3
    answer(publisher, 1)
    assert (publisher.ledger.attempted, publisher.unanswered) == (4, 3)


def test_messages_are_persistent_mandatory_and_numbered() -> None:
    publisher = make_publisher(window=2)
    publisher._publish_due()
    exchange, queue, body, properties, mandatory = publisher._channel.sent[1]

    assert (exchange, queue, message.parse(body)[:3], mandatory) == ("", "q", ("p", 1, ""), True)
    assert properties.delivery_mode == 2


def test_one_confirm_may_cover_multiple_messages() -> None:
    publisher = make_publisher(window=5, limit=5)
    publisher._publish_due()
    answer(publisher, 3, multiple=True)
    answer(publisher, 5, is_ack=False)

    assert list(publisher.ledger.confirmed.ones()) == [0, 1, 2]
    assert list(publisher.ledger.nacked.ones()) == [4]
    assert list(publisher.ledger.unanswered().ones()) == [3]


def test_an_unroutable_message_counts_as_returned() -> None:
    publisher = make_publisher(limit=1)
    publisher._publish_due()
    publisher._on_return(None, None, None, publisher._channel.sent[0][2])
    answer(publisher, 1)

    assert list(publisher.ledger.returned.ones()) == [0]
    assert publisher.ledger.confirmed.count() == 0


def test_the_ack_of_a_returned_message_is_no_confirm_for_meter_latency_and_event(
    capsys: pytest.CaptureFixture[str],
) -> None:
    publisher = make_publisher(limit=3)
    publisher._first_confirm_due = True
    publisher._publish_due()
    for number in (0, 1):
        publisher._on_return(None, None, None, publisher._channel.sent[number][2])
    answer(publisher, 2, multiple=True)

    assert publisher.unanswered == 1
    dump = publisher.meter.dump()
    assert (dump["rates"]["publish"], dump["latencies"]["publish"], capsys.readouterr().out) == ([], [], "")

    answer(publisher, 3)
    dump = publisher.meter.dump()
    assert [count for _, count in dump["rates"]["publish"]] == [1]
    assert sum(count for _, steps in dump["latencies"]["publish"] for _, count in steps) == 1
    assert json.loads(capsys.readouterr().out)["event"] == "first_confirm"


def test_publisher_stalls_if_all_its_messages_are_returned(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = [100.0]
    monkeypatch.setattr("pytest_rmqha.client.meter.time.monotonic", lambda: clock[0])
    publisher = make_publisher(limit=2)
    publisher.meter.begin("p", "publish")
    publisher._publish_due()
    publisher._on_return(None, None, None, publisher._channel.sent[0][2])
    clock[0] = 103.0
    answer(publisher, 1)
    clock[0] = 104.0
    answer(publisher, 2)

    assert publisher.meter.gaps == [("p", "publish", 100.0, 104.0)]


def test_publisher_stops_at_its_limit_and_republishes_under_the_same_number() -> None:
    publisher = make_publisher(limit=2)
    publisher._publish_due()
    assert publisher.finished

    publisher.to_republish = [1]
    publisher._publish_due()
    assert publisher.ledger.attempted == 2
    assert list(publisher.ledger.republished.ones()) == [1]


def make_consumer(ledger: Ledger, **options: Any) -> Consumer:
    return Consumer("c", ledger, threading.Lock(), TARGET, Meter(), {"queue": "q", **options})


class _Method:
    delivery_tag = 7
    redelivered = False
    exchange = ""
    routing_key = "q"


class _Redelivery(_Method):
    redelivered = True


def test_a_delivery_is_in_the_ledger_before_its_ack() -> None:
    ledger, observed = Ledger(), []
    stream = ledger.stream("p", "q")
    stream.attempt()

    class Watching(_Channel):
        def basic_ack(self, tag: int, multiple: bool = False) -> None:
            observed.append((tag, multiple, stream.delivered.test(0)))

    consumer = make_consumer(ledger)
    consumer._on_message(Watching(), _Method(), None, b"p:0:1:")
    assert observed == []
    consumer._acknowledge_batch(Watching())
    consumer._acknowledge_batch(Watching())

    assert observed == [(7, True, True)]


@pytest.mark.parametrize(("options", "acked"), [({}, [(7, True)]), ({"hold": True}, []), ({"ack": False}, [])])
def test_held_and_auto_acked_deliveries_are_not_acknowledged(options: dict[str, Any], acked: list[int]) -> None:
    channel, consumer = _Subscribed(), make_consumer(Ledger(), **options)
    consumer._on_message(channel, _Method(), None, b"a stranger")
    consumer._acknowledge_batch(channel)

    assert channel.acked == acked


class _Connection:
    """Runs one of the given steps at each poll. The last step stops the consumer."""

    def __init__(self, channel: Any, *steps: Callable[[], object]) -> None:
        self.channel_, self.steps = channel, list(steps)

    def channel(self) -> Any:
        return self.channel_

    def process_data_events(self, time_limit: float) -> None:
        self.steps.pop(0)()


class _Subscribed(_Channel):
    """A subscribed channel, which stops answering once ``is_dead`` is set."""

    is_dead = False

    def basic_qos(self, prefetch_count: int) -> None:
        if self.is_dead:
            raise ConnectionResetError

    def add_on_cancel_callback(self, _call: Any) -> None: ...

    def basic_consume(self, _queue: str, _call: Any, **_how: Any) -> None: ...

    def basic_ack(self, tag: int, multiple: bool = False) -> None:
        self.acked.append((tag, multiple) if multiple else tag)

    def close(self) -> None: ...


def make_holding_consumer(count: int = 2) -> tuple[Consumer, StreamLedger, Callable[[int], None]]:
    """Return a consumer that withholds acks, its stream, and a function that delivers a message."""
    ledger = Ledger("now")
    stream = ledger.stream("p", "q")
    for number in range(count):
        stream.attempt()
        stream.confirm(number)
    consumer = make_consumer(ledger, hold=True)
    return (
        consumer,
        stream,
        lambda number: consumer._on_message(_Subscribed(), _Method(), None, b"p:%d:1:now:" % number),
    )


def make_failing_step(error: Exception) -> Callable[[], None]:
    def step() -> None:
        raise error

    return step


def test_messages_held_by_a_dead_session_are_owed_until_redelivered() -> None:
    consumer, stream, get = make_holding_consumer()
    consumer._serve(
        _Connection(_Subscribed(), lambda: get(0), lambda: get(1), make_failing_step(ConnectionResetError()))
    )
    assert list(stream.owed.ones()) == list(stream.missing().ones()) == [0, 1]

    get(1)
    assert list(stream.missing().ones()) == [0]


def test_message_redelivered_before_the_session_died_is_not_owed() -> None:
    consumer, stream, get = make_holding_consumer()
    other = Consumer("other", consumer.ledger, consumer.lock, TARGET, Meter(), {"queue": "q"})
    redeliveries = [
        lambda: other._on_message(_Subscribed(), _Redelivery(), None, b"p:0:1:now:"),
        make_failing_step(ConnectionResetError()),
    ]
    consumer._serve(_Connection(_Subscribed(), lambda: get(0), lambda: get(1), *redeliveries))

    assert list(stream.missing().ones()) == [1]


@pytest.mark.parametrize(("ending", "owed"), [("stop", [0, 1]), ("end", [0])])
def test_session_owes_messages_if_cancelled_or_stopped_but_not_at_load_end(ending: str, owed: list[int]) -> None:
    consumer, stream, get = make_holding_consumer()
    steps = [lambda: get(0), lambda: consumer._on_cancel(None), lambda: get(1), getattr(consumer, ending)]
    consumer._serve(_Connection(_Subscribed(), *steps))

    assert list(stream.missing().ones()) == owed


def test_release_acknowledges_up_to_the_last_held_message() -> None:
    consumer, stream, get = make_holding_consumer()
    channel = _Subscribed()
    consumer._serve(_Connection(channel, lambda: get(0), consumer.release, lambda: get(1), consumer.end))

    assert (channel.acked, consumer.hold, list(stream.missing().ones())) == ([(7, True)] * 2, False, [])


def test_release_in_a_dead_session_has_no_effect() -> None:
    consumer, stream, get = make_holding_consumer()
    channel = _Subscribed()

    def release() -> None:
        channel.is_dead = True
        assert consumer.release() == 2
        assert list(stream.missing().ones()) == [0, 1]  # at once: the question may hang for as long as heartbeats take
        consumer.end()

    consumer._serve(_Connection(channel, lambda: get(0), lambda: get(1), release))
    assert (channel.acked, list(stream.missing().ones())) == ([], [0, 1])


def test_late_copy_of_a_delivered_message_is_held_and_not_owed() -> None:
    consumer, stream, get = make_holding_consumer()
    consumer.ledger.arrive("p", 0, True, b"", "other", "now")
    consumer._serve(
        _Connection(_Subscribed(), lambda: get(0), lambda: get(1), make_failing_step(ConnectionResetError()))
    )

    assert list(stream.missing().ones()) == [1]


def test_consumer_released_between_sessions_holds_nothing_in_the_next() -> None:
    consumer, _, get = make_holding_consumer()
    assert consumer.release() == 0
    consumer._serve(_Connection(_Subscribed(), lambda: get(0), consumer.end))

    assert (consumer.hold, consumer.held) == (False, 0)


# planted defects


def arrivals(count: int) -> list[tuple[bytes, bool]]:
    return [arrival for n in range(count) for arrival in sabotage.arrivals(b"p:%d:0:" % n, False)]


def test_no_defect_is_planted_by_default() -> None:
    assert arrivals(400) == [(b"p:%d:0:" % n, False) for n in range(400)]


@pytest.mark.parametrize(
    ("defect", "change"),
    [("lose-one", -1), ("invent-one", +1), ("duplicate-unflagged", +1), ("reorder-one", 0), ("deaf-ledger", -400)],
)
def test_each_planted_defect_takes_effect_and_is_reported_once(
    planted: Any, capsys: pytest.CaptureFixture[str], defect: str, change: int
) -> None:
    planted(defect)
    if defect != "deaf-ledger":
        arrivals(sabotage.AT - 1)
        assert read_reported_defects(capsys) == [], "not before it does anything"
        planted(defect)
    received = arrivals(400)

    assert len(received) == 400 + change
    assert received != [(b"p:%d:0:" % n, False) for n in range(400)]
    assert read_reported_defects(capsys) == [defect]


def read_reported_defects(capsys: pytest.CaptureFixture[str]) -> list[str]:
    """Return the defects that the client has reported since the last call."""
    events = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    return [event["defect"] for event in events if event["event"] == sabotage.STRUCK]


def test_planted_idle_publisher_is_reported(planted: Any, capsys: pytest.CaptureFixture[str]) -> None:
    planted("never-publish")
    publisher = make_publisher(window=3)
    publisher._publish_due()

    assert publisher.ledger.attempted == 0
    assert read_reported_defects(capsys) == ["never-publish"]


def test_planted_consumer_stall_is_reported(planted: Any, capsys: pytest.CaptureFixture[str]) -> None:
    planted("stall-consumer")
    consumer = make_consumer(Ledger())
    for _ in range(51):
        consumer._on_message(_Subscribed(), _Method(), None, b"a stranger")
    assert read_reported_defects(capsys) == []
    consumer._on_message(_Subscribed(), _Method(), None, b"a stranger")

    assert consumer.arrived == 51
    assert read_reported_defects(capsys) == ["stall-consumer"]


def test_planted_client_exit_is_reported_beforehand(
    planted: Any, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    died: list[tuple[int, list[str]]] = []
    monkeypatch.setattr("os._exit", lambda code: died.append((code, read_reported_defects(capsys))))
    planted("die-mid-scenario")
    sabotage.after_confirms(sabotage.AT - 1)
    assert died == []
    sabotage.after_confirms(sabotage.AT)

    assert died == [(3, ["die-mid-scenario"])]


def test_unknown_defect_is_not_planted(planted: Any) -> None:
    planted("make-coffee")

    assert len(arrivals(400)) == 400


def test_defect_ends_when_its_file_is_removed(planted: Any) -> None:
    planted("deaf-ledger")
    sabotage.PLACE.unlink()
    sabotage.begin()

    assert len(arrivals(5)) == 5


def test_publisher_reconnects_after_eight_seconds_of_rejections(monkeypatch: pytest.MonkeyPatch) -> None:
    at = [100.0]
    monkeypatch.setattr("pytest_rmqha.client.amqp.publisher.time.monotonic", lambda: at[0])
    publisher = make_publisher(window=2, limit=4)
    publisher._publish_due()
    answer(publisher, 2, is_ack=False, multiple=True)

    at[0] += 7
    publisher._publish_due()
    assert not publisher._is_confirm_overdue()
    answer(publisher, 3, is_ack=False)
    at[0] += 1.5
    assert publisher._is_confirm_overdue(), "every answer was a refusal since then"

    answer(publisher, 4)
    assert not publisher._is_confirm_overdue(), "a confirm ends it"


@pytest.mark.parametrize(("options", "patience"), [({}, 8.0), ({"patience": None}, 8.0), ({"patience": 12.0}, 12.0)])
def test_confirm_timeout_is_configurable(
    monkeypatch: pytest.MonkeyPatch, options: dict[str, Any], patience: float
) -> None:
    at = [100.0]
    monkeypatch.setattr("pytest_rmqha.client.amqp.publisher.time.monotonic", lambda: at[0])
    publisher = make_publisher(window=2, limit=2, **options)
    publisher._publish_due()

    at[0] += patience - 0.1
    assert not publisher._is_confirm_overdue()
    at[0] += 0.2
    assert publisher._is_confirm_overdue()


def test_consumer_leaves_a_queue_that_confirms_but_does_not_deliver() -> None:
    starvation = Starvation()
    assert not any(starvation.lasts(confirmed, 500, confirmed / 10) for confirmed in range(150))
    assert starvation.lasts(200, 500, 18)
    assert not starvation.lasts(210, 501, 19), "one delivery ends it"


@pytest.mark.parametrize(
    "counts",
    [
        pytest.param([(n // 100, n // 100) for n in range(3000)], id="one message every ten seconds"),
        pytest.param([(140, 100)] * 600, id="forty messages that are gone for good"),
        pytest.param([(n, n - 5) for n in range(5, 600)], id="a few on their way"),
    ],
)
def test_consumer_stays_if_no_message_is_due(counts: list[tuple[int, int]]) -> None:
    starvation = Starvation()
    assert not any(starvation.lasts(*now, at / 10) for at, now in enumerate(counts))
