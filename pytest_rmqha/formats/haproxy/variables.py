"""Finds the variables that haproxy.cfg uses and that nothing sets. HAProxy silently expands each to nothing."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config, get_member
from pytest_rmqha.formats.haproxy.parser import (
    Section,
    SectionLine,
    VariableUse,
    expand_variables,
    list_variable_uses,
    read_sections,
    set_variables,
)

SET_BY_RUN = ("STATS_USER", "STATS_PASSWORD", "BROKER_CHECK", "EXTRAOPTS")
"""The run writes these into /etc/default/haproxy."""
_SET_BY_SYSTEM = ("PATH",)
"""Unlike a shell or a container, systemd sets neither HOSTNAME nor, for a unit of root's, HOME."""
_SET_BY_HAPROXY = re.compile(
    r"HAPROXY_(?:LOCALPEER|CFGFILES|MWORKER|CLI|MASTER_CLI|STARTUP_VERSION|BRANCH|\w+_LOG_FMT)"
)
"""Matches ``HAPROXY_LOCALPEER`` (HAProxy manual, 2.3). Users give their own variables the same prefix."""
_IS_DEFINED = re.compile(r"(?P<negation>!?)defined\((?P<name>\w+)\)")
"""Matches ``defined(TLS_PORT)`` and ``!defined(TLS_PORT)``."""


@dataclass(frozen=True, kw_only=True)
class UnsetVariable:
    """A use of a variable that has no value."""

    name: str
    file: ConfigFile
    """haproxy.cfg, joined with its drop-in files."""
    line: int
    section: Section = field(compare=False, repr=False)
    words: Sequence[str] = field(compare=False, repr=False)
    """The line that depends on it."""
    is_condition: bool = False
    """Whether it is in an ``.if``. ``section`` and ``words`` are then those of a line in the block."""
    is_in_address: bool = False
    empties_argument: bool = False
    """Whether it leaves a word or a port empty, with which HAProxy refuses most lines."""

    @property
    def position(self) -> str:
        return self.file.position(self.line)


@dataclass
class _Block:
    """A conditional block, as far as it has been read."""

    is_skipped: bool = False
    """Whether HAProxy certainly skips the present branch."""
    is_settled: bool = False
    """Whether it has certainly taken a branch."""
    deciding: list[tuple[str, int]] = field(default_factory=list)
    """The name and line of each unset variable in its conditions."""


def list_unset_variables(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> list[UnsetVariable]:
    """Return the unset variables of a balancer that is started with ``environment``, in file order.

    A default, as in ``${PORT-5672}``, counts as a value. keepalived takes nothing from its environment.
    """
    config = find_haproxy_config(files)
    if config is None or b"$" not in config.content:
        return []
    reader = _VariableReader(config, environment)
    unset: list[UnsetVariable] = []
    for section in read_sections(config, environment):
        for line in section.lines:
            unset += reader.read(section, line)
    return unset


def expand_haproxy_config(files: Sequence[ConfigFile]) -> list[ConfigFile]:
    """Return each of a balancer's HAProxy files that uses variables, with the values from its environment."""
    environment = get_member(files).environment
    expanded = []
    for file in files:
        if file.name.endswith(".cfg") and b"$" in file.content:
            expanded.append(replace(file, content=expand_variables(file.text, environment).encode()))
    return expanded


class _VariableReader:
    """Follows the variables and the conditional blocks through the lines of one file."""

    def __init__(self, config: ConfigFile, environment: Mapping[str, str]) -> None:
        self._config = config
        self._values = {**dict.fromkeys((*SET_BY_RUN, *_SET_BY_SYSTEM), ""), **environment}
        self._derived_from: dict[str, list[str]] = {}  # the unset variables in the value of a setenv
        self._blocks: list[_Block] = []

    def read(self, section: Section, line: SectionLine) -> Iterator[UnsetVariable]:
        if not line.words:
            return
        if line.words[0] in (".if", ".elif", ".else", ".endif"):
            self._follow_condition(line)
            return
        if any(block.is_skipped for block in self._blocks):
            return
        if line.words[0] in ("setenv", "presetenv", "unsetenv", "resetenv"):
            self._follow_assignment(line)
            return

        variable = UnsetVariable(name="", file=self._config, line=line.number, section=section, words=line.words)
        for name, number in self._list_deciding():
            yield replace(variable, name=name, line=number, is_condition=True)
        for use in list_variable_uses(line.text):
            for name in self._list_unset(use):
                yield replace(variable, name=name, is_in_address=use.is_in_address, empties_argument=use.is_argument)

    def _list_deciding(self) -> list[tuple[str, int]]:
        return [variable for block in self._blocks for variable in block.deciding]

    def _list_unset(self, use: VariableUse) -> list[str]:
        """Return the variable if it is unset, or else the unset ones from which its value was made."""
        if self._is_set(use.name):
            return self._derived_from.get(use.name, [])
        return [] if use.has_default else [use.name]

    def _list_unset_in(self, line: SectionLine) -> list[str]:
        names = []
        for use in list_variable_uses(line.text):
            names += self._list_unset(use)
        return names

    def _is_set(self, name: str) -> bool:
        return name in self._values or bool(_SET_BY_HAPROXY.fullmatch(name))

    def _follow_assignment(self, line: SectionLine) -> None:
        keyword, *arguments = line.words
        if arguments:
            name = arguments[0]
            if keyword == "setenv" or (keyword == "presetenv" and not self._is_set(name)):
                deciding_names = [deciding_name for deciding_name, _line in self._list_deciding()]
                self._derived_from[name] = [*deciding_names, *self._list_unset_in(line)]
        set_variables(line.words, self._values)

    def _follow_condition(self, line: SectionLine) -> None:
        keyword, *condition = line.words
        if keyword == ".if":
            self._blocks.append(_Block())
        if not self._blocks:  # HAProxy refuses the file
            return
        if keyword == ".endif":
            self._blocks.pop()
            return

        block = self._blocks[-1]
        if block.is_settled:
            block.is_skipped = True
            return
        is_true = True if keyword == ".else" else self._evaluate("".join(condition))
        block.is_skipped = is_true is False
        block.is_settled = is_true is True
        block.deciding += [(name, line.number) for name in self._list_unset_in(line)]

    def _evaluate(self, condition: str) -> bool | None:
        """Return the result of a number or of ``defined``, and None for any other condition."""
        if condition.isdecimal():
            return int(condition) != 0
        if test := _IS_DEFINED.fullmatch(condition):
            is_defined = self._is_set(test["name"])
            return not is_defined if test["negation"] else is_defined
        return None
