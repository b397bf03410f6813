"""Finds the programs with which keepalived's scripts report an event, such as a monitoring agent's sender.

They change nothing on their host, and a sealed copy has nobody to report to. So the copy does not run them, and no
verdict depends on them. They are known only by their names. Any other program that the copy lacks is a gap.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.config.diagnosis.balancer_scripts import SCRIPT_SUFFIXES, BalancerScripts, ScriptCall
from pytest_rmqha.config.diagnosis.script_commands import list_programs
from pytest_rmqha.config.source.config_file import ConfigFile, find_file_at
from pytest_rmqha.config.source.references import find_paths

SENDERS = (
    "apprise",
    "gmetric",
    "mail",
    "mailx",
    "msmtp",
    "mutt",
    "pd-send",
    "s-nail",
    "send_nrdp",
    "send_nsca",
    "sendEmail",
    "sendmail",
    "snmpinform",
    "snmptrap",
    "ssmtp",
    "swaks",
    "systemd-cat",
    "telegram-send",
    "zabbix_sender",
)
"""These can only send, so a check may call them too."""
_SENDER = re.compile(rf"(?<![\w./@$-])(?:/[\w./-]*/)?(?:{'|'.join(SENDERS)})(?![\w./@=:-])")
"""Matches ``zabbix_sender`` and ``/usr/bin/mail``, but not ``/var/log/mail.log``."""
_REPORTS = re.compile(
    r"(?<![a-z])(?:send)?(?:alarm|alert|amtool|datadog|dingtalk|dog|dogstatsd|e?mail|event|feishu|icinga|mattermost|metric"
    r"|monitoring|nagios|nrdp|nsca|ntfy|opsgenie|page|pager|pagerduty|pushgateway|report|sensu|slack|sms|statsd|teams"
    r"|telegram|webhook|wechat|zabbix)(?:s|ing|er)?(?![a-z])",
    re.IGNORECASE,
)
"""Matches a word of ``send_alert.sh``, ``slack-notify`` and ``/opt/zabbix/bin/push``."""
_ACTS = re.compile(
    r"(?<![a-z])(?:(?:re)?start|stop|reload|kill|failover|switch|handler?|promote)(?![a-z])", re.IGNORECASE
)
"""Matches a word of ``alert-and-restart.sh``."""
_PROGRAM_NAME = re.compile(r"(?:/[\w./-]*/)?\w[\w.-]*")
"""Matches ``/opt/bin/page`` and ``page``, but neither ``$PAGER`` nor ``./page``."""


class ReportingProgram(NamedTuple):
    """A program that is not in the folder, as it is written, and the first line that names it."""

    name: str
    file: ConfigFile
    line: int


class _CodeLine(NamedTuple):
    file: ConfigFile
    number: int
    text: str


def list_reporting_programs(scripts: BalancerScripts) -> list[ReportingProgram]:
    """Return the programs that only report, unless the files prove that their call fails on the user's host."""
    files = scripts.configuration.members[scripts.balancer.service]
    check_lines = [line for call in scripts.checks.values() for line in _list_lines(call, files)]
    notify_calls = [call for call in scripts.notify_commands if not scripts.proves_failure(call)]
    notify_lines = [line for call in notify_calls for line in _list_lines(call, files)]

    programs: dict[str, ReportingProgram] = {}
    for line in (*notify_lines, *check_lines):
        for name in _SENDER.findall(line.text):
            programs.setdefault(name, ReportingProgram(name, line.file, line.number))

    # A check may ask such a program, and its answer then decides who holds the VIP.
    check_code = "\n".join(line.text for line in check_lines)
    for line in notify_lines:
        for name in _list_called_programs(line.text):
            if _is_named_for_reporting(name) and PurePosixPath(name).name not in check_code:
                programs.setdefault(name, ReportingProgram(name, line.file, line.number))

    own_names = {PurePosixPath(file.target).name for file in files}
    return [program for program in programs.values() if PurePosixPath(program.name).name not in own_names]


def _list_lines(call: ScriptCall, files: Sequence[ConfigFile]) -> list[_CodeLine]:
    """Return the command, and the lines of each script in the folder that it may run, also through another."""
    _keyword, _, command = call.line.text.strip().partition(" ")
    lines = [_CodeLine(call.line.file, call.line.number, command.strip().replace('"', ""))]
    visited = []
    for line in lines:  # the list grows meanwhile
        for path in find_paths(line.text):
            script = find_file_at(files, path)
            if script is not None and script.is_script and script not in visited:
                visited.append(script)
                lines += [_CodeLine(script, number, text) for number, text in script.bare_lines]
    return lines


def _list_called_programs(text: str) -> Iterator[str]:
    """Yield the programs that a line runs, and the paths of programs that it may keep in a variable."""
    yield from list_programs([text])
    for path in find_paths(text):
        if path.endswith(SCRIPT_SUFFIXES) or PurePosixPath(path).parent.name in ("bin", "sbin"):
            yield path


def _is_named_for_reporting(program: str) -> bool:
    return bool(_PROGRAM_NAME.fullmatch(program) and _REPORTS.search(program) and not _ACTS.search(program))
