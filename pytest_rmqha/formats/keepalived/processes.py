"""Reads the ``vrrp_track_process`` blocks of keepalived.conf.

The rules follow the vrrp_tprocess handlers in keepalived's vrrp_parser.c, and read_procs in track_process.c.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.keepalived.rise_time import NUMBER

PROCESS_NAME_LENGTH = 15
"""The kernel keeps only this many characters of a process's name."""
MAX_QUORUM = 65535
MAX_DELAY = 3600  # seconds
_PATTERN_CHARACTER = re.compile(r"['*?^$|\[\\]")
"""Matches in ``^haproxy$`` and ``'haproxy'``. keepalived removes only double quotes."""


@dataclass
class TrackedProcess:
    """The settings of one block, as they are after keepalived has ignored the invalid and the repeated ones."""

    name: str
    """The name of the block."""
    heading: SourceLine
    process: Statement | None = None
    weight: Statement | None = None
    has_full_command: bool = False
    parameter_match: str = ""
    """One of exact, initial and partial, or empty if the parameters do not matter."""
    quorum: int = 1
    quorum_max: int | None = None
    terminate_delay: float = 0

    @property
    def program(self) -> str:
        return self.process.argument if self.process else ""

    @property
    def parameters(self) -> tuple[str, ...]:
        return self.process.words[2:] if self.process else ()

    @property
    def compares_command(self) -> bool:
        """Whether ``program`` is compared with the first word of each command line, and not with the process's name."""
        return self.has_full_command or bool(self.parameter_match)

    @property
    def is_haproxy(self) -> bool:
        return PurePosixPath(self.program).name == "haproxy"

    def explain_mismatch(self) -> str:
        """Return why no process of any host can match, or "" if one may."""
        if not self.program:
            return ""
        if _PATTERN_CHARACTER.search(self.program):
            return "keepalived compares the text exactly, and knows neither patterns nor single quotes"
        if self.compares_command:
            allows_no_parameters = self.parameter_match == "exact" and not self.parameters
            if self.is_haproxy and allows_no_parameters:
                return "param_match demands a command without parameters, and HAProxy needs some"
            return ""
        if self.program.startswith("/"):
            return "without full_command, keepalived compares this path with the name of each process"
        if len(self.program) > PROCESS_NAME_LENGTH:
            return f"the name of a process has at most {PROCESS_NAME_LENGTH} characters"
        return ""

    @property
    def always_fails(self) -> bool:
        return self.quorum > 0 and bool(self.explain_mismatch())

    def apply(self, setting: Statement) -> None:
        match setting.words:
            case ("process", _, *parameters) if self.process is None:
                self.process = setting
                if parameters and not self.parameter_match:
                    self.parameter_match = "exact"
            case ("weight", _, *_) if self.weight is None or self.weight.argument == "0":
                self.weight = setting
            case ("full_command", *_):
                self.has_full_command = True
            case ("param_match",):
                self.parameter_match = "exact"
            case ("param_match", "initial" | "partial" as kind, *_):
                self.parameter_match = kind
            case ("quorum", number, *_) if number.isdecimal():
                self._set_quorum(int(number))
            case ("quorum_max", number, *_) if number.isdecimal():
                self._set_quorum_max(int(number))
            case ("delay" | "terminate_delay", number, *_) if NUMBER.fullmatch(number):
                self._set_terminate_delay(float(number))

    def _set_terminate_delay(self, delay: float) -> None:
        if 0 < delay <= MAX_DELAY:
            self.terminate_delay = delay

    def _set_quorum(self, quorum: int) -> None:
        highest = MAX_QUORUM if self.quorum_max is None else self.quorum_max
        if 1 <= quorum <= highest:
            self.quorum = quorum

    def _set_quorum_max(self, quorum_max: int) -> None:
        if quorum_max == 0 and self.quorum <= 1:
            self.quorum = 0
            self.quorum_max = 0
        elif self.quorum <= quorum_max <= MAX_QUORUM:
            self.quorum = max(self.quorum, 1)
            self.quorum_max = quorum_max


def read_tracked_processes(statements: Sequence[Statement]) -> list[TrackedProcess]:
    """Return each block that has a setting, whether or not an instance tracks it."""
    blocks: dict[SourceLine, TrackedProcess] = {}
    for statement in statements:
        if statement.outer_kind == "vrrp_track_process":
            block = blocks.setdefault(statement.heading, TrackedProcess(statement.outer_name, statement.heading))
            block.apply(statement)
    return list(blocks.values())
