"""The protocols besides AMQP that a broker serves to clients, and the listeners that serve them."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple


class ClientProtocol(StrEnum):
    """A protocol, by the name that messages give it."""

    MQTT = "MQTT"
    STOMP = "STOMP"
    WEB_MQTT = "Web MQTT"
    WEB_STOMP = "Web STOMP"
    STREAM = "stream"
    MANAGEMENT = "management"

    @property
    def prefix(self) -> str:
        """The first segment of its keys in rabbitmq.conf."""
        return self.name.lower()

    @property
    def plugin(self) -> str:
        return f"rabbitmq_{self.prefix}"

    @property
    def uses_http(self) -> bool:
        return self in (ClientProtocol.WEB_MQTT, ClientProtocol.WEB_STOMP, ClientProtocol.MANAGEMENT)


class ListenerKind(NamedTuple):
    protocol: ClientProtocol
    tls: bool = False


KINDS_BY_NAME: Mapping[str, ListenerKind] = {
    "mqtt": ListenerKind(ClientProtocol.MQTT),
    "mqtt/ssl": ListenerKind(ClientProtocol.MQTT, tls=True),
    "stomp": ListenerKind(ClientProtocol.STOMP),
    "stomp/ssl": ListenerKind(ClientProtocol.STOMP, tls=True),
    "http/web-mqtt": ListenerKind(ClientProtocol.WEB_MQTT),
    "https/web-mqtt": ListenerKind(ClientProtocol.WEB_MQTT, tls=True),
    "http/web-stomp": ListenerKind(ClientProtocol.WEB_STOMP),
    "https/web-stomp": ListenerKind(ClientProtocol.WEB_STOMP, tls=True),
    "stream": ListenerKind(ClientProtocol.STREAM),
    "stream/ssl": ListenerKind(ClientProtocol.STREAM, tls=True),
    "http": ListenerKind(ClientProtocol.MANAGEMENT),
    "https": ListenerKind(ClientProtocol.MANAGEMENT, tls=True),
}
"""By the name that the management API gives to a listener's protocol."""

KINDS_BY_USUAL_PORT: Mapping[int, ListenerKind] = {
    1883: KINDS_BY_NAME["mqtt"],
    8883: KINDS_BY_NAME["mqtt/ssl"],
    61613: KINDS_BY_NAME["stomp"],
    61614: KINDS_BY_NAME["stomp/ssl"],
    15675: KINDS_BY_NAME["http/web-mqtt"],
    15676: KINDS_BY_NAME["https/web-mqtt"],
    15674: KINDS_BY_NAME["http/web-stomp"],
    15673: KINDS_BY_NAME["https/web-stomp"],
    5552: KINDS_BY_NAME["stream"],
    5551: KINDS_BY_NAME["stream/ssl"],
}
"""The ports that the manuals of the messaging plugins use."""
