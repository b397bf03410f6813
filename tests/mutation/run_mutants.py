"""``python -m tests.mutation.run_mutants [ID ...]`` runs the gate on mutants and on sound stacks.

Each case gets its own stack, and the gate runs in a subprocess, as it would for a user. Each result is saved to
results.json at once, so an interrupted benchmark loses nothing, and several can run side by side. The tables in
README.md are generated from that file.

The control of a release series (its unchanged reference) runs first, unless its stored result is a pass. If a
control does not pass, the benchmark stops. A shape is not an edit of the reference, so it needs no control.
"""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import json
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from pytest_rmqha.deployment.shipped import reference_agreement
from tests.mutation import judging, table
from tests.mutation.counted_gates import Kind, StartedGate
from tests.mutation.harmless import CONTROLS, HARMLESS
from tests.mutation.judging import Result
from tests.mutation.mutant import Harmless, Mutant
from tests.mutation.mutants import MUTANTS
from tests.mutation.provenance import find_commit, is_measured, measure
from tests.mutation.public_stacks import PUBLIC_STACKS
from tests.mutation.scenarios import build_selection, index_tests
from tests.mutation.shape_runs import TIMEOUT, build_environment, run_shape
from tests.mutation.shapes import SHAPES, Shape
from tests.mutation.together import share_stacks

ROOT = Path(__file__).resolve().parents[2]
RESULTS = ROOT / "tests" / "mutation" / "results.json"
PAGE = ROOT / "tests" / "mutation" / "README.md"
Change = Mutant | Harmless
CASES = {change.id: change for change in (*MUTANTS, *HARMLESS, *PUBLIC_STACKS)}
SHAPES_BY_ID = {shape.id: shape for shape in SHAPES}


def run(change: Change, *, whole: bool, budget_scale: str, evidence: Path | None = None, fixes: bool = True) -> Result:
    """Run the gate on one case. If ``evidence`` is given, keep the files and reports in a folder under it.

    A mutant's run stops at its first failure. If that is not the expected one, the run is repeated without stopping.
    A sound case always runs the whole gate, because any scenario could raise a false alarm.
    """
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="rmqha-gate-") as scratch:
        folder = change.write(Path(scratch) / "config")
        dump = "on-failure" if evidence else "never"
        options = [f"--rmq-budget-scale={budget_scale}", f"--rmq-dump={dump}"]
        stops_early = isinstance(change, Mutant) and not whole
        if stops_early:
            options += ["-k", build_selection(change.scenarios, index_tests())]

        first_options = [*options, "--exitfirst"] if stops_early else options
        reports = Path(scratch) / "reports"
        result = _gate(change, folder, reports, *first_options)
        if stops_early and result.ran and result.outcome in (judging.OTHER_FAILURE, judging.NO_VERDICT):
            reports = Path(scratch) / "reports-of-all"
            result = _gate(change, folder, reports, *options)
        if fixes and result.outcome in judging.EXPECTED_OUTCOMES:
            from tests.mutation import fixing  # the rest of the benchmark needs no feature

            result = fixing.try_fix(change, result, folder, reports, budget_scale)
        if evidence is not None:
            shutil.copytree(scratch, evidence / change.id, dirs_exist_ok=True)
    return replace(result, seconds=round(time.monotonic() - began, 1))


def _gate(change: Change, folder: Path, reports: Path, *options: str) -> Result:
    """Run pytest on the configuration in ``folder``, ignoring options in the environment, and classify the result."""
    command = [
        sys.executable, "-m", "pytest", "suites/", "--rmq-topology=3node", f"--rmq-config={folder}",
        f"--rmq-reports={reports}", "-q", "--tb=line", "-p", "no:cacheprovider",
        f"--rmq-version={change.series}", "--rmq-profile=gate", f"--rmq-agreement={reference_agreement()}", *options,
    ]  # fmt: skip
    counted_gate = StartedGate(Kind.SOUND, change.id, change.series) if isinstance(change, Harmless) else None
    exit_code = None
    try:
        environment = build_environment()
        process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT, env=environment)
        output = process.stdout + process.stderr
        exit_code = process.returncode
    except subprocess.TimeoutExpired:
        output = f"ERROR: the gate did not end within {TIMEOUT} s"
    reports.with_suffix(".txt").write_text(output, encoding="utf-8")

    manifest = judging.load_manifest(reports, without=f"{folder}/")
    if counted_gate is not None:
        counted_gate.finish(manifest, exit_code, change.scenarios)
    output = output.replace(f"{folder}/", "").replace(f"{folder.parent}/", "")
    if isinstance(change, Mutant):
        result = judging.judge_mutant(change.id, change.expected_failure, manifest, output)
    else:
        result = judging.judge_sound(change.id, manifest, output, change.scenarios)
    return judging.with_preflight(result, manifest)


