"""Translates the settings in rabbitmq.config or advanced.config to their rabbitmq.conf keys.

The keys follow rabbit.schema and rabbitmq_management.schema. A setting without such a key keeps its Erlang name.

A *path* names a place in the nested terms. In ``[{rabbit, [{tcp_listeners, [5672]}]}].``, the list of ports is at the
path ``rabbit.tcp_listeners``, and becomes ``listeners.tcp.1 = 5672``.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cache, lru_cache
from typing import NamedTuple

from pytest_rmqha.formats.erlang.erlang_expressions import parse_expressions
from pytest_rmqha.formats.erlang.erlang_terms import (
    ATOM,
    BINARY,
    LIST,
    NUMBER,
    STRING,
    TUPLE,
    UNKNOWN,
    ErlangSyntaxError,
    Term,
    UnsupportedTermError,
)

KEY_PREFIXES: Mapping[str, str] = {
    "rabbit.tcp_listeners": "listeners.tcp",
    "rabbit.ssl_listeners": "listeners.ssl",
    "rabbit.cluster_nodes": "cluster_formation.classic_config.nodes",
    "rabbit.definitions.local_path": "definitions.local.path",
    "rabbit.quorum_cluster_size": "quorum_queue.initial_cluster_size",
    "rabbit.connection_max": "max_connections",
    "aten.poll_interval": "raft.adaptive_failure_detector.poll_interval",
    "kernel.net_ticktime": "net_ticktime",
    "kernel.inet_dist_listen_min": "distribution.listener.port_range.min",
    "kernel.inet_dist_listen_max": "distribution.listener.port_range.max",
    "rabbitmq_management.tcp_config": "management.tcp",
    "rabbitmq_management.ssl_config": "management.ssl",
    "rabbitmq_management.disable_management_stats": "management.disable_stats",
    "rabbitmq_management": "management",
    "rabbitmq_management_agent": "management_agent",
    "rabbit": "",
}
"""The key prefix for each path in the terms. The first match is used."""
NODE_TYPE_KEY = "cluster_formation.node_type"
PARTITION_HANDLING_PATH = "rabbit.cluster_partition_handling"
DEFAULT_POLICIES_PATH = "rabbit.default_policies"
DISCOVERY_MODULE_PREFIX = "rabbit_peer_discovery_"
DEFAULT_LIMIT_KINDS: Mapping[str, str] = {"vm_memory_high_watermark": "relative", "disk_free_limit": "absolute"}
"""The kind of limit that a bare value sets."""
_WRONG_STRUCTURE = "expected one list of applications, each with a list of settings"


class SettingEntry(NamedTuple):
    """A setting in the notation of rabbitmq.conf, with the line of its Erlang term."""

    key: str
    value: str
    line: int


class ErlangVariable(NamedTuple):
    """A variable such as ``rabbit.tcp_listeners``, and the settings that its value stands for."""

    path: str
    entries: tuple[SettingEntry, ...]


@lru_cache(maxsize=8)  # each broker has the same text, and several rules read it
def parse_erlang_settings(text: str) -> tuple[ErlangVariable, ...]:
    """Return each variable, such as ``rabbit.tcp_listeners``, with its settings, in file order.

    A value that only the broker can evaluate is ``UNKNOWN_VALUE``. Raise ErlangSyntaxError if RabbitMQ would also
    reject the text.
    """
    terms = parse_expressions(text)
    if len(terms) > 1:
        raise ErlangSyntaxError(terms[1].line, _WRONG_STRUCTURE)
    if terms:
        _refuse_unknown(terms[0])
    if not terms or terms[0].kind != LIST:
        raise ErlangSyntaxError(1, _WRONG_STRUCTURE)

    variables = []
    for application in terms[0].parts:
        name, settings = _split_pair(application)
        _refuse_unknown(settings)
        if settings.kind != LIST:
            raise ErlangSyntaxError(settings.line, _WRONG_STRUCTURE)
        for setting in settings.parts:
            variable, value = _split_pair(setting)
            path = f"{name.text}.{variable.text}"
            entries = tuple(_flatten(path, value, setting.line))
            variables.append(ErlangVariable(path, entries))
    return tuple(variables)


@cache  # it is asked for every earlier key whenever a file sets a variable
def get_erlang_variable(key: str) -> str:
    """Return the Erlang variable that a rabbitmq.conf key sets: ``rabbit.tcp_listeners`` for ``listeners.tcp.1``."""
    for path, prefix in KEY_PREFIXES.items():
        if prefix and (key == prefix or key.startswith(f"{prefix}.")):
            full_path = path + key.removeprefix(prefix)
            application_and_variable = full_path.split(".")[:2]
            return ".".join(application_and_variable)
    variable = key.partition(".")[0]
    return f"rabbit.{variable}"


def _refuse_unknown(term: Term) -> None:
    if term.kind == UNKNOWN:
        raise UnsupportedTermError(term.line, "an expression decides which settings there are")


def _split_pair(term: Term) -> tuple[Term, Term]:
    _refuse_unknown(term)
    if not _is_pair(term):
        raise ErlangSyntaxError(term.line, _WRONG_STRUCTURE)
    return term.parts[0], term.parts[1]


def _translate_path(path: str) -> str:
    for start, prefix in KEY_PREFIXES.items():
        if path == start or path.startswith(f"{start}."):
            return (prefix + path.removeprefix(start)).removeprefix(".")
    return path


def _flatten(path: str, value: Term, line: int) -> Iterator[SettingEntry]:
    """Yield the rabbitmq.conf settings that are equivalent to the value at this path."""
    key = _translate_path(path)
    if path == "rabbit.cluster_nodes" and value.kind == TUPLE and len(value.parts) == 2:  # {Nodes, disc}
        nodes, node_type = value.parts
        yield from _flatten(path, nodes, line)
        yield SettingEntry(NODE_TYPE_KEY, node_type.text, node_type.line)
    elif value.kind == LIST:
        yield from _flatten_list(path, value.parts, line)
    elif _is_pair(value):  # {absolute, "1GB"}, {mem_relative, 1.0}
        tag, amount = value.parts
        kind = tag.text.removeprefix("mem_")
        yield SettingEntry(f"{key}.{kind}", _format_term(amount), line)
    elif path == PARTITION_HANDLING_PATH and len(value.parts) == 3:  # {pause_if_all_down, Nodes, Recover}
        strategy, nodes, recover = value.parts
        yield SettingEntry(key, strategy.text, line)
        yield from _flatten(f"{path}.{strategy.text}.nodes", nodes, line)
        yield SettingEntry(f"{key}.{strategy.text}.recover", recover.text, recover.line)
    elif key in DEFAULT_LIMIT_KINDS and value.kind in (NUMBER, STRING):
        yield SettingEntry(f"{key}.{DEFAULT_LIMIT_KINDS[key]}", value.text, line)
    else:
        yield SettingEntry(key, _format_term(value).removeprefix(DISCOVERY_MODULE_PREFIX), line)


def _flatten_list(path: str, items: Sequence[Term], line: int) -> Iterator[SettingEntry]:
    key = _translate_path(path)
    if not items:
        yield SettingEntry(key, "none", line)
    elif all(_is_pair(item, named_by_text=path.startswith(DEFAULT_POLICIES_PATH)) for item in items):
        for item in items:  # [{port, 15672}] becomes KEY.port
            name, value = item.parts
            yield from _flatten(f"{path}.{name.text}", value, item.line)
    else:  # [5672, 5673] becomes KEY.1 and KEY.2
        for position, item in enumerate(items, 1):
            yield SettingEntry(f"{key}.{position}", _format_term(item), item.line)


def _is_pair(term: Term, *, named_by_text: bool = False) -> bool:
    name_kinds = (ATOM, BINARY, STRING) if named_by_text else (ATOM,)
    return term.kind == TUPLE and len(term.parts) == 2 and term.parts[0].kind in name_kinds


def _format_term(term: Term) -> str:
    """Format a term as in rabbitmq.conf: ``{"192.0.2.1", 5672}`` becomes ``192.0.2.1:5672``."""
    return ":".join(map(_format_term, term.parts)) if term.parts else term.text
