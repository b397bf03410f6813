"""``python -m scripts.audit [STAGE ...]`` runs the promises with a planted defect, and requires each to notice it.

In the pass ``drop``, the load client loses one confirmed message of each stream. In ``skip``, the action of each fault
is left out and its probe is kept. A stage runs only the promises that the stages before it did not.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
from collections.abc import Sequence
from itertools import product
from pathlib import Path

from pytest import ExitCode

from scripts.audit.findings import DROP, PASSES, PassResult, format_report, has_run, is_passed
from scripts.audit.inputs import write_inputs
from scripts.soak import LONGEST, ROOT, Interrupted, interrupts, run_for

WEEKLY = "--rmq-profile=weekly"
NEWEST = "--rmq-version=4.3"
SHARING = "--rmq-scenario=G4,G5,G12,N1,N5,C9,V11,K1,K12,G20,B7"
"""The promises that share a fault, which they do only in the gate."""
ENTRY_POINT = "--rmq-scenario=G22,G23,G24"
"""G22 and G24 do not apply to the reference. Neither publishes, so the pass ``drop`` needs G23 to prove anything."""
STAGES = {
    "shared": ["suites", NEWEST, SHARING],
    "3.10": ["suites", WEEKLY, "--rmq-version=3.10"],
    "4.3": ["suites", WEEKLY, NEWEST, "--rmq-app=examples/apps/pika/resilient.yaml"],
    "entry": ["suites", NEWEST, "--rmq-config={mqtt}", "--rmq-agreement={agreement}", ENTRY_POINT],
    "rollout": ["suites", NEWEST, "--rmq-config={new}", "--rmq-config-base={deployed}", "--rmq-rollout"],
    "replay": ["suites", NEWEST, "--rmq-replay=examples/schedules/second-cut.yaml"],
    "upgrade": ["suites/upgrade/test_rolling_upgrade.py", "--rmq-version=4.2", "--rmq-upgrade-to=4.3"],
    "1node": ["suites", WEEKLY, "--rmq-topology=1node"],
    "3node-ram": ["suites", WEEKLY, "--rmq-topology=3node-ram"],
    "2disc1ram": ["suites", WEEKLY, "--rmq-topology=2disc1ram"],
    "quick": ["suites", "-k", "killing_haproxy_on_the_holder or full_queue_behaves_as_defined"],
}
DEFAULT_STAGES = ("shared", "3.10", "4.3", "entry", "rollout", "replay")
EXPECTED_EXIT_CODES = (ExitCode.OK, ExitCode.TESTS_FAILED, ExitCode.NO_TESTS_COLLECTED)
"""The tests are meant to fail, and a resumed run may have none left."""


def get_result_file(folder: Path, stage: str, pass_name: str) -> Path:
    return folder / f"{stage}-{pass_name}.json"


def build_command(stage: str, pass_name: str, folder: Path, arguments: Sequence[str]) -> list[str]:
    """Return the pytest command for one pass of one stage."""
    inputs = write_inputs(folder / "inputs")

    command = [sys.executable, "-m", "pytest", "-p", "scripts.audit.plugin", "-p", "no:cacheprovider", "--tb=line"]
    command += [argument.format(**inputs) for argument in STAGES[stage]]
    command.append(f"--audit-defect={pass_name}")
    command.append(f"--audit-result={get_result_file(folder, stage, pass_name)}")
    for earlier_stage in STAGES:
        if earlier_stage == stage:
            break
        command.append(f"--audit-after={get_result_file(folder, earlier_stage, pass_name)}")
    command.append(f"--rmq-reports={folder / 'runs'}")
    return [*command, *arguments]


def delete_results(folder: Path) -> None:
    for stage, pass_name in product(STAGES, PASSES):
        result_file = get_result_file(folder, stage, pass_name)
        result_file.unlink(missing_ok=True)
        result_file.with_suffix(".txt").unlink(missing_ok=True)


def read_results(folder: Path, pass_name: str) -> list[PassResult]:
    # The report quotes the first reason for which a test did not run. Those of a narrow selection say the least.
    stages = sorted(STAGES, key=lambda stage: SHARING in STAGES[stage])
    return [PassResult.read(get_result_file(folder, stage, pass_name)) for stage in stages]


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="audit", description=__doc__, epilog="Other options are passed to pytest; write them as --option=value."
    )
    parser.add_argument(
        "stages", nargs="*", metavar="STAGE", help=f"{', '.join(STAGES)} (default: {' '.join(DEFAULT_STAGES)})"
    )
    parser.add_argument("--pass", dest="only", choices=PASSES, help="run only this pass")
    parser.add_argument(
        "--resume", action="store_true", help="keep the last results, and repeat only the unproven tests"
    )
    parser.add_argument("--folder", type=Path, default=ROOT / "reports" / "audit", help="default: reports/audit")
    return parser


def main(argv: Sequence[str] | None = None) -> int:
    parser = build_parser()
    options, pytest_arguments = parser.parse_known_args(argv)
    if unknown := set(options.stages) - set(STAGES):
        parser.error(f"unknown stage {', '.join(sorted(unknown))}; choose from {', '.join(STAGES)}")
    requested_stages = options.stages or DEFAULT_STAGES
    stages = [stage for stage in STAGES if stage in requested_stages]
    passes = [options.only] if options.only else PASSES

    folder = options.folder.resolve()
    folder.mkdir(parents=True, exist_ok=True)
    if not options.resume:
        delete_results(folder)
    is_complete = run_stages(stages, passes, folder, pytest_arguments)

    results = {pass_name: read_results(folder, pass_name) for pass_name in passes}
    print(*format_report(results), sep="\n")
    has_passed = is_complete and is_passed(results)
    # G22 deselects itself on a stack without a plugin's port, which the pass skip stops too early to see.
    if "entry" in stages and DROP in results and not has_run("G22", results[DROP]):
        print("audit: G22 did not apply to the stack of the stage entry")
        has_passed = False
    print("audit: passed" if has_passed else "audit: FAILED")
    return 0 if has_passed else 1


def run_stages(stages: Sequence[str], passes: Sequence[str], folder: Path, arguments: Sequence[str]) -> bool:
    """Run each pass of each stage, and return whether all of them ran to the end."""
    is_complete = True
    with interrupts(), contextlib.suppress(Interrupted):
        for stage, pass_name in product(stages, passes):
            output = folder / f"{stage}-{pass_name}.txt"
            print(f"audit: {stage}, pass {pass_name}; the output is in {output}", flush=True)
            status, _, interrupted = run_for(build_command(stage, pass_name, folder, arguments), output, LONGEST)
            if interrupted:
                return False
            if status not in EXPECTED_EXIT_CODES:
                print(f"audit: pytest ended with {status}")
                is_complete = False
        return is_complete
    return False


if __name__ == "__main__":
    sys.exit(main())
