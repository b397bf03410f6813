"""Runs the whole gate on a shape of stack, with the command that a user would run."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import IO

from pytest_rmqha.deployment.shipped import reference_agreement
from tests.live import imitation
from tests.mutation import judging
from tests.mutation.counted_gates import Kind, StartedGate
from tests.mutation.judging import Result
from tests.mutation.shapes import Shape

RMQHA = (sys.executable, "-m", "pytest_rmqha.cli")
TIMEOUT = 3600
"""Seconds after which a run counts as hung."""
CLEAN_UP_TIMEOUT = 180


def run_shape(shape: Shape, *, budget_scale: str, evidence: Path | None = None) -> Result:
    """Run the gate. With ``evidence``, its files, output and reports go to a new folder under it while it runs."""
    if evidence is None:
        with tempfile.TemporaryDirectory(prefix="rmqha-gate-") as scratch:
            return _run_in(Path(scratch), shape, budget_scale)

    folder = evidence / shape.id
    attempt = 1
    while folder.exists():
        attempt += 1
        folder = evidence / f"{shape.id}-{attempt}"
    return _run_in(folder.resolve(), shape, budget_scale)


def _run_in(folder: Path, shape: Shape, budget_scale: str) -> Result:
    shape.write(folder / shape.id)
    command = [*RMQHA, "verify", shape.id, f"--budget-scale={budget_scale}", f"--agreement={reference_agreement()}"]
    log = folder / "output.txt"
    with log.open("w", encoding="utf-8") as output:
        if shape.is_compose:  # it names official images, and the benchmark must not need a registry
            execute([sys.executable, imitation.__file__, "nginx", shape.series], folder, output)
            command += [f"--image={imitation.management(shape.series)}", f"--balancer-image={imitation.plain('nginx')}"]
        gate = StartedGate(Kind.SOUND, shape.id, shape.series)
        began = time.monotonic()
        exit_code = execute(command, folder, output)
    seconds = round(time.monotonic() - began, 1)

    manifest = judging.load_manifest(folder / "reports", without=f"{folder}/")
    gate.finish(manifest, exit_code)
    text = log.read_text(encoding="utf-8").replace(f"{folder}/", "")
    return replace(judging.judge_sound(shape.id, manifest, text), seconds=seconds)


def build_environment() -> dict[str, str]:
    """Return this process's variables, without those that could change the options of a measured run."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("RMQ_", "PYTEST_"))}


def execute(command: Sequence[str], folder: Path, output: IO[str]) -> int:
    """Run a command with only its own options, and return its exit code.

    If it hangs, interrupt it first, so that it removes its containers.
    """
    environment = build_environment()
    environment["PYTHONUNBUFFERED"] = "1"
    with subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=subprocess.STDOUT) as process:
        try:
            process.wait(TIMEOUT)
        except subprocess.TimeoutExpired:
            process.send_signal(signal.SIGINT)
            try:
                process.wait(CLEAN_UP_TIMEOUT)
            except subprocess.TimeoutExpired:
                process.kill()
    return process.returncode
