"""Runs upgrade.sh with site functions that hand each call to this process, and wait for its answer."""

from __future__ import annotations

import contextlib
import math
import os
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.upgrade.script import SCRIPT_NAME
from pytest_rmqha.upgrade.script.plan import ScriptPlan
from pytest_rmqha.upgrade.script.rendering import assign, set_result

ERROR_PREFIX = "upgrade.sh: "
# The script has moved its standard input to descriptor 3. Its output goes to a file, which frees that pipe for calls.
BRIDGE = r"""
exec 4>&1 >>output 2>&1
call() {
  local code
  cat >call.in
  printf '%s\0' "$@" >call.words
  echo >&4
  read -r code <&3
  cat call.out
  cat call.err >&2
  return "$code"
}
ssh() { fail "A rehearsal must not reach a server."; }
docker() { fail "A rehearsal must not reach your project."; }
"""


@dataclass(frozen=True)
class SiteCall:
    """A call of a site function, with its standard input."""

    function: str
    arguments: tuple[str, ...]
    input: str


@dataclass(frozen=True)
class ScriptProcess:
    """The running script. Each of its waits takes at most ``wait_seconds``."""

    process: subprocess.Popen[bytes]
    calls: IO[bytes]
    answers: IO[bytes]
    folder: Path
    wait_seconds: int

    def receive(self) -> SiteCall | None:
        """Wait for the next call. Return None if the script has ended instead."""
        if not self.calls.readline():
            return None
        function, *arguments = self._read("call.words").split("\0")[:-1]
        return SiteCall(function, tuple(arguments), self._read("call.in"))

    def answer(self, code: int = 0, out: str = "", err: str = "") -> None:
        (self.folder / "call.out").write_text(out, encoding="utf-8")
        (self.folder / "call.err").write_text(err, encoding="utf-8")
        self.answers.write(b"%d\n" % code)

    def read_output(self) -> str:
        return self._read("output")

    def read_error(self) -> str:
        """Return the script's own messages about a failure as one line, or else the end of its output."""
        lines = self.read_output().splitlines()
        messages = [line.removeprefix(ERROR_PREFIX) for line in lines if line.startswith(ERROR_PREFIX)]
        return " ".join(messages or lines[-5:])

    def _read(self, name: str) -> str:
        return (self.folder / name).read_text(encoding="utf-8", errors="replace")


@contextlib.contextmanager
def start_script(script: str, plan: ScriptPlan, cluster_name: str, waits_within: Budget) -> Iterator[ScriptProcess]:
    """Run the script during the block. Its folder gets the exported definitions, so it is private and temporary."""
    wait_seconds = math.ceil(waits_within.seconds)
    with tempfile.TemporaryDirectory(prefix="rmqha-upgrade-") as name:
        folder = Path(name)
        (folder / SCRIPT_NAME).write_text(set_result(script, refusal="", warning=""), encoding="utf-8")
        (folder / "settings.sh").write_text(_format_settings(plan, folder, wait_seconds), encoding="utf-8")
        with _spawn(folder, cluster_name) as process:
            assert process.stdin is not None
            assert process.stdout is not None
            try:
                yield ScriptProcess(
                    process=process,
                    calls=process.stdout,
                    answers=process.stdin,
                    folder=folder,
                    wait_seconds=wait_seconds,
                )
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)


def _spawn(folder: Path, cluster_name: str) -> subprocess.Popen[bytes]:
    try:
        with (folder / "output").open("ab") as output:
            return subprocess.Popen(
                ["bash", SCRIPT_NAME, "--settings", "settings.sh", "--confirm", cluster_name],
                cwd=folder,
                env={"PATH": os.environ.get("PATH", os.defpath)},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=output,
                bufsize=0,
                start_new_session=True,
            )
    except FileNotFoundError:
        raise NoVerdict(f"the rehearsal runs {SCRIPT_NAME}, but this machine has no bash. Install it") from None


def _format_settings(plan: ScriptPlan, folder: Path, wait_seconds: int) -> str:
    settings = {"WORK_DIR": folder, "WAIT_SECONDS": wait_seconds, **plan.rehearsed_versions}
    settings |= dict.fromkeys(plan.site_settings, "/unused")
    lines = [assign(name, value) for name, value in settings.items()]
    lines += [f'{function}() {{ call {function} "$@"; }}' for function in plan.site_functions]
    return "\n".join([BRIDGE, *lines, ""])
