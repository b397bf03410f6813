"""One dynamic shovel, read from its runtime parameter. Its URIs are not kept, because they hold passwords."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, Entry, Route

OWN_HOST = ("", "localhost", "127.0.0.1", "[::1]")
PROTOCOLS = ("amqp091", "local")
MAX_RECONNECT_DELAY = 30
EARLY_ACKS = "definitions.acknowledges-early"
"""The id of the rule that finds an unsafe ack-mode in the files."""
URI = re.compile(
    r"""
    amqps?://
    (?: [^/?]* @ )?                      # user:password@
    (?P<host> \[ [^]]* \] | [^:/?]* )    # [::1], rmq1 or nothing
    (?: : \d+ )?                         # :5671
    (?: / (?P<vhost> [^?]* ) )?          # /shop
    (?: \? .* )?                         # ?heartbeat=5
    """,
    re.VERBOSE,
)
ESCAPES = re.compile(r"(?:%[0-9a-fA-F]{2})+")  # %2F


@dataclass(frozen=True)
class LossySetting:
    """A setting with which a shovel loses confirmed messages. ``harm`` continues a sentence about the shovel."""

    key: str
    harm: str
    fix: str
    rule: str = ""


@dataclass(frozen=True)
class Shovel:
    """Where a shovel takes messages from, and where it republishes them.

    The vhost of an end is None unless all of its URIs lead to the same vhost of this cluster.
    """

    vhost: str
    name: str
    source_vhost: str | None
    source_queue: str | None
    source_exchange: str | None
    source_key: str
    destination_vhost: str | None
    exchange: str | None
    """The exchange to which it republishes, or None if a message keeps its own."""
    key: str | None
    """The routing key with which it republishes, or None if a message keeps its own."""
    obstacle: str
    """Why no message can be followed through the shovel, or empty."""
    risk: str
    """Why it stops for a long time after a failure, or empty."""
    lossy_setting: LossySetting | None

    @property
    def is_internal(self) -> bool:
        return self.source_vhost is not None and self.destination_vhost is not None

    def forward(self, route: Route) -> Route:
        """Return the route on which it republishes a message."""
        exchange = route.exchange if self.exchange is None else self.exchange
        key = route.key if self.key is None else self.key
        return Route(exchange, key, route.headers)

    def __str__(self) -> str:
        return describe("shovel", self.vhost, self.name)


def read_shovels(parameters: Iterable[Entry], hosts: Collection[str]) -> list[Shovel]:
    """Return the shovels among the parameters. ``hosts`` are the names and addresses that lead to the cluster."""
    __tracebackhide__ = True
    return [_read_shovel(entry, hosts) for entry in parameters if entry["component"] == "shovel"]


def _read_shovel(entry: Entry, hosts: Collection[str]) -> Shovel:
    __tracebackhide__ = True
    settings = dict(entry["value"])
    source_vhost = find_vhost(settings.pop("src-uri", []), hosts)
    destination_vhost = find_vhost(settings.pop("dest-uri", []), hosts)
    if source_vhost is None:
        obstacle = "its src-uri does not lead to one vhost of this cluster"
    elif destination_vhost is None:
        obstacle = "its dest-uri does not lead to one vhost of this cluster"
    else:
        obstacle = _find_obstacle(settings)

    exchange = settings.get("dest-exchange")
    key = settings.get("dest-exchange-key")
    if "dest-queue" in settings:
        exchange = DEFAULT_EXCHANGE
        key = settings["dest-queue"]

    return Shovel(
        vhost=entry["vhost"],
        name=entry["name"],
        source_vhost=source_vhost,
        source_queue=settings.get("src-queue"),
        source_exchange=settings.get("src-exchange"),
        source_key=settings.get("src-exchange-key", ""),
        destination_vhost=destination_vhost,
        exchange=exchange,
        key=key,
        obstacle=obstacle,
        risk=_find_risk(settings),
        lossy_setting=_find_lossy_setting(settings),
    )


def leads_outside(text: str, hosts: Collection[str]) -> bool:
    """Return whether a text is the URI of a broker that is none of these hosts."""
    __tracebackhide__ = True
    parts = URI.fullmatch(text)
    return parts is not None and parts["host"].lower() not in {host.lower() for host in (*OWN_HOST, *hosts)}


def find_vhost(uris: str | list[str], hosts: Collection[str]) -> str | None:
    """Return the one vhost of this cluster to which all URIs lead, or None."""
    __tracebackhide__ = True
    if isinstance(uris, str):
        uris = [uris]

    vhosts = set()
    for uri in uris:
        parts = URI.fullmatch(uri)
        if parts is None or leads_outside(uri, hosts):
            return None
        vhosts.add(ESCAPES.sub(_decode, parts["vhost"] or "/"))
    return vhosts.pop() if len(vhosts) == 1 else None


def _decode(escapes: re.Match[str]) -> str:
    return bytes.fromhex(escapes[0].replace("%", "")).decode(errors="replace")


def _find_obstacle(settings: Entry) -> str:
    for key in ("src-protocol", "dest-protocol"):
        if settings.get(key, "amqp091") not in PROTOCOLS:
            return f"messages are not followed through the protocol {settings[key]}"
    if settings.get("src-delete-after", settings.get("delete-after", "never")) != "never":
        return "it deletes itself after moving messages"
    return ""


def _find_lossy_setting(settings: Entry) -> LossySetting | None:
    ack_mode = settings.get("ack-mode", "on-confirm")
    if ack_mode != "on-confirm":
        harm = f"can lose messages when a broker fails, because its ack-mode is {ack_mode}"
        return LossySetting("ack-mode", harm, "Set ack-mode to on-confirm.", rule=EARLY_ACKS)
    if "src-queue" not in settings:
        harm = "reads its src-exchange through a temporary queue, which is lost when the shovel restarts"
        return LossySetting("src-exchange", harm, "Bind a quorum queue to the exchange, and name it in src-queue.")
    return None


def _find_risk(settings: Entry) -> str:
    delay = settings.get("reconnect-delay", 1)
    if delay == 0:
        return "reconnect-delay 0 stops the shovel at its first failure; set a delay of a few seconds"
    if delay > MAX_RECONNECT_DELAY:
        return f"reconnect-delay stops the shovel for {delay} s after a failure"
    return ""
