"""The wheel carries plugin, suites and topologies: installed into a fresh environment, it runs from any folder."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.plugin.conftest import CONFTEST
from tests.support.installed import COPIED_SCENARIOS, ROOT, copy_scenarios, run_installed

pytestmark = pytest.mark.xdist_group("wheel")  # one worker builds the wheel for all tests
SCENARIOS = ("N1", "S1", "P3", "B7", "C9", "V12", "K1")
TYPED_PROJECT = """
from typing import assert_type

from pytest_rmqha.testing import Stage, killed, seconds


def test_orders(rmq_stage: Stage) -> None:
    assert_type(rmq_stage.cluster.vhost, str)
    assert_type(seconds(1).stated, float)
    killed(rmq_stage.cluster, "rmq1")  # type: ignore[arg-type]
"""
NO_ENGINE = """

def pytest_itemcollected(item):
    item.fixturenames = []


def pytest_runtest_setup():
    raise RuntimeError("no engine")
"""


@pytest.mark.slow
def test_environment_lacks_the_tools_of_development(fresh: Path, tmp_path: Path) -> None:
    script = "from importlib.util import find_spec; print(bool(find_spec('pika')), bool(find_spec('jsonschema')))"

    assert run_installed(fresh / "python", "-c", script, cwd=tmp_path).split() == ["True", "False"]


@pytest.mark.slow
def test_mypy_of_a_user_sees_the_types(fresh: Path, tmp_path: Path) -> None:
    """With --strict, mypy also fails if it does not find the error that the project ignores."""
    (tmp_path / "test_orders.py").write_text(TYPED_PROJECT)
    mypy = (sys.executable, "-m", "mypy", "--strict", "--python-executable", fresh / "python")

    run_installed(*mypy, "test_orders.py", cwd=tmp_path)


@pytest.mark.slow
def test_workers_print_no_warning_if_the_package_was_imported_before_pytest(fresh: Path, tmp_path: Path) -> None:
    (tmp_path / "test_theirs.py").write_text("def test_sum():\n    assert 1 + 1 == 2\n")
    script = "import pytest_rmqha, pytest; raise SystemExit(pytest.main(['-n', '1']))"

    assert "1 passed in" in run_installed(fresh / "python", "-c", script, cwd=tmp_path)


@pytest.mark.slow
def test_scenarios_are_collected_from_an_installed_wheel(fresh: Path, tmp_path: Path) -> None:
    places = run_installed(
        fresh / "python",
        "-c",
        "from pytest_rmqha import plugin; from pytest_rmqha.deployment import shipped; "
        "print(plugin.__file__); print(shipped.suites_folder()); print(shipped.engine_script()); "
        "print(*shipped.topologies())",
        cwd=tmp_path,
    ).splitlines()
    assert all(place.startswith(str(fresh.parent)) and Path(place).exists() for place in places[:3]), places
    assert places[3].split() == ["1node", "2disc1ram", "3node", "3node-ram"]

    plan = run_installed(
        fresh / "python", "-m", "pytest", places[1], "--rmq-plan", "-v", "-p", "no:cacheprovider", cwd=tmp_path
    )
    assert [name for name in SCENARIOS if name not in plan] == []


@pytest.mark.slow
def test_the_installed_command_plans_from_an_empty_folder(fresh: Path, tmp_path: Path) -> None:
    plan = run_installed(fresh / "rmqha", "verify", "--rmq-plan", "-v", "-p", "no:cacheprovider", cwd=tmp_path)
    assert [name for name in SCENARIOS if name not in plan] == []
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_installed_command_prints_no_warning_when_pytest_rewrites_assertions(fresh: Path, tmp_path: Path) -> None:
    """A plan turns the rewriting off. A list of tests starts pytest as a run does."""
    assert "general/test_healthy_stack.py::" in run_installed(
        fresh / "rmqha", "verify", "--collect-only", "-q", cwd=tmp_path
    )


@pytest.mark.slow
def test_plan_loads_nothing_that_only_a_run_needs(fresh: Path, tmp_path: Path) -> None:
    """Imports take most of a plan's time. A second interpreter would repeat them, and would not print the modules."""
    script = "import sys; from pytest_rmqha import cli; assert cli.main() == 0; print(*sys.modules)"
    arguments = ("verify", ROOT / "examples/five-hosts", "--plan")

    output = run_installed(fresh / "python", "-c", script, *arguments, cwd=tmp_path)

    modules = set(output.splitlines()[-1].split())
    assert "pytest_rmqha.plugin.collection.collecting" in modules
    assert modules.isdisjoint({"cryptography", "jinja2", "pika", "testcontainers"})


@pytest.mark.slow
def test_plan_of_the_module_imports_no_plugin_from_the_current_folder(fresh: Path, tmp_path: Path) -> None:
    (tmp_path / "xdist.py").write_text("raise SystemExit('this file is not ours')\n")

    plan = run_installed(fresh / "python", "-m", "pytest_rmqha.cli", "verify", "--plan", cwd=tmp_path)

    assert "Nothing was started." in plan


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-k", "not test_theirs")], ids=["in one process", "in a new interpreter"])
def test_user_project_in_the_current_folder_is_ignored(fresh: Path, tmp_path: Path, options: tuple[str, ...]) -> None:
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = --of-another-plugin\nrmq_profile = none\ntestpaths = x\n")
    for name in ("conftest", "yaml", "docker", "test_theirs"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('this file is not ours')\n")
    plan = run_installed(fresh / "rmqha", "verify", "--rmq-plan", "-v", *options, cwd=tmp_path)
    assert [name for name in SCENARIOS if name not in plan] == []


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-v",), ("-vv",)])
def test_no_path_leads_from_the_current_folder_into_the_installation(
    fresh: Path, tmp_path: Path, options: tuple[str, ...]
) -> None:
    """The command line is that of ``rmqha verify``. A plugin fails the scenario before it needs an engine."""
    (tmp_path / "no_engine.py").write_text(CONFTEST + NO_ENGINE)
    script = (
        "import subprocess, sys; from pytest_rmqha.cli.commands.verify import list_pytest_arguments, parse_settings; "
        "from pytest_rmqha.cli.command_line import parse_command_line; "
        "line = parse_command_line('rmqha verify', sys.argv[1:]); "
        "words = list_pytest_arguments(line, parse_settings(sys.argv[1:]), reports=False); "
        "subprocess.run([sys.executable, '-m', 'pytest', *words])"
    )
    arguments = ("-p", "no_engine", "-k", "test_each_durable_queue_has", *options)

    output = run_installed(fresh / "python", "-c", script, *arguments, cwd=tmp_path)

    assert "\n 1. Undecided: " in output
    assert ("\nsuites/general/test_healthy_stack.py::" in output) is ("-vv" in options)
    assert "../" not in output
    (manifest,) = tmp_path.glob("reports/*/manifest.json")
    assert '"nodeid": "suites/general/test_healthy_stack.py::' in manifest.read_text()


@pytest.mark.slow
def test_copied_scenarios_are_collected_in_an_empty_project(fresh, tmp_path):
    copy_scenarios(tmp_path)
    pytest_command = (fresh / "python", "-m", "pytest", "--rmq-profile=weekly", "--rmq-plan", "-v")

    plan = run_installed(*pytest_command, cwd=tmp_path)

    assert "3 items" in plan
    for scenario_id, file in COPIED_SCENARIOS.items():
        assert scenario_id in plan
        assert f"{file}::test_" in plan
