"""Finds the assignments in rabbitmq-env.conf and the files it sources, without running a shell.

An assignment is either *certain* to run, or *conditional*. The only condition that is evaluated is whether a file
exists in the configuration folder::

    NODE_PORT=5673                                  # certain
    [ -f /etc/rabbitmq/local ] && NODE_PORT=5674    # certain if the folder has that file
    grep -q mq1 /etc/hosts && NODE_PORT=5675        # conditional
"""

from __future__ import annotations

import os.path
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.config_file import ConfigFile, LineProblem, MemberFiles, find_file, get_member
from pytest_rmqha.formats.shell.shell_flow import ControlFlow
from pytest_rmqha.formats.shell.shell_syntax import read_commands

_ASSIGNMENT = re.compile(r"(?P<name>[A-Za-z_]\w*)=(?P<value>.*)", re.DOTALL)
"""Matches ``NODE_PORT=5673``."""
_VARIABLE = re.compile(
    r"""\$(?:
        (?P<bare>\w+)
      | \{ (?P<braced>\w+)
           (?: (?P<operator>:?[-=])                  # with the colon, an empty value counts as unset
               (?P<default>(?:[^{}]|\{[^{}]*\})*)    # may contain one level of braces
           )?
        \}
    )""",
    re.VERBOSE,
)
"""Matches ``$PORT``, ``${PORT}``, ``${PORT:-5672}`` and ``${PORT:=${OTHER}}``."""
_FILE_TEST = re.compile(r"(?:\[|test) -[efr] (\S+)(?: \])?")
"""Matches ``[ -f /etc/rabbitmq/local ]`` and ``test -r /etc/rabbitmq/local``."""


@dataclass(frozen=True)
class Assignment:
    """An assignment, with known variables expanded.

    If ARGS is "-a", then ``ARGS="$ARGS -b"`` has the ``value`` "-a -b", of which " -b" is ``added``.
    """

    name: str
    value: str
    added: str
    file: ConfigFile
    line: int

    @property
    def extends_previous_value(self) -> bool:
        """Return whether this has the form ``ARGS="$ARGS more"``."""
        return self.value != self.added


@dataclass
class EnvConf:
    """The result of reading rabbitmq-env.conf."""

    certain: list[Assignment] = field(default_factory=list)
    """The assignments that are certain to run, in order."""
    conditional: list[Assignment] = field(default_factory=list)
    sourced: list[tuple[ConfigFile, str]] = field(default_factory=list)
    """Each file that sources another, with the path that it sources."""
    unparsed: list[LineProblem] = field(default_factory=list)
    """The commands that could assign anything."""
    files: dict[str, ConfigFile] = field(default_factory=dict)
    """The files that were read, by their path in the container."""

    @property
    def last(self) -> dict[str, Assignment]:
        """Return the last certain assignment of each variable."""
        return {assignment.name: assignment for assignment in self.certain}


