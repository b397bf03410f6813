"""Derives the rows and sentences that the templates show. Everything here is plain text."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from datetime import datetime
from pathlib import PurePath

from pytest_rmqha.report.document import Document
from pytest_rmqha.report.load import list_load_rows
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.model import (
    PASSED,
    STALL_CHECKS,
    UNDECIDED,
    UNIVERSAL_CHECKS,
    Check,
    Deselected,
    FaultOutage,
    Manifest,
    ScenarioRecord,
    ServerHost,
)
from pytest_rmqha.runs.identity import PROGRAMS

PROGRAM_NAMES = {"rabbitmq": "RabbitMQ", "erlang": "Erlang", "haproxy": "HAProxy"}
VERSION = re.compile(r"v?(\d+\.\d[\w.+~-]*)")
TRANSLATED_REASONS = (
    "profile",
    "not_selected",
    "shard",
    "campaign",
    "demonstration",
    "passed_earlier",
    "failed_earlier",
)
"""The reason codes that have a sentence in the locales. Other reasons are shown as the run recorded them."""


def list_figures(doc: Document) -> Iterator[tuple[str, str]]:
    """Yield the label and value of each headline figure."""
    words, manifest, impact = doc.words, doc.manifest, doc.impact
    passed = sum(record.outcome == PASSED for record in manifest.scenarios)
    yield words("tests_passed"), words("n_of_m", n=passed, m=len(manifest.scenarios))
    why = next((one.why_undecided for one in impact.experiments if one.undecided), "")
    note = f" ({words('messages_undecided', n=f'{impact.unverified:,}', why=why)})" if impact.unverified else ""
    yield words("messages_lost") + note, words("not_measured") if impact.lost is None else f"{impact.lost:,}"
    longest = impact.longest
    name = f" ({list_ids(longest.records)[0]})" if longest and longest.outage else ""
    yield words("longest_outage") + name, words.outage(longest.outage if longest else None)
    start, end = _parse_time(manifest.started), _parse_time(manifest.finished)
    duration = words("minutes", n=f"{(end - start).total_seconds() / 60:.0f}") if start and end else None
    yield words("duration"), duration or words("not_measured")


def list_facts(doc: Document) -> Iterator[tuple[str, str]]:
    """Yield the rows that identify the run, the stack and its configuration."""
    manifest, words, stack = doc.manifest, doc.words, doc.manifest.stack
    start, end = (
        f"{at:%Y-%m-%d %H:%M}" if at else "?" for at in map(_parse_time, (manifest.started, manifest.finished))
    )
    yield words("when"), words("from_to", start=start, end=end)
    run = words("run_of", run=manifest.run, profile=manifest.setting("profile"), seed=manifest.seed)
    yield words("run"), f"{run}; {words('merged_of', runs=' '.join(manifest.merged))}" if manifest.merged else run
    yield words("stack"), describe_stack(doc)
    versions = [
        f"{PROGRAM_NAMES.get(name, name)}\u00a0{_find_version(stack[name])}" for name in PROGRAMS if name in stack
    ]
    yield words("programs"), " · ".join(versions) or words("never_started")
    tools = {**manifest.versions, "docker engine": stack.get("engine"), "compose": stack.get("compose")}
    shown = ("pytest-rmqha", "python", "docker engine", "compose", "kernel")
    yield words("tested_with"), " · ".join(f"{name}\u00a0{tools[name]}" for name in shown if tools.get(name))
    yield words("configuration"), describe_configuration(doc)
    if application := manifest.setting("app"):
        yield words("application"), application
    yield from list_load_rows(words, manifest)


def describe_stack(doc: Document) -> str:
    topology, series = doc.manifest.setting("topology"), doc.manifest.setting("version")
    if found := doc.manifest.deployment:
        name = PurePath(found.folder).name
        return doc.words("stack_of_deployment", name=name, series=series, entry_point=found.entry_point)
    return doc.words("stack_of", topology=topology, series=series, vip=doc.manifest.stack.get("vip", "?"))


def describe_configuration(doc: Document) -> str:
    words, folder, commit = doc.words, doc.manifest.own_folder, doc.manifest.config_commit
    if not folder:
        return words("config_reference", version=doc.manifest.versions.get("pytest-rmqha", "?"))
    text = words("config_deployment" if doc.manifest.deployment else "config_own", folder=folder)
    return (
        f"{text}; {words('commit_changed' if commit.changed else 'commit', commit=commit.commit)}" if commit else text
    )


def describe_versions(host: ServerHost) -> str:
    return ", ".join(f"{PROGRAM_NAMES.get(name, name)} {version}" for name, version in host.versions.items())


def group_images(manifest: Manifest) -> Mapping[tuple[str, str], list[str]]:
    """Return (tag, digest) -> members. If the stack never started, return the images that were requested."""
    tags, digests = manifest.image_tags, manifest.images
    members: dict[tuple[str, str], list[str]] = {}
    for member in sorted({*tags, *digests}):
        members.setdefault((str(tags.get(member, "–")), str(digests.get(member, "–"))), []).append(member)
    return members or {(image, "–"): [role] for role, image in manifest.images_asked.items()}


def group_files(manifest: Manifest) -> Mapping[tuple[str, str], list[str]]:
    """Return (file name, SHA-256) -> the members that have this file."""
    members: dict[tuple[str, str], list[str]] = {}
    for member, files in manifest.config_sha256.items():
        for file in files.items():
            members.setdefault(file, []).append(member)
    return members | {file: [] for file in manifest.imported_sha256.items()}


def group_deselected(doc: Document) -> Mapping[str, list[str]]:
    """Return reason -> scenario ids."""
    ids: dict[str, list[str]] = {}
    for test in doc.manifest.left_out:
        ids.setdefault(translate_reason(doc.words, test), []).extend(test.ids)
    return ids


def translate_reason(words: Words, test: Deselected) -> str:
    if test.code not in TRANSLATED_REASONS:
        return test.reason
    return words(f"why_{test.code}", profile=test.profile, shard=test.shard, run=test.run)


def split_checks(record: ScenarioRecord) -> tuple[list[Check], list[Check]]:
    """Return the checks to show by their message, and those to show as a value with its limit.

    A check that applies to every workload and has no value is omitted if it passed.
    """
    decided = (check for check in record.checks if check.outcome != UNDECIDED)
    values = [check for check in decided if check.value is not None and (check.limit or check.counts_lost)]
    others = (check for check in record.checks if check not in values)
    return [check for check in others if check.outcome != PASSED or check.name not in UNIVERSAL_CHECKS], values


def list_observations(record: ScenarioRecord) -> list[str]:
    """Return what a demonstration observed, without the checks that apply to every workload."""
    own = [c for c in record.checks if c.name not in UNIVERSAL_CHECKS]
    shown = [check for check in own if not check.name.endswith(("_for_at_most", "_served_within"))]
    return list(dict.fromkeys(one.summary for one in (*shown, *record.problems)))


def format_value(words: Words, check: Check) -> str:
    """Return the measured value of a check with its limit."""
    value = (
        words.outage(0) if check.name in STALL_CHECKS and not check.value else _format_number(check.value, check.unit)
    )
    if check.total is not None:
        value = words("n_of_m", n=value, m=f"{check.total:,}")
    return words(
        "at_least" if check.is_minimum else "at_most", value=value, limit=_format_number(check.limit, check.unit)
    )


def describe_fault(words: Words, fault: FaultOutage) -> str:
    text = fault.fault if fault.lasted is None else words("fault_lasted", fault=fault.fault, n=f"{fault.lasted:.1f}")
    return words("fault_at", at=fault.at[11:19], fault=text) if fault.at else text


def _format_number(value: float | None, unit: str) -> str:
    if value is None:
        return "–"
    number = f"{value:.1f}" if unit == "s" and value % 1 else f"{value:,.0f}" if value % 1 == 0 else f"{value:g}"
    return f"{number} {unit}" if unit in ("s", "ms", "%") else number


def _find_version(banner: object) -> str:
    """Return the number in a text such as ``HAProxy version 2.6.12-1+deb12u3 2025/10/03``."""
    match = VERSION.search(str(banner))
    return match[1] if match else str(banner)


def _parse_time(text: str) -> datetime | None:
    try:
        return datetime.fromisoformat(text).replace(tzinfo=None)  # UTC, with or without an offset
    except ValueError:
        return None
