"""Runs the gate on mutants, harmless changes and public stacks: ``python -m tests.mutation.run_mutants [ID ...] [--harmless] [--public]``.

One change after the other, each on a stack of its own; results are kept in results.json beside this file as they come, so
that a bench that is stopped has lost nothing, and the tables of README.md are written anew from them. Nothing here judges a
stack: the gate does, in a process of its own, exactly as a user runs it. The control, the reference untouched, is run
before the first change of its RabbitMQ line unless a green result of it is kept; if it is not green the bench ends there. A result
counts until the reference, its change or a test that it was asked is another one.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from tests.mutation import judging, table
from tests.mutation.expiry import fingerprint, is_current
from tests.mutation.harmless import CONTROLS, HARMLESS
from tests.mutation.judging import Result
from tests.mutation.mutant import Harmless, Mutant
from tests.mutation.mutants import MUTANTS
from tests.mutation.public_stacks import PUBLIC_STACKS
from tests.mutation.scenarios import build_selection, index_tests
from tests.mutation.together import share_stack

ROOT = Path(__file__).resolve().parents[2]
RESULTS, PAGE = ROOT / "tests" / "mutation" / "results.json", ROOT / "tests" / "mutation" / "README.md"
LIMIT = 1500
"""Seconds: a whole gate is at most 720, a subset that hangs must not stop the bench."""
GOOD = (judging.CAUGHT, judging.REFUSED, judging.PASSED_GATE)
Change = Mutant | Harmless


def run(change: Change, *, whole: bool, budget_scale: str, evidence: Path | None = None) -> Result:
    """The gate on one change. Its files and what the runs leave are gone afterwards, or in a folder of its id in ``evidence``.

    A mutant's run ends with its first red: one that names the right measure is enough. After any other the rest is asked, too.
    """
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="rmqha-gate-") as place:
        folder = change.write(Path(place) / "config")
        options = [f"--rmq-budget-scale={budget_scale}", f"--rmq-dump={'on-failure' if evidence else 'never'}"]
        if not whole:
            options += ["-k", build_selection(change.scenarios, index_tests())]
        is_short = isinstance(change, Mutant) and not whole
        result = _gate(change, folder, Path(place) / "reports", *options, *["--exitfirst"] * is_short)
        if is_short and result.ran and result.outcome in (judging.OTHER_FAILURE, judging.NO_VERDICT):
            result = _gate(change, folder, Path(place) / "reports-of-all", *options)
        if evidence is not None:
            shutil.copytree(place, evidence / change.id, dirs_exist_ok=True)
    return replace(
        result,
        seconds=round(time.monotonic() - began, 1),
        asked_of=fingerprint(change),
    )


def _gate(change: Change, folder: Path, reports: Path, *options: str) -> Result:
    command = [
        sys.executable, "-m", "pytest", "suites/", "--rmq-topology=3node", f"--rmq-config={folder}",
        f"--rmq-reports={reports}", "-q", "--tb=line", "-p", "no:cacheprovider",
        f"--rmq-version={change.line}", "--rmq-profile=gate", *options,
    ]  # fmt: skip
    try:
        nobodys = {name: value for name, value in os.environ.items() if not name.startswith("RMQ_")}
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=LIMIT, env=nobodys)
        output = done.stdout + done.stderr
    except subprocess.TimeoutExpired:
        output = f"ERROR: the gate did not end within {LIMIT} s"
    reports.with_suffix(".txt").write_text(output, encoding="utf-8")
    manifest, output = judging.load_manifest(reports, without=f"{folder}/"), output.replace(f"{folder}/", "")
    if isinstance(change, Mutant):
        result = judging.judge_mutant(change.id, change.because, manifest, output)
    else:
        result = judging.judge_harmless(change.id, manifest, output, change.scenarios)
    return judging.with_preflight(result, manifest)


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="run_mutants", description="the gate against known faults and harmless changes"
    )
    parser.add_argument("ids", nargs="*", metavar="ID", help="changes by id; none: every mutant")
    parser.add_argument("--harmless", action="store_true", help="every harmless change instead, where no id is given")
    parser.add_argument("--public", action="store_true", help="every public stack instead, where no id is given")
    parser.add_argument(
        "--whole", action="store_true", help="the whole gate on each, not only what looks at the change"
    )
    parser.add_argument(
        "--missing", action="store_true", help="only those without a result that still counts; the control first"
    )
    parser.add_argument("--budget-scale", default="1", help="as --rmq-budget-scale, for a busy machine")
    parser.add_argument("--evidence", type=Path, metavar="DIR", help="keep the files, output and reports of each there")
    parser.add_argument(
        "--together", action="store_true", help="harmless changes share a stack where their edits allow it"
    )
    parser.add_argument("--list", action="store_true", help="ids and what they change, without running anything")
    parser.add_argument(
        "--table", action="store_true", help="write the tables of README.md from the results that are there"
    )
    asked = parser.parse_args(arguments)
    every: tuple[Change, ...] = (*MUTANTS, *HARMLESS, *PUBLIC_STACKS)
    known = {change.id: change for change in every}
    if unknown := [name for name in asked.ids if name not in known]:
        parser.error(f"no change is called {', '.join(unknown)}; there are {', '.join(known)}")
    groups: list[Change] = [*(HARMLESS if asked.harmless else ()), *(PUBLIC_STACKS if asked.public else ())]
    chosen = [known[name] for name in asked.ids] or groups or list(MUTANTS)
    if asked.list:
        for change in chosen:
            say(f"{change.id:<22} {' '.join(change.scenarios):<24} {_what(change)}")
        return 0
    results = read_results()
    if asked.missing:
        chosen = [change for change in chosen if not is_current(change, results.get(change.id))]
    if not asked.table:
        chosen = with_control(chosen, results)
    alone = partial(run, whole=asked.whole, budget_scale=asked.budget_scale, evidence=asked.evidence)
    judged = share_stack(chosen, alone) if asked.together else alone
    for change in [] if asked.table else chosen:
        result = judged(change)
        results[change.id] = result
        RESULTS.write_text(
            json.dumps({n: r.as_dict() for n, r in results.items()}, indent=1, ensure_ascii=False) + "\n"
        )
        say(f"bench: {change.id:<22} {result.outcome:<24} {result.seconds:>6.1f} s  {result.line[:160]}")
        if change in CONTROLS.values() and result.outcome != judging.PASSED_GATE:
            table.write(PAGE, results)
            say("bench: the untouched reference is not green, so nothing that this bench would say can be trusted")
            return 1
    table.write(PAGE, results)
    done = [change for change in chosen if change.id in results]
    bad = [change.id for change in done if not _as_it_should_be(change, results[change.id])]
    say(f"bench: {len(done)} of {len(chosen)} have a result; not as they should be: {', '.join(bad) or 'none'}")
    return 1 if bad or len(done) < len(chosen) else 0


def with_control(chosen: Sequence[Change], results: Mapping[str, Result]) -> list[Change]:
    """First the control of each line that is asked, unless it was not asked for by name and a kept green result counts."""
    asked = {change.line for change in chosen}
    controls = [
        control
        for line, control in CONTROLS.items()
        if control in chosen or (line in asked and not _is_green(control, results.get(control.id)))
    ]
    return [*controls, *(change for change in chosen if change not in controls)]


def _is_green(control: Harmless, kept: Result | None) -> bool:
    return kept is not None and kept.outcome == judging.PASSED_GATE and is_current(control, kept)


def _as_it_should_be(change: Change, result: Result) -> bool:
    """A mutant whose text says why it is missed may be missed, and nothing else."""
    excused = isinstance(change, Mutant) and bool(change.missed) and result.outcome == judging.MISSED
    return result.outcome in GOOD or excused


def say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def read_results() -> dict[str, Result]:
    if not RESULTS.is_file():
        return {}
    kept = json.loads(RESULTS.read_text(encoding="utf-8"))
    return {name: Result(**{**row, "ran": tuple(row["ran"])}) for name, row in kept.items()}


def _what(change: Change) -> str:
    return change.bad if isinstance(change, Mutant) else change.what


if __name__ == "__main__":
    sys.exit(main())
