"""Joins the fixed parts of upgrade.sh and the lines that describe one deployment. Every name in those is quoted."""

from __future__ import annotations

import hashlib
import json
import math
import os
import re
import shlex
import textwrap
from collections.abc import Iterable, Iterator
from pathlib import Path

from pytest_rmqha.base.masking.known import masked
from pytest_rmqha.importers.compose.selection.files import STANDARD_NAMES, add_override_file
from pytest_rmqha.model.releases import KHEPRI, MNESIA, RELEASES
from pytest_rmqha.model.releases.series import KHEPRI_FLAG
from pytest_rmqha.model.releases.upgrade_steps import StepKind
from pytest_rmqha.rollout.timers import time_health_checks
from pytest_rmqha.stack.features import list_pending
from pytest_rmqha.upgrade.corrections import Replacement
from pytest_rmqha.upgrade.script.plan import (
    COPY_FILES,
    UPDATE_DEFINITIONS,
    UPDATE_PROXIES,
    ScriptPlan,
    name_setting,
)

COMMON_FILES = ("tools.sh", "questions.sh", "checks.sh", "actions.sh", "full_backup.sh", "restore.sh")
QUEUE_FILES = ("queue_terms.sh", "queue_obstacles.sh", "queue_counts.sh", "queues.sh")
UNFINISHED = "The rehearsal of this script did not finish. Rehearse again, and use the new script."
PRINT_VERSIONS = """\
root=$(erl -noshell -eval "io:put_chars(code:root_dir()), halt().")
echo "$(HOME=/tmp rabbitmqctl version 2>/dev/null | tail -n 1) $(cat "$root"/releases/*/OTP_VERSION)\""""
"""Prints the versions of RabbitMQ and Erlang in an image."""
RESULT_LINES = re.compile(r"^REFUSAL=.*\nWARNING=.*$", re.MULTILINE)  # REFUSAL='...', and WARNING='' below it
CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f]")  # a line break, which would end a comment
TASK_HEADINGS = {
    UPDATE_DEFINITIONS: "update_definitions applies what may hold secrets. From your corrected files, it must:",
    UPDATE_PROXIES: "update_proxies changes one proxy at a time, the holder of the VIP last. It must:",
    COPY_FILES: "copy_files BROKER RELEASE gives a stopped broker your corrected files. It must:",
}


def render_script(plan: ScriptPlan) -> str:
    """Return a script that refuses to run until ``set_result`` has given it the result of its rehearsal."""
    corrections = plan.corrections
    parts = [_read("header.sh"), _format_settings(plan)]
    site_files = ["compose.sh"] if plan.is_compose_project else ["servers.sh", "packages.sh"]
    parts += map(_read, site_files)
    parts.append(_read("operator.sh"))
    if corrections.replacements:
        parts.append(_read("clients.sh"))
    parts += [_format_open_tasks(plan), _format_procedure(plan), _format_facts(plan)]
    parts += map(_read, COMMON_FILES)
    if corrections.imports or corrections.removed_parameters or corrections.replacements:
        parts += [_format_corrections(plan), _read("definitions.sh")]
    if corrections.replacements:
        parts += map(_read, QUEUE_FILES)
    parts.append(_read("main.sh"))
    return "\n\n".join("\n".join(lines) for lines in parts) + "\n"


def set_result(script: str, refusal: str, warning: str) -> str:
    """Return the script with the reason for which it must not run, if there is one, and with a warning."""
    lines = f"{assign('REFUSAL', _to_line(refusal))}\n{assign('WARNING', _to_line(warning))}"
    return RESULT_LINES.sub(lambda _match: lines, script, count=1)


def assign(name: str, value: object) -> str:
    return f"{name}={shlex.quote(str(value))}"


def _assign_array(name: str, values: Iterable[str]) -> str:
    return f"{name}=({shlex.join(values)})"


def _to_line(text: str) -> str:
    return CONTROL_CHARACTER.sub(" ", text)


def _read(name: str) -> Iterable[str]:
    return Path(__file__).with_name(name).read_text(encoding="utf-8").splitlines()


