"""Finds what keepalived's scripts need, and the copy of their host lacks. Such a *gap* is never the user's failure.

Before the first fault, each tracked check must be seen to pass on each balancer. One that does not is either the
user's defect, if the files or its partner's result show that, or a gap. The copy then replaces it with a check that
always passes, so that the scenarios which do not depend on it can run.

A script may call a program only once HAProxy has failed. So its errors are searched again after each fault. keepalived
discards them, which is why the copy of each shell script begins by sending them to ``ERRORS_FILE``.

A check that does not pass is the user's defect in these cases:

- The files prove it, as with a syntax error or a request that HAProxy does not serve.
- Its script is not executable, although the folder has kept other file modes.
- It ran, and passes on a partner, or depends on nothing but the answer of its own HAProxy.
- It runs in a container whose own image lacks the program.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.images.own_programs import lacks_program
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.deployment.copy.site_settings import locate_line
from pytest_rmqha.formats.config_file import ConfigFile, find_file_at
from pytest_rmqha.formats.line_changes import LineChange
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, make_missing_part
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import (
    SCRIPT_SUFFIXES,
    BalancerScripts,
    ScriptCall,
    needs_only_haproxy,
)
from pytest_rmqha.rules.keepalived.scripts.reporting_programs import list_reporting_programs
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.readiness import SCRIPT_RESULT, STARTED, parse_script_results, read_recent_log

ERRORS_FILE = "/run/rmqha-scripts.log"
"""The shipped image's systemctl writes here too."""
_PART_OF_SYSTEMCTL = "systemctl-"
"""It reports a verb, an option or a property that it lacks as a program with this prefix."""
_REDIRECT = f"exec 2>>{ERRORS_FILE};"
_BASH_HANDLER = (
    f'command_not_found_handle() {{ echo "$0: ${{BASH_LINENO[0]}}: $1: not found" >>{ERRORS_FILE}; return 127; }};'
)
"""With this, bash reports a missing program even if the script discards its errors. dash has no such hook."""
_SILENT_SHELL = b"#!/bin/sh\ncat >/dev/null 2>&1 || true\n"
"""It reads its input, so that a command which writes to it does not fail."""
_SILENT_PYTHON = b"#!/bin/true\n"
"""A shell can run it, and so can an interpreter."""
ADD_SCRIPT = "Copy it from the server into that host's folder, at the same path."
MAKE_EXECUTABLE = "Run chmod +x on it. If it is not executable on the server either, keepalived ignores it there."
COMPARE_WITH_SERVER = (
    "Run it on the server. If it fails there too, correct it. If it passes, it needs something outside the stack: add "
    "that to the folder, or to an image for --balancer-image, or test the servers with 'rmqha accept'."
)

_NOT_FOUND = re.compile(
    r"(?P<script>\S+): (?:line )?(?P<line>\d+): (?:exec: )?"
    r"(?:(?P<command>\S+): (?:command )?not found"
    r"|(?P<path>\S*/s?bin/\S+|\S+\.(?:sh|py)): No such file or directory)"  # bash says that of other files too
)
"""Matches ``/etc/keepalived/check.sh: 3: nmap: not found``, and the same message of bash."""
_SHELL = re.compile(r"#!\s*\S*(?:/|/env +)(?:ba|da)?sh\b")
"""Matches ``#!/bin/sh`` and ``#!/usr/bin/env bash``."""
_COULD_NOT_RUN = re.compile(r"status 12[67]\b")
"""Matches in ``VRRP_Script(chk) failed (exited with status 127)``."""


class _MissingProgram(NamedTuple):
    name: str
    script: str
    line: int


