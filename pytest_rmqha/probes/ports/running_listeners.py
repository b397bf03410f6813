"""Asks the running brokers for their listeners, for what those expect of a client, and for what they advertise."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.deployment.facts.broker_routes import ProxyRoute
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.model.client_protocols import KINDS_BY_NAME, ClientProtocol, ListenerKind
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node

AMQP_LISTENERS = ("amqp", "amqp/ssl")
DEFAULT_WS_PATH = "/ws"
READ_SETTINGS = """
Text = fun(Value) when is_integer(Value) -> integer_to_list(Value);
          (Value) -> lists:flatten(io_lib:format("~s", [Value])) end,
Verify = fun(App, Key) -> proplists:get_value(verify, application:get_env(App, Key, []), verify_none) end,
Stream = fun(Name) -> try rabbit_stream:Name() catch _:_ -> undefined end end,
Web = [rabbitmq_web_mqtt, rabbitmq_web_stomp],
Plain = [rabbitmq_mqtt, rabbitmq_stomp, rabbitmq_stream],
Settings =
    [{App, proxy_protocol, application:get_env(App, proxy_protocol, false)} || App <- Web ++ Plain] ++
    [{App, ws_path, application:get_env(App, ws_path, undefined)} || App <- Web] ++
    [{App, verify, Verify(App, ssl_config)} || App <- Web] ++
    [{App, verify, Verify(rabbit, ssl_options)} || App <- Plain] ++
    [{rabbitmq_stream, Name, Stream(Name)} || Name <- [host, port, tls_host, tls_port]],
[{App, Name, Text(Value)} || {App, Name, Value} <- Settings, Value =/= undefined].
"""
"""The functions of ``rabbit_stream`` give the address that the broker tells its stream clients."""
_SETTING = re.compile(r'\{(\w+),\s*(\w+),\s*"([^"]*)"\}')
"""Matches ``{rabbitmq_stream,port,"5552"}``."""


class AdvertisedAddress(NamedTuple):
    """Where a broker tells stream clients to connect."""

    host: str
    port: int
    tls: bool

    def __str__(self) -> str:
        tls = " with TLS" if self.tls else ""
        return f"{self.host}:{self.port}{tls}"


@dataclass(frozen=True, kw_only=True)
class RunningBroker:
    """A broker's listeners by port, with None for one that is not greeted, and its plugins' settings."""

    node: Node
    listeners: Mapping[int, ListenerKind | None]
    loopback_ports: frozenset[int]
    amqp_ports: frozenset[int]
    settings: Mapping[tuple[str, str], str]

    @property
    def messaging_listeners(self) -> dict[int, ListenerKind]:
        """Return the listeners of MQTT, STOMP and streams."""
        return {port: kind for port, kind in self.listeners.items() if kind and _carries_messages(kind)}

    def get_setting(self, protocol: ClientProtocol, name: str) -> str:
        return self.settings.get((protocol.plugin, name), "")

    def expects_proxy(self, protocol: ClientProtocol) -> bool:
        return self.get_setting(protocol, "proxy_protocol") == "true"

    def verifies_clients(self, kind: ListenerKind) -> bool:
        return kind.tls and self.get_setting(kind.protocol, "verify") == "verify_peer"

    def get_path(self, protocol: ClientProtocol) -> str:
        """Return the HTTP path at which the broker serves the protocol, or "" if that does not use HTTP."""
        if protocol is ClientProtocol.MANAGEMENT:
            return f"{self.node.services.management.prefix}/"
        if protocol.uses_http:
            return self.get_setting(protocol, "ws_path") or DEFAULT_WS_PATH
        return ""

    def list_advertised(self, routes: Sequence[ProxyRoute]) -> list[AdvertisedAddress]:
        """Return the advertised address for plain connections and that for TLS, if clients reach such a listener."""
        service = self.node.service
        proxied_ports = {source.servers[service].port for source in routes if service in source.servers}
        private_ports = self.loopback_ports - proxied_ports
        reachable_kinds = [kind for port, kind in self.listeners.items() if port not in private_ports]

        addresses = []
        for tls, prefix in ((False, ""), (True, "tls_")):
            if ListenerKind(ClientProtocol.STREAM, tls) not in reachable_kinds:
                continue
            host = self.get_setting(ClientProtocol.STREAM, f"{prefix}host")
            if not host:  # an older release has one host for both
                host = self.get_setting(ClientProtocol.STREAM, "host")
            port = self.get_setting(ClientProtocol.STREAM, f"{prefix}port")
            require(host and port.isdecimal(), f"{self.node} did not report the address that it advertises for streams")
            addresses.append(AdvertisedAddress(host, int(port), tls))
        return addresses


def _carries_messages(kind: ListenerKind | None) -> bool:
    return kind is not None and kind.protocol is not ClientProtocol.MANAGEMENT


def inspect_brokers(stage: Stage) -> dict[str, RunningBroker]:
    """Return each broker by its service."""
    all_listeners = stage.cluster.any_answering().api.get("overview", 30)["listeners"]
    brokers = {}
    for node in stage.cluster.nodes:
        listeners = [listener for listener in all_listeners if listener["node"] == node.name]
        require(listeners, f"the management API lists no listener of {node}")
        kinds = {listener["port"]: KINDS_BY_NAME.get(listener["protocol"]) for listener in listeners}
        public_ports = {listener["port"] for listener in listeners if not listener["ip_address"].startswith(LOOPBACK)}
        has_messaging_plugin = any(_carries_messages(kind) for kind in kinds.values())
        brokers[node.service] = RunningBroker(
            node=node,
            listeners=kinds,
            loopback_ports=frozenset(kinds.keys() - public_ports),
            amqp_ports=frozenset(listener["port"] for listener in listeners if listener["protocol"] in AMQP_LISTENERS),
            settings=_read_settings(node) if has_messaging_plugin else {},
        )
    return brokers


def _read_settings(node: Node) -> dict[tuple[str, str], str]:
    settings = {(plugin, name): value for plugin, name, value in _SETTING.findall(node.evaluate(READ_SETTINGS))}
    require(settings, f"{node} did not report the settings of its plugins")
    return settings
