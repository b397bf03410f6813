"""Where one broker listens for AMQP and for its management, as its settings say. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.config.rabbitmq.broker_environment import variable_of
from pytest_rmqha.config.rabbitmq.broker_settings import BY_VARIABLES, Setting, settings_of
from pytest_rmqha.config.source.config_file import ConfigFile, MemberFiles, member_of
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import AMQP, MANAGEMENT, Way

OF_PLUGINS = frozenset({15692, 15691, 1883, 8883, 5551, 5552, 61613, 61614, 15674, 15675})
"""Usual ports of Prometheus, MQTT, streams, STOMP, and of the last and MQTT by WebSocket."""
_OF_A_PLUGIN = re.compile(
    r"(?:prometheus|mqtt|stream|stomp|web_mqtt|web_stomp)\.(?:listeners\.\w+\.\w+|\w+\.port|\w+\.listener)"
)
LOOPBACK = ("127.", "localhost", "::1", "[::1]")


@dataclass(frozen=True)
class Listeners:
    """Every way in of one broker; the first one of each is the one that the run takes itself."""

    amqp: tuple[Way, ...]
    management: tuple[Way, ...]


def listeners_of(files: Sequence[ConfigFile], environment: Mapping[str, str] | None = None) -> Listeners:
    """``environment``: the variables that its container has. UserInputError where the run could not come in: no AMQP at all, or a certificate is asked of each client."""
    values = _values(files, environment)
    amqp = _amqp(values)
    if not amqp:
        off = values["listeners.tcp"]
        raise UserInputError(
            f"AMQP in {place(off)}",
            f"{off.key} = {off.value}, and no listeners.ssl",
            "a broker that listens for AMQP, in the clear or by TLS",
            "state listeners.ssl.default = 5671 with its ssl_options, or switch listeners.tcp on for this run",
        )
    management = _management(values)
    for way, key in ((amqp[0], "ssl_options"), (management[0], "management.ssl")):
        asks = values.get(f"{key}.fail_if_no_peer_cert")
        if way.tls and asks is not None and asks.value == "true":
            raise UserInputError(
                f"TLS in {place(asks)}",
                f"{asks.key} = true, and no listener in the clear",
                "a broker that lets clients in by password: those of the run have no certificate of their own",
                f"set {asks.key} = false for this run",
            )
    return Listeners(tuple(amqp), tuple(management))


def _values(files: Sequence[ConfigFile], environment: Mapping[str, str] | None) -> Mapping[str, Setting]:
    return settings_of(MemberFiles(files, environment={**member_of(files).environment, **(environment or {})})).values


def _amqp(values: Mapping[str, Setting]) -> list[Way]:
    return [*_ports(values, "listeners.tcp", AMQP.port), *_ports(values, "listeners.ssl", None, tls=True)]


def refuse_own_hosts_alone(brokers: Sequence[tuple[Sequence[ConfigFile], Mapping[str, str]]]) -> None:
    """UserInputError where a variable keeps every broker to its own host. ``brokers``: files and variables of each.

    Some among others are a mistake, and to be judged.
    """
    each = [[one for key, one in _values(*broker).items() if key.startswith("listeners.")] for broker in brokers]
    if all(its and all(one.key == BY_VARIABLES and one.value.startswith(LOOPBACK) for one in its) for its in each):
        address, where = variable_of("NODE_IP_ADDRESS", *brokers[0])
        raise UserInputError(
            f"AMQP by {where}",
            address,
            "an address that others than the broker's own host reach",
            "leave the variable out",
        )


def amqp_ports(members: Iterable[Sequence[ConfigFile]]) -> tuple[int, ...]:
    """Every port where brokers listen for AMQP. ``members``: the files of each; others than brokers have none."""
    found = {way.port for settings in map(settings_of, members) if settings.files for way in _amqp(settings.values)}
    return tuple(sorted(found)) or (AMQP.port,)


def management_ports(members: Iterable[Sequence[ConfigFile]]) -> tuple[int, ...]:
    """Every port where brokers serve their management. ``members``: the files of each."""
    return tuple(sorted({way.port for files in members for way in _management(settings_of(files).values)}))


def plugin_ports(members: Iterable[Sequence[ConfigFile]]) -> frozenset[int]:
    """Every port where brokers may serve something besides AMQP and their management."""
    stated = [one for files in members for one in settings_of(files).values.values() if _OF_A_PLUGIN.fullmatch(one.key)]
    return OF_PLUGINS.union(int(port) for one in stated if (port := _port(one.value)))


def place(setting: Setting) -> str:
    return setting.file.where(setting.line)


def _ports(values: Mapping[str, Setting], key: str, usual: int | None, tls: bool = False) -> list[Way]:
    """Of ``KEY.NAME = PORT`` or ``ADDRESS:PORT``: those that others reach first, of these the usual port.

    ``KEY = none`` switches them all off, wherever they are stated (rabbit.schema).
    """
    if key in values and values[key].value == "none":
        return []
    stated = [one.value for name, one in values.items() if name.startswith(f"{key}.")]
    found = [(value.rpartition(":")[0].strip("[]"), int(port)) for value in stated if (port := _port(value))]
    if not found:
        return [] if usual is None else [Way(usual, tls)]
    found.sort(key=lambda one: (one[0].startswith(LOOPBACK), one[1] != usual))
    return [Way(port, tls) for port in dict.fromkeys(port for _, port in found)]


def _port(value: str) -> str:
    port = value.rpartition(":")[2]
    return port if port.isdecimal() else ""


def _management(values: Mapping[str, Setting]) -> list[Way]:
    """Those in the clear first. ``management.listener`` is the old way to say it, and is left aside where both others are
    stated; a port that is not stated is 15672, also of TLS (get_listeners_config/0 in rabbit_mgmt_app.erl).
    """
    prefix = values["management.path_prefix"].value.strip("/") if "management.path_prefix" in values else ""

    def stated(kind: str, tls: bool) -> list[Way]:
        if not any(key.startswith(f"management.{kind}.") for key in values):
            return []
        port = values.get(f"management.{kind}.port")
        number = int(port.value) if port and port.value.isdecimal() else MANAGEMENT.port
        return [Way(number, tls, prefix and f"/{prefix}")]

    ssl = values.get("management.listener.ssl")
    old = stated("listener", ssl is not None and ssl.value == "true")
    tcp, tls = stated("tcp", False), stated("ssl", True)
    found = [*tcp, *tls] if tcp and tls else [*old, *tcp, *tls]
    return sorted(found, key=lambda way: way.tls) or [Way(MANAGEMENT.port, prefix=prefix and f"/{prefix}")]
