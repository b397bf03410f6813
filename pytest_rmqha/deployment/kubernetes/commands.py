"""Follows the commands with which a pod copies its configuration into place.

A ConfigMap is mounted read-only, so many pods copy its files in an init container or before they start the broker.
The copy of the stack gets the files at their final paths, and runs none of these commands.
"""

from __future__ import annotations

import itertools
import posixpath
import re
import shlex
from collections.abc import Iterator, Sequence

from pytest_rmqha.deployment.kubernetes.values import Value
from pytest_rmqha.deployment.kubernetes.volumes import Volumes

COOKIE_FILE = ".erlang.cookie"
SHELLS = ("sh", "bash", "ash", "dash")
BROKER_PROGRAMS = ("rabbitmq-server", "docker-entrypoint.sh")
WITHOUT_EFFECT = ("ls", "echo", "cat", "chmod", "chown", "chgrp", "mkdir", "set", "sleep", "true", "ulimit", "touch")
"""These change no setting, unless their output is redirected."""
_COMMAND_OPTION = re.compile(r"-[a-z]*c[a-z]*")
"""Matches the ``-c`` or ``-ec`` of a shell."""
_SEPARATORS = frozenset(";&\n")
_APPENDS_NEWLINE = re.compile(r"echo(?: | -e | -n )?(?:\\n)? ?>> \S+")
"""Matches the words of ``echo '' >> rabbitmq.conf``, joined by spaces."""


def follow_commands(container: Value, volumes: Volumes) -> str | None:
    """Copy the files that the container's command copies. Return the first command with an unknown effect, if any."""
    unknown = []
    for words in _list_commands([*container["command"].texts, *container["args"].texts]):
        if not _follow(words, container, volumes):
            runs_script = posixpath.basename(words[0]) in SHELLS and len(words) > 1
            unknown.append(words[-1] if runs_script else words[0])
    return unknown[0] if unknown else None


def list_command_lines(container: Value) -> list[str]:
    """Return each simple command of a container, without comments and quotation marks."""
    return [" ".join(words) for words in _list_commands([*container["command"].texts, *container["args"].texts])]


def _list_commands(arguments: Sequence[str]) -> Iterator[list[str]]:
    """Yield the words of each simple command."""
    scripts = [script for option, script in itertools.pairwise(arguments) if _COMMAND_OPTION.fullmatch(option)]
    if not scripts or posixpath.basename(arguments[0]) not in SHELLS:
        if arguments:
            yield list(arguments)
        return

    lines = [line for line in scripts[0].replace("\\\n", " ").splitlines() if not line.lstrip().startswith("#")]
    lexer = shlex.shlex("\n".join([*lines, ""]), posix=True, punctuation_chars="();<>|&\n")
    lexer.whitespace = " \t"
    lexer.commenters = ""
    lexer.whitespace_split = True
    try:
        tokens = list(lexer)
    except ValueError:  # a quotation mark is not closed
        yield [arguments[0]]
        return

    words: list[str] = []
    for token in tokens:
        if not token or not _SEPARATORS.issuperset(token):
            words.append(token)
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
