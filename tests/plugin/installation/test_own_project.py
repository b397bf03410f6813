"""The installed ``rmqha verify`` plans the tests of a user's project, and explains why it cannot import them."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.warm_command import WarmCommand

pytestmark = pytest.mark.xdist_group("wheel")
PLAN = ("rmqha", "verify", "tests", "--plan")
TEST = "def test_orders_survive(rmq_amqp_url): pass\n"
TEST_COUNT = re.compile(r"^(?:At most )?(\d+) tests?, about", re.MULTILINE)  # "At most 52 tests, about 9 minutes."


@pytest.fixture
def project(tmp_path: Path) -> Path:
    (tmp_path / "pyproject.toml").write_text('[tool.pytest.ini_options]\npythonpath = ["our code"]\n')
    (tmp_path / "our code").mkdir()
    (tmp_path / "our code/shop.py").touch()
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_orders.py").write_text(TEST)
    return tmp_path


@pytest.mark.slow
def test_plan_counts_ordinary_tests(installed_command: WarmCommand, project: Path) -> None:
    commands = (["rmqha", "verify", "--plan"], PLAN, [*PLAN, "-k", "test_orders_survive"])

    gate, both, own = (installed_command.run(command, project).stdout for command in commands)

    assert int(TEST_COUNT.search(both)[1]) == int(TEST_COUNT.search(gate)[1]) + 1
    assert int(TEST_COUNT.search(own)[1]) == 1
    assert "your tests orders survive" in " ".join(both.split())


@pytest.mark.slow
@pytest.mark.parametrize("importer", ["test_orders.py", "conftest.py", "deeper/conftest.py"])
def test_advised_command_imports_from_the_pythonpath(
    installed_command: WarmCommand, fresh: Path, project: Path, importer: str
) -> None:
    (project / "tests/deeper").mkdir()
    (project / "tests" / importer).write_text(f"import shop\n{TEST}")

    failed = installed_command.run(PLAN, project)

    *_, cause, command = failed.stdout.splitlines()
    assert failed.returncode != 0
    assert "shop was not found, because this command ignores pyproject.toml and its pythonpath" in cause

    environment = {"PATH": str(fresh), "DOCKER_HOST": "unix:///nonexistent/docker.sock"}
    advised = subprocess.run(
        command, shell=True, cwd=project, env=environment, capture_output=True, text=True, timeout=180
    )

    assert advised.returncode == 0, advised.stdout + advised.stderr
    assert "orders survive" in advised.stdout


@pytest.mark.slow
def test_plan_with_another_collection_error_advises_no_run(installed_command: WarmCommand, project: Path) -> None:
    (project / "tests/test_orders.py").write_text("import not_installed\n")

    result = installed_command.run(PLAN, project)

    assert result.returncode != 0
    assert result.stdout.splitlines()[-1] == "This plan is incomplete. Correct the 1 collection error above."
    assert "run the same command" not in result.stdout
