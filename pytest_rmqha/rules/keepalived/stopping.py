"""Diagnosis rules for keepalived's scripts that stop a program of their own balancer for good."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import CHECK_COMMAND, Example, check_script
from pytest_rmqha.rules.engine.rule import CHECK_SCRIPTS, NOTIFY_SCRIPTS, Certainty, Place, finder_rule
from pytest_rmqha.rules.engine.searched_lines import select_lines
from pytest_rmqha.rules.keepalived import evidence
from pytest_rmqha.rules.keepalived.scripts.script_commands import build_stop_pattern
from pytest_rmqha.rules.keepalived.tracked_checks import list_checks

_STOPS_KEEPALIVED = re.compile(build_stop_pattern("keepalived"))
_STOPS_HAPROXY = re.compile(build_stop_pattern("haproxy"))
_NAMES_KEEPALIVED = re.compile(r"""=["']?(?:\S*/)?keepalived(?:\.pid|\.service)?(?![\w./-])""")
"""Matches in ``SERVICE=keepalived`` and ``PID=/run/keepalived.pid``."""
_STARTS_HAPROXY = re.compile(r"\b(?:re)?start\b|\bhaproxy\s.*-f\b")
"""Matches in ``systemctl start haproxy`` and ``/usr/sbin/haproxy -D -f /etc/haproxy/haproxy.cfg``."""
_MESSAGE = re.compile(r"\b(?:echo|printf|logger)\b[^;&|]*")
"""Matches ``echo "kill keepalived"``, up to the next command."""


def _list_script_lines(context: Context) -> Iterator[Place]:
    """Yield the commands in keepalived.conf, and the lines of the scripts that they or other scripts may run."""
    tracked_commands = [check.command for check in list_checks(context) if check.tracked_by]
    for statement in context.keepalived.statements:
        is_notify_command = statement.keyword.startswith("notify") and statement.keyword != "notify_stop"
        if is_notify_command or statement.line in tracked_commands:
            yield Place.at_line(statement.line)

    scripts = {**select_lines(CHECK_SCRIPTS, context), **select_lines(NOTIFY_SCRIPTS, context)}
    for script, lines in scripts.items():
        for number, text in lines:
            yield Place(file=script, number=number, text=text.strip())


@finder_rule(
    id="keepalived.script-stops-keepalived",
    title="A script stops keepalived, and nothing starts it again",
    pattern=rf".*(?:{_STOPS_KEEPALIVED.pattern})",
    symptoms=[Symptom.STOPPED_BY_SCRIPT],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: evidence.has_tested_vip},
    depends_on="whether it can run on all balancers before someone has started keepalived again",
    message="stops keepalived, so this balancer cannot take the VIP until someone starts it",
    fix="Remove the command that stops keepalived, and let a check without a weight exit with 1 to release the VIP.",
    example=Example(
        before=check_script(f"{CHECK_COMMAND} || systemctl stop keepalived"),
        after=check_script(f"{CHECK_COMMAND} || exit 1"),
    ),
)
def find_stops_of_keepalived(context: Context) -> Iterator[Place]:
    lines = list(_list_script_lines(context))
    stops = [line for line in lines if _STOPS_KEEPALIVED.search(_MESSAGE.sub("", line.text))]
    yield from stops
    if not stops:  # a variable may hide the command, which only a run can show
        for line in lines:
            if _NAMES_KEEPALIVED.search(line.text):
                yield replace(line, at_most=Certainty.SUSPECT)


@finder_rule(
    id="keepalived.check-stops-haproxy",
    title="A check stops HAProxy, and nothing starts it again",
    pattern=rf".*(?:{_STOPS_HAPROXY.pattern})",
    symptoms=[Symptom.HAPROXY, Symptom.NO_HOLDER],
    harm=Severity.OUTAGE,
    message="stops HAProxy, so this balancer cannot serve clients until someone starts it",
    fix="Remove the command that stops HAProxy, and let a check without a weight exit with 1 to release the VIP.",
    example=Example(
        before=check_script(f"{CHECK_COMMAND} || systemctl stop haproxy"),
        after=check_script(f"{CHECK_COMMAND} || exit 1"),
    ),
)
def find_stops_of_haproxy(context: Context) -> Iterator[Place]:
    for script, lines in select_lines(CHECK_SCRIPTS, context).items():
        if _STARTS_HAPROXY.search(script.bare_text):
            continue
        for number, text in lines:
            if _STOPS_HAPROXY.search(_MESSAGE.sub("", text)):
                yield Place(file=script, number=number, text=text.strip())
