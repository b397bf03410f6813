"""What both CI services provide: a fresh folder for each job, checkouts, and a shell."""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "examples" / "ci"
STEP_TIMEOUT = 3600
INSTALLER_STAND_INS = {
    "pip": "#!/bin/sh\n",
    "python3": '#!/bin/sh\n[ "$1 $2" = "-m venv" ] && mkdir -p "$3/bin" && touch "$3/bin/activate"\n',
}


def git(folder: Path, *arguments: object) -> str:
    command = ["git", "-c", "user.name=CI", "-c", "user.email=ci@example.org", *map(str, arguments)]
    return subprocess.run(command, cwd=folder, env=_inherit(), check=True, stdout=subprocess.PIPE, text=True).stdout


def _inherit() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith(("RMQ_", "PYTEST_", "GIT_"))}


@dataclass
class Job:
    """A job that has started. ``workspace`` is its working directory, and ``exit_code`` that of its first failure."""

    name: str
    workspace: Path
    exit_code: int = 0

    @property
    def log_file(self) -> Path:
        return self.workspace.with_name("log")

    @property
    def log(self) -> str:
        return self.log_file.read_text(errors="replace")


@dataclass(kw_only=True)
class Runner:
    """Runs jobs one after another, for a request to merge ``branch`` into ``base``. The repository is only read."""

    repository: Path
    branch: str
    base: str = "main"
    work: Path
    variables: Mapping[str, str] = field(default_factory=dict)
    """These override the pipeline's own."""
    shards: int | None = None
    rmqha: Path | None = None
    """A program that is already installed. With it, the steps that install the package do nothing."""
    jobs: dict[str, Job] = field(default_factory=dict)
    """The latest attempt of each job that has started, by a name such as ``plan`` or ``verify-2``."""

    def __post_init__(self) -> None:
        self._programs = self.make_folder("programs")
        if self.rmqha:
            (self._programs / "rmqha").symlink_to(self.rmqha)
            for name, script in INSTALLER_STAND_INS.items():
                (self._programs / name).write_text(script)
                (self._programs / name).chmod(0o755)

    def make_folder(self, name: str) -> Path:
        self.work.mkdir(parents=True, exist_ok=True)
        return Path(tempfile.mkdtemp(prefix=f"{name}.", dir=self.work))

    def read_pipeline(self, path: str, example: str) -> dict[str, Any]:
        """Return the branch's own pipeline or, if it has none, the example."""
        if git(self.repository, "ls-tree", self.branch, "--", path):
            return yaml.safe_load(git(self.repository, "show", f"{self.branch}:{path}"))
        return yaml.safe_load((EXAMPLES / example).read_text())

    def start_job(self, name: str) -> Job:
        job = Job(name, self.make_folder(name) / "checkout")
        job.workspace.mkdir()
        job.log_file.touch()
        self.jobs[name] = job
        print(f"{name}: {job.log_file}", flush=True)
        return job

    def check_out(self, commit: str, folder: Path, *, depth: int = 1, origin: Path | None = None) -> None:
        """Make a shallow checkout without any branch, as both services do."""
        git(self.work, "init", "--quiet", folder)
        git(folder, "remote", "add", "origin", (origin or self.repository).as_uri())
        git(folder, "fetch", "--quiet", "--no-tags", f"--depth={depth}", "origin", commit)
        git(folder, "checkout", "--quiet", "--detach", "FETCH_HEAD")

    def merge(self) -> Path:
        """Return a clone whose HEAD is the request's merge commit as of now. It stands for the service's own copy."""
        folder = self.make_folder("merged")
        git(self.work, "clone", "--quiet", "--branch", self.base, self.repository.as_uri(), folder)
        git(folder, "checkout", "--quiet", "--detach")
        git(folder, "merge", "--quiet", "--no-ff", "--no-edit", f"origin/{self.branch}")
        return folder

    def check_out_merge(self, merged: Path, folder: Path, *, depth: int) -> None:
        self.check_out("HEAD", folder, depth=depth, origin=merged)
        git(folder, "remote", "set-url", "origin", self.repository.as_uri())

    def run_script(self, job: Job, script: str, variables: Mapping[str, str]) -> int:
        """Run a script until a command fails, add its output to the job's log, and return its exit code."""
        environment = {**_inherit(), "CI": "true", **variables, **self.variables}
        environment["PATH"] = f"{self._programs}{os.pathsep}{environment['PATH']}"
        began = time.monotonic()
        with job.log_file.open("a") as log:
            process = subprocess.run(
                ["bash", "-eo", "pipefail", "-c", script],
                cwd=job.workspace,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                timeout=STEP_TIMEOUT,
            )
        last_line = script.strip().splitlines()[-1]
        print(f"  exit code {process.returncode} after {time.monotonic() - began:.0f} s: {last_line}", flush=True)
        return process.returncode

    @property
    def exit_codes(self) -> dict[str, int]:
        return {name: job.exit_code for name, job in self.jobs.items()}

    def format_logs(self) -> str:
        return "\n".join(f"--- {name}\n{job.log[-3000:]}" for name, job in self.jobs.items())