def parse_arguments(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="run_mutants", description="Run the gate on known mistakes and on harmless changes."
    )
    parser.add_argument("ids", nargs="*", metavar="ID", help="cases to run (default: every mutant)")
    parser.add_argument("--harmless", action="store_true", help="without ids, run the harmless changes")
    parser.add_argument("--public", action="store_true", help="without ids, run the public stacks")
    parser.add_argument("--shapes", action="store_true", help="without ids, run the whole gate on each shape")
    parser.add_argument("--all", action="store_true", help="without ids, run the cases of every group")
    parser.add_argument("--whole", action="store_true", help="run the whole gate, not only a mutant's scenarios")
    parser.add_argument("--no-fix", dest="fixes", action="store_false", help="do not try rmqha fix on the cases")
    parser.add_argument("--missing", action="store_true", help="skip the cases that have a result for their files")
    parser.add_argument("--since", metavar="COMMIT", help="as --missing, but only results from COMMIT onwards count")
    parser.add_argument("--budget-scale", default="1", help="as --rmq-budget-scale, for a busy machine")
    parser.add_argument("--evidence", type=Path, metavar="DIR", help="keep each case's files and reports there")
    parser.add_argument("--together", action="store_true", help="run compatible sound cases on one stack")
    parser.add_argument("--list", action="store_true", help="list the cases without running them")
    parser.add_argument("--table", action="store_true", help="only update README.md from the stored results")

    options = parser.parse_args(arguments)
    known = [*CASES, *SHAPES_BY_ID]
    unknown = [name for name in options.ids if name not in known]
    if unknown:
        parser.error(f"no change is called {', '.join(unknown)}; there are {', '.join(known)}")
    if options.since is not None and not find_commit(options.since):
        parser.error(f"--since: got {options.since}; expected a commit of this repository. Choose one from git log")
    return options


def select_cases(options: argparse.Namespace) -> list[Change]:
    if options.ids:
        return [CASES[name] for name in options.ids if name in CASES]
    if options.all:
        return list(CASES.values())
    cases: list[Change] = []
    if options.harmless:
        cases += HARMLESS
    if options.public:
        cases += PUBLIC_STACKS
    if cases or options.shapes:
        return cases
    return list(MUTANTS)


def select_shapes(options: argparse.Namespace) -> list[Shape]:
    if options.ids:
        return [SHAPES_BY_ID[name] for name in options.ids if name in SHAPES_BY_ID]
    return list(SHAPES) if options.shapes or options.all else []


def run_shapes(shapes: Sequence[Shape], results: dict[str, Result], options: argparse.Namespace) -> None:
    """Run the shapes, adding to ``results`` and saving them."""
    for shape in shapes:
        result = measure(shape, partial(run_shape, budget_scale=options.budget_scale, evidence=options.evidence))
        results[shape.id] = result
        save_result(shape.id, result)
        report(f"bench: {shape.id:<22} {result.outcome:<24} {result.seconds:>6.1f} s  {result.line[:160]}")


