"""Diagnosis rules for checks that keepalived does not carry out as they read, or that only some of its builds do."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.keepalived.fragile_commands import (
    list_checks_that_need_bash,
    list_disabled_checks,
    list_pidof_checks,
)
from pytest_rmqha.formats.keepalived.processes import read_tracked_processes
from pytest_rmqha.formats.shell.script_syntax import find_socket_in_sh
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import Example, FileTexts, block, keepalived_conf
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Place, always, finder_rule
from pytest_rmqha.rules.keepalived.tracked_checks import get_system, list_checks, list_serving_instances

_SCRIPT = r"\s*script\s"


def _list_serving_names(context: Context) -> set[str]:
    """Return the names of the checks on which RabbitMQ's VIP depends."""
    names: set[str] = set()
    for instance in list_serving_instances(context):
        tracked = instance.tracked
        names |= tracked.names - tracked.ignored.keys() - tracked.unknown.keys()
    return names


def _tracking_process(name: str) -> FileTexts:
    definition = block("vrrp_track_process proxy", f"process {name}")
    files = keepalived_conf(block("track_process", "proxy"), track="")
    return {path: f"{definition}\n{text}" for path, text in files.items()}


@finder_rule(
    id="keepalived.process-never-found",
    title="keepalived tracks a process that it can never find",
    pattern=r"\s*(?:vrrp_track_)?process\s",
    rank=FIRST,
    symptoms=[Symptom.TAKE_OVER, Symptom.HELD_ONCE, Symptom.FAILING_CHECK],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="no process can match this block, so its result never depends on HAProxy",
    fix="Write 'process NAME' with the name that 'ps -e -o comm' prints, and remove param_match.",
    example=Example(before=_tracking_process("/usr/sbin/haproxy"), after=_tracking_process("haproxy")),
)
def find_processes_that_never_match(context: Context) -> Iterator[Place]:
    serving_names = _list_serving_names(context)
    for tracked in read_tracked_processes(context.keepalived.statements):
        if tracked.name not in serving_names:
            continue
        if tracked.process is None:
            yield Place.at_line(tracked.heading, f"keepalived ignores {tracked.name}, because it has no process line")
        elif reason := tracked.explain_mismatch():
            yield Place.at_line(tracked.process.line, f"the check {tracked.name} never finds a process: {reason}")


@finder_rule(
    id="keepalived.pidof-under-another-name",
    title="keepalived runs pidof as another program",
    pattern=_SCRIPT,
    rank=FIRST,
    symptoms=[Symptom.TAKE_OVER, Symptom.HELD_ONCE, Symptom.FAILING_CHECK],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="on Debian and Ubuntu, keepalived before 2.3 follows the link from pidof to killall5, which always fails",
    fix="Begin the command with /usr/bin/env.",
    example=Example(
        before=keepalived_conf(check='script "/usr/bin/pidof haproxy"'),
        after=keepalived_conf(check='script "/usr/bin/env /usr/bin/pidof haproxy"'),
    ),
)
def find_broken_pidof(context: Context) -> Iterator[Place]:
    system = get_system(context)
    if not system.breaks_pidof:
        return
    for check in list_pidof_checks(context.keepalived.statements):
        if check.outer_name in _list_serving_names(context):
            detail = (
                f"the check {check.outer_name} can never pass: keepalived {system.keepalived} on "
                f"{system.distribution} follows the link from pidof to killall5"
            )
            yield Place.at_line(check.line, detail)


@finder_rule(
    id="keepalived.check-needs-bash",
    title="keepalived's check opens /dev/tcp without bash",
    pattern=_SCRIPT,
    rank=FIRST,
    symptoms=[Symptom.TAKE_OVER, Symptom.HELD_ONCE, Symptom.FAILING_CHECK],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="only bash knows /dev/tcp, so this always fails where sh is another shell, as on Debian and Ubuntu",
    fix=(
        "Give HAProxy a frontend on 127.0.0.1 with 'mode http' and a monitor-uri, and once that answers, let the "
        "check request it with '/usr/bin/curl -fs --max-time 1' instead."
    ),
    example=Example(before=keepalived_conf(check='script "</dev/tcp/127.0.0.1/5672"'), after=keepalived_conf()),
)
def find_checks_that_need_bash(context: Context) -> Iterator[Place]:
    has_bash = get_system(context).has_bash_as_sh
    if has_bash:
        return
    serving_names = _list_serving_names(context)
    for command in list_checks_that_need_bash(context.keepalived.statements):
        if command.outer_name in serving_names:
            depends_on = "whether sh is bash on the balancers" if has_bash is None else ""
            yield replace(Place.at_line(command.line), depends_on=depends_on)

    scripts: list[ConfigFile] = []
    for check in list_checks(context):
        if check.name in serving_names and "bash " not in check.command.text:  # the command may choose the shell
            scripts += check.scripts
    for script in scripts:
        if number := find_socket_in_sh(script.content):
            depends_on = "what the script does if this line fails"
            yield Place(file=script, number=number, text=script.lines[number - 1].strip(), depends_on=depends_on)


def _run_by_root(program: str) -> FileTexts:
    return keepalived_conf(on="lb2", global_defs="script_user root", check=f'script "{program} -0 haproxy"')


@finder_rule(
    id="keepalived.check-in-linked-folder",
    title="keepalived disables a check in /bin or /sbin",
    pattern=_SCRIPT,
    rank=FIRST,
    symptoms=[Symptom.TAKE_OVER, Symptom.DEAD_PROXY, Symptom.FROZEN_PROXY],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="from 2.3 on, keepalived disables a command of root's whose path leads through the link /bin or /sbin",
    fix="Begin the path with /usr.",
    example=Example(before=_run_by_root("/bin/killall"), after=_run_by_root("/usr/bin/killall")),
)
def find_disabled_checks(context: Context) -> Iterator[Place]:
    facts = context.stack.facts
    has_script_account = facts.script_accounts.get(context.member.address) if facts else None
    system = get_system(context)
    for check in list_disabled_checks(context.keepalived.statements, system, has_script_account):
        if check.outer_name in _list_serving_names(context):
            detail = (
                f"keepalived {system.keepalived} on {system.distribution} disables the check {check.outer_name}, "
                "because its path leads through a link"
            )
            yield Place.at_line(check.line, detail)
