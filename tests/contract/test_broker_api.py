"""The contract of ``BrokerApi``, tested on a real management API and on the fake of the unit tests."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from pytest_rmqha.backends.clients.management import Management
from pytest_rmqha.backends.clients.tunnel import Tunnel
from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.startup.bring_up import ADD_ADMIN
from pytest_rmqha.base import dialling
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.files.member_files import load_member_files
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import BrokerApi
from pytest_rmqha.stack.node import list_connections
from tests.contract.small_run import SmallRun, dialling_through
from tests.support.doubles.fakes import FakeApi
from tests.support.waits import WAIT_TIMEOUT

SERVICE, NAME = "broker", "rabbit@broker"
TIMEOUT = 3.0
"""The harness's own timeout, which is enough for a broker that has just booted on a busy machine."""


@dataclass(frozen=True)
class Implementation:
    """An API that stops answering between ``freeze`` and ``thaw``. Only the real one has an ``address``."""

    api: BrokerApi
    freeze: Callable[[], None]
    thaw: Callable[[], None]
    address: str = ""

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        self.freeze()
        try:
            yield
        finally:
            self.thaw()


@pytest.fixture(scope="module")
def started_broker(small_run: SmallRun, relay: Tunnel) -> Iterator[Implementation]:
    """Start a single broker as a run does, with the reference files and the harness's cookie and administrator."""
    password = secrets.token_urlsafe(12)
    folders = [shipped.compose_folder() / "reference", shipped.compose_folder() / "1node"]
    files = [
        FileToPut(file.target, file.content, file.mode)
        for file in load_member_files(folders, SERVICE, "broker").values()
    ]
    files.append(FileToPut("/var/lib/rabbitmq/.erlang.cookie", secrets.token_hex(16).encode(), 0o400))
    files.append(FileToPut("/run/rmqha/admin", password.encode(), 0o444))
    engine = small_run.engine
    address = small_run.member(SERVICE, "broker", files=files)
    api = Management(address, ADMIN, password, timeout=TIMEOUT)
    try:
        await_match(
            lambda: engine.logs(SERVICE), lambda text: "startup complete" in text, what="a broker", within=seconds(60)
        )
        engine.must(SERVICE, "rabbitmqctl", "eval", ADD_ADMIN)
        with dialling_through(relay):
            await_match(
                lambda: api.get("whoami"), bool, what="its API", within=seconds(20), ignore=(ToolFailed,), every=0.1
            )
        yield Implementation(api, lambda: engine.pause(SERVICE), lambda: engine.unpause(SERVICE), address)
    finally:
        small_run.remove(SERVICE)


@pytest.fixture
def broker(started_broker: Implementation, relay: Tunnel) -> Iterator[Implementation]:
    with dialling_through(relay):
        yield started_broker


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.slow)])
def implementation(request: pytest.FixtureRequest) -> Iterator[Implementation]:
    """Provide each implementation, with the empty vhost ``v``."""
    if request.param == "fake":
        fake = FakeApi([NAME])
        selected = Implementation(fake, lambda: setattr(fake, "mute", True), lambda: setattr(fake, "mute", False))
    else:
        selected = request.getfixturevalue("broker")
    selected.api.put_vhost("v")
    yield selected
    selected.api.delete_vhost("v")


@pytest.fixture
def api(implementation: Implementation) -> BrokerApi:
    return implementation.api


def await_queues(api: BrokerApi, vhost: str | None, *names: str) -> None:
    """Wait until these queues are listed. The broker's lists come from a cache that lags by milliseconds."""
    await_match(
        lambda: sorted(queue["name"] for queue in api.queues(vhost)),
        lambda listed: listed == sorted(names),
        what=f"{names} in {vhost or 'all vhosts'}",
        within=seconds(5),
    )


def test_node_reports_itself_as_running(api: BrokerApi) -> None:
    assert [(node["name"], node["running"]) for node in api.nodes()] == [(NAME, True)]


def test_a_missing_queue_is_a_key_error(api: BrokerApi) -> None:
    with pytest.raises(KeyError):
        api.queue("v", "nobody")


@pytest.mark.parametrize("ask", [lambda client: client.queue("nowhere", "q"), lambda client: client.queues("nowhere")])
def test_a_missing_vhost_is_a_key_error(api: BrokerApi, ask: Callable[[BrokerApi], object]) -> None:
    with pytest.raises(KeyError):
        ask(api)


def test_missing_object_requested_by_path_is_a_key_error(api: BrokerApi) -> None:
    assert api.get("vhosts/v")["name"] == "v"
    with pytest.raises(KeyError):
        api.get("vhosts/nowhere")


def test_declared_queue_is_found_only_in_its_vhost(api: BrokerApi) -> None:
    api.put_queue("v", "q", {})
    queue = api.queue("v", "q")
    assert (queue["vhost"], queue["name"], queue["durable"], queue["node"]) == ("v", "q", True, NAME)
    await_queues(api, "v", "q")
    await_queues(api, None, "q")
    api.put_vhost("w")
    with pytest.raises(KeyError):
        api.queue("w", "q")
    await_queues(api, "w")
    api.delete_vhost("w")


def test_special_characters_in_names_are_preserved(api: BrokerApi) -> None:
    api.put_queue("v", "a/b ü%2F?c", {})
    assert api.queue("v", "a/b ü%2F?c")["name"] == "a/b ü%2F?c"


def test_a_quorum_queue_names_its_leader_and_members(api: BrokerApi) -> None:
    api.put_queue("v", "quorum", {"x-queue-type": "quorum"})
    queue = await_match(
        lambda: api.queue("v", "quorum"), lambda queue: queue.get("leader") == NAME, what="a leader", within=seconds(10)
    )
    assert (queue["members"], queue["type"]) == ([NAME], "quorum")


