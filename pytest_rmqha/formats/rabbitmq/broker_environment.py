"""Resolves a broker's environment variables, including its node name.

The start script sources rabbitmq-env.conf. There, a variable with the prefix ``RABBITMQ_`` overrides the container's
variable, and one without the prefix is overridden by it (rabbitmq-env, rabbit_env.erl).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, LineProblem, get_member
from pytest_rmqha.formats.rabbitmq.env_conf import Assignment, read_env_conf
from pytest_rmqha.formats.shell.shell_syntax import restore_literals
from pytest_rmqha.model.topology import Topology

PREFIX = "RABBITMQ_"
BROKER_HOME = "/var/lib/rabbitmq"
_ERLANG_ARGUMENTS_VARIABLE = re.compile(r"RABBITMQ_SERVER_(?:(?:ADDITIONAL_)?ERL|START)_ARGS")
"""Matches the variables that hold Erlang arguments, such as ``RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS``."""
RELEVANT_VARIABLES = (
    "NODENAME",
    "USE_LONGNAME",
    "NODE_PORT",
    "NODE_IP_ADDRESS",
    "DIST_PORT",
    "ENABLED_PLUGINS",
    "DEFAULT_USER",
)
"""The variables that a run depends on, besides the Erlang arguments."""
YES = ("1", "yes", "true")
_COMMAND_OUTPUT = r"(?:\$\(\s*(?:{0})\s*\)|`\s*(?:{0})\s*`)"
"""A template for the pattern of a command substitution, with either ``$(...)`` or backquotes."""
_SHORT_HOSTNAME = re.compile(
    _COMMAND_OUTPUT.format(r"(?:env\s+)?hostname\s+(?:-s|--short|\|\s*cut\s+-d\s*'?\.'?\s+-f\s*1)")
    + r"|\$\{HOSTNAME%%\.\*\}"
)
"""Matches ``$(hostname -s)``, ``$(hostname | cut -d. -f1)`` and ``${HOSTNAME%%.*}``."""
_FULL_HOSTNAME = re.compile(
    _COMMAND_OUTPUT.format(r"(?:env\s+)?hostname(?:\s+(?:-f|--fqdn|--long))?|uname\s+-n|cat\s+/etc/hostname")
    + r"|\$\{?HOSTNAME\b\}?"
)
"""Matches ``$(hostname -f)``, ``$(uname -n)``, ``$(cat /etc/hostname)`` and ``$HOSTNAME``."""


class VariableValue(NamedTuple):
    """A variable's value, and where it is set, such as ``rabbitmq-env.conf:3``."""

    value: str
    place: str


_UNSET = VariableValue(value="", place="")


def resolve_node_name(files: Sequence[ConfigFile], hostname: str, environment: Mapping[str, str]) -> str:
    """Return ``NAME@HOST``. Raise UserInputError if the name needs a shell to evaluate, or cannot join a cluster."""
    use_longname = get_variable("USE_LONGNAME", files, environment).value
    is_long = use_longname.strip().lower() in YES
    short_hostname = hostname.partition(".")[0]

    value, place = _get_raw_variable("NODENAME", files, environment)
    name = _SHORT_HOSTNAME.sub(short_hostname, value)
    name = _FULL_HOSTNAME.sub(hostname, name)
    if _needs_shell(restore_literals(name)):
        expected = "a literal name, or one that uses only $(hostname) or $HOSTNAME"
        remedy = "write the literal name in a rabbitmq-env.conf in that broker's sub-folder"
        raise UserInputError(f"node name in {place}", restore_literals(value), expected, remedy)

    if "@" not in name:
        prefix = name or "rabbit"
        host = hostname if is_long else short_hostname
        name = f"{prefix}@{host}"
    _require_matching_host(name, is_long, source=place or f"host name {hostname}")
    return name


def _needs_shell(value: str) -> bool:
    return "$" in value or "`" in value


def _require_matching_host(name: str, is_long: bool, source: str) -> None:
    """Raise UserInputError if a long node name has a short host, or a short node name a qualified host."""
    what = f"node name from {source}"
    has_dot = "." in name.partition("@")[2]
    if is_long and not has_dot:  # inet_tcp_dist.erl cannot connect
        expected = "a fully qualified host name, which Erlang requires when RABBITMQ_USE_LONGNAME is set"
        remedy = "give the broker a host name such as mq1.example.org, or remove RABBITMQ_USE_LONGNAME"
        raise UserInputError(what, name, expected, remedy)
    if has_dot and not is_long:  # Erlang exits
        expected = "a host name without a dot, which Erlang requires unless long names are enabled"
        raise UserInputError(what, name, expected, "set RABBITMQ_USE_LONGNAME=true on every broker")


