"""Measures whether the gate passes an unchanged pull request, on stacks that have several defects each.

``python -m tests.mutation.ordinary --evidence DIR`` adopts the gate on each stack that has no agreement yet, and makes
the runs of pull requests that were not started yet. Without that option, it only prints the count.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from pytest_rmqha.model.findings.known_failures import PLACEHOLDER
from tests.live import imitation
from tests.mutation import judging
from tests.mutation.counted_gates import Gate, Kind, StartedGate, load_gates, summarise
from tests.mutation.shape_runs import RMQHA, execute

FOLDERS = Path(__file__).with_name("ordinary_stacks")
AGREEMENTS = Path(__file__).with_name("ordinary_agreements")
PULL_REQUESTS = (1, 1, 3)
"""The number of shards in each run of a stack."""


@dataclass(frozen=True)
class OrdinaryStack:
    name: str
    series: str
    is_compose: bool = False

    @property
    def agreement(self) -> Path:
        return AGREEMENTS / f"{self.name}.yaml"


STACKS = (
    OrdinaryStack("one-proxy", "4.3", is_compose=True),
    OrdinaryStack("legacy-pair", "3.10"),
    OrdinaryStack("marketplace-ru", "4.3"),
    OrdinaryStack("ticketing-jp", "4.0"),
)


def adopt(stack: OrdinaryStack, evidence: Path) -> None:
    """Run the gate without an agreement, and keep its draft as one, as docs/ci.md tells a team to."""
    folder = _make_folder(stack, evidence)
    gate = run_gate(Kind.ADOPTION, stack, folder)
    drafts = sorted(folder.glob("reports/*/known-failures.yaml"))
    if not gate.is_complete or not drafts:
        sys.exit(f"{stack.name}: expected a whole gate with a draft of known failures; see {folder / 'output.txt'}")

    AGREEMENTS.mkdir(exist_ok=True)
    draft = drafts[-1].read_text(encoding="utf-8")
    stack.agreement.write_text(draft.replace(PLACEHOLDER, "benchmark"), encoding="utf-8")


def run_gate(kind: Kind, stack: OrdinaryStack, folder: Path, shards: int = 1) -> Gate:
    shutil.copytree(FOLDERS / stack.name, folder / stack.name)
    seed = len(load_gates()) + 1  # new for each gate, and the same in its shards
    command = [*RMQHA, "verify", stack.name, "--fail-on-new", f"--seed={seed}"]
    if kind == Kind.PULL_REQUEST:
        shutil.copy(stack.agreement, folder / "agreement.yaml")
        command.append("--agreement=agreement.yaml")

    with (folder / "output.txt").open("w", encoding="utf-8") as output:
        if stack.is_compose:  # it names official images, and the benchmark must not need a registry
            execute([sys.executable, imitation.__file__, "haproxy", stack.series], folder, output)
            command.append(f"--image={imitation.management(stack.series)}")
            command.append(f"--balancer-image={imitation.plain('haproxy')}")
        started = StartedGate(kind, stack.name, stack.series, shards)
        exit_code = execute(command, folder, output) if shards == 1 else _run_in_shards(command, shards, folder, output)
    gate = started.finish(judging.load_manifest(folder / "reports"), exit_code)
    sys.stdout.write(f"{folder.name}: {kind}, exit code {exit_code} after {gate.seconds} s\n")
    sys.stdout.flush()
    return gate


def _run_in_shards(command: Sequence[str], count: int, folder: Path, output: IO[str]) -> int:
    """Return the exit code of the merge, which decides in a pipeline."""
    for number in range(1, count + 1):
        execute([*command, f"--shard={number}/{count}", "--reports=shards"], folder, output)
    runs = sorted({str(manifest.resolve().parent) for manifest in folder.glob("shards/*/manifest.json")})
    return execute([*RMQHA, "report", "merge", *runs, "--fail-on-new", "--into=reports/merged"], folder, output)


def _make_folder(stack: OrdinaryStack, evidence: Path) -> Path:
    evidence.mkdir(parents=True, exist_ok=True)
    return Path(tempfile.mkdtemp(prefix=f"{stack.name}-", dir=evidence.resolve()))


def list_missing_runs(stack: OrdinaryStack) -> list[int]:
    """Return the number of shards in each pull request that was not started since the latest adoption."""
    missing = list(PULL_REQUESTS)
    for gate in load_gates():
        if gate.stack != stack.name:
            continue
        if gate.kind == Kind.ADOPTION:
            missing = list(PULL_REQUESTS)
        elif gate.shards in missing:
            missing.remove(gate.shards)
    return missing


def main(arguments: Sequence[str] | None = None) -> int:
    names = [stack.name for stack in STACKS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stack", action="append", choices=names, help="select a stack (default: all)")
    parser.add_argument("--evidence", type=Path, metavar="DIR", help="make the missing runs, and keep them there")
    parser.add_argument("--again", action="store_true", help="repeat all pull requests; the earlier ones still count")
    options = parser.parse_args(arguments)
    stacks = [stack for stack in STACKS if stack.name in (options.stack or names)]

    if options.evidence:
        for stack in stacks:
            if not stack.agreement.exists():
                adopt(stack, options.evidence)
            for shards in PULL_REQUESTS if options.again else list_missing_runs(stack):
                run_gate(Kind.PULL_REQUEST, stack, _make_folder(stack, options.evidence), shards)

    gates = [gate for gate in load_gates(Kind.PULL_REQUEST) if gate.stack in (options.stack or names)]
    missing = sum(len(list_missing_runs(stack)) for stack in stacks)
    sys.stdout.write(f"pull requests: {summarise(gates)}; {missing} have not run\n")
    return 0 if not missing and all(gate.has_passed for gate in gates) else 1


if __name__ == "__main__":
    sys.exit(main())
