"""Finds a broker's AMQP and management listeners in its settings."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.config.rabbitmq.broker_environment import get_variable
from pytest_rmqha.config.rabbitmq.broker_settings import BY_VARIABLES, BrokerSetting, read_settings
from pytest_rmqha.config.source.config_file import ConfigFile, MemberFiles, get_member
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import AMQP, MANAGEMENT, ServiceEndpoint

PLUGIN_PORTS = frozenset({15692, 15691, 1883, 8883, 5551, 5552, 61613, 61614, 15674, 15675})
"""The default ports of Prometheus, MQTT, streams, STOMP, Web STOMP and Web MQTT."""
_PLUGIN_PORT_KEY = re.compile(
    r"(?:prometheus|mqtt|stream|stomp|web_mqtt|web_stomp)\.(?:listeners\.\w+\.\w+|\w+\.port|\w+\.listener)"
)
LOOPBACK = ("127.", "localhost", "::1", "[::1]")


@dataclass(frozen=True)
class Listeners:
    """A broker's listeners. The run connects to the first of each kind."""

    amqp: tuple[ServiceEndpoint, ...]
    management: tuple[ServiceEndpoint, ...]


def read_listeners(files: Sequence[ConfigFile], environment: Mapping[str, str] | None = None) -> Listeners:
    """Return a broker's listeners. Raise UserInputError if AMQP is disabled."""
    values = _read_values(files, environment)
    amqp = _find_amqp_listeners(values)
    if not amqp:
        off = values["listeners.tcp"]
        got = f"{off.key} = {off.value}, and no listeners.ssl"
        expected = "a broker with a plain or TLS listener for AMQP"
        remedy = "set listeners.ssl.default = 5671 with its ssl_options, or enable listeners.tcp for this run"
        raise UserInputError(f"AMQP in {off.file.where(off.line)}", got, expected, remedy)
    return Listeners(tuple(amqp), tuple(_find_management_listeners(values)))


def _read_values(files: Sequence[ConfigFile], environment: Mapping[str, str] | None) -> Mapping[str, BrokerSetting]:
    return read_settings(
        MemberFiles(files, environment={**get_member(files).environment, **(environment or {})})
    ).values


def _find_amqp_listeners(values: Mapping[str, BrokerSetting]) -> list[ServiceEndpoint]:
    plain = _find_listeners(values, "listeners.tcp", AMQP.port)
    return plain + _find_listeners(values, "listeners.ssl", None, tls=True)


def reject_loopback_only(brokers: Sequence[tuple[Sequence[ConfigFile], Mapping[str, str]]]) -> None:
    """Raise UserInputError if a variable restricts every broker, given as (files, variables), to loopback.

    If only some brokers are restricted, that is a mistake for the scenarios to find.
    """
    each = [[one for key, one in _read_values(*broker).items() if key.startswith("listeners.")] for broker in brokers]
    is_local = ([one.key == BY_VARIABLES and one.value.startswith(LOOPBACK) for one in broker] for broker in each)
    if all(flags and all(flags) for flags in is_local):
        address, where = get_variable("NODE_IP_ADDRESS", *brokers[0])
        expected = "an address that other hosts can reach"
        raise UserInputError(f"AMQP address from {where}", address, expected, "remove the variable")


def amqp_ports(members: Iterable[Sequence[ConfigFile]]) -> tuple[int, ...]:
    """Return the AMQP ports of all brokers, given the files of each member."""
    brokers = (settings.values for settings in map(read_settings, members) if settings.files)
    found = {listener.port for values in brokers for listener in _find_amqp_listeners(values)}
    return tuple(sorted(found)) or (AMQP.port,)


def management_ports(members: Iterable[Sequence[ConfigFile]]) -> tuple[int, ...]:
    brokers = (read_settings(files).values for files in members)
    return tuple(sorted({listener.port for values in brokers for listener in _find_management_listeners(values)}))


def plugin_ports(members: Iterable[Sequence[ConfigFile]]) -> frozenset[int]:
    """Return the ports on which brokers may serve protocols other than AMQP and the management API."""
    settings = (one for files in members for one in read_settings(files).values.values())
    configured = [one for one in settings if _PLUGIN_PORT_KEY.fullmatch(one.key)]
    return PLUGIN_PORTS.union(int(port) for one in configured if (port := _parse_port(one.value)))


def _find_listeners(
    values: Mapping[str, BrokerSetting], key: str, default: int | None, tls: bool = False
) -> list[ServiceEndpoint]:
    """Return the listeners ``KEY.NAME = [ADDRESS:]PORT``, preferring non-loopback addresses, then the default port.

    ``KEY = none`` disables all of them, wherever they are set (rabbit.schema).
    """
    if key in values and values[key].value == "none":
        return []
    configured = [one.value for name, one in values.items() if name.startswith(f"{key}.")]
    found = [(value.rpartition(":")[0].strip("[]"), int(port)) for value in configured if (port := _parse_port(value))]
    if not found:
        return [] if default is None else [ServiceEndpoint(default, tls)]
    found.sort(key=lambda one: (one[0].startswith(LOOPBACK), one[1] != default))
    return [ServiceEndpoint(port, tls) for port in dict.fromkeys(port for _, port in found)]


def _parse_port(value: str) -> str:
    port = value.rpartition(":")[2]
    return port if port.isdecimal() else ""


def _find_management_listeners(values: Mapping[str, BrokerSetting]) -> list[ServiceEndpoint]:
    """Return the management listeners, those without TLS first.

    The legacy ``management.listener`` is ignored if both newer forms are set. The default port is 15672, even for TLS
    (get_listeners_config/0 in rabbit_mgmt_app.erl).
    """
    prefix = values["management.path_prefix"].value.strip("/") if "management.path_prefix" in values else ""

    def read_listener(kind: str, tls: bool) -> list[ServiceEndpoint]:
        if not any(key.startswith(f"management.{kind}.") for key in values):
            return []
        port = values.get(f"management.{kind}.port")
        number = int(port.value) if port and port.value.isdecimal() else MANAGEMENT.port
        return [ServiceEndpoint(number, tls, prefix and f"/{prefix}")]

    ssl = values.get("management.listener.ssl")
    old = read_listener("listener", ssl is not None and ssl.value == "true")
    tcp, tls = read_listener("tcp", False), read_listener("ssl", True)
    found = [*tcp, *tls] if tcp and tls else [*old, *tcp, *tls]
    default = ServiceEndpoint(MANAGEMENT.port, prefix=prefix and f"/{prefix}")
    return sorted(found, key=lambda listener: listener.tls) or [default]
