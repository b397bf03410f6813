"""``python -m scripts.bench [PART ...]`` runs the named benchmarks, by default all of them.

The environment selects the stack (``RMQ_VERSION``, ``RMQ_TOPOLOGY`` and so on). The results are printed and written to
``reports/bench.json``. The exit code is 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.results.runs import manifest as runs_manifest
from pytest_rmqha.settings.settings import Settings, resolve
from scripts.bench import bring_up, disks, ledger, perftest, profile, rates, share
from scripts.bench.row import AT_LEAST, AT_MOST, Row, table, write

PARTS = ("bring-up", "rates", "perftest", "disks", "ledger", "profile", "share")
ROOT = Path(__file__).resolve().parents[2]


def report(text: str) -> None:
    print(f"bench: {text}", flush=True)


def refuse_reuse(settings: Settings) -> None:
    """Raise UserInputError if RMQ_REUSE is set: the benchmarks start and remove their own stacks."""
    if settings.reuse:
        remedy = "unset RMQ_REUSE"
        raise UserInputError(
            "environment RMQ_REUSE", settings.reuse, "no value, because benchmarks start new stacks", remedy
        )


def newest_run(reports: Path) -> Path | None:
    """Return the latest finished run that has a timeline. Plans, for example, have none."""
    for manifest in runs_manifest.newest_first(reports):
        folder = reports / manifest.run
        if (folder / "timeline.jsonl").is_file() and not manifest.unfinished:
            return folder
    return None


def measure_share(folder: Path | None) -> list[Row]:
    if folder is None:
        report("share: skipped, because the reports folder has no finished run; run 'make verify' first, or pass --run")
        return []
    run_share = share.read_share(folder)
    print("\n".join(run_share.lines()), flush=True)
    detail = {label: f"{duration:.1f} s" for label, duration in share.sort_longest_first(run_share.harness)}
    return [
        Row(
            what=f"harness share of run {folder.name}",
            measured=run_share.percent,
            unit="%",
            bound=AT_MOST,
            target=share.MAX_PERCENT,
            detail=detail,
        )
    ]


def profile_verification(settings: Settings) -> list[Row]:
    """Profile ``rmqha verify``. Its times depend on the machine, so the only target is that the run passes."""
    if obstacle := profile.explain_unsupported():
        report(f"profile: skipped, because {obstacle}")
        return []
    report("profile: running rmqha verify")
    result = profile.measure(ROOT, [])
    print(profile.format_profile(result), flush=True)
    profile.write_json(settings.reports / "profile.json", result)
    detail = {"wall time": f"{result.wall:.0f} s", "CPU time of the harness": f"{result.cpu.harness:.0f} s"}
    passed_runs = 1 if result.exit_code == 0 else 0
    return [
        Row(what="profiled runs that passed", measured=passed_runs, unit="", bound=AT_LEAST, target=1, detail=detail)
    ]


def compare_with_perftest(settings: Settings, scratch: Path, plan: rates.Plan) -> list[Row]:
    """Return the comparison, or say why there is none. If PerfTest fails, the target is missed."""
    cache = perftest.find_cache()
    try:
        obstacle = perftest.explain_missing_tools(cache)
        if not obstacle:
            perftest.fetch(cache)
            with bring_up.running_stack(settings, scratch) as (stack, _):
                obstacle = perftest.explain_missing_route(stack)
                if not obstacle:
                    report(f"perftest: alternating between the load client and PerfTest {perftest.VERSION}")
                    return perftest.measure(stack, plan, cache)
    except ToolFailed as error:
        return [
            Row(
                what=perftest.TITLE, measured=0, unit="", bound=AT_LEAST, target=1, detail={"not measured:": str(error)}
            )
        ]
    report(f"perftest: skipped, because {obstacle}; the load client was not compared with PerfTest")
    return []


def run_benchmarks(parts: list[str], settings: Settings, run: Path | None, rounds: int, plan: rates.Plan) -> list[Row]:
    rows: list[Row] = []
    with tempfile.TemporaryDirectory() as scratch:
        if "bring-up" in parts:
            rows += bring_up.measure(settings, Path(scratch), rounds, report)
        if "rates" in parts:
            with bring_up.running_stack(settings, Path(scratch)) as (stack, _):
                report("rates: alternating between the load client and a plain pika script")
                rows += rates.measure(stack, plan, settings.version)
        if "perftest" in parts:
            rows += compare_with_perftest(settings, Path(scratch), replace(plan, rounds=rounds))
        if "disks" in parts:
            rows += disks.measure(settings, Path(scratch), rounds, plan, report)
    if "ledger" in parts:
        report("ledger: ten million messages (about two minutes)")
        rows += ledger.measure()
    if "profile" in parts:
        rows += profile_verification(settings)
    if "share" in parts:
        rows += measure_share(run or newest_run(settings.reports))
    return rows


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench", description="Measure the overhead of the harness.")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)} (default: all)")
    parser.add_argument(
        "--rounds",
        type=int,
        default=3,
        help="rounds of bring-up, PerfTest and disks; rates use three times as many (default: 3)",
    )
    parser.add_argument("--seconds", type=float, default=rates.Plan.length, help="duration of each load (default: 6)")
    parser.add_argument("--window", type=int, default=1000, help="maximum unconfirmed messages (default: 1000)")
    parser.add_argument("--run", type=Path, help="run folder for the share benchmark (default: the latest)")
    options = parser.parse_args()
    unknown = [part for part in options.parts if part not in PARTS]
    if unknown:
        error = UserInputError("PART", ", ".join(unknown), ", ".join(PARTS), "name any of these, or none to run all")
        parser.error(str(error))
    return options


def main() -> int:
    options = parse_arguments()
    try:
        settings = resolve(lambda _: None, os.environ, lambda _: None, here=ROOT, beside_ini=ROOT)
        refuse_reuse(settings)
        plan = rates.Plan(3 * options.rounds, options.seconds, options.window)
        parts = options.parts or list(PARTS)
        rows = run_benchmarks(parts, settings, options.run, options.rounds, plan)
    except UserInputError as error:
        print(f"bench: {error}", file=sys.stderr)
        return 4

    print(table(rows))
    facts = {
        "at": datetime.now(UTC).isoformat(timespec="seconds"),
        "commit": _describe_commit(),
        "line": settings.version,
        "parts": " ".join(parts),
    }
    write(settings.reports / "bench.json", rows, facts)
    report(f"written to {settings.reports / 'bench.json'}")
    return 0 if rows and all(row.kept for row in rows) else 1


def _describe_commit() -> str:
    process = subprocess.run(["git", "describe", "--always", "--dirty"], cwd=ROOT, capture_output=True, text=True)
    return process.stdout.strip()


if __name__ == "__main__":
    sys.exit(main())
