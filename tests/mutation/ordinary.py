"""Measures whether a stack with several defects gets the same result in every run.

``python -m tests.mutation.ordinary --evidence DIR`` makes the runs that have no result yet, and compares them all.
"""

from __future__ import annotations

import argparse
import json
import shutil
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import IO, Any

from tests.live import imitation
from tests.mutation import judging, provenance
from tests.mutation.shape_runs import execute

FOLDERS = Path(__file__).with_name("ordinary_stacks")
RESULTS = Path(__file__).with_name("ordinary_results.json")
RMQHA = (sys.executable, "-m", "pytest_rmqha.cli")
SHARDS_BY_SEED = {1: 1, 2: 1, 3: 3}


@dataclass(frozen=True)
class OrdinaryStack:
    folder: Path
    imitated_series: str = ""
    """For a Compose project, the release series of the official image that it names."""


STACKS = {
    "legacy-pair": OrdinaryStack(FOLDERS / "legacy-pair"),
    "one-proxy": OrdinaryStack(FOLDERS / "one-proxy", imitated_series="4.3"),
    "typical-pair": OrdinaryStack(provenance.CHECKOUT / "examples" / "typical-pair"),
    "join-script": OrdinaryStack(FOLDERS / "join-script", imitated_series="3.10"),
}


@dataclass(frozen=True, kw_only=True)
class GateResult:
    """One whole gate. The lists have the ids of promises."""

    stack: str
    seed: int
    commit: str
    seconds: int
    failed: list[str]
    undecided: list[str]  # also those that have failed, but have an undecided check
    unverified: list[str]  # those with confirmed messages that were not accounted for
    is_complete: bool


def summarise(manifest: Mapping[str, Any], *, stack: str, seed: int, commit: str, seconds: int) -> GateResult:
    failed = set()
    undecided = set()
    unverified = set()
    for test in manifest["scenarios"]:
        has_undecided_check = any(check["outcome"] == "undecided" for check in test["checks"])
        if test["outcome"] == "failed":
            failed.update(test["ids"])
        if has_undecided_check or test["outcome"] not in ("passed", "failed"):
            undecided.update(test["ids"])
        if test["measured"]["undecided"]:
            unverified.update(test["ids"])

    return GateResult(
        stack=stack,
        seed=seed,
        commit=commit,
        seconds=seconds,
        failed=sorted(failed),
        undecided=sorted(undecided),
        unverified=sorted(unverified),
        is_complete=bool(manifest["scenarios"]) and not manifest["not_reached"] and not manifest.get("unfinished"),
    )


def list_shortfalls(results: Sequence[GateResult]) -> list[str]:
    """Return why the runs of one stack miss the target."""
    seeds = {result.seed for result in results}
    missing = [f"seed {seed} has not run" for seed in SHARDS_BY_SEED if seed not in seeds]
    return [*missing, *list_disagreements(results)]


def list_disagreements(results: Sequence[GateResult]) -> list[str]:
    """Return how the runs of one stack differ, or lack the evidence to be compared."""
    disagreements = []
    failed_in_any = set().union(*(result.failed for result in results))
    for result in results:
        if not result.is_complete:
            disagreements.append(f"seed {result.seed} did not reach every test")
        if not result.failed:
            disagreements.append(f"seed {result.seed} found no defect")
        if missed := sorted(failed_in_any - set(result.failed)):
            disagreements.append(f"seed {result.seed} did not fail {' '.join(missed)}")
        if result.undecided:
            disagreements.append(f"seed {result.seed} left {' '.join(result.undecided)} undecided")
        if result.unverified:
            disagreements.append(f"seed {result.seed} has unverified messages in {' '.join(result.unverified)}")
    return disagreements


def run_gate(name: str, seed: int, folder: Path) -> GateResult:
    """Run the gate in a new folder. ``--fail-on-new`` makes each test go on after its first failed check."""
    stack = STACKS[name]
    commit = provenance.find_commit("HEAD")
    shutil.copytree(stack.folder, folder / name)
    command = [*RMQHA, "verify", name, "--fail-on-new", f"--seed={seed}"]
    with (folder / "output.txt").open("w", encoding="utf-8") as output:
        if stack.imitated_series:
            execute([sys.executable, imitation.__file__, "haproxy", stack.imitated_series], folder, output)
            command.append(f"--image={imitation.management(stack.imitated_series)}")
            command.append(f"--balancer-image={imitation.plain('haproxy')}")
        began = time.monotonic()
        if SHARDS_BY_SEED[seed] == 1:
            execute(command, folder, output)
        else:
            _run_in_shards(command, SHARDS_BY_SEED[seed], folder, output)
    seconds = round(time.monotonic() - began)

    manifest = judging.load_manifest(folder / "reports")
    if manifest is None:
        sys.exit(f"{name} left no manifest; see {folder / 'output.txt'}")
    return summarise(manifest, stack=name, seed=seed, commit=commit, seconds=seconds)


def _run_in_shards(command: Sequence[str], count: int, folder: Path, output: IO[str]) -> None:
    for number in range(1, count + 1):
        execute([*command, f"--shard={number}/{count}", "--reports=shards"], folder, output)
    runs = sorted({str(manifest.resolve().parent) for manifest in folder.glob("shards/*/manifest.json")})
    execute([*RMQHA, "report", "merge", *runs, "--fail-on-new", "--into=reports/merged"], folder, output)


def load_results() -> list[GateResult]:
    return [GateResult(**entry) for entry in json.loads(RESULTS.read_text(encoding="utf-8"))]


def save_result(result: GateResult) -> None:
    results = sorted([*load_results(), result], key=lambda result: (result.stack, result.seed))
    lines = ",\n".join(f" {json.dumps(asdict(result))}" for result in results)
    RESULTS.write_text(f"[\n{lines}\n]\n", encoding="utf-8")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stack", action="append", choices=STACKS, help="select a stack (default: all)")
    parser.add_argument("--seed", action="append", type=int, choices=SHARDS_BY_SEED, help="select a run (default: all)")
    parser.add_argument("--evidence", type=Path, help="make the missing runs, and keep them in this folder")
    options = parser.parse_args()
    names = options.stack or list(STACKS)

    measured = {(result.stack, result.seed) for result in load_results()}
    for seed in options.seed or SHARDS_BY_SEED:
        for name in names:
            if options.evidence and (name, seed) not in measured:
                folder = options.evidence.resolve() / f"{name}-{seed}"
                if folder.exists():
                    parser.error(f"{folder} has an earlier run; move it, or choose another folder")
                save_result(run_gate(name, seed, folder))

    exit_code = 0
    for name in names:
        shortfalls = list_shortfalls([result for result in load_results() if result.stack == name])
        sys.stdout.write(f"{name}: {'; '.join(shortfalls) or 'the same result in every run'}\n")
        if shortfalls:
            exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
