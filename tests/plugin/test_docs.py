"""The code of the manual: each block with a file name is written to that file, and collected or run."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from pytest_rmqha import cli
from pytest_rmqha.config.compose.reader import from_compose
from pytest_rmqha.faults import Fault
from tests.plugin.conftest import CONFTEST, in_session

DOCS = Path(__file__).resolve().parents[2] / "docs"
BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
NAMED = re.compile(r"# ([\w./-]+\.\w+)\n")
SCENARIO, STACK = "writing-a-scenario.md", "configuration.md"
Blocks = dict[str, str]


def blocks(page: str) -> Blocks:
    """file name -> code; a Python or YAML block that names no file fails, since nobody would try it."""
    found: Blocks = {}
    for language, code in BLOCK.findall((DOCS / page).read_text(encoding="utf-8")):
        name = NAMED.match(code)
        if language in ("python", "yaml"):
            assert name, f"{page}: a block of {language} begins with no file name: {code[:60]!r}"
            found[name[1]] = code
    return found


@pytest.fixture
def written(pytester: pytest.Pytester, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Blocks:
    """The pages' files in the current folder, and a plugin ``declared`` that declares a topology instead of docker."""
    monkeypatch.setenv("PYTHONPATH", f"{pytester.path}:{request.config.rootpath}")
    files = {**blocks(SCENARIO), **blocks(STACK)}
    for name, code in {**files, "declared.py": CONFTEST}.items():
        (pytester.path / name).parent.mkdir(parents=True, exist_ok=True)
        (pytester.path / name).write_text(code, encoding="utf-8")
    return files


def run(*arguments: str) -> pytest.RunResult:
    return in_session("-p", "declared", *arguments)


def test_every_scenario_of_the_page_is_collected_and_planned(written: Blocks) -> None:
    result = run("--rmq-plan", "--rmq-profile=nightly", "--strict-markers")

    assert result.ret == pytest.ExitCode.OK
    said = result.stdout.str()
    assert "left out" not in said
    for name in re.findall(r'Scenario\("(X\d+)"', written["conftest.py"]):
        assert re.search(rf"\b{name}\b", said), f"{name} is not in the plan:\n{said}"


def test_two_ids_of_one_play_are_planned_together(written: Blocks) -> None:
    said = run("--rmq-plan", "-v").stdout.str()
    assert re.search(r"kill_the_vip_holder.*X2,? X3|X2,? X3.*kill_the_vip_holder", said), said


def test_the_variant_and_the_demonstration_are_left_out_of_somebodys_own_stack(written: Blocks) -> None:
    own = ("--rmq-topology=stack/compose.yaml", "--rmq-plan", "-v", "--rmq-profile=nightly")
    assert re.search(r"deselected X4: ", run(*own).stdout.str())


def test_the_tests_of_the_complete_fault_pass(written: Blocks) -> None:
    tests = written["test_disk.py"].count("\ndef test_")
    run("test_disk.py").assert_outcomes(passed=tests)
    assert tests == 5


def test_the_fields_of_a_fault_are_those_of_the_page() -> None:
    page = (DOCS / SCENARIO).read_text(encoding="utf-8").partition("## Writing a fault")[2]
    fields = {name for row in re.findall(r"^\| (`.*?) \|", page, re.MULTILINE) for name in re.findall(r"`(\w+)`", row)}
    assert fields == set(Fault.__dataclass_fields__)


def test_the_compose_file_of_the_page_is_a_topology() -> None:
    topology = from_compose(yaml.safe_load(blocks(STACK)["stack/compose.yaml"]), "stack")
    assert [b.hostname for b in topology.brokers] == ["rmq1", "rmq2", "rmq3"]
    assert [b.hostname for b in topology.balancers] == ["lb1", "lb2"]
    assert topology.vip == "198.18.40.46"


def test_the_exported_configuration_fits_the_compose_file_of_the_page(written: Blocks) -> None:
    assert cli.main(["config", "export", "stack/config", "--version=3.13"]) == 0

    result = in_session("--rmq-topology=stack/compose.yaml", "--rmq-config=stack/config", "--rmq-plan")

    assert result.ret == pytest.ExitCode.OK


def test_a_word_of_the_glossary_is_there_once_and_takes_one_line() -> None:
    glossary = (DOCS / "results.md").read_text(encoding="utf-8").partition("## Glossary")[2]
    rows = re.findall(r"^\| (.*?) \| (.*?) \|$", glossary, re.MULTILINE)
    words = [word for word, _ in rows if word != "term"]
    assert {"objective", "deviation", "accepted", "promise", "demonstration", "experiment"} <= set(words)
    assert sorted(set(words)) == sorted(words)