def _format_settings(plan: ScriptPlan) -> Iterator[str]:
    prefixes = ("RABBITMQ", "ERLANG", "IMAGE") if plan.is_compose_project else ("RABBITMQ", "ERLANG")
    for step, installation in plan.installations.items():
        if release := RELEASES.get(step.after.name):
            erlang_range = f"{release.minimum_erlang} to {release.newest_erlang}.x"
            yield f"# The exact versions for {step.after.name}, which needs Erlang {erlang_range}."
            for patch, newest in release.earlier_erlang_limits:
                yield f"# Before {patch}, it supports Erlang only up to {newest}.x."
        else:
            yield f"# The exact versions for {step.after.name}. Keep the major version of Erlang that was rehearsed."
        yield f"# The rehearsal used RabbitMQ {installation.rabbitmq} with Erlang {installation.erlang}."
        for prefix in prefixes:
            yield f"export {name_setting(prefix, step)}=''"
        yield ""

    if plan.is_compose_project:
        yield from _format_project(plan)
    else:
        yield f"# The SSH destinations of {_to_line(', '.join(plan.deployed.brokers))}, in this order."
        yield _assign_array("HOSTS", [broker.hostname for broker in plan.deployed.topology.brokers])


def _format_project(plan: ScriptPlan) -> Iterator[str]:
    files = plan.deployed.deployment.project_files
    main_file = files[0]
    if any(plan.deployed.deployment.services[broker].build for broker in plan.deployed.brokers):
        yield "# Each IMAGE must be your own Dockerfile, built on that version."
    yield "# The files of the project. The script names the new images in a further one, and edits none of yours."
    yield _assign_array("COMPOSE_FILES", [os.path.relpath(file, main_file.parent) for file in files])
    # A plain "docker compose up" reads the standard override file, and so keeps the new images.
    is_override_free = main_file.name in STANDARD_NAMES and len(add_override_file(main_file)) == 1
    infix = "override" if is_override_free else "upgrade"
    yield assign("OVERRIDE_FILE", f"{main_file.stem}.{infix}{main_file.suffix}")


def _format_open_tasks(plan: ScriptPlan) -> Iterator[str]:
    functions = []
    tasks = plan.list_open_tasks()
    for function, lines in tasks.items():
        comments = "".join(f"#   {_to_line(line)}\n" for line in lines)
        functions.append(f"# {TASK_HEADINGS[function]}\n{comments}{function}() {{\n  not_filled_in\n}}")
    if COPY_FILES not in tasks:
        functions.append(f"# The rehearsal changed no file of a broker.\n{COPY_FILES}() {{\n  true\n}}")
    yield "\n\n".join(functions)


def _format_procedure(plan: ScriptPlan) -> Iterator[str]:
    yield "######## 3. What was rehearsed. Change nothing from here on."
    yield ""
    yield assign("REFUSAL", UNFINISHED)
    yield assign("WARNING", "")
    yield ""
    yield "procedure() {"
    for number, step in enumerate(plan.steps, 1):
        if number > 1:
            yield ""
        yield f"  step {number} {shlex.quote(step.title)}"
        for action in plan.list_actions(step):
            verb = "act_once" if action.runs_once else "act"
            yield "  " + shlex.join([verb, action.description, action.function, *action.arguments])
    yield "}"
    yield ""
    yield "ask_early_questions() {"
    for call in plan.list_early_questions() or [("true",)]:
        yield "  " + shlex.join(call)
    yield "}"
    yield ""
    yield "check_releases() {"
    for step, installation in plan.installations.items():
        if release := RELEASES.get(step.after.name):
            erlang_range = [release.minimum_erlang, str(release.newest_erlang)]
            earlier_limits = [f"{patch}:{newest}" for patch, newest in release.earlier_erlang_limits]
        else:  # only the rehearsed Erlang is known to suit it
            major, _, _rest = installation.erlang.partition(".")
            erlang_range = [f"{major}.0", major]
            earlier_limits = []
        required = [step.after.name, _get_oldest_patch(step.after.name), *erlang_range]
        rehearsed = [installation.rabbitmq, installation.erlang]
        yield "  " + shlex.join(["check_release", step.after.version, *required, *rehearsed, *earlier_limits])
    yield "}"


def _get_oldest_patch(series: str) -> str:
    """Return the oldest release of the series from which an upgrade can go on."""
    release = RELEASES.get(series)
    if release and release.minimum_patch:
        return release.minimum_patch
    return f"{series}.0"


