"""One unreachable broker is a failure of the stack. If all are unreachable, it is a usage error."""

from __future__ import annotations

import functools
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.backends.containers.startup import listening
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import await_match
from pytest_rmqha.deployment.facts.endpoints import find_services
from pytest_rmqha.errors import DefinitionsRejected, StackNotUp, UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import DEFAULT_SERVICES, ServiceEndpoint, Services
from tests.support.doubles.fakes import FakeClock
from tests.support.rewritten import file

LOOPBACK = b"# ours\nlisteners.tcp.local = 127.0.0.1:5672\n"


class Brokers:
    """Fake brokers. ``open`` holds the reachable ports of each."""

    def __init__(self, patch: pytest.MonkeyPatch, **ports: set[int]) -> None:
        fake_clock = FakeClock()
        patch.setattr(
            listening, "await_match", functools.partial(await_match, clock=fake_clock.now, sleep=fake_clock.sleep)
        )
        patch.setattr(listening, "_is_open", lambda host, port: port in ports[host])
        self.nodes = [FakeNode(name) for name in ports]
        self.timeline = Timeline()
        self.services, self.series = DEFAULT_SERVICES, Series("3.10")
        self.engine = SimpleNamespace(
            state=lambda _: "running", exec=lambda *_: SimpleNamespace(code=0), logs=lambda _: ""
        )
        conf = ConfigFile(
            "rabbitmq.conf",
            Path("/theirs/b/rabbitmq.conf"),
            "/etc/rabbitmq/rabbitmq.conf",
            LOOPBACK,
            0o644,
            folder=Path("/theirs"),
        )
        self.config_files: dict[str, list[ConfigFile]] = {name: [conf] if name == "b" else [] for name in ports}


class FakeNode:
    def __init__(self, name: str) -> None:
        self.service = self.address = name
        self.service_control = SimpleNamespace(logs=lambda *_, **__: "")

    def answers(self) -> bool:
        return True  # so that no wait is extended, however busy this machine is

    def __str__(self) -> str:
        return self.service

    def state(self) -> str:
        return "running"

    def runs_start_script(self) -> bool:
        return False


def test_single_unreachable_broker_is_reported_with_its_line(monkeypatch: pytest.MonkeyPatch) -> None:
    stack: Any = Brokers(monkeypatch, a={5672, 15672}, b={15672}, c={5672, 15672})
    with pytest.raises(StackNotUp) as caught:
        listening.await_listeners(stack)
    assert str(caught.value).startswith(
        "broker b is running but unreachable on 5672; see b/rabbitmq.conf:2: listeners.tcp"
    )


