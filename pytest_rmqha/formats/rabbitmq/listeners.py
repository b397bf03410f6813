"""Finds a broker's AMQP and management listeners in its settings."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable
from pytest_rmqha.formats.rabbitmq.broker_settings import BY_VARIABLES, BrokerSettings, read_settings
from pytest_rmqha.model.topology import AMQP, MANAGEMENT, ServiceEndpoint

PLUGIN_PORTS = frozenset({15692, 15691, 1883, 8883, 5551, 5552, 61613, 61614, 15674, 15675})
"""The default ports of Prometheus, MQTT, streams, STOMP, Web STOMP and Web MQTT."""
_PLUGIN_PORT_KEY = re.compile(
    r"(?:prometheus|mqtt|stream|stomp|web_mqtt|web_stomp)\.(?:listeners\.\w+\.\w+|\w+\.port|\w+\.listener)"
)
"""Matches ``mqtt.listeners.tcp.default`` and ``prometheus.tcp.port``."""
LOOPBACK = ("127.", "localhost", "::1", "[::1]")
"""The prefixes of loopback addresses."""


@dataclass(frozen=True)
class Listeners:
    """A broker's listeners. The run connects to the first of each kind."""

    amqp: tuple[ServiceEndpoint, ...]
    management: tuple[ServiceEndpoint, ...]


def read_listeners(files: Sequence[ConfigFile], environment: Mapping[str, str] | None = None) -> Listeners:
    """Return a broker's listeners. Raise UserInputError if AMQP is disabled."""
    settings = _read_with_environment(files, environment or {})
    amqp = _find_amqp_listeners(settings)
    if not amqp:
        off = settings.values["listeners.tcp"]
        got = f"{off.key} = {off.value}, and no listeners.ssl"
        expected = "a broker with a plain or TLS listener for AMQP"
        remedy = "set listeners.ssl.default = 5671 with its ssl_options, or enable listeners.tcp for this run"
        raise UserInputError(f"AMQP in {off.file.where(off.line)}", got, expected, remedy)
    return Listeners(tuple(amqp), tuple(_find_management_listeners(settings)))


