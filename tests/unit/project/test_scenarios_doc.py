"""docs/scenarios.md is what the tests in suites/ make of it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_rmqha import catalogue
from scripts import scenarios

pytestmark = pytest.mark.xdist_group("scenarios")  # the page is made once


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The page as the script writes it now, in a process of its own: it runs pytest. Settings from outside are left out."""
    file = tmp_path_factory.mktemp("made") / "scenarios.md"
    nobodys = {name: value for name, value in os.environ.items() if not name.startswith(("RMQ_", "PYTEST_"))}
    command = [sys.executable, "-m", "scripts.scenarios", str(file)]
    done = subprocess.run(
        command, cwd=Path(scenarios.__file__).parents[1], env=nobodys, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return file.read_text(encoding="utf-8")


def test_the_page_is_up_to_date(made: str) -> None:
    now = scenarios.FILE.read_text(encoding="utf-8")
    assert now == made, "docs/scenarios.md is not what the tests in suites/ say: run python -m scripts.scenarios"


def test_every_record_of_the_catalogue_has_a_test(made: str) -> None:
    assert [scenario.id for scenario in catalogue.SHIPPED if f'<a id="{scenario.id}">' not in made] == []


def test_a_scenario_has_its_kind_profile_topology_and_lines(made: str) -> None:
    known = '| <a id="G4"></a>G4 | each durable queue survives the loss of its home node | promise | gate | 2disc1ram, 3node, 3node-ram | 3.8 to 4.3 | yes |'
    assert known in made.splitlines()


def test_a_scenario_of_a_single_broker_names_the_topology_that_has_one(made: str) -> None:
    ends = {
        line.partition("</a>")[2].split(" | ")[0]: line.split(" | ")[4:]
        for line in made.splitlines()
        if line.startswith('| <a id="B')
    }
    assert ends["B13"][0] == "1node"
    assert ends["B1"][0] == "3node"


def test_a_scenario_says_whether_it_runs_on_servers(made: str) -> None:
    rows = [line.partition("</a>")[2].strip(" |").split(" | ") for line in made.splitlines() if "</a>" in line]
    servers = {row[0]: row[-1] for row in rows}
    assert {name for name, word in servers.items() if word == "only"} == {"H1", "H2", "H3"}
    assert set(servers.values()) == {"yes", "no", "unused", "only"}