def resolve_node_names(topology: Topology, files: Mapping[str, Sequence[ConfigFile]]) -> dict[str, str]:
    """Return the node name of each broker, by service."""
    return {
        broker.service: resolve_node_name(files[broker.service], broker.hostname, dict(broker.environment))
        for broker in topology.brokers
    }


def reject_duplicate_node_names(names: Mapping[str, str]) -> None:
    """Raise UserInputError if two services have the same node name."""
    taken: dict[str, str] = {}
    for service, name in names.items():
        if name in taken:
            raise UserInputError(
                f"node name of {service}",
                name,
                f"a unique name, but {taken[name]} already uses this one",
                "give each broker its own rabbitmq-env.conf in a sub-folder named after it, "
                "or write rabbit@$(hostname)",
            )
        taken[name] = service


@dataclass(frozen=True)
class _EnvironmentFile(ConfigFile):
    """The container's variables as a virtual file with one per line. Its line numbers are never reported."""

    def place(self, _line: int) -> tuple[ConfigFile, int]:
        return self, 0


def read_compose_arguments(files: Sequence[ConfigFile]) -> ConfigFile | None:
    """Return the Compose file's Erlang arguments that rabbitmq-env.conf does not override, as a virtual file."""
    environment = get_member(files).environment
    assignments = read_env_conf(files, environment).certain
    overridden = {assignment.name for assignment in assignments if not assignment.extends_previous_value}

    lines = []
    for name, value in environment.items():
        if value and _ERLANG_ARGUMENTS_VARIABLE.fullmatch(name) and name not in overridden:
            arguments = " ".join(value.split())
            lines.append(f"{name}={arguments}")
    return _make_virtual_file(lines) if lines else None


def _make_virtual_file(lines: Sequence[str]) -> _EnvironmentFile:
    return _EnvironmentFile(
        name="compose.env",
        origin=Path("the Compose file's environment"),
        target="",
        content="\n".join(lines).encode(),
        mode=0o644,
    )


def get_variable(name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]) -> VariableValue:
    """Return a variable's effective value and where it is set. Both are empty if it is unset."""
    text, place = _get_raw_variable(name, files, environment)
    return VariableValue(restore_literals(text), place)


def find_node_folder(files: Sequence[ConfigFile], environment: Mapping[str, str], node: str) -> PurePosixPath:
    """Return the folder in which the node of this name keeps its data."""
    node_folder = PurePosixPath(get_variable("MNESIA_DIR", files, environment).value)
    base_folder = PurePosixPath(get_variable("MNESIA_BASE", files, environment).value)
    if node_folder.is_absolute():
        return node_folder
    if base_folder.is_absolute():
        return base_folder / node
    return PurePosixPath(BROKER_HOME, "mnesia", node)


def _get_raw_variable(name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]) -> VariableValue:
    """Return a variable's effective value, before ``restore_literals``, and where it is set."""
    assignment = find_effective_assignment(name, files, environment)
    if assignment is None:
        return _UNSET
    if isinstance(assignment.file, _EnvironmentFile):
        return VariableValue(assignment.value, f"{assignment.name} in the Compose file")
    return VariableValue(assignment.value, assignment.file.where(assignment.line))


def find_effective_assignment(
    name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]
) -> Assignment | None:
    """Return the effective assignment of a variable. ``name`` has no ``RABBITMQ_`` prefix."""
    prefixed_name = PREFIX + name
    in_env_conf = read_env_conf(files, environment).last
    value = environment.get(prefixed_name, "")
    in_container = None
    if value:
        virtual_file = _make_virtual_file([f"{prefixed_name}={value}"])
        in_container = Assignment(name=prefixed_name, value=value, added=value, file=virtual_file, line=1)

    by_precedence = (in_env_conf.get(prefixed_name), in_container, in_env_conf.get(name))
    for assignment in by_precedence:
        if assignment and assignment.value:
            return assignment
    return None


def find_unevaluated(files: Sequence[ConfigFile]) -> Iterator[LineProblem]:
    """Yield the lines whose relevant values need a shell. Node names are validated separately."""
    conf = read_env_conf(files, get_member(files).environment)
    yield from conf.unparsed
    for assignment in filter(_is_relevant, conf.conditional):
        reason = f"cannot determine without a shell whether {assignment.name} is set; assuming it is not"
        yield LineProblem(assignment.file, assignment.line, reason)
    for assignment in filter(_is_relevant, conf.last.values()):
        if _needs_shell(assignment.added) and not assignment.name.endswith("NODENAME"):
            reason = f"cannot evaluate {assignment.name} without a shell; use a literal value"
            yield LineProblem(assignment.file, assignment.line, reason)


def _is_relevant(assignment: Assignment) -> bool:
    name = assignment.name.removeprefix(PREFIX)
    return name in RELEVANT_VARIABLES or _ERLANG_ARGUMENTS_VARIABLE.fullmatch(PREFIX + name) is not None
