"""Installs the project's wheel into a new environment, and runs commands that cannot see the checkout."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COPIED_SCENARIOS = {"N19": "test_1_streams.py", "R8": "test_6_migration.py", "K7": "test_8_dead_lettering.py"}


def run_installed(*command, cwd):
    """Run a command that must succeed, and return its output."""
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    result = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=400, env=environment)
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-2000:]
    return result.stdout


def install_wheel(folder):
    """Create the environment in ``folder``, and return the folder of its programs."""
    run_installed(sys.executable, "-m", "build", "--wheel", "--no-isolation", "--outdir", folder, ROOT, cwd=folder)
    wheel = next(folder.glob("*.whl"))

    # Installing pip and the dependencies would take longer than everything else, so this environment's are used.
    run_installed(sys.executable, "-m", "venv", "--without-pip", "fresh", cwd=folder)
    programs = folder / "fresh" / "bin"
    pip = (sys.executable, "-m", "pip", "--python", programs / "python")
    run_installed(*pip, "install", "-q", "--no-deps", "--no-index", wheel, cwd=folder)
    site_packages = next((folder / "fresh").glob("lib/python*/site-packages"))
    (site_packages / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")
    return programs


def copy_scenarios(project):
    """Copy three shipped scenarios into a project, without the conftest or anything else from suites/."""
    for name in COPIED_SCENARIOS.values():
        shutil.copy(ROOT / "suites" / name, project)
