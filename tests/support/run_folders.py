"""Builds small but complete run folders of format 1, whose manifests have no format number."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from pytest_rmqha.results.runs import manifest as manifests
from tests.support.manifests import left_out, manifest, scenario

ANY_STACK = tuple(f"G{number}" for number in range(1, 12))
EXPERIMENT = "the_leader_is_killed"
LEDGER = """attempted 100, confirmed 98, refused 0, unknown 2
delivered 100, lost 0, recovered 2, unexpected 0

fault “rmq3 killed” at +3.62 s; seconds after it:
     1.08  seen in effect (rmq3 killed)
     5.99  fault healed (rmq3 killed)
  the clients' outage by phases, 6.32 s:
     5.54  new leader  <- longest
     0.78  first confirm

fault “lb1 killed” at +20.00 s; seconds after it:
  nothing was seen

client       stood still  seconds     from       to
p.q          no confirm      6.31  +3.68 s  +9.99 s
"""
TIMELINE = (
    {"at": 1.0, "utc": "2025-01-01T00:10:00.000+00:00", "kind": "scenario.begin", "subject": EXPERIMENT},
    {"at": 4.6, "utc": "2025-01-01T00:10:03.620+00:00", "kind": "fault.injected", "subject": "rmq3 killed"},
    {"at": 21.0, "utc": "2025-01-01T00:10:20.000+00:00", "kind": "fault.injected", "subject": "lb1 killed"},
)
STALL = (
    "HELD publishing_stalls_for_at_most(15 s): nothing was confirmed for 6.3 s, budget 15 s, of 12.3 s of load with "
    "98 messages confirmed (measured 6.312, budget 15)"
)
LOST = "HELD nothing_confirmed_is_lost: 0 of 98 confirmed messages were lost; 2 unknown (2 of them recovered)"
STACK_FACTS = {
    "stack": {
        "topology": "3node",
        "vip": "198.18.40.46",
        "rabbitmq": "3.10.8",
        "haproxy": "HAProxy version 2.6.12-1 x",
    },
    "images": {"rmq1": "sha256:aa", "rmq2": "sha256:aa", "lb1": "sha256:bb"},
    "image_tags": {"rmq1": "broker:1", "rmq2": "broker:1", "lb1": "balancer:1"},
    "config_sha256": {"rmq1": {"rabbitmq.conf": "c" * 64}, "rmq2": {"rabbitmq.conf": "c" * 64}},
    "config_digest": "d" * 64,
    "code_sha256": {"pytest-rmqha": "e" * 64},
    "not_reached": [],
}


def measured(ids: tuple[str, ...] = ("N1",), **overrides: Any) -> dict[str, Any]:
    """Return a scenario record with an experiment, a measured stall and its limit."""
    measurements = {"outage": 6.3, "lost": 0, "duplicated": 0, "unknown": 2, "dominating": "", "play": EXPERIMENT}
    return {
        **scenario(f"suites/test_x.py::test_{ids[0]}", ids=ids),
        "verdicts": [STALL, LOST],
        "measured": measurements,
        **overrides,
    }


def old_manifest(run: str = "old", *scenarios: dict[str, Any], **overrides: Any) -> dict[str, Any]:
    """Return a manifest of format 1 with the given scenarios, and a passed one for each id in ``ANY_STACK``."""
    general = [scenario(f"suites/test_0.py::test_{name}", ids=(name,)) for name in ANY_STACK]
    if not scenarios:
        scenarios = (measured(),)
    nightly = left_out("suites/test_x.py::test_n3", "profile gate has it not, nightly has", ("N3",))
    fields = {**STACK_FACTS, "left_out": [nightly], **overrides}
    return manifest(run, *general, *scenarios, **fields)


def write_run(reports: Path, run_manifest: dict[str, Any]) -> Path:
    """Write a run folder with the manifest, a ledger, a timeline and their checksums, and return its path."""
    folder = reports / str(run_manifest["run"])
    (folder / "scenarios").mkdir(parents=True)
    (folder / "scenarios" / f"{EXPERIMENT}.txt").write_text(LEDGER, encoding="utf-8")
    (folder / "scenarios" / f"{EXPERIMENT}.svg").write_text("<svg/>", encoding="utf-8")
    (folder / "timeline.jsonl").write_text("".join(json.dumps(event) + "\n" for event in TIMELINE))
    manifests.write(folder, run_manifest)
    return folder
