"""What a broker's environment says of it, as its Erlang node's name. Pure.

rabbitmq-env.conf is sourced by the script that starts RabbitMQ: what has the prefix ``RABBITMQ_`` there replaces the
container's own variable, and what has none yields to it (rabbitmq-env, rabbit_env.erl).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.config.rabbitmq.env_conf import Assignment, env_conf_of
from pytest_rmqha.config.source.config_file import ConfigFile, member_of
from pytest_rmqha.config.source.shell_words import LITERAL
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import Topology

PREFIX = "RABBITMQ_"
ARGUMENTS = re.compile(r"RABBITMQ_SERVER_(?:(?:ADDITIONAL_)?ERL|START)_ARGS")
LOOKED_AT = ("NODENAME", "USE_LONGNAME", "NODE_PORT", "NODE_IP_ADDRESS", "DIST_PORT", "ENABLED_PLUGINS", "DEFAULT_USER")
"""The variables that a run goes by, beside Erlang's arguments."""
YES = ("1", "yes", "true")
_SAID_BY = r"(?:\$\(\s*(?:{0})\s*\)|`\s*(?:{0})\s*`)"
_SHORT = re.compile(
    _SAID_BY.format(r"(?:env\s+)?hostname\s+(?:-s|--short|\|\s*cut\s+-d\s*'?\.'?\s+-f\s*1)") + r"|\$\{HOSTNAME%%\.\*\}"
)
_WHOLE = re.compile(
    _SAID_BY.format(r"(?:env\s+)?hostname(?:\s+(?:-f|--fqdn|--long))?|uname\s+-n|cat\s+/etc/hostname")
    + r"|\$\{?HOSTNAME\b\}?"
)


def node_name(files: Sequence[ConfigFile], hostname: str, environment: Mapping[str, str]) -> str:
    """``NAME@HOST``. UserInputError where only a shell could tell, and for a name under which no cluster forms."""
    is_long = variable_of("USE_LONGNAME", files, environment)[0].strip().lower() in YES
    host = hostname if is_long else hostname.partition(".")[0]
    stated, place = _variable_of("NODENAME", files, environment)
    name = _WHOLE.sub(hostname, _SHORT.sub(hostname.partition(".")[0], stated))
    if re.search(rf"[$`{LITERAL}]", name):
        raise UserInputError(
            f"node name in {place}",
            stated.replace(LITERAL, "$"),
            "a name, or one with $(hostname) or $HOSTNAME",
            "write the name out, in the folder of the member that has it",
        )
    name = name if "@" in name else f"{name or 'rabbit'}@{host}"
    _refuse_other_kind(name, is_long, place or f"host name {hostname}")
    return name


def _refuse_other_kind(name: str, is_long: bool, place: str) -> None:
    """Erlang ends over a short name whose host has a dot, and connects to no long one whose host has none (inet_tcp_dist.erl)."""
    has_dot = "." in name.partition("@")[2]
    if is_long and not has_dot:
        expected = "a host with its domain, for RABBITMQ_USE_LONGNAME is set: Erlang connects to no other one"
        remedy = "give the member a host name such as mq1.example.org, or leave RABBITMQ_USE_LONGNAME out"
        raise UserInputError(f"node name by {place}", name, expected, remedy)
    if has_dot and not is_long:
        expected = "a host without a dot: with a domain Erlang wants long names, or ends"
        raise UserInputError(f"node name by {place}", name, expected, "add RABBITMQ_USE_LONGNAME=true for every broker")


def node_names(topology: Topology, files: Mapping[str, Sequence[ConfigFile]]) -> dict[str, str]:
    """service -> the name of its Erlang node. ``files``: service -> its files."""
    return {b.service: node_name(files[b.service], b.hostname, dict(b.environment)) for b in topology.brokers}


def refuse_same_node(names: Mapping[str, str]) -> None:
    """UserInputError where two brokers have the same name: they could never form a cluster. ``names``: service -> node."""
    taken: dict[str, str] = {}
    for service, name in names.items():
        if name in taken:
            raise UserInputError(
                f"node name of {service}",
                name,
                f"a name of its own; {taken[name]} has it",
                "give each broker its own rabbitmq-env.conf in a folder of its name, or write rabbit@$(hostname)",
            )
        taken[name] = service


@dataclass(frozen=True)
class Variables(ConfigFile):
    """The container's variables as a file of their own, a line each. Nobody can be sent to one of its lines."""

    def place(self, _line: int) -> tuple[ConfigFile, int]:
        return self, 0


def arguments_given(files: Sequence[ConfigFile]) -> ConfigFile | None:
    """What the compose file tells a broker's Erlang, as rabbitmq-env.conf would say it. None where it says nothing.

    That file is sourced by the script that starts RabbitMQ: with the prefix a name of it replaces the container's variable
    unless it repeats it, without the prefix it yields (rabbitmq-env).
    """
    made = env_conf_of(files, member_of(files).environment).made
    replaced = {one.name for one in made if one.value == one.added}
    given = {name: text for name, text in member_of(files).environment.items() if ARGUMENTS.fullmatch(name) and text}
    lines = [f"{name}={' '.join(text.split())}" for name, text in given.items() if name not in replaced]
    return _variables(lines) if lines else None


def _variables(lines: Sequence[str]) -> Variables:
    return Variables("environment", Path("the compose file's environment"), "", "\n".join(lines).encode(), 0o644)


def variable_of(name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]) -> tuple[str, str]:
    """What is in force, and where it stands; both empty where nobody says it."""
    text, place = _variable_of(name, files, environment)
    return text.replace(LITERAL, "$"), place


def _variable_of(name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]) -> tuple[str, str]:
    """With ``LITERAL`` for what begins no variable."""
    found = in_force(name, files, environment)
    if found is None:
        return "", ""
    is_given = isinstance(found.file, Variables)
    return found.value, f"{found.name} of the compose file" if is_given else found.file.where(found.line)


def in_force(name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]) -> Assignment | None:
    """The assignment that RabbitMQ goes by, in a file or the container's variables. ``name``: without the prefix."""
    last, text = env_conf_of(files, environment).last, environment.get(PREFIX + name, "")
    given = Assignment(PREFIX + name, text, text, _variables([f"{PREFIX}{name}={text}"]), 1)
    return next((one for one in (last.get(PREFIX + name), given, last.get(name)) if one and one.value), None)


def may_be_set(name: str, files: Sequence[ConfigFile], environment: Mapping[str, str]) -> bool:
    """Also under a condition that only a shell can decide."""
    doubtful = {one.name.removeprefix(PREFIX) for one in env_conf_of(files, environment).doubtful}
    return name in doubtful or in_force(name, files, environment) is not None


def left_to_a_shell(files: Sequence[ConfigFile]) -> Iterator[tuple[ConfigFile, int, str]]:
    """File, line and why of what the run would go by and can't tell. A node's name of that kind is ``node_name``'s to refuse."""
    conf = env_conf_of(files, member_of(files).environment)
    yield from conf.unread
    for one in filter(_is_looked_at, conf.doubtful):
        yield (
            one.file,
            one.line,
            f"only a shell can tell whether {one.name} is set here: the run assumes that it is not",
        )
    for one in filter(_is_looked_at, conf.last.values()):
        if re.search("[$`]", one.added) and not one.name.endswith("NODENAME"):
            yield one.file, one.line, f"only a shell can tell the value of {one.name}: write it out"


def _is_looked_at(assignment: Assignment) -> bool:
    name = assignment.name.removeprefix(PREFIX)
    return name in LOOKED_AT or ARGUMENTS.fullmatch(PREFIX + name) is not None
