"""Turns each ``vrrp_track_process`` into a ``vrrp_script``, because the kernel sends a container no process events."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.keepalived.processes import TrackedProcess, read_tracked_processes
from pytest_rmqha.formats.line_changes import LineChange

HAPROXY_PATH = "/usr/sbin/haproxy"
"""The first word of HAProxy's command line in the copy, as in the units of Debian's and Red Hat's packages."""
_SUFFIX = "_process"
_KEYWORD = re.compile(r"(vrrp_)?track_process\b")
"""Matches the keyword in ``vrrp_track_process haproxy {`` and in ``track_process {``."""
_WORD = re.compile(r"[^\s{}\"]+")
"""Matches ``haproxy`` in ``track_process { haproxy }``."""
_PLAIN_NAME = re.compile(r"\w[\w.-]*", re.ASCII)
"""Matches ``hapee-lb``. No other text of the user's becomes part of a command."""
_PROCESS_EVENTS = "vrrp_track_process needs a real host, so a check counts the processes of that name every second"
_NO_SUCH_PROCESS = "vrrp_track_process needs a real host, and the check in its place finds no such process"
_ANY_PARAMETERS = "the copy starts HAProxy with its own parameters, so those in vrrp_track_process are assumed to match"


def replace_process_tracking(lines: Sequence[SourceLine], statements: Sequence[Statement]) -> Iterator[LineChange]:
    yield from _rename_blocks(lines, statements)
    for block in read_tracked_processes(statements):
        for statement in statements:
            is_setting = statement.heading == block.heading and statement.line != block.heading
            if is_setting and statement != block.weight:
                yield _translate_setting(statement, block)


def _rename_blocks(lines: Sequence[SourceLine], statements: Sequence[Statement]) -> Iterator[LineChange]:
    """Yield the headings, and the entries whose name a script has too.

    keepalived keeps the names of scripts and of processes apart, so ``track_script`` must not find a process.
    """
    script_names = {statement.outer_name for statement in statements if statement.outer_kind == "vrrp_script"}
    script_names |= {statement.keyword for statement in statements if statement.inner_blocks == ("track_script",)}
    entries = [statement.line for statement in statements if statement.inner_blocks == ("track_process",)]

    def rename(word: re.Match[str]) -> str:
        return word[0] + _SUFFIX if word[0] in script_names else word[0]

    for line in lines:
        keyword = _KEYWORD.match(line.text)
        if keyword is None and line not in entries:
            continue
        text = _WORD.sub(rename, line.text)
        if keyword is None:
            if text != line.text:
                yield LineChange(line.file, line.number, (text,), _PROCESS_EVENTS)
        elif keyword[1]:
            yield LineChange(line.file, line.number, (_KEYWORD.sub("vrrp_script", text, count=1),), _PROCESS_EVENTS)
        else:
            yield LineChange(line.file, line.number, (_KEYWORD.sub("track_script", text, count=1),))


def _translate_setting(statement: Statement, block: TrackedProcess) -> LineChange:
    """Put the whole check in place of the ``process`` line. Without one, keepalived ignores either kind of block."""
    line = statement.line
    if statement != block.process:
        return LineChange(line.file, line.number, ())

    name = _find_name_in_copy(block)
    count = f"$(ps -C {name} -o state= | grep -cv Z)" if name else "0"  # keepalived does not count zombies
    condition = f"{count} -ge {block.quorum}"
    if block.quorum_max is not None:
        condition += f" -a {count} -le {block.quorum_max}"
    settings = [f"script \"/usr/bin/env sh -c 'test {condition}'\"", "user root", "interval 1"]
    if block.terminate_delay:
        settings.append(f"fall {math.ceil(block.terminate_delay) + 1}")

    reason = _ANY_PARAMETERS if block.parameters else _PROCESS_EVENTS
    return LineChange(line.file, line.number, tuple(settings), reason if name else _NO_SUCH_PROCESS)


def _find_name_in_copy(block: TrackedProcess) -> str:
    """Return the name of the processes that the block matches in the copy, or "" if it matches none."""
    if block.explain_mismatch():
        return ""
    if block.compares_command:
        return "haproxy" if block.program == HAPROXY_PATH else ""
    return block.program if _PLAIN_NAME.fullmatch(block.program) else ""
