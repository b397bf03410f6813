"""``python -m scripts.audit [STAGE ...]`` runs the promises with a planted defect, and requires each to notice it.

In the pass ``drop``, the load client loses one confirmed message of each stream. In ``skip``, the action of each fault is
left out and its probe is kept. A stage runs only the promises that the stages before it did not.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
from collections.abc import Sequence
from pathlib import Path

from scripts.audit.findings import PASSES, PassResult, format_report, is_passed
from scripts.soak import LONGEST, ROOT, Interrupted, interrupts, run_for

WEEKLY, NEWEST = "--rmq-profile=weekly", "--rmq-version=4.3"
STAGES = {
    "3.10": ["suites", WEEKLY, "--rmq-version=3.10"],
    "4.3": ["suites", WEEKLY, NEWEST, "--rmq-app=examples/apps/pika/resilient.yaml"],
    "rollout": ["suites", NEWEST, "--rmq-config={new}", "--rmq-config-base={deployed}", "--rmq-rollout"],
    "replay": ["suites", NEWEST, "--rmq-replay=examples/schedules/second-cut.yaml"],
    "1node": ["suites", WEEKLY, "--rmq-topology=1node"],
    "3node-ram": ["suites", WEEKLY, "--rmq-topology=3node-ram"],
    "2disc1ram": ["suites", WEEKLY, "--rmq-topology=2disc1ram"],
    "quick": ["suites/test_7_balancers.py", "-k", "killing_haproxy_on_the_holder"],
}
DEFAULT = ("3.10", "4.3", "rollout", "replay")


def prepare_rollout(folder: Path) -> dict[str, Path]:
    """Write two configurations that differ in one setting of the brokers."""
    text = (ROOT / "compose/lines/4.3/rabbitmq.conf").read_text(encoding="utf-8")
    folders = {"deployed": folder / "deployed", "new": folder / "new"}
    for target, change in zip(folders.values(), ("", "channel_max = 512\n"), strict=True):
        target.mkdir(exist_ok=True)
        (target / "rabbitmq.conf").write_text(text + change, encoding="utf-8")
    return folders


def build_command(stage: str, name: str, folder: Path, arguments: Sequence[str]) -> list[str]:
    earlier = list(STAGES)[: list(STAGES).index(stage)]
    folders = prepare_rollout(folder) if stage == "rollout" else {}
    return [
        *(sys.executable, "-m", "pytest", "-p", "scripts.audit.plugin", "-p", "no:cacheprovider", "--tb=line"),
        *(argument.format(**folders) for argument in STAGES[stage]),
        *(f"--audit-defect={name}", f"--audit-result={folder / f'{stage}-{name}.json'}"),
        *(f"--audit-after={folder / f'{one}-{name}.json'}" for one in earlier),
        *(f"--rmq-reports={folder / 'runs'}", *arguments),
    ]


def main(given: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="audit", description=__doc__, epilog="Other options are passed to pytest; write them as --option=value."
    )
    parser.add_argument(
        "stages", nargs="*", metavar="STAGE", help=f"{', '.join(STAGES)} (default: {' '.join(DEFAULT)})"
    )
    parser.add_argument("--pass", dest="only", choices=PASSES, help="run only this pass")
    parser.add_argument(
        "--resume", action="store_true", help="keep the last results, and repeat only the unproven tests"
    )
    parser.add_argument("--folder", type=Path, default=ROOT / "reports" / "audit", help="default: reports/audit")
    options, more = parser.parse_known_args(given)
    if unknown := set(options.stages) - set(STAGES):
        parser.error(f"unknown stage {', '.join(sorted(unknown))}; choose from {', '.join(STAGES)}")
    stages = [stage for stage in STAGES if stage in (options.stages or DEFAULT)]
    passes, folder = [options.only] if options.only else PASSES, options.folder.resolve()
    folder.mkdir(parents=True, exist_ok=True)
    if not options.resume:
        for file in (
            folder / f"{stage}-{name}.{suffix}" for stage in STAGES for name in PASSES for suffix in ("json", "txt")
        ):
            file.unlink(missing_ok=True)
    is_complete = run_stages(stages, passes, folder, more)
    results = {name: [PassResult.read(folder / f"{stage}-{name}.json") for stage in STAGES] for name in passes}
    print(*format_report(results), sep="\n")
    has_passed = is_complete and is_passed(results)
    print(f"audit: {'passed' if has_passed else 'FAILED'}")
    return 0 if has_passed else 1


def run_stages(stages: Sequence[str], passes: Sequence[str], folder: Path, arguments: Sequence[str]) -> bool:
    """Return whether every run ended in order. Its tests are meant to fail, and a resumed one may have none left."""
    is_complete = True
    with interrupts(), contextlib.suppress(Interrupted):
        for stage, name in ((stage, name) for stage in stages for name in passes):
            output = folder / f"{stage}-{name}.txt"
            print(f"audit: {stage}, pass {name}; the output is in {output}", flush=True)
            status, _, interrupted = run_for(build_command(stage, name, folder, arguments), output, LONGEST)
            if interrupted:
                return False
            if status not in (0, 1, 5):
                print(f"audit: pytest ended with {status}")
                is_complete = False
        return is_complete
    return False


if __name__ == "__main__":
    sys.exit(main())
