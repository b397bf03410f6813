"""Lists the programs that a check or a notify command needs on its host, also through the scripts that it calls.

Each use of a program is a ``SourceLine`` whose text is the program's name or path.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import chain
from pathlib import PurePosixPath

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, find_file_at
from pytest_rmqha.formats.keepalived.parser import parse_statements
from pytest_rmqha.formats.references import find_paths
from pytest_rmqha.formats.shell.shell_syntax import list_pipelines
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import NOTIFY_KEYWORDS, ScriptCall
from pytest_rmqha.rules.keepalived.scripts.script_commands import is_known_program

PROGRAM_PATH = re.compile(r".*/s?bin/[^/]+")
"""Matches ``/usr/local/haproxy/sbin/haproxy``."""
_PROGRAM = re.compile(r"[a-z][\w.+-]*|/[\w.+@/-]+")
"""Matches ``curl`` and ``/opt/probe.sh``, but not ``$CURL`` or ``[``."""
_BEFORE_PROGRAM = re.compile(
    r"(?:(?:while|until|do|!|time|command|sudo"  # keywords
    r"|(?:\S*/)?(?:timeout|env|nice|nohup|setsid|xargs|sudo)"  # programs that run another
    r"|-u \S+|-\S+|\d[\d.]*[smh]?|[A-Z]+|\w+=\S*) )*"  # their arguments
)
"""Matches ``timeout -s KILL 2 `` before ``curl``."""
_SUDO = re.compile(r"(?<![\w./-])sudo(?=\s)")
"""Matches the first word of ``sudo systemctl stop keepalived``."""
_TAKES_NO_SECRET = ("systemctl", "service", "kill", "killall", "pkill", "pgrep", "pidof", "ip")
_FUNCTION = re.compile(r"\bfunction\s+([\w-]+)|([\w-]+)\s*\(\s*\)")
"""Captures the name in ``function probe`` or ``probe()``."""
_SHELL = re.compile(r"(?:.*/)?(?:ba|da|a|k|z)?sh")
"""Matches ``/bin/bash``."""

_SHELL_WORDS = """
    break case cd continue declare do done esac eval exit export for function getopts let local read readonly return
    select set shift shopt source trap type typeset ulimit umask unset wait
"""
_BASE_SYSTEM = """
    awk basename bash cat chmod chown cp cut dash date dirname echo egrep env expr false find flock grep head hostname
    id kill ln logger ls mkdir mktemp mv nice nohup printf readlink rm sed seq setsid sh sleep sort stat tail tee
    test timeout touch tr true uname uniq wc xargs
"""
_BASE_PROGRAMS = frozenset(_BASE_SYSTEM.split())
_ON_EVERY_HOST = frozenset([*_SHELL_WORDS.split(), *_BASE_PROGRAMS, "haproxy", "keepalived"])
_BASE_FOLDERS = ("/bin", "/usr/bin")


def list_called_scripts(call: ScriptCall, files: Sequence[ConfigFile]) -> list[ConfigFile]:
    """Return the scripts in the folder that the command names, and those that these name in turn."""
    scripts: list[ConfigFile] = []
    pending = [call.line.text]
    while pending:
        text = pending.pop()
        paths = set(find_paths(text))
        for file in files:
            is_named = file.target in paths or f"/{file.name}" in text  # as in "$DIR/probe.sh"
            if is_named and file not in scripts and (file.is_script or file.target == call.program):
                scripts.append(file)
                pending.append(file.bare_text)
    return scripts


def list_programs(call: ScriptCall, files: Sequence[ConfigFile]) -> list[SourceLine]:
    """Return each program once, unless it is in the folder or every host has it."""
    if not call.program:
        return []
    uses = []
    for statement in parse_statements([call.line]):
        if statement.keyword in ("script", *NOTIFY_KEYWORDS):
            programs = [*_find_programs(statement.command), *_find_mentioned_programs(statement.command)]
            uses += [SourceLine(call.line.file, call.line.number, program) for program in programs]
    scripts = list_called_scripts(call, files)
    for script in scripts:
        uses += _list_uses(script)

    functions = {"".join(names) for script in scripts for names in _FUNCTION.findall(script.bare_text)}
    first_uses: dict[str, SourceLine] = {}
    for use in uses:
        is_provided = use.text in functions or find_file_at(files, use.text) is not None
        if not is_provided and not _is_on_every_host(use.text) and not _is_part_of_secret(use):
            first_uses.setdefault(use.text, use)
    return list(first_uses.values())


def list_unexecutable_helpers(call: ScriptCall, files: Sequence[ConfigFile]) -> Iterator[SourceLine]:
    """Yield the files in the folder that a script executes, although they lack that permission."""
    for script in list_called_scripts(call, files):
        for program in _find_programs(script.text):
            helper = find_file_at(files, program) if program.startswith("/") else None
            if helper is not None and not helper.is_executable:
                yield SourceLine(script, _find_line(script, program), program)


def list_absent_libraries(call: ScriptCall, files: Sequence[ConfigFile]) -> Iterator[SourceLine]:
    """Yield the files that a script sources, and that the folder lacks."""
    for script in list_called_scripts(call, files):
        paths = list(find_paths(script.bare_text))
        for command in chain.from_iterable(list_pipelines(script.text)):
            match command.words:
                # A script that names the path a second time is taken to test whether the file exists.
                case ["." | "source", path, *_] if paths.count(path) == 1:
                    if path != "/etc/os-release" and find_file_at(files, path) is None:
                        yield SourceLine(script, _find_line(script, path), path)


def quote_command(command: str) -> str:
    """Return the program of a command, and its arguments only if they cannot be secret."""
    before = _BEFORE_PROGRAM.match(f"{command} ")
    assert before is not None
    program, _, arguments = command[before.end() :].partition(" ")
    if arguments and PurePosixPath(program).name not in _TAKES_NO_SECRET:
        arguments = "..."
    return clean(f"{program} {arguments}".rstrip()) or "a command"


def _is_part_of_secret(use: SourceLine) -> bool:
    """Return whether it is the rest of an unquoted password with an ampersand, which the shell takes for a command."""
    line = use.file.bare_lines[use.number - 1][1] if use.number else ""
    return f"&{use.text}" in line and f"&{use.text}" not in clean(line)


def _is_on_every_host(program: str) -> bool:
    path = PurePosixPath(program)
    if path.is_absolute():
        return str(path.parent) in _BASE_FOLDERS and path.name in _BASE_PROGRAMS
    return program in _ON_EVERY_HOST


def _list_uses(script: ConfigFile) -> Iterator[SourceLine]:
    is_shell = True
    if script.content.startswith(b"#!"):
        interpreters = list(_find_programs(script.lines[0].removeprefix("#!")))
        yield from (SourceLine(script, 1, interpreter) for interpreter in interpreters)
        is_shell = any(map(_SHELL.fullmatch, interpreters))

    programs = _find_programs(script.text) if is_shell else ()
    for program in [*programs, *_find_mentioned_programs(script.bare_text)]:
        if number := _find_line(script, program):
            yield SourceLine(script, number, program)


def _find_line(script: ConfigFile, word: str) -> int:
    mention = re.compile(rf"(?<![\w./-]){re.escape(word)}(?![\w./-])")
    return next((number for number, text in script.bare_lines if mention.search(text)), 0)


def _find_programs(code: str) -> Iterator[str]:
    for pipeline in list_pipelines(code):
        may_be_label = pipeline[-1].operator_after == ")"  # of a case, or it is arithmetic or an array
        for command in pipeline:
            text = " ".join(command.words)
            before = _BEFORE_PROGRAM.match(text)
            assert before is not None
            program, _, _ = text[before.end() :].partition(" ")
            is_certain = not may_be_label or program.startswith("/") or is_known_program(program)
            if is_certain and _PROGRAM.fullmatch(program):
                yield program


def _find_mentioned_programs(text: str) -> list[str]:
    """Return sudo, and the paths in a ``bin`` folder, which may be kept in a variable or passed to another program."""
    paths = [path for path in find_paths(text) if PROGRAM_PATH.fullmatch(path)]
    return paths + _SUDO.findall(text)