def test_declaring_the_same_queue_twice_succeeds(api: BrokerApi) -> None:
    for _ in range(2):
        api.put_queue("v", "q", {"x-max-length": 5})
    await_queues(api, "v", "q")


@pytest.mark.parametrize(
    "other",
    [
        lambda client: client.put_queue("v", "q", {"x-max-length": 5}),
        lambda client: client.put_queue("v", "q", {}, durable=False),
    ],
)
def test_redeclaring_a_queue_with_other_properties_fails(api: BrokerApi, other: Callable[[BrokerApi], None]) -> None:
    api.put_queue("v", "q", {})
    with pytest.raises(ToolFailed):
        other(api)


def test_declaring_a_queue_in_a_missing_vhost_fails(api: BrokerApi) -> None:
    with pytest.raises(KeyError):
        api.put_queue("nowhere", "q", {})


def test_creating_and_deleting_a_vhost_are_idempotent(api: BrokerApi) -> None:
    api.put_vhost("v")
    for _ in range(2):
        api.delete_vhost("v")
    with pytest.raises(KeyError):
        api.get("vhosts/v")


def test_deleting_a_vhost_deletes_its_queues(api: BrokerApi) -> None:
    api.put_queue("v", "q", {})
    api.delete_vhost("v")
    with pytest.raises(KeyError):
        api.queue("v", "q")
    await_queues(api, None)


def test_definitions_name_the_vhosts(api: BrokerApi) -> None:
    assert "v" in {vhost["name"] for vhost in api.definitions()["vhosts"]}


def test_setup_requests_of_a_scenario_are_accepted(api: BrokerApi) -> None:
    api.put_user("somebody", "secret")
    api.put_permissions("v", "somebody")
    api.put_policy("v", "ha", "^ha\\.", {"ha-mode": "all"})
    api.put_queue("v", "q", {})
    api.put_exchange("v", "e", "topic")
    api.put_binding("v", "e", "q", "#")
    api.queue_action("v", "q", "cancel_sync")


def test_an_unknown_kind_of_exchange_is_a_tool_failure(api: BrokerApi) -> None:
    with pytest.raises(ToolFailed):
        api.put_exchange("v", "e", "gravity")


def test_an_unknown_action_is_a_tool_failure(api: BrokerApi) -> None:
    api.put_queue("v", "q", {})
    with pytest.raises(ToolFailed):
        api.queue_action("v", "q", "gravity")


def test_an_action_on_a_missing_queue_is_refused(api: BrokerApi) -> None:
    """RabbitMQ 3.10 answers 500, and newer series answer 404."""
    with pytest.raises((KeyError, ToolFailed)):
        api.queue_action("v", "nobody", "sync")


QUESTIONS: dict[str, Callable[[BrokerApi], object]] = {
    "get": lambda client: client.get("whoami", timeout=TIMEOUT),
    "nodes": lambda client: client.nodes(),
    "a missing queue": lambda client: client.queue("v", "nobody"),
}


@pytest.mark.parametrize("question", QUESTIONS)
def test_a_frozen_node_is_a_tool_failure_within_the_timeout(implementation: Implementation, question: str) -> None:
    with implementation.frozen():
        started_at = now()
        with pytest.raises(ToolFailed):
            QUESTIONS[question](implementation.api)
        assert now() - started_at < WAIT_TIMEOUT, "frozen, it would never answer"
    await_match(implementation.api.nodes, bool, what="its answer", within=seconds(10), ignore=(ToolFailed,))


def test_counts_are_immediate_and_a_missing_queue_is_not_counted_as_empty(implementation: Implementation) -> None:
    implementation.api.put_permissions("v", ADMIN)
    implementation.api.put_queue("v", "q", {})
    assert implementation.api.counts("v", "q") == (0, 0)
    with pytest.raises(ToolFailed):
        implementation.api.counts("v", "none")


def test_silent_broker_returns_no_counts(implementation: Implementation) -> None:
    implementation.api.put_permissions("v", ADMIN)
    implementation.api.put_queue("v", "q", {})
    with implementation.frozen(), pytest.raises(ToolFailed):
        implementation.api.counts("v", "q")


@pytest.mark.slow
def test_messages_are_counted_when_they_were_just_published(broker: Implementation) -> None:
    api = broker.api
    api.put_vhost("v")
    api.put_permissions("v", ADMIN)
    for queue, kind in (("classic", "classic"), ("quorum", "quorum")):
        api.put_queue("v", queue, {"x-queue-type": kind})
        for _ in range(3):
            message = {"routing_key": queue, "payload": "x", "payload_encoding": "string", "properties": {}}
            assert api.ask("POST", "exchanges/v/amq.default/publish", message) == {"routed": True}
        assert api.counts("v", queue) == (3, 0)
    api.delete_vhost("v")


@pytest.mark.slow
def test_client_has_no_name_during_its_handshake(broker: Implementation, small_run: SmallRun) -> None:
    def evaluate(expression: str) -> str:
        return small_run.engine.must(SERVICE, "rabbitmqctl", "eval", expression)

    with dialling.connect(broker.address, 5672, timeout=5) as client:
        client.sendall(b"AMQP\x00\x00\x09\x01")
        assert client.recv(1) == b"\x01", "the broker has not begun the handshake"
        assert evaluate("length(rabbit_networking:local_connections()).").strip() == "1"
        assert list_connections(evaluate) == {}
