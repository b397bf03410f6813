"""Finds the limits and timeouts of a broker that bind its clients, and that a change cuts to a tenth."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings, read_settings
from pytest_rmqha.formats.rabbitmq.sizes import parse_size
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.rules.changes.connections.hosts import compare_brokers, quote_setting
from pytest_rmqha.rules.changes.cuts import format_bytes, format_number, format_time, is_cut
from pytest_rmqha.rules.changes.revision import Revision

MIB = 2**20
ASSUMED_MEMORY = 4 * 2**30
"""A small server's. It serves only to compare a share of the memory with a size."""
USUAL_DISK_LIMIT = 10**9
"""RabbitMQ's default of 50 MB is too low for production, so raising it to a few gigabytes is no loss."""
WATERMARK = "vm_memory_high_watermark"
TOTAL_MEMORY = "total_memory_available_override_value"
DISK_LIMIT = "disk_free_limit"
NO_LIMIT = ("infinity", "undefined", "false")
_SHARE = re.compile(r"\d+(?:\.\d+)?")
"""Matches ``0.6``."""


def _format_milliseconds(value: float) -> str:
    return format_time(value / 1000)


@dataclass(frozen=True, kw_only=True)
class ClientLimit:
    """A setting of rabbitmq.conf. The defaults are those of rabbit.schema and of the server's Makefile."""

    key: str
    newer_key: str = ""
    """Another name for it in rabbitmq.conf."""
    default: float
    later_default: tuple[releases.SeriesChange | releases.PatchChange, float] | None = None
    generous: float
    """The lowest value that may replace "unlimited"."""
    is_zero_unlimited: bool = False
    format: Callable[[float], str] = format_number
    example: str
    """What a client will see, with a place for the new value."""

    def get_default(self, version: str) -> float:
        if self.later_default is None:
            return self.default
        change, later_value = self.later_default
        return later_value if change.is_in(version) else self.default


LIMITS = (
    ClientLimit(
        key="consumer_timeout",
        default=1_800_000,
        generous=1_800_000,
        format=_format_milliseconds,
        example="a consumer that holds a message for more than {} can lose its channel",
    ),
    ClientLimit(
        key="heartbeat",
        default=60,
        generous=10,
        is_zero_unlimited=True,
        format=format_time,
        example="a client that accepts the proposed {}, and then stalls for a few times as long, is disconnected",
    ),
    ClientLimit(
        key="handshake_timeout",
        default=10_000,
        generous=5000,
        format=_format_milliseconds,
        example="a client that needs more than {} to log in is disconnected",
    ),
    ClientLimit(
        key="ssl_handshake_timeout",
        default=5000,
        generous=5000,
        format=_format_milliseconds,
        example="a client that needs more than {} to set up TLS is disconnected",
    ),
    ClientLimit(
        key="channel_max",
        newer_key="max_channels_per_connection",  # since 4.2.7 and 4.3.1
        default=2047,
        later_default=(releases.FEWER_CHANNELS, 256),
        generous=128,
        is_zero_unlimited=True,
        example="a connection cannot open more than {} channels",
    ),
    ClientLimit(
        key="channel_max_per_node",
        default=math.inf,
        generous=1000,
        example="once a broker has {} channels, a client that opens another is disconnected",
    ),
    ClientLimit(
        key="consumer_max_per_channel",
        default=math.inf,
        generous=100,
        example="a channel cannot have more than {} consumers",
    ),
    ClientLimit(
        key="max_message_size",
        default=128 * MIB,
        later_default=(releases.NEW_DEFAULT_LIMITS, 16 * MIB),
        generous=16 * MIB,
        format=format_bytes,
        example="a message of more than {} is refused, and its publisher loses the channel",
    ),
    ClientLimit(
        key="mqtt.max_session_expiry_interval_seconds",
        default=86_400,
        generous=86_400,
        format=format_time,
        example="an MQTT client that is away for more than {} loses its subscriptions and their messages",
    ),
    ClientLimit(
        key="frame_max",
        default=131_072,
        generous=131_072,
        is_zero_unlimited=True,
        format=format_bytes,
        example="a client that insists on frames of more than {}, or sends larger headers, is disconnected",
    ),
)


class _Value(NamedTuple):
    """An effective value. Without a ``setting``, it is RabbitMQ's default."""

    amount: float
    text: str
    setting: BrokerSetting | None = None