@pytest.mark.parametrize(
    ("port", "message"),
    [
        (5673, "; see b/rabbitmq.conf:2: listeners.tcp.default = 5673 (the other brokers listen on a different port)"),
        (5672, ""),
    ],
)
def test_port_setting_is_not_blamed_if_other_brokers_use_that_port(
    port: int, message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    stack: Any = Brokers(monkeypatch, a={5672, 15672}, b={15672}, c={5672, 15672})
    text = f"management.tcp.port = 15672\nlisteners.tcp.default = {port}\n".encode()
    stack.config_files["b"] = [replace(stack.config_files["b"][0], content=text)]

    with pytest.raises(StackNotUp) as caught:
        listening.await_listeners(stack)
    assert str(caught.value).partition("unreachable on 5672")[2].startswith(message)
    assert "management" not in str(caught.value)
    assert ("; see" in str(caught.value)) == bool(message)


def test_listener_in_the_classic_config_file_is_blamed(monkeypatch: pytest.MonkeyPatch) -> None:
    stack: Any = Brokers(monkeypatch, a={5672, 15672}, b={15672})
    text = b'[{rabbit, [{tcp_listeners, [{"127.0.0.1", 5672}]}]}].'
    place = "/etc/rabbitmq/rabbitmq.config"
    stack.config_files["b"] = [
        ConfigFile("rabbitmq.config", Path("/theirs/b/rabbitmq.config"), place, text, 0o644, folder=Path("/theirs"))
    ]

    with pytest.raises(StackNotUp, match=r"see b/rabbitmq\.config:1: \[\{rabbit, \[\{tcp_listeners"):
        listening.await_listeners(stack)


def test_no_reachable_broker_is_a_usage_error(monkeypatch: pytest.MonkeyPatch) -> None:
    stack: Any = Brokers(monkeypatch, a={5672}, b={5672})
    with pytest.raises(UserInputError, match="rabbitmq_management"):
        listening.await_listeners(stack)


def test_listening_brokers_are_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    stack: Any = Brokers(monkeypatch, a={5672, 15672}, b={5672, 15672})
    listening.await_listeners(stack)


def test_listening_broker_is_not_ready_before_its_start_script_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    stack: Any = Brokers(monkeypatch, a={5672, 15672}, b={5672, 15672})
    stack.nodes[1].runs_start_script = lambda: True

    with pytest.raises(StackNotUp, match="the start script of b has not finished"):
        listening.await_listeners(stack)


def test_brokers_are_probed_at_their_configured_ports(monkeypatch: pytest.MonkeyPatch) -> None:
    stack: Any = Brokers(monkeypatch, a={5673, 8080}, b={5673, 8080})
    stack.services = Services(amqp=ServiceEndpoint(5673), management=ServiceEndpoint(8080, prefix="/mq"))
    listening.await_listeners(stack)


def test_failed_start_points_at_the_cluster_formation_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    stack: Any = Brokers(monkeypatch, a={5672, 15672}, b=set(), c=set())
    stack.engine.exec = lambda *_: SimpleNamespace(code=69)  # check_running, of a broker that still boots

    with pytest.raises(StackNotUp, match="every broker to listen on 5672 and 15672") as caught:
        listening.await_listeners(stack)
    assert caught.value.symptoms == (Symptom.CLUSTER_FORMATION,)


def boot(error: str) -> str:
    return f"BOOT FAILED\nError during startup: {{error,{error}}}\nstart-broker: the broker ended with 1 by itself\n"


@pytest.mark.parametrize(
    ("log", "message"),
    [
        (boot("no_policy") * 2, "b failed to boot twice with the same error: {error,no_policy}"),
        (boot("no_policy"), "last seen: b is not listening on 5672 and 15672"),
        (boot("no_policy") + boot("timeout"), "timed out after 120 s"),
        (boot("{incompatible_feature_flags,x}") * 2, "timed out after 120 s"),
        (boot("a") + boot("b") + boot("c"), "b failed to boot 3 times"),
    ],
    ids=["twice", "once", "two errors", "a known race", "three errors"],
)
def test_repeated_boot_failure_ends_the_wait(monkeypatch, log, message):
    stack: Any = Brokers(monkeypatch, a={5672, 15672}, b=set())
    stack.engine.exec, stack.engine.logs = lambda *_: SimpleNamespace(code=69), lambda _: log

    with pytest.raises(StackNotUp) as caught:
        listening.await_listeners(stack)
    assert message in str(caught.value)
    assert caught.value.hosts == ("b",)


@pytest.mark.parametrize(
    ("text", "environment", "message"),
    [
        ("#\nNODE_IP_ADDRESS=127.0.0.1", {}, "mine/rabbitmq-env.conf:2: NODE_IP_ADDRESS=127.0.0.1"),
        ("NODE_PORT=5673", {}, "mine/rabbitmq-env.conf:1: NODE_PORT=5673"),
        ("", {"RABBITMQ_NODE_IP_ADDRESS": "::1"}, "the Compose file's environment: RABBITMQ_NODE_IP_ADDRESS=::1"),
    ],
)
def test_broker_made_unreachable_by_a_variable_fails_with_its_line(
    text: str, environment: dict[str, str], message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    stack: Any = Brokers(monkeypatch, a={5672, 15672}, b={15672}, c={5672, 15672})
    conf = file("rabbitmq-env.conf", text, "/etc/rabbitmq/rabbitmq-env.conf")
    stack.config_files["b"] = MemberFiles([conf], environment=environment)
    stack.services = find_services(stack.config_files, {}, None)

    with pytest.raises(StackNotUp) as caught:
        listening.await_listeners(stack)

    reason = (
        "the other brokers listen on a different port" if "PORT" in message else "the broker does not listen on its own"
    )
    assert str(caught.value).startswith(f"broker b is running but unreachable on 5672; see {message} ({reason}")


@pytest.mark.parametrize("state", ["running", ServiceState.STOPPED])
@pytest.mark.parametrize(
    ("reason", "lines"), [('{no_such_user,<<"ghost">>}', [2]), ('{cannot_log_to_file,"ghost"}', [])]
)
def test_failed_boot_blames_the_definitions_only_for_their_own_errors(monkeypatch, state, reason, lines):
    stack: Any = Brokers(monkeypatch, b=set())
    stack.nodes[0].state = lambda: state
    stack.engine.logs = lambda *_: boot(reason) * 2
    stack.config_files["b"] = [
        file("rabbitmq.conf", "load_definitions = /etc/d.json", "/etc/rabbitmq/rabbitmq.conf"),
        file("d.json", '{"permissions": [\n{"user": "ghost"}]}', "/etc/d.json"),
    ]

    with pytest.raises(StackNotUp, match=r"failed to boot twice|exited while booting") as raised:
        listening.await_listeners(stack)

    assert [location.line for location in raised.value.locations] == lines
    assert isinstance(raised.value, DefinitionsRejected) == bool(lines)


@pytest.mark.parametrize(
    ("reason", "lines"),
    [
        ('{invalid,"ssl_options.verify"}', [2]),
        ('{missing,"ssl_options.keyfile"}', [2, 3]),
        ('{enoent,"/etc/ssl_options.verify"}', []),
        ("no_epmd_port", []),
    ],
    ids=["setting", "group", "path", "none"],
)
def test_boot_error_has_the_lines_of_the_settings_that_it_names(monkeypatch, reason, lines):
    stack: Any = Brokers(monkeypatch, b=set())
    stack.engine.logs = lambda *_: boot(reason) * 2
    text = "heartbeat = 10\nssl_options.verify = verify_peer\nssl_options.depth = 2\n"
    stack.config_files["b"] = [file("rabbitmq.conf", text, "/etc/rabbitmq/rabbitmq.conf")]

    with pytest.raises(StackNotUp, match="failed to boot twice") as raised:
        listening.await_listeners(stack)

    assert [location.line for location in raised.value.locations] == lines
