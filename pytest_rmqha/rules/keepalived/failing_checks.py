"""Diagnosis rules for keepalived's checks that fail although HAProxy works."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.formats.comments import strip_shell_comment
from pytest_rmqha.formats.shell.script_syntax import find_syntax_problem
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    CHECK_COMMAND,
    Example,
    FileTexts,
    check_script,
    haproxy_cfg,
    keepalived_conf,
)
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Match, Place, always, finder_rule
from pytest_rmqha.rules.keepalived.instance_inventory import TrackedCheck, take_inventory
from pytest_rmqha.rules.keepalived.scripts.local_requests import find_fatal_request, find_unserved_requests
from pytest_rmqha.rules.keepalived.scripts.script_commands import ScriptRequest, list_requests
from pytest_rmqha.rules.keepalived.tracked_checks import ScriptCheck, list_checks, list_serving_instances

_SCRIPT = r"\s*script\s"


def _with_monitor_page(address: str) -> FileTexts:
    page = f"frontend alive\n    mode http\n    bind {address}\n    monitor-uri /alive\n"
    return keepalived_conf() | {name: text + page for name, text in haproxy_cfg().items()}


def _list_serving_checks(context: Context) -> list[tuple[ScriptCheck, TrackedCheck]]:
    """Return each ``vrrp_script`` on which RabbitMQ's VIP depends, as it is defined and as it is tracked."""
    tracked = {}
    for instance in list_serving_instances(context):
        for check in take_inventory(instance, context).checks:
            tracked[check.name] = check
    return [(definition, tracked[definition.name]) for definition in list_checks(context) if definition.name in tracked]


def _describe_effect(check: TrackedCheck) -> str:
    return "a failure of HAProxy goes unnoticed" if check.weight else "this balancer never holds the VIP"


@finder_rule(
    id="keepalived.check-never-passes",
    title="keepalived's check can never pass",
    pattern=_SCRIPT,
    rank=FIRST,
    symptoms=[Symptom.TAKE_OVER, Symptom.HELD_ONCE, Symptom.FAILING_CHECK],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="this check requests an address or a page that HAProxy does not serve, so it can never pass",
    fix="Use the same address, port and path in the check and in haproxy.cfg.",
    example=Example(before=_with_monitor_page("127.0.0.1:8404"), after=_with_monitor_page("127.0.0.1:8405")),
)
def find_checks_that_never_pass(context: Context) -> Iterator[Place]:
    for definition, check in _list_serving_checks(context):
        if request := find_fatal_request(check.code, context):
            detail = f"the check {check.name} can never pass, so {_describe_effect(check)}: it requests {request}"
            yield _locate_request(request.request, definition, detail)


def _locate_request(request: ScriptRequest, definition: ScriptCheck, detail: str) -> Place:
    """Return the line of a script that makes the request, or else the check's command."""
    for script in definition.scripts:
        for number, text in enumerate(script.lines, 1):
            if request in list_requests([strip_shell_comment(text)]):
                return Place(file=script, number=number, text=text.strip(), detail=detail)
    return Place.at_line(definition.command, detail)


@finder_rule(
    id="keepalived.check-misses-haproxy",
    title="keepalived's check does not reach HAProxy",
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always},
    message="a request of this check does not reach HAProxy, and fails unless another program answers it",
    fix="Request a monitor-uri at an address that HAProxy binds.",
    example=Example(before=keepalived_conf() | haproxy_cfg(), after=_with_monitor_page("127.0.0.1:8405")),
)
def find_checks_that_miss_haproxy(context: Context) -> Iterator[Place]:
    for definition, check in _list_serving_checks(context):
        if find_fatal_request(check.code, context):
            continue
        for request in find_unserved_requests(check.code, context):
            detail = f"the check {check.name} requests {request}; that fails unless another program answers"
            yield Place.at_line(definition.command, detail)


def _fails_in_every_shell(match: Match) -> bool:
    problem = find_syntax_problem(match.file.content) if match.file else None
    return problem is not None and problem.is_certain


@finder_rule(
    id="keepalived.script-syntax",
    title="keepalived's check script has a syntax error",
    pattern=_SCRIPT,
    rank=FIRST,
    symptoms=[Symptom.TAKE_OVER, Symptom.HELD_ONCE, Symptom.FAILING_CHECK],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: _fails_in_every_shell, Certainty.RISK: always},
    message="the shell cannot parse the script up to this line, so the check fails",
    fix="Correct what 'sh -n' or 'bash -n' reports, and begin a script that needs bash with #!/bin/bash.",
    example=Example(
        before=check_script(f"if {CHECK_COMMAND}; then", "    exit 0", "exit 1"),
        after=check_script(f"if {CHECK_COMMAND}; then", "    exit 0", "fi", "exit 1"),
    ),
)
def find_syntax_errors(context: Context) -> Iterator[Place]:
    for definition, check in _list_serving_checks(context):
        for script in definition.scripts:
            problem = find_syntax_problem(script.content)
            if problem is None:
                continue
            if problem.is_certain:
                detail = f"the shell cannot parse the script up to this line, so the check {check.name} fails there"
            elif "bash " in definition.command.text:  # the command chooses the shell, and not the #! line
                continue
            else:
                detail = f"dash cannot parse this line, so the check {check.name} fails if sh is dash, as on Debian"
            yield Place(file=script, number=problem.line, text=script.lines[problem.line - 1], detail=detail)
