"""The diagnosis rule for the address that a broker advertises to stream clients."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.formats.rabbitmq.plugin_listeners import find_plugin_setting, is_own_machine
from pytest_rmqha.model.client_protocols import ClientProtocol
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import changed_setting
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule


@finder_rule(
    id="rabbitmq.stream-advertises-loopback",
    title="Stream clients are sent to their own machine",
    pattern=r"\s*stream\.advertised_(?:tls_)?host\s*=",
    source="rabbitmq.com/docs/stream#advertised-host-port",
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always, Certainty.WARNING: always},
    depends_on="whether stream clients on other hosts follow that advice",
    message="stream clients are told to connect to their own machine",
    fix="Advertise a name or an address at which clients reach this broker.",
    example=changed_setting("stream.advertised_host", before="localhost", after="mq1.example.com"),
)
def find_advertised_loopback(context: Context) -> Iterator[Place]:
    for name in ("advertised_host", "advertised_tls_host"):
        setting = find_plugin_setting(context.settings, ClientProtocol.STREAM, name)
        if setting and is_own_machine(setting.value):
            yield Place.at_setting(setting)
