"""Reads a program's log on a server, and converts its times from the host's clock to that of this process."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime

from pytest_rmqha.base import clock
from pytest_rmqha.servers.collect.programs import RABBITMQ
from pytest_rmqha.servers.collect.survey import Survey

MAX_LOG_AGE = 30 * 24 * 3600  # seconds
LOG_MARGIN = 2
"""Seconds of the journal that are read before the requested time, because the host counts in whole seconds."""

LOG_SCRIPT = r"""
unit=$1 since=$2 lines=$3; shift 3
date '+%s.%N %z'
journalctl --unit="$unit" --since="@$(($(date +%s) - since))" --lines="$lines" --output=short-unix --no-hostname --quiet
for file; do [ ! -f "$file" ] || tail -n "$lines" "$file"; done
"""
"""Prints the host's time and zone, then the unit's journal of the last ``since`` seconds, then the end of each file."""

JOURNAL_LINE = re.compile(r"(?P<time>\d{9,}\.\d+) \S+: (?P<text>.*)")
"""Matches ``1700000000.123456 haproxy[512]: Loading success.``"""
FILE_LINE = re.compile(r"(?P<time>\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d+)(?P<zone>[+-]\d\d:\d\d)?")
"""Matches the start of a line in RabbitMQ's log, such as ``2024-05-01 12:00:00.123456+02:00``."""
FAILED_EXIT = re.compile(r"Main process exited, code=exited, status=(?P<code>[1-9]\d*)")
"""Matches in systemd's ``Main process exited, code=exited, status=1/FAILURE``."""


def read_log(host: Survey, program: str, since: float, lines: int) -> Iterator[tuple[datetime, str]]:
    """Yield the lines of the journal, and of a broker's log files, at their times by the clock of this process."""
    log_files: Sequence[str] = host.broker["logs"] if program == RABBITMQ else ()
    main_log = [log_files[0]] if log_files else []
    unit = host.programs[program].unit
    sent = clock.now()
    age = min(round(sent - since) + LOG_MARGIN, MAX_LOG_AGE)
    header, *log_lines = host.ssh.must(LOG_SCRIPT, unit, str(age), str(lines), *main_log).splitlines()

    # Reading the log takes longer than reaching the host, so the host's time is closest to that of the request.
    host_time, host_zone = header.split()
    clock_offset = float(host_time) - clock.utc(sent).timestamp()
    for timestamp, text in _parse_log(log_lines, program, host_zone):
        yield datetime.fromtimestamp(timestamp - clock_offset, UTC), text


def _parse_log(lines: Sequence[str], program: str, host_zone: str) -> Iterator[tuple[float, str]]:
    """Yield the Unix time and the text of each line. A line without a time continues the one before."""
    timestamp = 0.0
    for line in lines:
        text = line
        if entry := JOURNAL_LINE.fullmatch(line):
            timestamp = float(entry["time"])
            text = entry["text"]
            failure = FAILED_EXIT.search(text)
            if failure and program == RABBITMQ:
                # checkers.logs recognises an unrequested exit by this wording, which containers log too.
                text = f"systemd: the broker ended with {failure['code']} by itself"
        elif entry := FILE_LINE.match(line):
            zone = entry["zone"] or host_zone  # RabbitMQ 3.8 omits the zone
            timestamp = datetime.fromisoformat(entry["time"] + zone).timestamp()
        if timestamp:
            yield timestamp, text
