"""``python scripts/lines.py [SERIES ...]`` runs a smoke test on each release series and writes reports/lines.json.

The test forms a cluster, sends load through the VIP and kills the queue leader. By default it covers the locally built series.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from pathlib import Path

from pytest_rmqha.backends.containers.images.spec import PACKAGED

ROOT = Path(__file__).parent.parent


def run(series: str) -> dict[str, object]:
    with tempfile.TemporaryDirectory() as place:
        options = [f"--rmq-version={series}", f"--rmq-reports={place}", "-q"]
        command = [sys.executable, "-m", "pytest", "tests/lines", *options]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=400)
        manifests = list(Path(place).glob("*/manifest.json"))
        facts = json.loads(manifests[0].read_text()) if manifests else {}
    scenarios = facts.get("scenarios") or [{"seconds": None, "measured": {"outage": None}}]
    row = {
        "line": series,
        "passed": done.returncode == 0,
        "bring_up_seconds": facts.get("bring_up_seconds"),
        "scenario_seconds": scenarios[0]["seconds"],
        "outage_seconds": scenarios[0]["measured"]["outage"],
        **facts.get("bring_up", {}),
    }
    outcome = "passed" if row["passed"] else "failed"
    times = f", up after {row['bring_up_seconds']} s, outage {row['outage_seconds']} s" if row["passed"] else ""
    print(f"lines: RabbitMQ {series} {outcome}{times}", flush=True)
    if done.returncode != 0:
        print(done.stdout[-3000:])
    return row


def main() -> int:
    rows = [run(series) for series in (sys.argv[1:] or PACKAGED)]
    (ROOT / "reports" / "lines.json").write_text(json.dumps(rows, indent=1) + "\n")
    return 0 if all(row["passed"] for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
