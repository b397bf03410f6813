"""The former names of shipped tests, checks and experiments, which command lines and stored runs may still use."""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.results.model import Check, Manifest, ScenarioRecord

TABLE = Path(__file__).with_name("former_names.tsv")
TEST, CHECK, EXPERIMENT = KINDS = ("test", "check", "experiment")
SHIPPED_TEST = re.compile(r"(?P<file>(?:.*/)?suites/test_\d\w*\.py)::(?P<name>.+)")


@functools.cache
def read_table(kind: str) -> Mapping[str, str]:
    """Return the present name for each former name of this kind."""
    rows = (line.split("\t") for line in TABLE.read_text(encoding="utf-8").splitlines())
    return {former: present for row_kind, former, present in rows if row_kind == kind}


def to_present_nodeid(nodeid: str) -> str:
    """Return the node id that a test has today. That of a test which is not shipped, or was not renamed, is unchanged."""
    found = SHIPPED_TEST.fullmatch(nodeid)
    return f"{found['file']}::{read_table(TEST).get(found['name'], found['name'])}" if found else nodeid


def find_former_nodeid(nodeid: str) -> str:
    """Return the node id that a renamed test had, or an empty string."""
    if found := SHIPPED_TEST.fullmatch(nodeid):
        return next((f"{found['file']}::{old}" for old, new in read_table(TEST).items() if new == found["name"]), "")
    return ""


def rename(manifest: Manifest) -> Manifest:
    """Return a stored run with the present names, so that it can be compared and merged with later runs."""
    shipped = {one.measured.play for one in manifest.scenarios if SHIPPED_TEST.fullmatch(one.nodeid)}
    experiments = {old: new for old, new in read_table(EXPERIMENT).items() if old in shipped}
    renamed = {
        "scenarios": [_rename_record(record) for record in manifest.scenarios],
        "left_out": [replace(one, nodeid=to_present_nodeid(one.nodeid)) for one in manifest.left_out],
        "not_reached": [to_present_nodeid(nodeid) for nodeid in manifest.not_reached],
        "gaps": [replace(gap, nodeid=to_present_nodeid(gap.nodeid)) for gap in manifest.gaps],
        "outages": {experiments.get(name, name): faults for name, faults in manifest.outages.items()},
    }
    return manifest.model_copy(update={key: new for key, new in renamed.items() if new != getattr(manifest, key)})


def _rename_record(record: ScenarioRecord) -> ScenarioRecord:
    if not SHIPPED_TEST.fullmatch(record.nodeid):
        return record
    nodeid, experiment = to_present_nodeid(record.nodeid), record.measured.play
    return replace(
        record,
        nodeid=nodeid,
        former_nodeid=find_former_nodeid(nodeid),
        measured=replace(record.measured, play=read_table(EXPERIMENT).get(experiment, experiment)),
        checks=tuple(map(_rename_check, record.checks)),
    )


def _rename_check(check: Check) -> Check:
    name = read_table(CHECK).get(check.name, check.name)
    return replace(check, checker=name + check.checker.removeprefix(check.name))
