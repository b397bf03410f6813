"""Finds the programs with which keepalived's scripts report an event, such as a monitoring agent's sender.

They change nothing on their host, and a sealed copy cannot reach their recipients. So the copy does not run them, and
no verdict depends on them. They are known only by their names. Any other program that the copy lacks is a gap.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath

from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.references import find_paths
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import SCRIPT_SUFFIXES, BalancerScripts, ScriptCall
from pytest_rmqha.rules.keepalived.scripts.script_programs import list_called_scripts, list_programs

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
    "sendxmpp",
    "snmpinform",
    "snmptrap",
    "ssmtp",
    "swaks",
    "systemd-cat",
    "telegram-send",
    "zabbix_sender",
)
"""These can only send, so a check may call them too."""
_REPORTS = re.compile(
    r"(?<![a-z])(?:send)?(?:alarm|alert|amtool|datadog|dingtalk|dog|dogstatsd|e?mail|feishu|icinga|mattermost|metric"
    r"|monitoring|nagios|nrdp|nsca|ntfy|opsgenie|page|pager|pagerduty|pushgateway|report|sensu|slack|sms|statsd|teams"
    r"|telegram|webhook|wechat|zabbix)(?:s|ing|er)?(?![a-z])",
    re.IGNORECASE,
)
"""Matches a word of ``send_alert.sh``, ``slack-notify`` and ``/opt/zabbix/bin``."""
_SENDS = re.compile(r"(?<![a-z])(?:notify|post|push|send|sender|state|status)(?![a-z])", re.IGNORECASE)
"""Matches the name in ``/opt/zabbix/bin/push``. Such a folder also has programs that ask or act."""
_SENDS_EVENT = re.compile(r"(?<![a-z])(?:emit|log|post|push|send)[-_]?events?(?![a-z])", re.IGNORECASE)
"""Matches ``send-event``, but not ``on-vrrp-event.sh``, which may do anything."""
_ASKS_OR_ACTS = re.compile(
    r"(?<![a-z])(?:check|get|query"
    r"|(?:re)?start|stop|reload|kill|failover|takeover|switch|handler?|promote|demote|fence|drain|move|assign)(?![a-z])",
    re.IGNORECASE,
)
"""Matches a word of ``zabbix_get`` and ``alert-and-restart.sh``."""


def list_reporting_programs(scripts: BalancerScripts) -> list[SourceLine]:
    """Return each program that only reports and is not in the folder, unless its call is known to fail on the host."""
    files = scripts.configuration.members[scripts.balancer.service]
    asked_by_checks: set[str] = set()
    uses = []
    for call in scripts.checks.values():
        for use in list_programs(call, files):
            name = PurePosixPath(use.text).name
            if name in SENDERS:
                uses.append(use)
            else:  # its answer may decide who holds the VIP
                asked_by_checks.add(name)

    for call in scripts.notify_commands:
        if not scripts.proves_failure(call):
            candidates = [*list_programs(call, files), *_list_named_scripts(call, files)]
            uses += [use for use in candidates if _is_named_for_reporting(use.text)]

    excluded = asked_by_checks | {PurePosixPath(file.target).name for file in files}
    first_uses: dict[str, SourceLine] = {}
    for use in uses:
        if PurePosixPath(use.text).name not in excluded:
            first_uses.setdefault(use.text, use)
    return list(first_uses.values())


def _list_named_scripts(call: ScriptCall, files: Sequence[ConfigFile]) -> Iterator[SourceLine]:
    """Yield the scripts that a notify script names, also as the argument of an interpreter or in a variable."""
    for script in list_called_scripts(call, files):
        for number, text in script.bare_lines:
            paths = [path for path in find_paths(text) if path.endswith(SCRIPT_SUFFIXES)]
            yield from (SourceLine(script, number, path) for path in paths)


def _is_named_for_reporting(program: str) -> bool:
    folder, _, name = program.rpartition("/")
    if name in SENDERS:
        return True
    if _ASKS_OR_ACTS.search(program):
        return False
    if _REPORTS.search(name) or _SENDS_EVENT.search(name):
        return True
    return bool(_REPORTS.search(folder) and _SENDS.search(name))
