"""Checks files against the members' images: referenced paths, script syntax and the limit of open files."""

from __future__ import annotations

import re
from collections.abc import Mapping

from pytest_rmqha.config.haproxy.parser import read_sections
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.source.config_file import find_haproxy_config
from pytest_rmqha.config.source.findings import ERROR, UNCHECKED, WARNING, Finding, make_finding
from pytest_rmqha.config.source.references import find_required_paths

EXTRA_FILES = 100
"""Files that HAProxy opens besides connections: listeners, checks, logs and pipes (38 with three listeners)."""

_RUNS = re.compile(r"\s*(?:script|notify\w*|misc_path)\s")
_NO_SHELL = re.compile(r"\b(bash): (?:command )?not found")
_SCRIPT_PLACE = re.compile(r"(?:\w+: )?(/[^:]+): (?:line )?(\d+): (.*)")


def check_paths(files: Files, states: Mapping[str, str]) -> list[Finding]:
    """Report unusable paths. ``states`` maps a path in the image to "absent" or "plain" (present, not executable)."""
    found = []
    for file, number, path in find_required_paths(files):
        if states.get(path) == "absent":
            text = f"{path} is in neither the folder nor the image"
            found.append(make_finding(file, number, text, "image inspection"))
        elif states.get(path) == "plain" and _RUNS.match(file.lines[number - 1]):
            text = f"{path} is not executable, so keepalived logs a message and ignores it"
            found.append(make_finding(file, number, text, "image inspection"))
    return found


def parse_shell_output(output: str) -> list[Finding]:
    """Parse ``sh -n`` and ``bash -n``. Programs start despite a broken script, so these are warnings."""
    places = (match for line in output.splitlines() if (match := _SCRIPT_PLACE.match(line)))
    found = {(m[1], m[2]): Finding(m[1], int(m[2]), WARNING, m[3], "sh -n") for m in reversed([*places])}
    shells = dict.fromkeys(_NO_SHELL.findall(output))
    return [*found.values(), *(Finding("scripts", 0, UNCHECKED, f"the image has no {one}", "sh -n") for one in shells)]


def check_shebangs(files: Files) -> list[Finding]:
    """Report scripts whose ``#!`` line ends with a carriage return."""
    text = "the first line ends with a carriage return, so the interpreter is not found; use Unix line endings"
    scripts = (file for file in files if file.content.startswith(b"#!"))
    return [make_finding(f, 1, text, "execve(2)") for f in scripts if f.content.split(b"\n", 1)[0].endswith(b"\r")]


def check_file_limit(most: str, files: Files) -> list[Finding]:
    """Report a ``maxconn`` that needs more than ``most`` open files (``ulimit -Hn``), at two per connection.

    On a real host root raises the limit, so this is reported before the run instead of failing a scenario. See "Cannot
    raise FD limit" and compute_ideal_maxconn in src/haproxy.c.
    """
    haproxy = find_haproxy_config(files)
    sections = [section for section in read_sections(haproxy) if section.kind == "global"] if haproxy else []
    directives = filter(None, (section.find_last("maxconn") for section in sections))
    stated = [(number, int(words[1])) for number, words in directives if words[1:2] and words[1].isdecimal()]
    line, maxconn = stated[-1] if stated else (0, 0)  # without the directive, HAProxy derives it from the limit
    if haproxy is None or not line or not most.isdigit() or 2 * maxconn + EXTRA_FILES <= int(most):
        return []
    text = f"maxconn {maxconn} needs about {2 * maxconn + EXTRA_FILES} open files, but the container allows {most}"
    strict = [words for section in sections for _, _, words in section.lines if "strict-limits" in words[:2]]
    if strict[-1:] == [["no", "strict-limits"]]:  # it applies by default since 2.3, and the last directive wins
        text += "; HAProxy still starts because of 'no strict-limits'"
        return [make_finding(haproxy, line, text, "ulimit -Hn")]
    remedy = "raise ulimits in the Compose file or LimitNOFILE of docker.service, or lower maxconn"
    return [make_finding(haproxy, line, f"{text}; {remedy}", "ulimit -Hn", ERROR)]
