"""Checks files against the members' images: referenced paths, script syntax and the limit of open files."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum

from pytest_rmqha.deployment.copy.haproxy_changes import FILES_PER_CONNECTION
from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.formats.config_file import find_haproxy_config
from pytest_rmqha.formats.findings import make_finding
from pytest_rmqha.formats.haproxy.parser import Section, get_word, merge_global_sections, read_sections
from pytest_rmqha.formats.references import find_required_paths
from pytest_rmqha.model.findings.finding import ERROR, UNCHECKED, WARNING, Finding

ABSENT = "is in neither the folder nor the image"
EXTRA_FILES = 100
"""Files that HAProxy opens besides connections: listeners, checks, logs and pipes (38 with three listeners)."""

_RUNS_A_SCRIPT = re.compile(r"\s*(?:script|notify\w*|misc_path)\s")
"""Matches the start of keepalived's ``notify_master /etc/keepalived/master.sh``."""
_NO_SHELL = re.compile(r"\b(bash): (?:command )?not found")
"""Matches ``bash: not found``."""
_SCRIPT_ERROR = re.compile(r"(?:\w+: )?(/[^:]+): (?:line )?(\d+): (.*)")
"""Matches ``/etc/keepalived/check.sh: line 3: syntax error``."""


class ImagePathState(StrEnum):
    """What the inspection of an image reports for a path that may be unusable."""

    ABSENT = "absent"
    NOT_EXECUTABLE = "plain"


def check_paths(files: Files, states: Mapping[str, str]) -> list[Finding]:
    """Report unusable paths. ``states`` maps paths in the image to values of ``ImagePathState``."""
    findings = []
    for file, number, path in find_required_paths(files):
        state = states.get(path)
        if state == ImagePathState.ABSENT:
            text = f"{path} {ABSENT}"
            findings.append(make_finding(file, number, text, "image inspection"))
        elif state == ImagePathState.NOT_EXECUTABLE and _RUNS_A_SCRIPT.match(file.lines[number - 1]):
            text = f"{path} is not executable, so keepalived logs a message and ignores it"
            findings.append(make_finding(file, number, text, "image inspection"))
    return findings


def parse_shell_output(output: str) -> list[Finding]:
    """Parse ``sh -n`` and ``bash -n``. Programs start despite a broken script, so these are warnings."""
    by_position = {}
    for message in reversed(output.splitlines()):  # of several messages about one line, the first wins
        if error := _SCRIPT_ERROR.match(message):
            path, line, text = error.groups()
            by_position[path, line] = Finding(file=path, line=int(line), severity=WARNING, text=text, source="sh -n")

    findings = list(by_position.values())
    if missing_shell := _NO_SHELL.search(output):
        text = f"the image has no {missing_shell[1]}"
        findings.append(Finding(file="scripts", line=0, severity=UNCHECKED, text=text, source="sh -n"))
    return findings


def check_shebangs(files: Files) -> list[Finding]:
    """Report scripts whose ``#!`` line ends with a carriage return."""
    findings = []
    for file in files:
        first_line = file.content.partition(b"\n")[0]
        if first_line.startswith(b"#!") and first_line.endswith(b"\r"):
            text = "the first line ends with a carriage return, so the interpreter is not found; use Unix line endings"
            findings.append(make_finding(file, 1, text, "execve(2)"))
    return findings


def check_file_limit(limit: str, files: Files) -> list[Finding]:
    """Report a ``maxconn`` that needs more open files than ``limit``, the hard one in the user's ``ulimits``.

    See "Cannot raise FD limit" and compute_ideal_maxconn in src/haproxy.c.
    """
    haproxy = find_haproxy_config(files)
    if haproxy is None or not limit.isdigit():
        return []
    global_section = merge_global_sections(read_sections(haproxy))
    setting = global_section.find_last("maxconn")
    if setting is None or not get_word(setting.words, 1).isdecimal():  # if unset, HAProxy derives it from the limit
        return []

    line = setting.number
    maxconn = int(setting.words[1])
    needed = FILES_PER_CONNECTION * maxconn + EXTRA_FILES
    if needed <= int(limit):
        return []

    text = f"maxconn {maxconn} needs about {needed} open files, but the container allows {limit}"
    if not _has_strict_limits(global_section):
        text += "; HAProxy still starts because of 'no strict-limits'"
        return [make_finding(haproxy, line, text, "ulimit -Hn")]
    remedy = "raise ulimits in the Compose file, or lower maxconn"
    return [make_finding(haproxy, line, f"{text}; {remedy}", "ulimit -Hn", ERROR)]


def _has_strict_limits(global_section: Section) -> bool:
    """Return whether ``strict-limits`` applies. It is the default since 2.3, and the last directive wins."""
    is_strict = True
    for line in global_section.lines:
        if "strict-limits" in line.words[:2]:
            is_strict = line.words != ["no", "strict-limits"]
    return is_strict
