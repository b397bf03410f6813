"""Finds in a broker's settings the listeners of its plugins, and the host that it advertises to stream clients."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Sequence

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings, read_settings
from pytest_rmqha.formats.rabbitmq.listeners import read_listeners
from pytest_rmqha.model.client_protocols import KINDS_BY_USUAL_PORT, ClientProtocol, ListenerKind

PROMETHEUS_PORT = 15692
LISTENER_KEY = re.compile(
    r"(?:rabbitmq_)?(?P<plugin>mqtt|stomp|stream|web_mqtt|web_stomp)\."
    r"(?:listeners\.)?(?P<transport>tcp|ssl)"
    r"(?:\.port|\.listener|_config\.port|_listeners(?:\.\d+)?|(?<=listeners\.(?:tcp|ssl))\.\w+)"
)
"""Matches ``mqtt.listeners.tcp.1``, ``web_stomp.ssl.port`` and, in advanced.config, ``rabbitmq_mqtt.tcp_listeners``."""


def read_plugin_listeners(files: Sequence[ConfigFile]) -> dict[int, ListenerKind]:
    """Return the management listeners and those that a messaging plugin is given, by port."""
    kinds = {}
    for endpoint in read_listeners(files).management:
        kinds[endpoint.port] = ListenerKind(ClientProtocol.MANAGEMENT, endpoint.tls)
    for key, setting in read_settings(files).values.items():
        match = LISTENER_KEY.fullmatch(key)
        port = setting.value.rpartition(":")[2]
        if match and port.isdecimal():
            kinds[int(port)] = ListenerKind(ClientProtocol[match["plugin"].upper()], match["transport"] == "ssl")
    return kinds


def list_messaging_ports(brokers: Iterable[Sequence[ConfigFile]]) -> set[int]:
    """Return the ports of MQTT, STOMP and streams: the usual ones, and those in the files of these brokers."""
    kinds = dict(KINDS_BY_USUAL_PORT)
    for files in brokers:
        kinds.update(read_plugin_listeners(files))
    return {port for port, kind in kinds.items() if kind.protocol is not ClientProtocol.MANAGEMENT}


def find_prometheus_port(files: Sequence[ConfigFile]) -> int:
    port = read_settings(files).get_value("prometheus.tcp.port") or ""
    return int(port) if port.isdecimal() else PROMETHEUS_PORT


def find_plugin_setting(settings: BrokerSettings, protocol: ClientProtocol, name: str) -> BrokerSetting | None:
    """Return a setting such as ``advertised_host``, from advanced.config or else from rabbitmq.conf."""
    return settings.values.get(f"{protocol.plugin}.{name}") or settings.values.get(f"{protocol.prefix}.{name}")


def is_own_machine(host: str) -> bool:
    """Return whether a client that dials this host reaches its own machine, as it also does at 0.0.0.0."""
    name = host.lower().strip("[]").removesuffix(".")
    try:
        address = ipaddress.ip_address(name)
    except ValueError:
        return name in ("localhost", "localhost.localdomain", "ip6-localhost") or name.endswith(".localhost")
    return address.is_loopback or address.is_unspecified
