"""``python scripts/lines.py [SERIES ...]`` runs a smoke test on each release series and writes reports/lines.json.

The test forms a cluster, sends load through the VIP and kills the queue leader. By default it covers the locally built
series.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from pathlib import Path

from pytest_rmqha.model.releases import PACKAGED

ROOT = Path(__file__).parent.parent


def run(series: str) -> dict[str, object]:
    """Run the smoke test on one release series, print its outcome, and return its row of lines.json."""
    with tempfile.TemporaryDirectory() as reports:
        options = [f"--rmq-version={series}", f"--rmq-reports={reports}", "-q"]
        command = [sys.executable, "-m", "pytest", "tests/lines", *options]
        process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=400)
        manifests = list(Path(reports).glob("*/manifest.json"))
        manifest = json.loads(manifests[0].read_text()) if manifests else {}
    scenarios = manifest.get("scenarios") or [{"seconds": None, "measured": {"outage": None}}]
    row = {
        "line": series,
        "passed": process.returncode == 0,
        "bring_up_seconds": manifest.get("bring_up_seconds"),
        "scenario_seconds": scenarios[0]["seconds"],
        "outage_seconds": scenarios[0]["measured"]["outage"],
        **manifest.get("bring_up", {}),
    }

    if row["passed"]:
        times = f"up after {row['bring_up_seconds']} s, outage {row['outage_seconds']} s"
        print(f"lines: RabbitMQ {series} passed, {times}", flush=True)
    else:
        print(f"lines: RabbitMQ {series} failed", flush=True)
        print(process.stdout[-3000:])
    return row


def main() -> int:
    rows = [run(series) for series in (sys.argv[1:] or PACKAGED)]
    (ROOT / "reports" / "lines.json").write_text(json.dumps(rows, indent=1) + "\n")
    return 0 if all(row["passed"] for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
