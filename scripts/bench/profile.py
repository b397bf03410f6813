"""``python -m scripts.bench.profile [--checkout DIR] [--json FILE] -- ARGS`` profiles ``rmqha verify ARGS``.

It prints the verdict, the wall time by experiment and by phase, and the CPU time by kind of process. The exit code is
that of the run.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.runs.manifest import MANIFEST, read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import WRONG_USE
from scripts.bench import cpu, share

ROOT = Path(__file__).resolve().parents[2]
SAMPLE_SECONDS = 1.0
OUTSIDE_EXPERIMENTS = "(outside experiments)"
OUTSIDE_RUN = "harness: start-up, reports and exit"


@dataclass
class Profile:
    """The profile of one command, in seconds. ``experiments`` holds the phases of each experiment."""

    checkout: Path
    arguments: Sequence[str]
    exit_code: int
    wall: float
    cpu: cpu.Usage
    run: Path | None = None
    verdict: str = "no verdict"
    experiments: dict[str, dict[str, float]] = field(default_factory=dict)
    phases: dict[str, float] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)


def explain_unsupported() -> str:
    """Return why the engine's processes cannot be measured here, or nothing if they can."""
    need = "the profile needs Linux with a local engine"
    if sys.platform != "linux":
        return f"{need}, and this is {sys.platform}"
    engine = endpoint.resolve()
    if not engine.host.startswith(("unix://", "http+unix://")):
        return f"{need}, and the engine is {engine}"
    if not any(process.name == "dockerd" for process in cpu.read_processes().values()):
        return f"{need}, and /proc shows no dockerd"
    return ""


def measure(checkout: Path, arguments: Sequence[str]) -> Profile:
    """Run ``rmqha verify`` from the checkout, and return its profile."""
    if not (checkout / "pytest_rmqha" / "__init__.py").is_file():
        raise UserInputError("--checkout", str(checkout), "a checkout of pytest-rmqha", "create one with git worktree")
    reports = checkout / _find_reports(arguments)
    earlier_manifests = set(reports.glob(f"*/{MANIFEST}"))
    meter = cpu.Meter()
    has_other_brokers = meter.sees(cpu.Kind.BROKERS)

    began = time.monotonic()
    exit_code = _run_metered(checkout, arguments, meter)
    wall = time.monotonic() - began

    profile = Profile(checkout=checkout, arguments=arguments, exit_code=exit_code, wall=wall, cpu=meter.compute_usage())
    if has_other_brokers:
        profile.warnings.append("brokers were already running; the CPU times include every stack on this machine")
    new_manifests = set(reports.glob(f"*/{MANIFEST}")) - earlier_manifests
    if len(new_manifests) == 1:
        add_run(profile, new_manifests.pop().parent)
    else:
        profile.warnings.append(f"the wall time is not divided: {reports} has {len(new_manifests)} new runs, not one")
    return profile


def _find_reports(arguments: Sequence[str]) -> Path:
    """Return the reports folder. Other options are not checked, because another commit may have different ones."""
    parser = argparse.ArgumentParser(prog="profile", add_help=False, allow_abbrev=False)
    parser.add_argument("--reports", "--rmq-reports", default=os.environ.get("RMQ_REPORTS") or "reports")
    options, _ = parser.parse_known_args(arguments)
    return Path(options.reports).expanduser()


def _run_metered(checkout: Path, arguments: Sequence[str], meter: cpu.Meter) -> int:
    command = [sys.executable, "-m", "pytest_rmqha.cli", "verify", *arguments]
    search_path = os.pathsep.join(filter(None, [str(checkout), os.environ.get("PYTHONPATH")]))
    with subprocess.Popen(command, cwd=checkout, env={**os.environ, "PYTHONPATH": search_path}) as process:
        meter.pytest_pid = process.pid
        # Outlive an interrupted run, which has a stack to remove. The terminal sends Ctrl-C to it directly.
        on_interrupt = signal.signal(signal.SIGINT, signal.SIG_IGN)
        on_terminate = signal.signal(signal.SIGTERM, lambda number, _: os.kill(process.pid, number))
        try:
            # WNOWAIT leaves the ended process in /proc for the last sample.
            while not os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                meter.sample()
                time.sleep(SAMPLE_SECONDS)
            meter.sample()
        finally:
            signal.signal(signal.SIGINT, on_interrupt)
            signal.signal(signal.SIGTERM, on_terminate)
    return process.returncode


