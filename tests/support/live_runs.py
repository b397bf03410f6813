"""Runs the shipped suites on a real stack in a subprocess, and reads the results from the manifest."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def run_suites(folder, *options):
    """Run the suites, and return the manifest's records by scenario id. The output is kept in ``folder``."""
    command = [sys.executable, "-m", "pytest", "suites", f"--rmq-reports={folder}", "--tb=short", *options]
    with (folder / "output.txt").open("w") as output:
        subprocess.run(command, cwd=ROOT, stdout=output, stderr=subprocess.STDOUT, timeout=900)
    manifests = list(folder.glob("*/manifest.json"))
    assert manifests, (folder / "output.txt").read_text()

    records = {}
    for record in json.loads(manifests[0].read_text())["scenarios"]:
        for scenario_id in record["ids"]:
            records[scenario_id] = record
    return records


def list_failed_checks(record):
    """Return the names of the failed checks of a scenario, which must have failed."""
    assert record["outcome"] == "failed", record["error"]
    return {check["checker"].partition("(")[0] for check in record["checks"] if check["outcome"] == "failed"}