def _read_with_environment(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> BrokerSettings:
    return read_settings(get_member(files).with_environment(environment))


def _find_amqp_listeners(settings: BrokerSettings) -> list[ServiceEndpoint]:
    plain = _find_listeners(settings, "listeners.tcp", default_port=AMQP.port)
    return plain + _find_listeners(settings, "listeners.ssl", default_port=None, tls=True)


def reject_loopback_only(brokers: Sequence[tuple[Sequence[ConfigFile], Mapping[str, str]]]) -> None:
    """Raise UserInputError if a variable restricts every broker, given as (files, variables), to loopback.

    If only some brokers are restricted, that is a mistake for the scenarios to find.
    """
    if all(_is_restricted_to_loopback(files, environment) for files, environment in brokers):
        files, environment = brokers[0]
        address, where = get_variable("NODE_IP_ADDRESS", files, environment)
        expected = "an address that other hosts can reach"
        raise UserInputError(f"AMQP address from {where}", address, expected, "remove the variable")


def _is_restricted_to_loopback(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> bool:
    listeners = _read_with_environment(files, environment).with_prefix("listeners.")
    if not listeners:
        return False
    return all(listener.key == BY_VARIABLES and listener.value.startswith(LOOPBACK) for listener in listeners)


def amqp_ports(members: Iterable[Sequence[ConfigFile]]) -> tuple[int, ...]:
    """Return the AMQP ports of all brokers, given the files of each member."""
    ports: set[int] = set()
    for files in members:
        settings = read_settings(files)
        if settings.files:  # a balancer has none
            ports.update(listener.port for listener in _find_amqp_listeners(settings))
    return tuple(sorted(ports)) or (AMQP.port,)


def management_ports(members: Iterable[Sequence[ConfigFile]]) -> tuple[int, ...]:
    """Return the management ports of all brokers, given the files of each member."""
    ports: set[int] = set()
    for files in members:
        ports.update(listener.port for listener in _find_management_listeners(read_settings(files)))
    return tuple(sorted(ports))


def list_local_management_ports(settings: BrokerSettings) -> set[int]:
    """Return the ports of the management listeners that accept connections only from the broker's own host."""
    ports = set()
    for kind in ("listener", "tcp", "ssl"):
        if (settings.get_value(f"management.{kind}.ip") or "").startswith(LOOPBACK):
            ports.add(_read_management_port(settings, kind))
    return ports


def tls_ports(members: Iterable[Sequence[ConfigFile]]) -> frozenset[int]:
    """Return the AMQP and management ports that have TLS, given the files of each member."""
    listeners = []
    for files in members:
        settings = read_settings(files)
        listeners += _find_amqp_listeners(settings) + _find_management_listeners(settings)
    return frozenset(listener.port for listener in listeners if listener.tls)


def plugin_ports(members: Iterable[Sequence[ConfigFile]]) -> frozenset[int]:
    """Return the ports on which brokers may serve protocols other than AMQP and the management API."""
    configured_ports = []
    for files in members:
        for key, setting in read_settings(files).values.items():
            port = setting.value.rpartition(":")[2]
            if _PLUGIN_PORT_KEY.fullmatch(key) and port.isdecimal():
                configured_ports.append(int(port))
    return PLUGIN_PORTS.union(configured_ports)


def _find_listeners(
    settings: BrokerSettings, key: str, default_port: int | None, tls: bool = False
) -> list[ServiceEndpoint]:
    """Return the listeners ``KEY.NAME = [ADDRESS:]PORT``, preferring non-loopback addresses, then the default port.

    ``KEY = none`` disables all of them, wherever they are set (rabbit.schema).
    """
    if settings.get_value(key) == "none":
        return []

    reachable_ports = []
    loopback_ports = []
    for setting in settings.with_prefix(f"{key}."):
        host, _, port = setting.value.rpartition(":")
        if not port.isdecimal():
            continue
        if host.strip("[]").startswith(LOOPBACK):
            loopback_ports.append(int(port))
        else:
            reachable_ports.append(int(port))

    ports = _put_first(default_port, reachable_ports) + _put_first(default_port, loopback_ports)
    if not ports and default_port is not None:
        ports = [default_port]
    return [ServiceEndpoint(port, tls) for port in dict.fromkeys(ports)]


def _put_first(preferred: int | None, ports: Iterable[int]) -> list[int]:
    """Return the ports in their order, but with the preferred one first if it is among them."""
    return sorted(ports, key=lambda port: port != preferred)


def _find_management_listeners(settings: BrokerSettings) -> list[ServiceEndpoint]:
    """Return the management listeners, those without TLS first.

    The legacy ``management.listener`` is ignored if both newer forms are set. The default port is 15672, even for TLS
    (get_listeners_config/0 in rabbit_mgmt_app.erl).
    """
    path = (settings.get_value("management.path_prefix") or "").strip("/")
    prefix = f"/{path}" if path else ""

    kinds = [kind for kind in ("listener", "tcp", "ssl") if settings.with_prefix(f"management.{kind}.")]
    if not kinds:
        return [ServiceEndpoint(MANAGEMENT.port, prefix=prefix)]
    if "tcp" in kinds and "ssl" in kinds:
        kinds = ["tcp", "ssl"]

    uses_tls = {"listener": settings.get_value("management.listener.ssl") == "true", "tcp": False, "ssl": True}
    listeners = [ServiceEndpoint(_read_management_port(settings, kind), uses_tls[kind], prefix) for kind in kinds]
    return sorted(listeners, key=lambda listener: listener.tls)


def _read_management_port(settings: BrokerSettings, kind: str) -> int:
    stated_port = settings.get_value(f"management.{kind}.port") or ""
    return int(stated_port) if stated_port.isdecimal() else MANAGEMENT.port
