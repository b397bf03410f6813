"""Times pull requests beside their estimates: ``python -m scripts.bench.pull_requests FOLDER PATCH... --evidence DIR``.

The first call for a folder runs its whole gate, and keeps the draft as its agreement, as a team does that adopts the
gate. Each patch is then applied beside the folder with ``patch -p1``, and verified as the example pipelines do it.
"""

from __future__ import annotations

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from pytest_rmqha.model.findings.known_failures import PLACEHOLDER

RMQHA = (sys.executable, "-m", "pytest_rmqha.cli")
AGREEMENT = "agreement.yaml"
DEPLOYED = "deployed"


@dataclass(frozen=True, kw_only=True)
class Timing:
    name: str
    estimate: int | None
    """The plan's seconds, or None if it refused the files."""
    seconds: int
    exit_code: int


def time_run(name: str, checkout: Path, arguments: Sequence[str]) -> Timing:
    """Plan and run ``rmqha verify``. The checkout is new, so no earlier run informs the estimate."""
    command = [*RMQHA, "verify", "--fail-on-new", *arguments]
    plan = subprocess.run([*command, "--plan", "--json"], cwd=checkout, capture_output=True, text=True, check=False)
    estimate = json.loads(plan.stdout).get("seconds")
    with (checkout / "output.txt").open("w", encoding="utf-8") as output:
        began = time.monotonic()
        run = subprocess.run(command, cwd=checkout, stdout=output, stderr=subprocess.STDOUT, check=False)
    timing = Timing(name=name, estimate=estimate, seconds=round(time.monotonic() - began), exit_code=run.returncode)
    with (checkout.parent / "timings.jsonl").open("a", encoding="utf-8") as timings:
        timings.write(json.dumps(asdict(timing)) + "\n")
    sys.stdout.write(f"{name}: exit code {timing.exit_code} after {timing.seconds} s; estimated {timing.estimate} s\n")
    sys.stdout.flush()
    return timing


def adopt_gate(folder: Path, agreement: Path, options: Sequence[str]) -> None:
    checkout = _make_checkout(folder, "gate", agreement.parent)
    timing = time_run(f"{folder.name}, whole gate", checkout, [folder.name, *options])
    drafts = list(checkout.glob("reports/*/known-failures.yaml"))
    if timing.exit_code not in (0, 1) or (timing.exit_code == 1 and not drafts):
        sys.exit(f"expected a pass or a draft of known failures; see {checkout / 'output.txt'}")

    draft = drafts[0].read_text(encoding="utf-8") if drafts else "known_failures: []\n"
    agreement.write_text(draft.replace(PLACEHOLDER, "benchmark"), encoding="utf-8")


def time_pull_request(folder: Path, patch: Path, agreement: Path, options: Sequence[str]) -> None:
    checkout = _make_checkout(folder, patch.stem, agreement.parent)
    shutil.copytree(folder, checkout / DEPLOYED / folder.name)
    shutil.copy(agreement, checkout / AGREEMENT)
    shutil.copy(agreement, checkout / DEPLOYED / AGREEMENT)
    subprocess.run(["patch", "-p1", "--quiet", "--no-backup-if-mismatch", f"--input={patch}"], cwd=checkout, check=True)

    comparison = [f"--config-base={DEPLOYED}/{folder.name}", f"--agreement={AGREEMENT}", "--affected", "--rollout"]
    time_run(f"{folder.name}, {patch.stem}", checkout, [folder.name, *comparison, *options])


def _make_checkout(folder: Path, name: str, evidence: Path) -> Path:
    checkout = Path(tempfile.mkdtemp(prefix=f"{folder.name}-{name}-", dir=evidence))
    subprocess.run(["git", "init", "--quiet"], cwd=checkout, check=True)
    shutil.copytree(folder, checkout / folder.name)
    return checkout


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="the deployed files")
    parser.add_argument("patches", type=Path, nargs="*", metavar="patch")
    parser.add_argument("--evidence", type=Path, required=True, metavar="DIR", help="keeps the runs and timings.jsonl")
    arguments, options = parser.parse_known_args()  # the others are for rmqha verify, such as --image=NAME

    folder = arguments.folder.resolve()
    arguments.evidence.mkdir(parents=True, exist_ok=True)
    agreement = arguments.evidence.resolve() / f"{folder.name}.yaml"
    if not agreement.exists():
        adopt_gate(folder, agreement, options)
    for patch in arguments.patches:
        time_pull_request(folder, patch.resolve(), agreement, options)


if __name__ == "__main__":
    main()
