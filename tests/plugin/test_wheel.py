"""The wheel carries plugin, suites and topologies: installed into a fresh environment, it runs from any folder."""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from tests.plugin.conftest import CONFTEST

ROOT = Path(__file__).resolve().parents[2]
pytestmark = pytest.mark.xdist_group("wheel")  # one of the processes builds it, for all
SCENARIOS = ("N1", "S1", "P3", "B7", "C9", "V12", "K1")
NO_ENGINE = """

def pytest_itemcollected(item):
    item.fixturenames = []


def pytest_runtest_setup():
    raise RuntimeError("no engine")
"""


def said(*command: str | Path, cwd: Path) -> str:
    """Without this checkout: only what is installed counts."""
    alone = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=240, env=alone)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
    return done.stdout


@pytest.fixture(scope="module")
def fresh(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with the programs of an environment that has our wheel."""
    place = tmp_path_factory.mktemp("wheel")
    said(sys.executable, "-m", "build", "--wheel", "--no-isolation", "--outdir", place, ROOT, cwd=place)
    wheel = next(place.glob("*.whl"))
    said(sys.executable, "-m", "venv", "--without-pip", "fresh", cwd=place)
    programs = place / "fresh" / "bin"
    # A pip of its own would take longer than all else here.
    pip = (sys.executable, "-m", "pip", "--python", programs / "python")
    said(*pip, "install", "-q", "--no-deps", "--no-index", wheel, cwd=place)
    site = next((place / "fresh").glob("lib/python*/site-packages"))
    (site / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")  # only ours comes from the wheel
    return programs


def test_scenarios_are_collected_from_an_installed_wheel(fresh: Path, tmp_path: Path) -> None:
    places = said(
        fresh / "python",
        "-c",
        "from pytest_rmqha import plugin; from pytest_rmqha.config.source import shipped; "
        "print(plugin.__file__); print(shipped.suites_folder()); print(shipped.engine_script()); print(*shipped.topologies())",
        cwd=tmp_path,
    ).splitlines()
    assert all(place.startswith(str(fresh.parent)) and Path(place).exists() for place in places[:3]), places
    assert places[3].split() == ["1node", "2disc1ram", "3node", "3node-ram"]

    plan = said(fresh / "python", "-m", "pytest", places[1], "--rmq-plan", "-v", "-p", "no:cacheprovider", cwd=tmp_path)
    assert [name for name in SCENARIOS if name not in plan] == []


def test_the_installed_command_plans_from_an_empty_folder(fresh: Path, tmp_path: Path) -> None:
    plan = said(fresh / "rmqha", "verify", "--rmq-plan", "-v", "-p", "no:cacheprovider", cwd=tmp_path)
    assert [name for name in SCENARIOS if name not in plan] == []
    assert list(tmp_path.iterdir()) == []


def test_somebodys_own_project_in_the_folder_does_not_count(fresh: Path, tmp_path: Path) -> None:
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = --of-another-plugin\nrmq_profile = none\ntestpaths = x\n")
    for name in ("conftest", "yaml", "docker", "test_theirs"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('this file is not ours')\n")
    plan = said(fresh / "rmqha", "verify", "--rmq-plan", "-v", "-k", "not test_theirs", cwd=tmp_path)
    assert [name for name in SCENARIOS if name not in plan] == []


@pytest.mark.parametrize("options", [(), ("-v",)])
def test_no_path_leads_from_the_current_folder_into_the_installation(
    fresh: Path, tmp_path: Path, options: tuple[str, ...]
) -> None:
    """The command line is that of ``rmqha verify``. A plugin fails the scenario before it needs an engine."""
    (tmp_path / "no_engine.py").write_text(CONFTEST + NO_ENGINE)
    script = (
        "import subprocess, sys; from pytest_rmqha.commands.verify import command_line, parse_settings; "
        "words = command_line(sys.argv[1:], parse_settings(sys.argv[1:]), reports=False); "
        "subprocess.run([sys.executable, '-m', 'pytest', *words])"
    )
    words = ("-p", "no_engine", "-k", "test_each_durable_queue_has", *options)

    output = said(fresh / "python", "-c", script, *words, cwd=tmp_path)

    assert "\nsuites/test_0_promises.py" in output
    assert "\nERROR suites/test_0_promises.py::" in output
    assert "../" not in output
    (manifest,) = tmp_path.glob("reports/*/manifest.json")
    assert '"nodeid": "suites/test_0_promises.py::' in manifest.read_text()