def read_env_conf(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> EnvConf:
    """Read one broker's rabbitmq-env.conf, given the variables of its container."""
    return _read_env_conf(get_member(files), tuple(environment.items()))


@derived_once
def _read_env_conf(files: MemberFiles, environment: tuple[tuple[str, str], ...]) -> EnvConf:
    reader = _EnvConfReader({file.target: file for file in files}, dict(environment))
    if conf := find_file(files, "rabbitmq-env.conf"):
        reader.read(conf)
    return reader.result


@dataclass
class _EnvConfReader:
    """Follows a file and those that it sources. A variable is None if only a shell could evaluate it."""

    files_by_target: Mapping[str, ConfigFile]
    variables: dict[str, str | None]
    result: EnvConf = field(default_factory=EnvConf)
    open_files: list[ConfigFile] = field(default_factory=list)

    def read(self, file: ConfigFile, is_certain: bool = True) -> None:
        """Record a file's assignments. ``is_certain`` is False if the file is sourced under a condition."""
        self.open_files.append(file)
        self.result.files[file.target] = file
        flow = ControlFlow(may_be_unreachable=not is_certain)
        for command in read_commands("\n".join(file.lines)):
            words, is_certain = flow.enter_command(command)
            if not words:
                continue
            is_in_subshell = command.operator_after in ("|", "&")
            has_certain_effect = is_certain and not is_in_subshell
            self._follow_indirect_assignments(words, file, command.line, has_certain_effect)
            self._record_assignments(words, file, command.line, has_certain_effect)
            flow.leave_command(words, succeeded=is_certain and self._must_succeed(words))
        self.open_files.pop()

    def _must_succeed(self, words: Sequence[str]) -> bool:
        """Return whether the command tests for a file that is in the folder, or only assigns variables."""
        text = " ".join(words)
        if file_test := _FILE_TEST.fullmatch(self._expand(text)):
            return file_test[1] in self.files_by_target
        runs_a_program = "$(" in text or "`" in text
        return bool(_find_assignments(words)) and not runs_a_program

    def _follow_indirect_assignments(self, words: list[str], file: ConfigFile, line: int, is_certain: bool) -> None:
        """Read the file that a command sources, or report a command such as ``eval``, which could assign anything."""
        program = words[0]
        exports_computed_names = program == "export" and any(word.startswith(("$", "`")) for word in words)
        if program in (".", "source") and len(words) > 1:
            self._source(os.path.normpath(self._expand(words[1])), file, line, is_certain)
        elif program == "eval" or exports_computed_names:
            reason = f"cannot determine without a shell what this {program} sets"
            self.result.unparsed.append(LineProblem(file, line, reason))

    def _record_assignments(self, words: list[str], file: ConfigFile, line: int, is_certain: bool) -> None:
        for name, text in _find_assignments(words):
            value = self._expand(text)
            assignment = Assignment(name=name, value=value, added=self._expand(text, omit=name), file=file, line=line)
            if is_certain:
                self.variables[name] = value
                self.result.certain.append(assignment)
            else:
                self.variables[name] = None
                self.result.conditional.append(assignment)

    def _source(self, path: str, file: ConfigFile, line: int, is_certain: bool) -> None:
        if path.startswith("/") and "$" not in path:
            self.result.sourced.append((file, path))
        if path not in self.files_by_target:
            reason = f"{path} is not in the folder, so it is not checked; add it, and source it by its absolute path"
            self.result.unparsed.append(LineProblem(file, line, reason))
        elif self.files_by_target[path] in self.open_files:
            self.result.unparsed.append(LineProblem(file, line, f"{path} sources itself"))
        else:
            self.read(self.files_by_target[path], is_certain)

    def _expand(self, text: str, omit: str | None = None) -> str:
        """Expand variables, and remove the one named ``omit``.

        An unknown variable without a default is left as written, because the image may set it.
        """

        def substitute(variable: re.Match[str]) -> str:
            name = variable["bare"] or variable["braced"]
            value = self.variables.get(name)
            if operator := variable["operator"]:
                counts_as_unset = name not in self.variables or (value == "" and operator.startswith(":"))
                if counts_as_unset:
                    return self._expand(variable["default"], omit)
            if name == omit:
                return ""
            return variable[0] if value is None else value

        return _VARIABLE.sub(substitute, text)


def _find_assignments(words: Sequence[str]) -> list[tuple[str, str]]:
    """Return the (name, value) pairs that a command sets."""
    if words[0] == "unset":
        return [(name, "") for name in words[1:]]
    if words[0] == ":":
        return list(_find_assigned_defaults(words))

    assignments = []
    for word in words:
        if match := _ASSIGNMENT.fullmatch(word):
            assignments.append((match["name"], match["value"]))
    if words[0] in ("export", "readonly") or len(assignments) == len(words):
        return assignments
    return []  # assignments before a program name do not persist


def _find_assigned_defaults(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield the (name, value) pairs of the idiom ``: ${NAME:=default}``."""
    for word in words:
        for variable in _VARIABLE.finditer(word):
            if variable["operator"] in ("=", ":="):
                yield variable["braced"], variable[0]
