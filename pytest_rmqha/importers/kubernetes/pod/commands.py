"""Follows the commands with which a pod copies its configuration into place.

A ConfigMap is mounted read-only, so many pods copy its files in an init container or before they start the broker.
The copy of the stack gets the files at their final paths, and runs none of these commands.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.editing.changes import NotEditable, Splice
from pytest_rmqha.formats.editing.derived import DerivedFile
from pytest_rmqha.formats.shell.shell_syntax import read_commands, read_shell_call
from pytest_rmqha.importers.compose.members.mounts import COOKIE_FILE
from pytest_rmqha.importers.kubernetes.pod.volumes import Volumes
from pytest_rmqha.importers.kubernetes.resources.values import Value

INTERPRETERS = (".", "source", "python", "python3")
BROKER_PROGRAMS = ("rabbitmq-server", "docker-entrypoint.sh")
WITHOUT_EFFECT = ("ls", "echo", "cat", "chmod", "chown", "chgrp", "mkdir", "set", "sleep", "true", "ulimit", "touch")
"""These change no setting, unless their output is redirected."""
_VARIABLE = re.compile(r"\$\{([A-Za-z_]\w*)\}|\$([A-Za-z_]\w*)")
"""Matches ``${NAME}`` or ``$NAME``, the two forms that envsubst replaces."""
_SEPARATORS = (";", "&", "&&", "\n")
_APPENDS_NEWLINE = re.compile(r"echo(?: | -e | -n )?(?:\\n)? ?>> \S+")
"""Matches the words of ``echo '' >> rabbitmq.conf``, joined by spaces."""


class UnknownCommand(NamedTuple):
    """A command whose effect is unknown."""

    name: str
    """The program, and the script that runs it."""
    text: str
    """Its words, followed by the text of the scripts among them."""


class CommandFollower:
    """Carries out the commands of one container on the pod's volumes."""

    def __init__(self, container: Value, volumes: Volumes, read_variables: Callable[[], Mapping[str, str]]) -> None:
        self._container = container
        self._volumes = volumes
        self._read_variables = read_variables

    def follow(self) -> list[UnknownCommand]:
        """Write the files that the commands write, and return the commands with an unknown effect."""
        arguments = [*self._container["command"].texts, *self._container["args"].texts]
        return list(self._follow_all(arguments, script=""))

    def _follow_all(self, arguments: Sequence[str], script: str) -> Iterator[UnknownCommand]:
        for words in list_commands(arguments):
            program = _find_program(words)
            file = None if script else self._find_file(program)  # a script within a script is not followed
            if file is not None and _is_shell_script(file):
                yield from self._follow_all(["sh", "-c", file.text], program)
            elif not self._substitute_variables(words) and not _follow(words, self._container, self._volumes):
                name = f"{program} in {script}" if script else program
                yield UnknownCommand(name, " ".join([*words, file.text if file else ""]))

    def _find_file(self, path: str) -> ConfigFile | None:
        if not path.startswith("/"):
            return None
        return self._volumes.list_visible(self._container).get(PurePosixPath(path))

    def _substitute_variables(self, words: Sequence[str]) -> bool:
        """Do what ``envsubst`` does, and return whether the words are such a command whose variables are all known."""
        match words:
            case ["envsubst", "<", source, ">", target] | ["cat", source, "|", "envsubst", ">", target]:
                file = self._find_file(source)
            case _:
                return False
        if not isinstance(file, DerivedFile) or not target.startswith("/") or "$" in target:
            return False
        variables = self._read_variables()
        names = [braced or bare for braced, bare in _VARIABLE.findall(file.text)]
        if any(name not in variables or "\n" in variables[name] for name in names):  # the image or the pod may set it
            return False

        def refuse_edit(_content: bytes) -> list[Splice]:
            raise NotEditable(f"envsubst generates {target}")

        text = _VARIABLE.sub(lambda reference: variables[reference[1] or reference[2]], file.text)
        result = replace(file, content=text.encode(), write_back=refuse_edit)
        self._volumes.write(self._container, PurePosixPath(target), result)
        return True


def _find_program(words: Sequence[str]) -> str:
    """Return the program of a command, or the script if it only starts an interpreter."""
    call = read_shell_call([word for word in words if word != "exec"])
    if call.file or call.script:
        return call.file or call.script
    operands = [word for word in words if word != "exec" and not word.startswith("-")] or list(words)
    starts_interpreter = posixpath.basename(operands[0]) in INTERPRETERS and len(operands) > 1
    return operands[1] if starts_interpreter else operands[0]


def _is_shell_script(file: ConfigFile) -> bool:
    first_line = file.text.partition("\n")[0]
    return not first_line.startswith("#!") or "sh" in first_line


def list_command_lines(container: Value) -> list[str]:
    """Return each simple command of a container, without comments and quotation marks."""
    return [" ".join(words) for words in list_commands([*container["command"].texts, *container["args"].texts])]


def list_commands(arguments: Sequence[str]) -> Iterator[list[str]]:
    """Yield the tokens of each command. Commands with ``|``, ``||`` or parentheses between them stay together."""
    script = read_shell_call(arguments).script
    if not script:
        if arguments:
            yield list(arguments)
        return

    words: list[str] = []
    for command in read_commands(script):
        words += command.tokens
        if command.operator_after not in _SEPARATORS:
            words.append(command.operator_after)
        elif words:
            yield words
            words = []


def _follow(words: Sequence[str], container: Value, volumes: Volumes) -> bool:
    """Carry out one command on the volumes, and return whether its effect is known."""
    if words[0] == "exec" and len(words) > 1:
        words = words[1:]
    program = posixpath.basename(words[0])
    operands = [word for word in words[1:] if not word.startswith("-")]
    if _APPENDS_NEWLINE.fullmatch(" ".join(words)):
        return True
    if words[-1].endswith(COOKIE_FILE):  # the run generates the cookie
        return True
    if program == "cat" and len(operands) == 3 and operands[1] == ">":
        program = "cp"
        operands.remove(">")

    has_shell_syntax = any(not set(word).isdisjoint("<>|()`") for word in operands)
    if program == "cp" and not has_shell_syntax and len(operands) > 1:
        *sources, destination = operands
        if not all(path.startswith("/") and "$" not in path for path in operands):
            return False
        copied = [
            volumes.copy(container, source, destination) for source in sources if not source.endswith(COOKIE_FILE)
        ]
        return all(copied)
    if program in BROKER_PROGRAMS:
        return all(posixpath.basename(word) in BROKER_PROGRAMS for word in words)
    return program in WITHOUT_EFFECT and not has_shell_syntax
