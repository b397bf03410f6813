"""The catalogue and docs/scenarios.md match the tests in suites/."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.scenarios import catalogue
from scripts import scenarios

pytestmark = pytest.mark.xdist_group("scenarios")  # the page is generated once


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Generate the files in a separate process, because the script runs pytest."""
    output = tmp_path_factory.mktemp("generated")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("RMQ_", "PYTEST_"))}
    command = [sys.executable, "-m", "scripts.scenarios", str(output)]
    result = subprocess.run(
        command, cwd=Path(scenarios.__file__).parents[1], env=environment, capture_output=True, text=True, timeout=120
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return output


@pytest.fixture
def generated(folder: Path) -> str:
    return (folder / scenarios.FILE.name).read_text(encoding="utf-8")


@pytest.mark.slow
def test_the_catalogue_is_up_to_date(folder: Path) -> None:
    derived = (folder / catalogue.SHIPPED_FILE.name).read_text(encoding="utf-8")
    stored = catalogue.SHIPPED_FILE.read_text(encoding="utf-8")
    assert stored == derived, "the catalogue is out of date: run make scenarios"


@pytest.mark.slow
def test_the_page_is_up_to_date(generated: str) -> None:
    page = scenarios.FILE.read_text(encoding="utf-8")
    assert page == generated, "docs/scenarios.md is out of date: run make scenarios"


@pytest.mark.slow
def test_every_record_of_the_catalogue_has_a_test(generated: str) -> None:
    assert [scenario.id for scenario in catalogue.SHIPPED if f'<a id="{scenario.id}">' not in generated] == []


def read_first_rows(page: str) -> dict[str, list[str]]:
    """Map each scenario id to the other cells of its first row."""
    rows = {}
    for line in page.splitlines():
        if "</a>" in line:
            scenario_id, *cells = line.partition("</a>")[2].removesuffix(" |").split(" | ")
            rows[scenario_id] = cells
    return rows


@pytest.mark.slow
def test_a_row_states_only_the_restrictions_of_its_scenario(generated: str) -> None:
    rows = read_first_rows(generated)

    assert rows["G4"] == ["each durable queue survives the loss of its home node", "gate", "servers"]
    assert rows["N19"][1:] == ["weekly", f"`3node`; RabbitMQ 3.9 to {SERIES[-1]}"]
    assert rows["N8"][2] == "demonstration; RabbitMQ 3.8 to 3.13"
    assert rows["G13"][2] == "your own stack"
    assert "1node" in rows["B13"][2]


@pytest.mark.slow
def test_a_scenario_says_whether_it_runs_on_servers(generated: str) -> None:
    notes = {name: cells[2].split("; ") for name, cells in read_first_rows(generated).items()}

    assert "servers" in notes["N1"]
    assert "unused servers" in notes["B1"]
    assert notes["G7"] == [""]


@pytest.mark.slow
def test_a_scenario_that_needs_a_request_is_not_listed_as_part_of_the_gate(generated: str) -> None:
    profiles = {name: cells[1] for name, cells in read_first_rows(generated).items()}

    assert profiles["L8"] == "`--campaign`"
    assert profiles["L11"] == "`--replay`"
    assert profiles["H1"] == "`rmqha accept`"
    assert profiles["R9"] == "`rmqha upgrade`"


@pytest.mark.slow
def test_scenarios_that_run_only_on_servers_have_their_own_section(generated: str) -> None:
    section = generated.partition(f"## {scenarios.SERVERS_HEADING}")[2]

    assert list(read_first_rows(section)) == ["H1", "H2", "H3"]
