"""Benchmark results, and their output as text and JSON."""

from __future__ import annotations

import json
import os
import platform
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

AT_MOST = "at most"
AT_LEAST = "at least"


@dataclass(frozen=True)
class Row:
    """One result. ``measured`` and ``target`` are in ``unit``; ``detail`` holds the underlying measurements."""

    what: str
    measured: float
    unit: str
    bound: str
    target: float
    detail: Mapping[str, object]

    @property
    def kept(self) -> bool:
        """Return whether the target is met."""
        if self.bound == AT_MOST:
            return self.measured <= self.target
        return self.measured >= self.target

    @property
    def ratio(self) -> float:
        """Return the measured value divided by the target."""
        return self.measured / self.target


def table(rows: Sequence[Row]) -> str:
    """Format the rows as a fixed-width table, each followed by its details."""
    heading = ["benchmark", "measured", "target", "ratio", ""]
    body = [_format_cells(row) for row in rows]
    columns = zip(heading, *body, strict=True)
    widths = [max(map(len, column)) for column in columns]

    lines = [_align(heading, widths)]
    for row, cells in zip(rows, body, strict=True):
        lines.append(_align(cells, widths))
        if row.detail:
            details = ", ".join(f"{name} {value}" for name, value in row.detail.items())
            lines.append(f"    {details}")
    return "\n".join(lines)


def _format_cells(row: Row) -> list[str]:
    measured = f"{row.measured:.4g} {row.unit}".strip()
    target = f"{row.bound} {row.target:.4g} {row.unit}".strip()
    outcome = "met" if row.kept else "MISSED"
    return [row.what, measured, target, f"{row.ratio:.2f}", outcome]


def _align(cells: Sequence[str], widths: Sequence[int]) -> str:
    padded = [cell.ljust(width) for cell, width in zip(cells, widths, strict=True)]
    return "  ".join(padded).rstrip()


def write(file: Path, rows: Sequence[Row], facts: Mapping[str, object]) -> None:
    """Write the rows as JSON, with a description of the machine."""
    machine = {"cores": os.cpu_count(), "kernel": platform.release(), "python": platform.python_version()}
    records = [{**asdict(row), "ratio": round(row.ratio, 3), "kept": row.kept} for row in rows]
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps({"machine": machine, **facts, "rows": records}, indent=1, default=str) + "\n")
