"""Hosts on which the real apt and dnf install dummy packages. Each is a private root, apart from this machine's."""

from __future__ import annotations

import shlex
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from pytest_rmqha.upgrade import script

FUNCTIONS = Path(script.__file__).parent
CONFIGURATION_FILE = "etc/rabbitmq/rabbitmq.conf"
PRELUDE = f"""set -euo pipefail
source {shlex.quote(str(FUNCTIONS / "tools.sh"))}
source {shlex.quote(str(FUNCTIONS / "packages.sh"))}
WAIT_SECONDS=30
WORK_DIR=$PWD
mkdir -p progress
run_on_host() {{
  shift
  "${{@/#\\/etc\\//$ROOT/etc/}}"
}}
"""


@dataclass(frozen=True)
class Package:
    name: str
    version: str
    relations: str = ""  # lines such as "Depends: erlang-base" or "Requires: erlang"


def require_programs(*programs: str, debian: str) -> None:
    missing = [program for program in programs if not shutil.which(program)]
    if missing:
        pytest.skip(f"requires {', '.join(missing)} (Debian: {debian})")


def write(path: Path, text: str, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")
    path.chmod(mode)


class Host:
    """Runs the functions of upgrade.sh, with package managers that see only ``root``."""

    manager = ""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.root = folder / "root"
        self.environment = {
            "PATH": f"{folder}/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "HOME": str(folder),
            "TMPDIR": str(folder),
            "LC_ALL": "C.UTF-8",
            "ROOT": str(self.root),
        }

    def wrap(self, program: str, *options: str) -> None:
        command = shlex.join([shutil.which(program) or program, *options])
        write(self.folder / "bin" / program, f'#!/bin/sh\nexec {command} "$@"\n', 0o755)

    def run(self, commands: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["bash", "-c", PRELUDE + commands],
            env=self.environment,
            cwd=self.folder,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            timeout=300,
        )

    def check(self, commands: str) -> str:
        result = self.run(commands)
        assert result.returncode == 0, result.stdout
        return result.stdout

    def read_state(self) -> object:
        """Return the packages, with their holds or locks."""
        raise NotImplementedError

    def try_installation(self, rabbitmq: str, erlang: str) -> subprocess.CompletedProcess[str]:
        """Call the function as the script does, without ``set -e``, and check that it has changed nothing."""
        state = self.read_state()
        result = self.run(f"if ! try_with_{self.manager} mq1 {rabbitmq} {erlang}; then exit 1; fi")
        assert self.read_state() == state
        return result

    def run_installation(self, rabbitmq: str, erlang: str) -> subprocess.CompletedProcess[str]:
        return self.run(f"install_with_{self.manager} mq1 {rabbitmq} {erlang}")

    def install(self, rabbitmq: str, erlang: str) -> str:
        """Check that both the try and the installation succeed, and return the output of the latter."""
        trial = self.try_installation(rabbitmq, erlang)
        assert trial.returncode == 0, trial.stdout
        installation = self.run_installation(rabbitmq, erlang)
        assert installation.returncode == 0, installation.stdout
        return installation.stdout

    def read_refusal(self, rabbitmq: str, erlang: str) -> str:
        """Check that both the try and the installation fail without a change, and return the output of the former."""
        state = self.read_state()
        trial = self.try_installation(rabbitmq, erlang)
        assert trial.returncode == 1, trial.stdout
        installation = self.run_installation(rabbitmq, erlang)
        assert installation.returncode == 1, installation.stdout
        assert self.read_state() == state
        return trial.stdout