class _Broker(NamedTuple):
    settings: BrokerSettings
    version: str

    @property
    def default_watermark(self) -> float:
        return 0.4 if releases.NEW_DEFAULT_LIMITS.is_missing_from(self.version) else 0.6

    @property
    def stated_memory(self) -> int | None:
        return parse_size(self.settings.get_value(TOTAL_MEMORY) or "")

    def quote_memory(self) -> QuotedLine | None:
        return quote_setting(self.settings.values.get(TOTAL_MEMORY))


def find_cut_broker_limits(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    def compare(old: str, new: str) -> Iterator[Loss]:
        before = _Broker(read_settings(deployed.files.members[old]), deployed.version)
        after = _Broker(read_settings(tested.files.members[new]), tested.version)
        yield from _compare_limits(before, after)
        yield from _compare_watermarks(before, after)
        yield from _compare_disk_limits(before, after)

    return compare_brokers(deployed, tested, compare)


def _compare_limits(before: _Broker, after: _Broker) -> Iterator[Loss]:
    for limit in LIMITS:
        old = _read_limit(limit, before)
        new = _read_limit(limit, after)
        if old and new and is_cut(old.amount, new.amount, generous=limit.generous):
            yield _describe(limit.key, "falls", old, new, limit.example.format(new.text))


def _read_limit(limit: ClientLimit, broker: _Broker) -> _Value | None:
    """Return None if only the broker can evaluate it."""
    setting = broker.settings.values.get(limit.key)
    if setting is None or not setting.file.name.endswith(".config"):  # an Erlang term overrides both names
        setting = broker.settings.values.get(limit.newer_key, setting)
    amount: float | None
    if setting is None:
        amount = limit.get_default(broker.version)
    elif setting.value in NO_LIMIT or (setting.value == "0" and limit.is_zero_unlimited):
        amount = math.inf
    else:
        amount = parse_size(setting.value)
    return None if amount is None else _Value(amount, limit.format(amount), setting)


def _compare_watermarks(before: _Broker, after: _Broker) -> Iterator[Loss]:
    # A size is taken to be the usual share of the memory.
    old_size = parse_size(before.settings.get_value(f"{WATERMARK}.absolute") or "")
    memory = before.stated_memory or (old_size / before.default_watermark if old_size else ASSUMED_MEMORY)
    old = _read_threshold(WATERMARK, before, memory, _describe_share(before.default_watermark, before, memory))
    new = _read_threshold(WATERMARK, after, memory, _describe_share(after.default_watermark, after, memory))
    if old and new and is_cut(old.amount, new.amount, generous=0):
        loss = _describe(WATERMARK, "falls", old, new, f"all publishers are blocked once a broker uses {new.text}")
        if before.stated_memory != after.stated_memory:
            loss = replace(loss, before=before.quote_memory(), after=after.quote_memory())
        yield loss


def _compare_disk_limits(before: _Broker, after: _Broker) -> Iterator[Loss]:
    default = _Value(50 * 10**6, "50 MB")
    old = _read_threshold(DISK_LIMIT, before, ASSUMED_MEMORY, default)
    new = _read_threshold(DISK_LIMIT, after, ASSUMED_MEMORY, default)
    if old and new and is_cut(new.amount, max(old.amount, USUAL_DISK_LIMIT), generous=0):
        example = f"all publishers are blocked while a broker's free disk space is below {new.text}"
        yield _describe(DISK_LIMIT, "rises", old, new, example)


def _read_threshold(key: str, broker: _Broker, memory: float, default: _Value) -> _Value | None:
    """Return the threshold of an alarm in bytes, or None if only the broker can evaluate it."""
    if absolute := broker.settings.values.get(f"{key}.absolute"):
        size = parse_size(absolute.value)
        return None if size is None else _Value(size, format_bytes(size), absolute)
    if relative := broker.settings.values.get(f"{key}.relative"):
        if not _SHARE.fullmatch(relative.value):
            return None
        return _describe_share(float(relative.value), broker, memory)._replace(setting=relative)
    return default


def _describe_share(share: float, broker: _Broker, memory: float) -> _Value:
    whole = format_bytes(broker.stated_memory) if broker.stated_memory else "its memory"
    available = broker.stated_memory or memory
    return _Value(share * available, f"{format_number(share * 100)}% of {whole}")


def _describe(key: str, verb: str, old: _Value, new: _Value, example: str) -> Loss:
    old_text = old.text if old.setting else f"{old.text} (the default)"
    new_text = new.text if new.setting else f"{new.text} (the default)"
    return Loss(
        subject=f"{key}: {old.text} -> {new.text}",
        text=f"{key} {verb} from {old_text} to {new_text} for all clients",
        example=example,
        before=quote_setting(old.setting),
        after=quote_setting(new.setting),
    )
