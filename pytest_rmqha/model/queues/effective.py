"""How a broker combines a queue's arguments, its policy and its operator policy, by queue type and release.

``release`` is a patch release such as ``3.10.8``. A series stands for its latest patch, and "" for the newest release.
``tests/contract/test_broker_model.py`` compares all of this with real brokers.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from functools import cache
from typing import Any, NamedTuple

from pytest_rmqha.model.releases import parse_release

Settings = Mapping[str, Any]


class _Releases(NamedTuple):
    """The releases from ``since`` on, and before ``until`` if that is set."""

    since: str = "0"
    until: str = ""


_MIRRORING_KEYS = ("ha-mode", "ha-params", "ha-sync-mode", "ha-promote-on-shutdown", "ha-promote-on-failure")
_CLASSIC_KEYS = (*_MIRRORING_KEYS, "max-priority", "queue-mode", "queue-master-locator")
_STREAM_KEYS = ("max-age", "stream-max-segment-size-bytes", "initial-cluster-size")
_MEMORY_KEYS = ("max-in-memory-length", "max-in-memory-bytes")
_SELECTOR_KEYS = ("selector-fields", "selector-field-max-bytes")
_DEAD_LETTER_KEYS = ("dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy")
_DROPPING_KEYS = ("expires", "message-ttl", "max-length", "overflow", "delivery-limit")

_UNSUPPORTED_KEYS: Mapping[str, Mapping[_Releases, tuple[str, ...]]] = {
    "classic": {
        _Releases(since="3.9.0"): _STREAM_KEYS,
        _Releases(since="3.9.0", until="4.0.0"): ("queue-leader-locator",),
        _Releases(since="3.10.0"): ("delivery-limit", "dead-letter-strategy"),
        _Releases(since="3.12.7"): (*_MEMORY_KEYS, "target-group-size"),
        _Releases(since="4.3.0"): _SELECTOR_KEYS,
    },
    "quorum": {
        _Releases(): (*_CLASSIC_KEYS, *_STREAM_KEYS),
        _Releases(until="3.8.10"): ("expires", "overflow"),
        _Releases(until="3.8.13"): ("alternate-exchange", "federation-upstream", "federation-upstream-set"),
        _Releases(until="3.10.0"): ("message-ttl", "queue-leader-locator"),
        _Releases(since="4.3.0"): _SELECTOR_KEYS,
    },
    "stream": {
        _Releases(): (*_CLASSIC_KEYS, *_MEMORY_KEYS, *_DEAD_LETTER_KEYS, *_DROPPING_KEYS),
        _Releases(since="3.12.7"): ("target-group-size",),
        _Releases(since="4.3.0"): _SELECTOR_KEYS,
    },
}
"""The keys for which a broker passes over a whole policy (``capabilities/0`` in the module of each queue type)."""

_LIMITS = ("expires", "message-ttl", "max-length", "max-length-bytes", "delivery-limit", *_MEMORY_KEYS)
_MIRRORING_MODES = ("all", "exactly")
"""The modes that win over another one, the strongest first."""

KEYS_CHECKED_AT_DECLARATION = "3.9.15"
"""Earlier, a new queue gets a policy whatever its keys, and loses it when any policy of its vhost next changes."""
IMPORT_USES_DEFAULT_TYPE = "3.11.0"
"""Earlier, only a client's declaration gets the default queue type of its vhost."""
_LOWER_EXPIRY_WINS = "4.0.0"


@cache
def has_reached(release: str, first: str) -> bool:
    """Return whether ``release`` is the release ``first``, or a later one."""
    return (*parse_release(release), math.inf) >= parse_release(first)


def uses_brokers_default_type(release: str) -> bool:
    """Return whether ``default_queue_type`` applies in an imported vhost that has no default type of its own."""
    return not has_reached(release, "3.13.4") or has_reached(release, "4.0.0")  # declare/7 in rabbit_amqqueue.erl


@cache
def get_unsupported_keys(queue_type: str, release: str) -> frozenset[str]:
    """Return the keys that void a policy for this type of queue."""
    unsupported: set[str] = set()
    for releases, keys in _UNSUPPORTED_KEYS.get(queue_type, {}).items():
        has_ended = bool(releases.until) and has_reached(release, releases.until)
        if has_reached(release, releases.since) and not has_ended:
            unsupported.update(keys)
    return frozenset(unsupported)


def select_doubtful_keys(queue_type: str, keys: Iterable[str]) -> list[str]:
    """Return those of the keys that void a policy for this type of queue in some release."""
    groups = _UNSUPPORTED_KEYS.get(queue_type, {}).values()
    return [key for key in keys if any(key in group for group in groups)]


def has_effect(key: str, queue_type: str, release: str) -> bool:
    """Return whether this type of queue acts on a setting. An old release accepts some that it does not act on."""
    if (queue_type, key) == ("classic", "delivery-limit"):
        return False
    return key not in get_unsupported_keys(queue_type, release)


def merge_policies(definition: Settings, operator_definition: Settings) -> dict[str, Any]:
    """Return the effective policy (``merge_policy_value`` in rabbit_policies.erl and rabbit_mirror_queue_misc.erl)."""
    merged = {**definition, **operator_definition}
    for key in definition.keys() & operator_definition.keys():
        merged[key] = _merge_values(key, definition[key], operator_definition[key])
    return merged


def _merge_values(key: str, value: Any, operator_value: Any) -> Any:
    values = (value, operator_value)
    if key in _LIMITS:
        return _choose_limit(values)
    if key == "ha-mode":
        return next((mode for mode in _MIRRORING_MODES if mode in values), operator_value)
    if key == "ha-params":  # a number of copies wins over a list of nodes
        counts = [count for count in values if isinstance(count, int)]
        node_lists = [nodes for nodes in (operator_value, value) if isinstance(nodes, list)]
        return max(counts) if counts else max(node_lists, key=len, default=operator_value)
    return operator_value


def choose_setting(key: str, argument: Any, policy_value: Any, *, queue_type: str, release: str) -> Any:
    """Return the value that applies if a queue has both an argument and a policy key (``args_policy_lookup``)."""
    if queue_type == "stream":
        return policy_value
    if queue_type == "quorum" and key == "overflow":
        return policy_value
    if queue_type == "quorum" and key == "expires" and not has_reached(release, _LOWER_EXPIRY_WINS):
        return policy_value
    if key in _LIMITS:
        return _choose_limit((argument, policy_value))
    return argument


def _choose_limit(values: tuple[Any, Any]) -> Any:
    """Return the lower limit. A negative one means "unlimited", and so yields to the other."""
    limits = [value for value in values if isinstance(value, int) and value >= 0]
    return min(limits, default=values[0])