def add_run(profile: Profile, folder: Path) -> None:
    """Add the verdict and the wall times of a stored run, or a warning if it lacks them."""
    profile.run = folder
    try:
        manifest = read_manifest(folder, asked_by="profile", with_ledgers=False)
        profile.verdict = assess(manifest).verdict.name.replace("_", " ")
        events, began, ended = share.read_timeline(folder)
    except (UserInputError, OSError, ValueError) as error:
        profile.warnings.append(f"the wall time is not divided: {error}")
        return

    profile.phases = _sum_phases(events, [share.Interval(began, ended, "")])
    profile.phases[OUTSIDE_RUN] = profile.wall - (ended - began)
    for name, intervals in _find_experiments(events, began, ended).items():
        profile.experiments[name] = _sum_phases(events, intervals)
    profile.experiments[OUTSIDE_EXPERIMENTS][OUTSIDE_RUN] = profile.phases[OUTSIDE_RUN]


def _find_experiments(
    events: Sequence[Mapping[str, Any]], began: float, ended: float
) -> dict[str, list[share.Interval]]:
    """Divide the run among its experiments. Where they overlap, the time belongs to the one that began last."""
    intervals = defaultdict(list)
    running = [OUTSIDE_EXPERIMENTS]
    start = began
    for event in events:
        if event["kind"] not in ("scenario.begin", "scenario.end"):
            continue
        intervals[running[-1]].append(share.Interval(start, event["at"], running[-1]))
        start = event["at"]
        if event["kind"] == "scenario.begin":
            running.append(event["subject"])
        elif event["subject"] in running:
            running.remove(event["subject"])
    intervals[running[-1]].append(share.Interval(start, ended, running[-1]))
    return intervals


def _sum_phases(events: Sequence[Mapping[str, Any]], intervals: Sequence[share.Interval]) -> dict[str, float]:
    phases: dict[str, float] = defaultdict(float)
    for interval in intervals:
        part = share.share(events, interval.start, interval.end)
        for label, seconds in part.stack.items():
            phases[label] += seconds
        for label, seconds in part.harness.items():
            phases[f"harness: {label}"] += seconds
    return dict(phases)


def format_profile(profile: Profile) -> str:
    lines = [f"profile: {profile.verdict}, exit code {profile.exit_code}, wall time {profile.wall:.0f} s"]
    if profile.run:
        lines.append(f"run: {profile.run}")
    lines += [f"warning: {warning}" for warning in profile.warnings]
    if profile.phases:
        experiments = {name: sum(phases.values()) for name, phases in profile.experiments.items()}
        lines += _format_table("wall time by experiment", share.sort_longest_first(experiments), profile.wall)
        lines += _format_table("wall time by phase", share.sort_longest_first(profile.phases), profile.wall)

    usage = profile.cpu
    rows = []
    for kind, seconds in usage.by_kind.items():
        label = f"harness: {kind}" if kind in cpu.HARNESS else kind
        rows.append((label, seconds))
    rows += [
        ("unattributed", usage.unattributed),
        ("total of the machine", usage.busy),
        ("total of the harness", usage.harness),
    ]
    lines += _format_table("CPU time by kind of process", rows, usage.busy)
    if usage.stolen:
        lines.append(f"The hypervisor withheld a further {usage.stolen:.1f} s.")
    return "\n".join(lines)


def _format_table(title: str, rows: Sequence[tuple[str, float]], total: float) -> list[str]:
    lines = ["", title]
    for label, seconds in rows:
        percent = 100 * seconds / total if total else 0
        lines.append(f"{seconds:9.1f} s {percent:4.0f} %  {label}")
    return lines


def write_json(file: Path, profile: Profile) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps(asdict(profile), indent=1, default=str) + "\n")


def main(words: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="profile", description="Profile the wall time and CPU time of rmqha verify.")
    parser.add_argument("--checkout", type=Path, default=ROOT, metavar="DIR", help="run there (default: this checkout)")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the profile to this file")
    parser.add_argument("arguments", nargs="*", metavar="ARGS", help="the arguments of rmqha verify, after --")
    options = parser.parse_args(words)
    try:
        if obstacle := explain_unsupported():
            print(f"profile: {obstacle}; run it on the machine where the engine runs", file=sys.stderr)
            return WRONG_USE
        profile = measure(options.checkout.resolve(), options.arguments)
        print(format_profile(profile))
        if options.json:
            write_json(options.json, profile)
    except (UserInputError, OSError) as error:
        print(f"profile: {error}", file=sys.stderr)
        return WRONG_USE
    return profile.exit_code


if __name__ == "__main__":
    sys.exit(main())
