"""``python -m tests.mutation.reference --evidence DIR 3.10 4.3`` runs counted gates on the shipped stack.

Each release series that is named gets one gate, with a new seed. Without any, it only prints the count of all sound
stacks.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.mutation import judging
from tests.mutation.counted_gates import Gate, Kind, StartedGate, load_gates, summarise
from tests.mutation.harmless import CONTROLS
from tests.mutation.shape_runs import RMQHA, execute

REFERENCE = "reference"
SOUND_GATES = 20
GATES_OF_EACH_SERIES = 2


def run_gate(series: str, folder: Path) -> Gate:
    with (folder / "output.txt").open("w", encoding="utf-8") as output:
        gate = StartedGate(Kind.SOUND, REFERENCE, series)
        exit_code = execute([*RMQHA, "verify", f"--version={series}"], folder, output)
    return gate.finish(judging.load_manifest(folder / "reports"), exit_code)


def count_missing_gates(gates: Sequence[Gate]) -> int:
    """Return how many more gates on sound stacks the target needs."""
    measured_series = [gate.series for gate in gates if gate.stack == REFERENCE]
    of_reference = sum(max(0, GATES_OF_EACH_SERIES - measured_series.count(series)) for series in CONTROLS)
    return max(of_reference, SOUND_GATES - len(gates))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("series", nargs="*", help=f"{' or '.join(CONTROLS)}; repeat one for further gates")
    parser.add_argument("--evidence", type=Path, metavar="DIR", help="keep each run in a new folder under this one")
    options = parser.parse_args()
    if unknown := set(options.series) - set(CONTROLS):
        parser.error(f"got {', '.join(sorted(unknown))}; expected {' or '.join(CONTROLS)}")
    if options.series and options.evidence is None:
        parser.error("name a folder for the runs with --evidence")

    for series in options.series:
        options.evidence.mkdir(parents=True, exist_ok=True)
        folder = Path(tempfile.mkdtemp(prefix=f"reference-{series}-", dir=options.evidence.resolve()))
        gate = run_gate(series, folder)
        sys.stdout.write(f"{folder.name}: {gate.verdict or 'no verdict'} after {gate.seconds} s\n")

    gates = load_gates(Kind.SOUND)
    missing = count_missing_gates(gates)
    sys.stdout.write(f"sound stacks: {summarise(gates)}; {missing} have not run\n")
    return 0 if not missing and all(gate.has_passed for gate in gates) else 1


if __name__ == "__main__":
    sys.exit(main())