@dataclass(frozen=True)
class GapFinder:
    """Finds the gaps of one running balancer."""

    balancer: Balancer
    scripts: BalancerScripts
    read_file: Callable[[str], bytes]
    """Returns a file of its container, even while that is stopped."""
    image: str

    def redirect_errors(self, files: Sequence[ConfigFile]) -> Iterator[LineChange]:
        """Yield the change to each shell script that keepalived runs. It adds no line, so errors name the right one."""
        programs = {call.program for call in self.scripts.calls}
        for file in files:
            lines = file.lines
            if file.target in programs and len(lines) > 1 and _SHELL.match(lines[0]):
                prefix = f"{_REDIRECT} {_BASH_HANDLER}" if "bash" in lines[0] else _REDIRECT
                yield LineChange(file, 2, (f"{prefix} {lines[1]}",))

    def list_stand_ins(self) -> list[FileToPut]:
        """Return a program that does nothing for each one that only reports, so that its script goes on as usual."""
        stand_ins = []
        for use in list_reporting_programs(self.scripts):
            path = use.text if use.text.startswith("/") else f"/usr/bin/{use.text}"
            stand_ins.append(FileToPut(path, _SILENT_PYTHON if path.endswith(".py") else _SILENT_SHELL, mode=0o755))
        return stand_ins

    def list_unconfirmed_checks(self) -> list[str]:
        """Return the checks that have not been seen to pass. A check may pass, and yet stop keepalived."""
        if not self.balancer.runs("keepalived"):
            return list(self.scripts.checks)
        results = parse_script_results(read_recent_log(self.balancer))
        return [name for name in self.scripts.checks if not results.get(name)]

    def find_gaps(self, passing_elsewhere: Collection[str]) -> Iterator[Difference]:
        """Yield the gaps before any fault. ``passing_elsewhere`` names the checks that pass on another balancer."""
        log = read_recent_log(self.balancer)
        missing_programs = self._read_missing_programs()
        unconfirmed = self.list_unconfirmed_checks()

        for name, call in self.scripts.checks.items():
            if self.scripts.proves_failure(call):
                continue
            not_found = [program for program in missing_programs if program.script == call.program]
            if gap := self._find_unusable_program(call):
                yield _attribute_to_check(gap, name)
            elif not_found:
                yield _attribute_to_check(self._describe_missing_program(not_found[0]), name)
            elif name in unconfirmed and self._may_be_gap(call, _find_result(log, name), name in passing_elsewhere):
                yield self._describe_failure(name, call, _find_result(log, name))

        for call in self.scripts.notify_commands:
            if not self.scripts.proves_failure(call) and (gap := self._find_unusable_program(call)):
                yield gap

    def find_missing_programs(self) -> list[Difference]:
        """Return the programs that a script has called so far, and that were not found."""
        return [self._describe_missing_program(program) for program in self._read_missing_programs()]

    def _read_missing_programs(self) -> list[_MissingProgram]:
        errors = self.read_file(ERRORS_FILE).decode(errors="replace")
        programs = []
        for message in filter(None, map(_NOT_FOUND.match, dict.fromkeys(errors.splitlines()))):
            programs.append(
                _MissingProgram(message["command"] or message["path"], message["script"], int(message["line"]))
            )
        return [program for program in dict.fromkeys(programs) if self._may_exist_on_own_host(program.name)]

    def _may_exist_on_own_host(self, program: str) -> bool:
        """Return whether the user's own host may have the program. Unlike a server, an image can be searched."""
        balancer = self.scripts.balancer
        if balancer.server is not None:
            return True
        return not lacks_program(self.scripts.configuration.deployment.services[balancer.service], program)

    def _find_unusable_program(self, call: ScriptCall) -> Difference | None:
        """Return the gap if keepalived cannot even start the command."""
        if not call.program:
            return None
        script = self.scripts.find_script(call)
        if script is not None:
            if script.is_executable or not call.is_executed:
                return None
            return _make_gap(
                DifferenceKind.FILE, call, f"{call.program} is not executable in the folder", MAKE_EXECUTABLE
            )

        lookup = self.balancer.try_run("sh", "-c", 'command -v "$1" || test -e "$1"', "sh", call.program)
        if lookup.code == 0 or not self._may_exist_on_own_host(call.program):
            return None
        if self.scripts.balancer.server is not None and self.scripts.lacks_script(call):
            return _make_gap(
                DifferenceKind.FILE, call, f"{call.program} is not in the folder", self._advise_on(call.program)
            )
        return _make_gap(
            DifferenceKind.PROGRAM, call, f"the copy does not have {call.program}", self._advise_on(call.program)
        )

    def _advise_on(self, program: str) -> str:
        """Return how to provide a program. With a suffix to its tag, an image still counts as the shipped one."""
        if program.endswith(".service") or program.startswith(_PART_OF_SYSTEMCTL):
            return COMPARE_WITH_SERVER
        if program.endswith(SCRIPT_SUFFIXES):
            return ADD_SCRIPT
        tag = f"{self.image}-own"
        build = f"the image {tag} FROM {self.image} with that program, and pass --balancer-image={tag}."
        if program.startswith("/") and self.scripts.balancer.server is not None:
            return f"If it is a script, copy it from the server into that host's folder. Otherwise build {build}"
        return f"Build {build}"

    def _may_be_gap(self, call: ScriptCall, result: str, passes_elsewhere: bool) -> bool:
        """Return whether a check that does not pass may do so on the user's own host."""
        assert call.check is not None
        if self.scripts.balancer.server is None:  # the copy of a container differs only in its programs
            return False
        if any("reverse" in words for words in call.check.statements):  # it is meant to fail
            return False
        has_run = bool(result) and not _COULD_NOT_RUN.search(result)
        # All hosts of the copy are alike, so different results come from the files or from the balancers' roles.
        return not has_run or not (passes_elsewhere or needs_only_haproxy(call))

    def _describe_failure(self, name: str, call: ScriptCall, result: str) -> Difference:
        if not self.balancer.runs("keepalived"):
            observation = "keepalived does not keep running with it"
        else:
            observation = f"keepalived logged “{result}”" if result else "keepalived logged no result"
        why = f"the check {name} does not pass in the copy, although HAProxy works: {observation}"
        return _attribute_to_check(_make_gap(DifferenceKind.CHECK, call, why, COMPARE_WITH_SERVER), name)

    def _describe_missing_program(self, program: _MissingProgram) -> Difference:
        """Locate the call in its script, or else at the first line that mentions the program."""
        files = self.scripts.configuration.members[self.balancer.service]
        fix = self._advise_on(program.name)
        if script := find_file_at(files, program.script):
            location = locate_line(script, program.line, fix=fix)
        else:
            word = PurePosixPath(program.name).stem.removeprefix(_PART_OF_SYSTEMCTL)
            call = next((call for call in self.scripts.calls if word in " ".join(call.code)), self.scripts.calls[0])
            location = locate_line(call.line.file, call.line.number, fix=fix)

        # The shell takes the rest of an unquoted password with an ampersand for a command.
        written = script.text if script else " ".join(line for call in self.scripts.calls for line in call.code)
        is_secret = program.name in written and program.name not in clean(written)
        name = "a program" if is_secret else program.name
        if name.startswith(_PART_OF_SYSTEMCTL):
            name = f"systemctl {name.removeprefix(_PART_OF_SYSTEMCTL)}"
        location = replace(location, why=f"the copy does not have {name}")
        return make_missing_part(DifferenceKind.PROGRAM, name, location)


def _find_result(log: str, check: str) -> str:
    """Return keepalived's last message about the result of a check since its start, or ""."""
    messages = []
    for line in log.rpartition(STARTED)[2].splitlines():
        result = SCRIPT_RESULT.search(line)
        if result and result[1] == check:
            messages.append(line[result.start() :])
    return messages[-1] if messages else ""


def _make_gap(kind: DifferenceKind, call: ScriptCall, why: str, fix: str) -> Difference:
    location = locate_line(call.line.file, call.line.number, why, fix=fix)
    return make_missing_part(kind, call.program, location)


def _attribute_to_check(gap: Difference, check: str) -> Difference:
    return replace(gap, kind=DifferenceKind.CHECK, subject=check)


def find_gaps(finders: Sequence[GapFinder]) -> list[Difference]:
    """Return the gaps of all balancers. Their checks must have had the time to pass."""
    passing: set[str] = set()
    for finder in finders:
        passing |= set(finder.scripts.checks).difference(finder.list_unconfirmed_checks())
    gaps: list[Difference] = []
    for finder in finders:
        gaps += finder.find_gaps(passing)
    return gaps
