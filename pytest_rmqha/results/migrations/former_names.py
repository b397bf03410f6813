"""The former names of shipped tests, checks and experiments, which stored runs may still use."""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.results.model import UNIVERSAL_CHECKS, Check, Manifest, ScenarioRecord

TABLE = Path(__file__).with_name("former_names.tsv")
"""Each row has one of ``KINDS``, the former name and the present name."""
TEST = "test"
CHECK = "check"
EXPERIMENT = "experiment"
KINDS = (TEST, CHECK, EXPERIMENT)

SHIPPED_TEST = re.compile(r"(?P<file>(?:.*/)?suites/test_\d\w*\.py)::(?P<name>.+)")
"""Matches a node id such as ``suites/test_1_chapter.py::test_name[kill]``, in any parent folder."""


@functools.cache
def read_table(kind: str) -> Mapping[str, str]:
    """Return the present name for each former name of this kind."""
    rows = (line.split("\t") for line in TABLE.read_text(encoding="utf-8").splitlines())
    return {former: present for row_kind, former, present in rows if row_kind == kind}


def _to_present_name(kind: str, name: str) -> str:
    return read_table(kind).get(name, name)


def to_present_nodeid(nodeid: str) -> str:
    """Return the node id that a test has today. Only that of a shipped test can have changed."""
    match = SHIPPED_TEST.fullmatch(nodeid)
    if match is None:
        return nodeid
    name = _to_present_name(TEST, match["name"])
    return f"{match['file']}::{name}"


def rename(manifest: Manifest) -> Manifest:
    """Return a stored run with the present names, so that it can be compared and merged with later runs."""
    shipped = {record.measured.experiment for record in manifest.scenarios if SHIPPED_TEST.fullmatch(record.nodeid)}
    experiments = {name: _to_present_name(EXPERIMENT, name) for name in shipped}
    fields = {
        "scenarios": [_rename_record(record) for record in manifest.scenarios],
        "left_out": [replace(test, nodeid=to_present_nodeid(test.nodeid)) for test in manifest.left_out],
        "not_reached": [to_present_nodeid(nodeid) for nodeid in manifest.not_reached],
        "gaps": [replace(gap, nodeid=to_present_nodeid(gap.nodeid)) for gap in manifest.gaps],
        "outages": {experiments.get(name, name): faults for name, faults in manifest.outages.items()},
        "file_stems": {present: stored for stored, present in experiments.items() if present != stored},
    }

    # An update marks a field as set, and so adds it to what is stored.
    changed_fields = {name: value for name, value in fields.items() if value != getattr(manifest, name)}
    return manifest.model_copy(update=changed_fields)


def _rename_record(record: ScenarioRecord) -> ScenarioRecord:
    if not SHIPPED_TEST.fullmatch(record.nodeid):
        return replace(record, checks=tuple(_rename_universal_check(check) for check in record.checks))
    nodeid = to_present_nodeid(record.nodeid)
    experiment = _to_present_name(EXPERIMENT, record.measured.experiment)
    return replace(
        record,
        nodeid=nodeid,
        former_nodeid=record.former_nodeid if nodeid == record.nodeid else record.nodeid,
        measured=replace(record.measured, play=experiment),
        checks=tuple(_rename_check(check) for check in record.checks),
    )


def _rename_universal_check(check: Check) -> Check:
    """Rename a check of a user's test only if it is ours. Any other name is the user's own."""
    renamed = _rename_check(check)
    return renamed if renamed.name in UNIVERSAL_CHECKS else check


def _rename_check(check: Check) -> Check:
    arguments = check.checker.removeprefix(check.name)
    return replace(check, checker=_to_present_name(CHECK, check.name) + arguments)
