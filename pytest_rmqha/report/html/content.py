"""Derives the rows and sentences that the templates show. Everything here is plain text."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import PurePath

from pytest_rmqha.report.html.document import Document
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.report.wording.load import list_load_rows
from pytest_rmqha.report.wording.repeated_suspects import DividedSuspects, ExplainedSuspects, list_suspects
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.model import (
    PASSED,
    STALL_CHECKS,
    UNDECIDED,
    UNIVERSAL_CHECKS,
    Check,
    Error,
    FaultOutage,
    Manifest,
    RunProblem,
    ScenarioRecord,
    ServerHost,
)
from pytest_rmqha.results.runs.identity import PROGRAMS
from pytest_rmqha.scenarios.catalogue import PROMISE

PROGRAM_NAMES = {"rabbitmq": "RabbitMQ", "erlang": "Erlang", "haproxy": "HAProxy"}
VERSION = re.compile(r"v?(\d+\.\d[\w.+~-]*)")
"""Finds the number in a text such as ``HAProxy version 2.6.12-1+deb12u3 2025/10/03``."""
SHOWN_TOOLS = ("pytest-rmqha", "python", "docker engine", "compose", "kernel")
TIME_LIMIT_SUFFIXES = ("_for_at_most", "_served_within")
"""The endings of the names of the checks that limit how long clients wait."""
TIME_OF_DAY = slice(11, 19)
"""The part of ``2026-01-02T23:59:50.123`` from the hours to the seconds."""
NO_BREAK_SPACE = "\u00a0"
UNKNOWN = "–"


def list_facts(doc: Document) -> Iterator[tuple[str, str]]:
    """Yield the rows that identify the run, the stack and its configuration."""
    manifest = doc.manifest
    words = doc.words
    yield words("when"), describe_period(doc)
    yield words("run"), _describe_run(words, manifest)
    yield words("stack"), describe_stack(doc)
    programs = words("programs_before_upgrade" if manifest.setting("upgrade_first") else "programs")
    yield programs, _describe_programs(manifest) or words("never_started")
    yield words("tested_with"), _describe_tools(manifest)
    yield words("machine"), describe_machine(doc)
    yield words("configuration"), describe_configuration(doc)
    if application := manifest.setting("app"):
        yield words("application"), application
    yield from list_load_rows(words, manifest)


def describe_period(doc: Document) -> str:
    manifest = doc.manifest
    period = doc.words("from_to", start=_format_time(manifest.started), end=_format_time(manifest.finished))
    start = _parse_time(manifest.started)
    end = _parse_time(manifest.finished)
    if start is None or end is None:
        return period
    minutes = (end - start).total_seconds() / 60
    return period + doc.words("comma") + doc.words("minutes", n=f"{minutes:.0f}")


def describe_machine(doc: Document) -> str:
    """Describe what the stack ran on, because the times depend on it."""
    manifest = doc.manifest
    words = doc.words
    if manifest.cluster:
        hosts = manifest.servers.hosts if manifest.servers else ()
        systems = "; ".join(dict.fromkeys(host.system for host in hosts))
        return words("machine_servers", n=len(hosts), systems=systems) if hosts else words("machine_unreached")
    if "cores" in manifest.stack and "memory" in manifest.stack:
        return words("machine_containers", cores=manifest.stack["cores"], memory=manifest.stack["memory"])
    return words("machine_unknown")


def _describe_run(words: Words, manifest: Manifest) -> str:
    text = words("run_of", run=manifest.run, profile=manifest.setting("profile"), seed=manifest.seed)
    if manifest.merged:
        text += "; " + words("merged_of", runs=" ".join(manifest.merged))
    return text


def _describe_programs(manifest: Manifest) -> str:
    versions = []
    for program in PROGRAMS:
        if program in manifest.stack:
            name = PROGRAM_NAMES.get(program, program)
            versions.append(name + NO_BREAK_SPACE + _find_version(manifest.stack[program]))
    return " · ".join(versions)


def _describe_tools(manifest: Manifest) -> str:
    stack = manifest.stack
    versions = {**manifest.versions, "docker engine": stack.get("engine"), "compose": stack.get("compose")}
    return " · ".join(f"{tool}{NO_BREAK_SPACE}{versions[tool]}" for tool in SHOWN_TOOLS if versions.get(tool))


def describe_stack(doc: Document) -> str:
    manifest = doc.manifest
    series = manifest.setting("version")
    if doc.upgrade and doc.upgrade.precedes_gate:
        series = f"{doc.upgrade.result.origin} → {doc.upgrade.result.target}"
    if deployment := manifest.deployment:
        name = PurePath(deployment.folder).name
        return doc.words("stack_of_deployment", name=name, series=series, entry_point=deployment.entry_point)
    vip = manifest.stack.get("vip", "?")
    return doc.words("stack_of", topology=manifest.setting("topology"), series=series, vip=vip)


def describe_configuration(doc: Document) -> str:
    manifest = doc.manifest
    if not manifest.own_folder:
        return doc.words("config_reference", version=manifest.versions.get("pytest-rmqha", "?"))

    text = doc.words("config_deployment" if manifest.deployment else "config_own", folder=manifest.own_folder)
    if commit := manifest.config_commit:
        text += "; " + doc.words("commit_changed" if commit.changed else "commit", commit=commit.commit)
    return text


def describe_versions(host: ServerHost) -> str:
    return ", ".join(f"{PROGRAM_NAMES.get(name, name)} {version}" for name, version in host.versions.items())


def group_images(manifest: Manifest) -> Mapping[tuple[str, str], list[str]]:
    """Return (tag, digest) -> members. If the stack never started, return the images that were requested."""
    members = sorted(manifest.image_tags.keys() | manifest.images.keys())
    if not members:
        return {(tag, UNKNOWN): [role] for role, tag in manifest.images_asked.items()}

    groups: dict[tuple[str, str], list[str]] = {}
    for member in members:
        tag = str(manifest.image_tags.get(member, UNKNOWN))
        digest = str(manifest.images.get(member, UNKNOWN))
        groups.setdefault((tag, digest), []).append(member)
    return groups


def group_files(manifest: Manifest) -> Mapping[tuple[str, str], list[str]]:
    """Return (file name, SHA-256) -> the members that have this file."""
    members: dict[tuple[str, str], list[str]] = {}
    for member, files in manifest.config_sha256.items():
        for file in files.items():
            members.setdefault(file, []).append(member)
    return members | {file: [] for file in manifest.imported_sha256.items()}


def group_inapplicable(manifest: Manifest) -> Mapping[str, list[str]]:
    """Return reason -> scenario ids, for the promises that need another stack, back end or option."""
    ids: dict[str, list[str]] = {}
    for test in manifest.left_out:
        if test.code == "not_applicable" and test.kind == PROMISE:
            ids.setdefault(test.reason, []).extend(test.ids)
    return ids


def pair_with_suspects(
    doc: Document, failures: Sequence[Sequence[ScenarioRecord]]
) -> Iterator[tuple[Sequence[ScenarioRecord], DividedSuspects]]:
    """Yield the tests of each failure with its suspect lines, so that each line is explained once."""
    explained = ExplainedSuspects()
    for records in failures:
        yield records, explained.add(list_ids(records), list_suspects(doc.list_problems(records[0])))


def divide_suspects(problems: Sequence[RunProblem | Check | Error]) -> DividedSuspects:
    """Return the suspect lines of a failure that refers to no other."""
    return DividedSuspects(repetitions=[], new=list(list_suspects(problems)))


def split_checks(record: ScenarioRecord) -> tuple[list[Check], list[Check]]:
    """Return the checks to show by their message, and those to show as a value with its limit.

    A check that applies to every workload and has no value is omitted if it passed. A second check of the same stall is
    shown by its message, which says whose stall it is.
    """
    by_message = []
    by_value: list[Check] = []
    for check in record.checks:
        has_value_and_limit = check.value is not None and (check.limit or check.counts_lost)
        is_second_stall = check.name in STALL_CHECKS and any(other.name == check.name for other in by_value)
        if is_second_stall:
            by_message.append(check)
        elif has_value_and_limit and check.outcome != UNDECIDED:
            by_value.append(check)
        elif check.outcome != PASSED or check.name not in UNIVERSAL_CHECKS:
            by_message.append(check)
    return by_message, by_value


def list_observations(doc: Document, record: ScenarioRecord) -> list[str]:
    """Return what a demonstration observed, without the checks that apply to every workload."""
    observations = []
    for check in record.checks:
        if check.name not in UNIVERSAL_CHECKS and not check.name.endswith(TIME_LIMIT_SUFFIXES):
            observations.append(check.summary)
    observations += [problem.summary for problem in doc.list_problems(record)]
    return list(dict.fromkeys(observations))


def format_value(words: Words, check: Check) -> str:
    """Return the measured value of a check with its limit."""
    is_below_resolution = check.name in STALL_CHECKS and not check.value
    value = words.outage(0) if is_below_resolution else _format_number(check.value, check.unit)
    if check.needed_repair:
        value = words("no_recovery")
    elif check.is_worst_case:
        value = words("computed_worst_case", value=value)
    if check.total is not None:
        value = words("n_of_m", n=value, m=f"{check.total:,}")
    limit = _format_number(check.limit, check.unit)
    return words("at_least" if check.is_minimum else "at_most", value=value, limit=limit)


def describe_fault(words: Words, fault: FaultOutage) -> str:
    text = fault.fault
    if fault.lasted is not None:
        text = words("fault_lasted", fault=text, n=f"{fault.lasted:.1f}")
    if fault.at:
        text = words("fault_at", fault=text, at=fault.at[TIME_OF_DAY])
    return text


def _format_number(value: float | None, unit: str) -> str:
    if value is None:
        return UNKNOWN
    if value % 1 == 0:
        number = f"{value:,.0f}"
    elif unit == "s":
        number = f"{value:.1f}"
    else:
        number = f"{value:g}"
    return f"{number} {unit}" if unit in ("s", "ms", "%") else number


def _find_version(banner: object) -> str:
    match = VERSION.search(str(banner))
    return match[1] if match else str(banner)


def _format_time(text: str) -> str:
    time = _parse_time(text)
    return f"{time:%Y-%m-%d %H:%M}" if time else "?"


def _parse_time(text: str) -> datetime | None:
    try:
        return datetime.fromisoformat(text).replace(tzinfo=None)  # UTC, with or without an offset
    except ValueError:
        return None