def run_cases(cases: Sequence[Change], results: dict[str, Result], options: argparse.Namespace) -> bool:
    """Run the cases, adding to ``results`` and saving them. Stop and return False if a control does not pass."""
    run_alone = partial(
        run, whole=options.whole, budget_scale=options.budget_scale, evidence=options.evidence, fixes=options.fixes
    )
    run_case = share_stacks(cases, run_alone) if options.together else run_alone
    for change in cases:
        result = measure(change, run_case)
        results[change.id] = result
        save_result(change.id, result)
        report(f"bench: {change.id:<22} {result.outcome:<24} {result.seconds:>6.1f} s  {result.line[:160]}")
        if result.fix:
            report(f"bench: {change.id:<22} fix: {result.fix} ({result.fix_rules or 'no edit'})")
        if change in CONTROLS.values() and result.outcome != judging.PASSED_GATE:
            return False
    return True


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse_arguments(arguments)
    cases = select_cases(options)
    shapes = select_shapes(options)
    selected: list[Change | Shape] = [*cases, *shapes]  # the exit code also covers those that are skipped
    results = read_results()
    if options.missing or options.since:
        cases = [change for change in cases if not is_measured(change, results.get(change.id), options.since)]
        shapes = [shape for shape in shapes if not is_measured(shape, results.get(shape.id), options.since)]
    if options.list:
        for change in cases:
            report(f"{change.id:<22} {' '.join(change.scenarios):<24} {change.description}")
        for shape in shapes:
            report(f"{shape.id:<22} {'the whole gate':<24} {shape.description}")
        return 0

    controls_passed = True
    if not options.table:
        cases = with_control(cases, results, options.since)
        if options.budget_scale != "1" and (shapes or any(isinstance(case, Harmless) for case in cases)):
            report("bench: a control or a sound case counts in the published figures; run it without --budget-scale")
            return 2
        controls_passed = run_cases(cases, results, options)
        if controls_passed:
            run_shapes(shapes, results, options)
    with _lock_files():
        table.write(PAGE, read_results())
    if not controls_passed:
        report("bench: the unchanged reference did not pass, so no other case was run")
        return 1

    finished = [change for change in selected if change.id in results]
    unexpected = [change.id for change in finished if not _is_expected(change, results[change.id])]
    unexpected_ids = ", ".join(unexpected) or "none"
    report(f"bench: {len(finished)} of {len(selected)} have a result; unexpected: {unexpected_ids}")
    return 1 if unexpected or len(finished) < len(selected) else 0


def with_control(cases: Sequence[Change], results: Mapping[str, Result], since: str | None = None) -> list[Change]:
    """Return the cases with the controls first, adding each relevant control that has yet to pass."""
    chosen_series = {change.series for change in cases}
    controls = []
    for series, control in CONTROLS.items():
        if series not in chosen_series:
            continue
        if control in cases or not _has_passed(control, results.get(control.id), since):
            controls.append(control)
    others = [change for change in cases if change not in controls]
    return [*controls, *others]


def _has_passed(control: Harmless, stored: Result | None, since: str | None) -> bool:
    if stored is None or stored.outcome != judging.PASSED_GATE:
        return False
    has_run_every_scenario = set(control.scenarios) <= set(stored.ran)  # a new mutant can add one
    return has_run_every_scenario and is_measured(control, stored, since)


def _is_expected(change: Change | Shape, result: Result) -> bool:
    """Return whether the outcome is acceptable. A mutant may be missed only if its ``miss_reason`` explains why."""
    if result.outcome == judging.MISSED:
        return isinstance(change, Mutant) and bool(change.miss_reason)
    return result.outcome in judging.EXPECTED_OUTCOMES and result.fix not in (
        judging.WORSE_AFTER_FIX,
        judging.NEEDLESS_PATCH,
    )


def report(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def read_results() -> dict[str, Result]:
    if not RESULTS.is_file():
        return {}
    results = {}
    for name, fields in json.loads(RESULTS.read_text(encoding="utf-8")).items():
        fields["ran"] = tuple(fields["ran"])
        results[name] = Result(**fields)
    return results


def save_result(case_id: str, result: Result) -> None:
    """Store one result, and keep those that another benchmark has stored meanwhile."""
    with _lock_files():
        stored = {name: earlier.as_dict() for name, earlier in read_results().items()}
        stored[case_id] = result.as_dict()
        draft = RESULTS.with_suffix(".tmp")
        draft.write_text(json.dumps(stored, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")
        draft.replace(RESULTS)


@contextlib.contextmanager
def _lock_files() -> Iterator[None]:
    """Keep other benchmarks from changing results.json and README.md."""
    with PAGE.open("rb") as page:
        fcntl.flock(page, fcntl.LOCK_EX)
        yield


if __name__ == "__main__":
    sys.exit(main())
