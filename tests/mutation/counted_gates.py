"""The record of every whole gate that was started to measure how often the gate raises a false alarm.

A gate is recorded before it starts, and no record is replaced by a later run. So a gate that was killed or repeated
still counts.
"""

from __future__ import annotations

import json
import math
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import Any

from tests.mutation import judging, provenance

RESULTS = Path(__file__).with_name("gate_results.json")
CONFIDENCE = 0.95


class Kind(StrEnum):
    SOUND = "sound"
    ADOPTION = "adoption"
    PULL_REQUEST = "pull request"


@dataclass(frozen=True, kw_only=True)
class Gate:
    """One whole gate. The fields after ``commit_note`` are filled in when it ends. The lists have ids of promises."""

    kind: Kind
    stack: str
    series: str
    shards: int = 1
    commit: str
    commit_note: str = ""
    seed: int | None = None
    seconds: int | None = None
    exit_code: int | None = None
    verdict: str = ""
    is_complete: bool = False
    failed: Sequence[str] = ()
    undecided: Sequence[str] = ()

    @property
    def has_passed(self) -> bool:
        """Whether every test ran, and the gate would not have blocked a merge."""
        if self.kind == Kind.SOUND and self.verdict not in ("SAFE", "SAFE with conditions"):
            return False
        return self.is_complete and self.exit_code == 0


class StartedGate:
    """Records a gate as started, until ``finish`` adds its result. Only one gate may run at a time."""

    def __init__(self, kind: Kind, stack: str, series: str, shards: int = 1) -> None:
        commit = provenance.find_commit("HEAD")
        note = provenance.note_changes()
        self._gate = Gate(kind=kind, stack=stack, series=series, shards=shards, commit=commit, commit_note=note)
        earlier_gates = load_gates()
        self._position = len(earlier_gates)
        _save_gates([*earlier_gates, self._gate])
        self._began = time.monotonic()

    def finish(self, manifest: Mapping[str, Any] | None, exit_code: int | None, required: Sequence[str] = ()) -> Gate:
        """Record the result. The gate is complete only if it has run the ``required`` scenarios too."""
        gate = replace(self._gate, seconds=round(time.monotonic() - self._began), exit_code=exit_code)
        if manifest is not None:
            result = judging.judge_sound(gate.stack, manifest, output="")
            has_ended_early = bool(manifest.get("not_reached") or manifest.get("unfinished"))
            gate = replace(
                gate,
                seed=manifest.get("seed"),
                verdict=result.verdict,
                is_complete=bool(result.ran) and set(required) <= set(result.ran) and not has_ended_early,
                failed=result.failed,
                undecided=result.undecided,
            )
        gates = load_gates()
        gates[self._position] = gate
        _save_gates(gates)
        return gate


def load_gates(kind: Kind | None = None) -> list[Gate]:
    if not RESULTS.is_file():
        return []
    gates = [Gate(**fields) for fields in json.loads(RESULTS.read_text(encoding="utf-8"))]
    return [gate for gate in gates if kind in (None, gate.kind)]


def _save_gates(gates: Sequence[Gate]) -> None:
    lines = ",\n".join(f" {json.dumps(asdict(gate))}" for gate in gates)
    draft = RESULTS.with_suffix(".tmp")
    draft.write_text(f"[\n{lines}\n]\n", encoding="utf-8")
    draft.replace(RESULTS)


def bound_failure_rate(failures: int, runs: int) -> int:
    """Return the rate of failures, in whole percent, that these runs rule out (one-sided Clopper-Pearson bound)."""
    for percent in range(1, 100):
        rate = percent / 100
        chances = [math.comb(runs, count) * rate**count * (1 - rate) ** (runs - count) for count in range(failures + 1)]
        if sum(chances) <= 1 - CONFIDENCE:
            return percent
    return 100


def summarise(gates: Sequence[Gate]) -> str:
    passed = sum(gate.has_passed for gate in gates)
    bound = bound_failure_rate(len(gates) - passed, len(gates))
    return f"{passed} of {len(gates)} gates passed; the rate of false alarms is at most {bound} %"
