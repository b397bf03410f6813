"""Lets this machine's shells parse a script. With ``-n`` a shell reads commands, and executes none of them."""

from __future__ import annotations

import re
import shutil
import subprocess
from functools import lru_cache
from typing import NamedTuple

_SHEBANG = re.compile(rb"#![ \t]*\S*/(?:env[ \t]+)?(sh|bash|dash)\s")  # #!/bin/sh, #!/usr/bin/env bash
_LAST_COMMAND = re.compile(rb"^(?:exit\b|exec[ \t]+[A-Za-z/]).*\n", re.MULTILINE)  # exit 0, exec curl URL
_ERROR_LINE = re.compile(rb"^[^:\n]*: (?:line )?(\d+): (?!warning)", re.MULTILINE)  # bash: line 5: syntax error
_OPENS_SOCKET = re.compile(rb"[<>][ \t]*\"?/dev/tcp/")  # exec 3<>/dev/tcp/localhost/80
_OPTIONS = {"bash": ("--norc", "-O", "extglob", "-n"), "dash": ("-n",)}
"""A script may enable extglob itself, but that command is not executed."""
_NEEDS_BASH_4 = b"true |& true\n"
"""The bash 3.2 of macOS rejects this and other syntax that the servers accept."""
MAX_SECONDS = 10


class SyntaxProblem(NamedTuple):
    """The line at which a shell gives up. If it is not certain, a host whose ``sh`` is bash may accept the script."""

    line: int
    is_certain: bool


def find_syntax_problem(script: bytes) -> SyntaxProblem | None:
    """Return None if the script parses, is in another language, or needs a shell that this machine lacks."""
    shebang = _SHEBANG.match(script)
    if shebang is None:
        return None
    shell = shebang[1].decode()
    if shell != "sh":
        line = _find_rejected_line(shell, script)
        return SyntaxProblem(line, is_certain=True) if line else None

    # sh is dash on Debian, and bash on Red Hat.
    bash_line = _find_rejected_line("bash", script)
    line = _find_rejected_line("dash", script) if shutil.which("dash") else bash_line
    return SyntaxProblem(line, is_certain=bool(bash_line)) if line else None


def find_socket_in_sh(script: bytes) -> int | None:
    """Return the first line in which a script for sh opens /dev/tcp. It parses, but only bash knows that path."""
    shebang = _SHEBANG.match(script)
    if shebang is None or shebang[1] == b"bash":
        return None
    for number, line in enumerate(script.splitlines(), 1):
        code = line.partition(b"#")[0]
        if _OPENS_SOCKET.search(code) and b"bash" not in code:
            return number
    return None


def _find_rejected_line(shell: str, script: bytes) -> int | None:
    path = shutil.which(shell)
    if path is None:
        return None
    command = (path, *_OPTIONS[shell])
    line = _parse(command, script)
    if line is None or (shell == "bash" and _parse(command, _NEEDS_BASH_4)):
        return None
    # A shell parses as it goes, so it never sees the text after its last command.
    before_error = b"".join(script.splitlines(keepends=True)[: line - 1])
    ends = [last_command.end() for last_command in _LAST_COMMAND.finditer(before_error)]
    if ends and _parse(command, script[: ends[-1]]) is None:
        return None
    return min(line, len(script.splitlines()))


@lru_cache(maxsize=64)
def _parse(command: tuple[str, ...], script: bytes) -> int | None:
    """Return the line of the first error. The environment is empty, so that the shell loads no start-up file."""
    try:
        result = subprocess.run(command, input=script, env={}, capture_output=True, timeout=MAX_SECONDS, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return None
    error = _ERROR_LINE.search(result.stderr)
    return int(error[1]) if result.returncode and error else None
