"""Lists the ports on which a broker serves messaging clients, with the defaults of its enabled plugins."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, find_file
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings, read_settings
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.formats.rabbitmq.plugin_listeners import LISTENER_KEY, find_plugin_setting
from pytest_rmqha.formats.rabbitmq.plugins import read_enabled_plugins
from pytest_rmqha.model.client_protocols import KINDS_BY_USUAL_PORT, ClientProtocol

AMQP = "AMQP"
DEFAULT_PORTS: dict[str, int] = {AMQP: 5672} | {
    kind.protocol: port for port, kind in KINDS_BY_USUAL_PORT.items() if not kind.tls
}
"""By protocol. None has a listener for TLS by default."""
DEPENDENCIES = {
    "rabbitmq_web_mqtt": ("rabbitmq_mqtt",),
    "rabbitmq_web_stomp": ("rabbitmq_stomp",),
    "rabbitmq_web_mqtt_examples": ("rabbitmq_web_mqtt", "rabbitmq_mqtt"),
    "rabbitmq_web_stomp_examples": ("rabbitmq_web_stomp", "rabbitmq_stomp"),
    "rabbitmq_stream_management": ("rabbitmq_stream",),
}
"""The messaging plugins that each of these enables."""


@dataclass(frozen=True, kw_only=True)
class MessagingListener:
    protocol: str
    port: int
    tls: bool
    is_local: bool
    """Whether it is bound to loopback."""
    setting: BrokerSetting | None
    """None for a default."""
    certificate_setting: BrokerSetting | None
    """The setting that makes it refuse a client without a certificate, if any."""
    tls13_setting: BrokerSetting | None
    """The setting that leaves it only TLS 1.3, if any."""
    proxy_setting: BrokerSetting | None
    """The setting that makes it expect a PROXY header, if any."""


def read_messaging_listeners(files: Sequence[ConfigFile]) -> Iterator[MessagingListener]:
    """Yield the listeners. If the files do not list the plugins, one counts as enabled if it is given a port."""
    settings = read_settings(files)
    plugins = _read_plugins(files)
    for protocol, default_port in DEFAULT_PORTS.items():
        if not _may_be_enabled(protocol, plugins):
            continue
        for tls in (False, True):
            stated = _select_settings(settings, protocol, tls=tls)
            addresses: list[tuple[str, BrokerSetting | None]] = [(setting.value, setting) for setting in stated]
            if not stated and not tls and (protocol == AMQP or plugins is not None):
                addresses = [(str(default_port), None)]
            for address, setting in addresses:
                host, _, port = address.rpartition(":")
                if port.isdecimal():
                    yield MessagingListener(
                        protocol=str(protocol),
                        port=int(port),
                        tls=tls,
                        is_local=host.strip("[]").startswith(LOOPBACK),
                        setting=setting,
                        certificate_setting=_find_certificate_setting(settings, protocol) if tls else None,
                        tls13_setting=_find_tls13_setting(settings, protocol) if tls else None,
                        proxy_setting=_find_proxy_setting(settings, protocol),
                    )


def _read_plugins(files: Sequence[ConfigFile]) -> set[str] | None:
    enabled = read_enabled_plugins(files)
    if enabled is None:
        return None
    plugins, _ = enabled
    return plugins.union(*(DEPENDENCIES.get(plugin, ()) for plugin in plugins))


def _may_be_enabled(protocol: str, plugins: set[str] | None) -> bool:
    return protocol == AMQP or plugins is None or "ALL" in plugins or ClientProtocol(protocol).plugin in plugins


def _select_settings(settings: BrokerSettings, protocol: str, *, tls: bool) -> list[BrokerSetting]:
    """Return the settings of a protocol's listeners, or only the one that disables them all."""
    transport = "ssl" if tls else "tcp"
    if protocol == AMQP:
        key = f"listeners.{transport}"
        stated = settings.with_prefix(f"{key}.")
    else:
        prefix = ClientProtocol(protocol).prefix
        key = f"{prefix}.listeners.{transport}"
        stated = []
        for setting in settings.values.values():
            match = LISTENER_KEY.fullmatch(setting.key)
            if match and (match["plugin"], match["transport"]) == (prefix, transport):
                stated.append(setting)
        if from_terms := [setting for setting in stated if setting.key.startswith("rabbitmq_")]:
            return from_terms  # advanced.config replaces the whole list
    if settings.get_value(key) == "none":
        return [settings.values[key]]
    return [setting for setting in stated if setting.value == "none"] or stated


def _find_certificate_setting(settings: BrokerSettings, protocol: str) -> BrokerSetting | None:
    """Erlang 26 and later need a certificate of a peer that they verify, unless a setting says otherwise."""
    prefix = _get_tls_prefix(protocol)
    verify = settings.values.get(f"{prefix}.verify")
    fail = settings.values.get(f"{prefix}.fail_if_no_peer_cert")
    if verify is None or verify.value != "verify_peer" or (fail and fail.value == "false"):
        return None
    return fail or verify


def _find_tls13_setting(settings: BrokerSettings, protocol: str) -> BrokerSetting | None:
    versions = settings.with_prefix(f"{_get_tls_prefix(protocol)}.versions.")
    return versions[0] if {version.value for version in versions} == {"tlsv1.3"} else None


def _get_tls_prefix(protocol: str) -> str:
    has_own_options = protocol != AMQP and ClientProtocol(protocol).uses_http
    return f"{ClientProtocol(protocol).prefix}.ssl" if has_own_options else "ssl_options"


def _find_proxy_setting(settings: BrokerSettings, protocol: str) -> BrokerSetting | None:
    if protocol == AMQP:
        setting = settings.values.get("proxy_protocol")
    else:
        setting = find_plugin_setting(settings, ClientProtocol(protocol), "proxy_protocol")
    return setting if setting and setting.value in ("true", "on") else None


def find_plugin_list(files: Sequence[ConfigFile], protocol: str) -> SourceLine | None:
    """Return the line of ``enabled_plugins`` that names the protocol's plugin, or else its first line."""
    file = find_file(files, "enabled_plugins")
    if protocol == AMQP or file is None or not file.lines:
        return None
    lines = [SourceLine(file, number, text) for number, text in enumerate(file.lines, 1)]
    return next((line for line in lines if ClientProtocol(protocol).plugin in line.text), lines[0])


def find_closing_line(files: Sequence[ConfigFile], protocol: str, *, tls: bool) -> SourceLine | None:
    """Return the line that decides where the broker listens for a protocol, or that it does not."""
    if not _may_be_enabled(protocol, _read_plugins(files)):
        return find_plugin_list(files, protocol)
    for setting in _select_settings(read_settings(files), protocol, tls=tls)[-1:]:
        return SourceLine(setting.file, setting.line, f"{setting.key} = {setting.value}")
    return None
