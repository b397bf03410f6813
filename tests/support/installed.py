"""Installs the project's wheel into a new environment, and runs commands that cannot see the checkout."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterable
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement

ROOT = Path(__file__).resolve().parents[2]
COPIED_SCENARIOS = {
    "N19": "test_streams.py",
    "R8": "test_migration_to_quorum.py",
    "K7": "test_dead_lettering.py",
}
WARNING = re.compile(r"\wWarning: ")  # "plugin.py:7: PytestAssertRewriteWarning: Module already imported"
PYTEST_LINE = re.compile(
    r"""
    ^([=!])\1+\ .+\ \1+$                                 # "=== test session starts ==="
    | ^(platform\ linux|rootdir:|configfile:|plugins:)   # the header
    | ^(collecting\ |collected\ \d|bringing\ up\ nodes)
    | \[\ *\d+%\]$                                       # "test_a.py .  [100%]"
    | ^\d+\ (passed|failed|deselected).*\ in\ [\d.]+s    # "1 passed, 2 deselected in 0.52s"
    """,
    re.VERBOSE,
)


def find_foreign_lines(output):
    """Return the lines that a user of ``rmqha`` must not see: Python's warnings, and pytest's own output."""
    return [line for line in output.splitlines() if WARNING.search(line) or PYTEST_LINE.search(line)]


def run_installed(*command, cwd):
    """Run a command that must succeed without a warning, and return its output."""
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    result = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=400, env=environment)
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-2000:]
    assert not WARNING.search(result.stdout + result.stderr), result.stdout + result.stderr
    return result.stdout


def install_wheel(folder):
    """Create an environment in ``folder`` with only the wheel and what it requires. Return its folder of programs."""
    run_installed(sys.executable, "-m", "build", "--wheel", "--no-isolation", "--outdir", folder, ROOT, cwd=folder)
    wheel = next(folder.glob("*.whl"))
    run_installed(sys.executable, "-m", "venv", "--without-pip", "fresh", cwd=folder)
    programs = folder / "fresh" / "bin"

    # Downloading and compiling the dependencies would take longer than the tests, so this environment's are linked.
    # pip then checks that none is missing, and that each has its locked version.
    site_packages = next((folder / "fresh").glob("lib/python*/site-packages"))
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]["dependencies"]
    for dependency in _find_dependencies(declared):
        _link_distribution(dependency, site_packages)
    pip = (sys.executable, "-m", "pip", "--python", programs / "python")
    run_installed(*pip, "install", "-q", "--no-index", "--constraint", ROOT / "requirements.lock", wheel, cwd=folder)
    return programs


def _find_dependencies(requirements: Iterable[str]) -> list[metadata.Distribution]:
    """Return the installed distributions that the requirements need, directly or not. Extras are left out."""
    distributions = {}
    pending = list(requirements)
    while pending:
        requirement = Requirement(pending.pop())
        if requirement.marker and not requirement.marker.evaluate({"extra": ""}):
            continue
        distribution = metadata.distribution(requirement.name)
        if distribution.name not in distributions:
            distributions[distribution.name] = distribution
            pending += distribution.requires or []
    return list(distributions.values())


def _link_distribution(distribution: metadata.Distribution, site_packages: Path) -> None:
    names = {file.parts[0] for file in distribution.files}
    for name in names - {"..", "__pycache__"}:  # its programs, and a folder that all single modules share
        (site_packages / name).symlink_to(distribution.locate_file(name))


def copy_scenarios(project):
    """Copy three shipped scenarios into a project, without the conftest or anything else from suites/."""
    for name in COPIED_SCENARIOS.values():
        (file,) = (ROOT / "suites").glob(f"*/{name}")
        shutil.copy(file, project)