def _format_facts(plan: ScriptPlan) -> Iterator[str]:
    deployed = plan.deployed
    enabled_flags = [flag.name for flag in plan.flags if flag.is_enabled and flag.is_core]
    original_series = plan.steps[0].before.name
    releases = ["original"]
    stores = [KHEPRI if KHEPRI_FLAG in enabled_flags else MNESIA]
    for step in plan.steps:
        releases.append(step.after.version if step.kind is StepKind.BROKERS else releases[-1])
        stores.append(KHEPRI if step.kind is StepKind.KHEPRI else stores[-1])
    ends_mirroring = any(step.ends_mirroring for step in plan.steps)

    procedure = "\n".join([*_format_procedure(plan), *_format_corrections(plan)])
    yield f"PROCEDURE_ID='{hashlib.sha256(masked(procedure).encode()).hexdigest()[:16]}'"
    yield _assign_array("BROKERS", deployed.brokers)
    yield _assign_array("NODES", [deployed.node_names[broker] for broker in deployed.brokers])
    yield assign("ORIGINAL_SERIES", original_series)
    leaves_series = next(iter(plan.installations)).after.name != original_series
    yield assign("OLDEST_VERSION", _get_oldest_patch(original_series) if leaves_series else original_series)
    yield assign("ORIGINAL_VERSION", plan.original_version)
    yield "ENABLED_FLAGS=("
    yield textwrap.indent(textwrap.fill(shlex.join(enabled_flags), 110, break_on_hyphens=False), "  ")
    yield ")"
    yield assign("PENDING_FLAGS", " ".join(list_pending(plan.flags)))
    yield assign("KNOWN_MIRRORING", _format_rows(plan.mirroring) if ends_mirroring else "")
    yield "# The first entry is the state before step 1."
    yield _assign_array("RELEASE_AFTER_STEP", releases)
    yield _assign_array("STORE_AFTER_STEP", stores)
    yield assign("BACKUP_COUNT", plan.count_backups())
    yield "# The script cannot see the balancers. Their health checks notice a change within this time."
    yield assign("BALANCER_SECONDS", math.ceil(time_health_checks(deployed, plan.tested)))
    yield _assign_array("REQUIRED_SETTINGS", [*plan.rehearsed_versions, *plan.site_settings])
    if plan.is_compose_project:
        yield assign("PROXIES", ", ".join(proxy.service for proxy in deployed.topology.balancers))
        yield assign("PRINT_VERSIONS", PRINT_VERSIONS)


def _format_corrections(plan: ScriptPlan) -> Iterator[str]:
    corrections = plan.corrections
    sections = [f'"{section}": {_format_rows(entries)}' for section, entries in corrections.imports.items()]
    yield "# What your corrected definitions change."
    yield assign("CHANGED_DEFINITIONS", "{" + ", ".join(sections) + "}")
    yield assign("REMOVED_PARAMETERS", _format_rows(corrections.removed_parameters))
    if corrections.replacements:
        yield assign("REPLACED_QUEUES", _format_rows(map(_describe_replacement, corrections.replacements)))
        lines = "".join(f"  {_to_line(str(replacement))}\n" for replacement in corrections.replacements)
        yield assign("QUEUE_CHANGES", f"\n{lines}")
        yield "# An emptied queue is deleted only if it stays empty so long. Some publishers connect only briefly."
        yield assign("QUIET_SECONDS", 5)


def _format_rows(rows: Iterable[object]) -> str:
    """Format a JSON array with a line for each item."""
    lines = ",\n".join(f"  {json.dumps(row)}" for row in rows)
    return f"[\n{lines}\n]" if lines else "[]"


def _describe_replacement(replacement: Replacement) -> dict[str, object]:
    """Return the old queue, and the properties by which the script recognises the new one."""
    properties = None
    if successor := replacement.successor:
        arguments = dict(successor["arguments"] or {})
        properties = {
            "name": successor["name"],
            "durable": successor.get("durable", True),
            "auto_delete": successor.get("auto_delete", False),
            "arguments": arguments,
        }
        if "x-queue-type" in arguments:
            properties["type"] = arguments.pop("x-queue-type")
    return {"vhost": replacement.vhost, "name": replacement.name, "new": properties}
