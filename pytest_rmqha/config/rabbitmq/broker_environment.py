"""Resolves a broker's environment variables, including its node name.

The start script sources rabbitmq-env.conf. There, a variable with the prefix ``RABBITMQ_`` overrides the container's
variable, and one without the prefix is overridden by it (rabbitmq-env, rabbit_env.erl).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.config.rabbitmq.env_conf import LITERAL, Assignment, read_env_conf
from pytest_rmqha.config.source.config_file import ConfigFile, get_member
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import Topology

PREFIX = "RABBITMQ_"
ARGUMENTS = re.compile(r"RABBITMQ_SERVER_(?:(?:ADDITIONAL_)?ERL|START)_ARGS")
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
_SHORT_HOSTNAME = re.compile(
    _COMMAND_OUTPUT.format(r"(?:env\s+)?hostname\s+(?:-s|--short|\|\s*cut\s+-d\s*'?\.'?\s+-f\s*1)")
    + r"|\$\{HOSTNAME%%\.\*\}"
)
_FULL_HOSTNAME = re.compile(
    _COMMAND_OUTPUT.format(r"(?:env\s+)?hostname(?:\s+(?:-f|--fqdn|--long))?|uname\s+-n|cat\s+/etc/hostname")
    + r"|\$\{?HOSTNAME\b\}?"
)


def resolve_node_name(files: Sequence[ConfigFile], hostname: str, environment: Mapping[str, str]) -> str:
    """Return ``NAME@HOST``. Raise UserInputError if the name needs a shell to evaluate, or cannot join a cluster."""
    is_long = get_variable("USE_LONGNAME", files, environment)[0].strip().lower() in YES
    host = hostname if is_long else hostname.partition(".")[0]
    value, place = _get_raw_variable("NODENAME", files, environment)
    name = _FULL_HOSTNAME.sub(hostname, _SHORT_HOSTNAME.sub(hostname.partition(".")[0], value))
    if re.search(rf"[$`{LITERAL}]", name):
        expected = "a literal name, or one that uses only $(hostname) or $HOSTNAME"
        remedy = "write the literal name in a rabbitmq-env.conf in that broker's sub-folder"
        raise UserInputError(f"node name in {place}", value.replace(LITERAL, "$"), expected, remedy)
    name = name if "@" in name else f"{name or 'rabbit'}@{host}"
    what, has_dot = f"node name from {place or f'host name {hostname}'}", "." in name.partition("@")[2]
    if is_long and not has_dot:  # inet_tcp_dist.erl cannot connect
        expected = "a fully qualified host name, which Erlang requires when RABBITMQ_USE_LONGNAME is set"
        remedy = "give the broker a host name such as mq1.example.org, or remove RABBITMQ_USE_LONGNAME"
        raise UserInputError(what, name, expected, remedy)
    if has_dot and not is_long:  # Erlang exits
        expected = "a host name without a dot, which Erlang requires unless long names are enabled"
        raise UserInputError(what, name, expected, "set RABBITMQ_USE_LONGNAME=true on every broker")
    return name


def resolve_node_names(topology: Topology, files: Mapping[str, Sequence[ConfigFile]]) -> dict[str, str]:
    """Return the node name of each broker, by service."""
    return {b.service: resolve_node_name(files[b.service], b.hostname, dict(b.environment)) for b in topology.brokers}


def reject_duplicate_node_names(names: Mapping[str, str]) -> None:
    """Raise UserInputError if two services have the same node name."""
    taken: dict[str, str] = {}
    for service, name in names.items():
        if name in taken:
            raise UserInputError(
                f"node name of {service}",
                name,
                f"a unique name, but {taken[name]} already uses this one",
                "give each broker its own rabbitmq-env.conf in a sub-folder named after it, or write rabbit@$(hostname)",
            )
        taken[name] = service


@dataclass(frozen=True)
class Variables(ConfigFile):
    """The container's variables as a virtual file with one per line. Its line numbers are never reported."""

    def place(self, _line: int) -> tuple[ConfigFile, int]:
        return self, 0


def read_compose_arguments(files: Sequence[ConfigFile]) -> ConfigFile | None:
    """Return the Erlang arguments from the Compose file that rabbitmq-env.conf does not override, as a virtual file."""
    made = read_env_conf(files, get_member(files).environment).made
    replaced = {one.name for one in made if one.value == one.added}
    given = {name: text for name, text in get_member(files).environment.items() if ARGUMENTS.fullmatch(name) and text}
    lines = [f"{name}={' '.join(text.split())}" for name, text in given.items() if name not in replaced]
    return _make_virtual_file(lines) if lines else None


def _make_virtual_file(lines: Sequence[str]) -> Variables:
    return Variables("environment", Path("the Compose file's environment"), "", "\n".join(lines).encode(), 0o644)


def get_variable(name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]) -> tuple[str, str]:
    """Return a variable's effective value and where it is set. Both are empty if it is unset."""
    text, place = _get_raw_variable(name, files, environment)
    return text.replace(LITERAL, "$"), place


def _get_raw_variable(name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]) -> tuple[str, str]:
    """Do the same, but keep the ``LITERAL`` placeholders."""
    found = find_effective_assignment(name, files, environment)
    if found is None:
        return "", ""
    is_given = isinstance(found.file, Variables)
    return found.value, f"{found.name} in the Compose file" if is_given else found.file.where(found.line)


def find_effective_assignment(
    name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]
) -> Assignment | None:
    """Return the effective assignment of a variable. ``name`` has no ``RABBITMQ_`` prefix."""
    last, text = read_env_conf(files, environment).last, environment.get(PREFIX + name, "")
    given = Assignment(PREFIX + name, text, text, _make_virtual_file([f"{PREFIX}{name}={text}"]), 1)
    return next((one for one in (last.get(PREFIX + name), given, last.get(name)) if one and one.value), None)


def may_be_set(name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]) -> bool:
    """Return whether a variable is set, even if only under a condition that needs a shell to evaluate."""
    conditional = {one.name.removeprefix(PREFIX) for one in read_env_conf(files, environment).conditional}
    return name in conditional or find_effective_assignment(name, files, environment) is not None


def find_unevaluated(files: Sequence[ConfigFile]) -> Iterator[tuple[ConfigFile, int, str]]:
    """Yield (file, line, reason) for relevant values that need a shell. Node names are validated separately."""
    conf = read_env_conf(files, get_member(files).environment)
    yield from conf.unparsed
    for one in filter(_is_relevant, conf.conditional):
        yield one.file, one.line, f"cannot determine without a shell whether {one.name} is set; assuming it is not"
    for one in filter(_is_relevant, conf.last.values()):
        if re.search("[$`]", one.added) and not one.name.endswith("NODENAME"):
            yield one.file, one.line, f"cannot evaluate {one.name} without a shell; use a literal value"


def _is_relevant(assignment: Assignment) -> bool:
    name = assignment.name.removeprefix(PREFIX)
    return name in RELEVANT_VARIABLES or ARGUMENTS.fullmatch(PREFIX + name) is not None
