"""The code of the manual: each block with a file name is written to that file, and collected or run."""

from __future__ import annotations

import re
import runpy
from pathlib import Path
from unittest.mock import Mock

import pytest
import yaml

from pytest_rmqha.faults import Fault
from pytest_rmqha.importers.collected import require_collected
from pytest_rmqha.importers.compose.topology_file import from_compose
from tests.plugin.conftest import CONFTEST, in_session
from tests.support.doc_blocks import DOCS, Blocks, blocks, list_python_blocks

SCENARIO = "writing-a-scenario.md"
STACK = "reference-stack.md"
DISK_LIMIT = 500_000_000


@pytest.fixture
def written(pytester: pytest.Pytester, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Blocks:
    """Write the page's files, and a plugin ``declared`` that provides a topology without Docker."""
    monkeypatch.setenv("PYTHONPATH", f"{pytester.path}:{request.config.rootpath}")
    files = blocks(SCENARIO)
    for name, code in {**files, "declared.py": CONFTEST}.items():
        (pytester.path / name).parent.mkdir(parents=True, exist_ok=True)
        (pytester.path / name).write_text(code, encoding="utf-8")
    return files


def run(*arguments: str) -> pytest.RunResult:
    return in_session("-p", "declared", *arguments)


def test_every_scenario_of_the_page_is_collected_and_planned(written: Blocks) -> None:
    result = run("--rmq-plan", "--rmq-profile=nightly", "--strict-markers")

    assert result.ret == pytest.ExitCode.OK
    plan = result.stdout.str()
    assert "deselected" not in plan
    declared = re.findall(r'Scenario\(\s*"(X\d+)"', written["conftest.py"])
    assert declared
    for name in declared:
        assert re.search(rf"\b{name}\b", plan), f"{name} is not in the plan:\n{plan}"


def test_two_ids_of_one_experiment_are_planned_together(written: Blocks) -> None:
    plan = run("--rmq-plan", "-v").stdout.str()
    assert re.search(r"kill_the_vip_holder.*X3,? X4|X3,? X4.*kill_the_vip_holder", plan), plan


def test_recipes_for_own_clients_are_whole_tests(pytester, request, monkeypatch):
    """tests/live/test_own_client.py runs them on brokers."""
    monkeypatch.setenv("PYTHONPATH", str(request.config.rootpath))
    pytester.makeconftest(CONFTEST)
    recipes = list_python_blocks(DOCS / "own-client.md")
    pytester.makepyfile(**{f"test_{number}": recipe for number, recipe in enumerate(recipes)})
    pytester.makepyfile(aio_pika="", celery="from unittest.mock import Mock as Celery")  # they are no dependencies

    result = in_session("--collect-only", "-q")

    result.stdout.fnmatch_lines([f"test_{number}.py::test_*" for number in sorted(range(len(recipes)), key=str)])
    assert result.ret == pytest.ExitCode.OK


def test_the_examples_import_only_the_testing_module() -> None:
    code = "".join(blocks(SCENARIO).values())

    assert set(re.findall(r"(?:from|import) (pytest_rmqha\S*)", code)) == {"pytest_rmqha.testing"}


@pytest.fixture
def cluster() -> Mock:
    """Provide three brokers that learn the first one's disk limit and alarm at once."""
    nodes = [Mock(service=f"rmq{number}") for number in (1, 2, 3)]
    nodes[0].name = "rabbit@rmq1"

    def set_limit(*command: str) -> None:
        limit = int(command[-1])
        for node in nodes:
            node.view.return_value = {"rabbit@rmq1": {"disk_free_limit": limit, "disk_free_alarm": limit > DISK_LIMIT}}

    set_limit(str(DISK_LIMIT))
    nodes[0].run.side_effect = set_limit
    return Mock(nodes=nodes)


@pytest.fixture
def fault(written: Blocks, cluster: Mock) -> Fault:
    return runpy.run_path("disk.py")["disk_alarm"](cluster, cluster.nodes[0])


def test_the_example_fault_can_be_healed_early_and_twice(cluster: Mock, fault: Fault) -> None:
    fault.heal()
    cluster.nodes[0].run.assert_not_called()
    assert not fault.in_effect() and fault.is_gone()

    fault.inject()
    assert fault.in_effect() and not fault.is_gone()

    fault.heal()
    fault.heal()
    assert not fault.in_effect() and fault.is_gone()


def test_the_probes_of_the_example_fault_ask_every_broker(cluster: Mock, fault: Fault) -> None:
    fault.inject()
    cluster.nodes[2].view()["rabbit@rmq1"]["disk_free_alarm"] = False
    assert not fault.in_effect() and not fault.is_gone()

    fault.heal()
    cluster.nodes[2].view()["rabbit@rmq1"]["disk_free_alarm"] = True
    assert fault.undone() and not fault.is_gone()


def test_the_sample_of_servers_yaml_is_accepted(tmp_path: Path) -> None:
    (tmp_path / "servers.yaml").write_text(blocks("servers.md")["servers.yaml"])

    assert require_collected(tmp_path).cluster == "orders"


def test_the_fields_of_a_fault_are_those_of_the_page() -> None:
    page = (DOCS / SCENARIO).read_text(encoding="utf-8").partition("### Fields")[2].partition("\n#")[0]
    fields = {name for row in re.findall(r"^\| (`.*?) \|", page, re.MULTILINE) for name in re.findall(r"`(\w+)`", row)}
    assert fields == set(Fault.__dataclass_fields__)


def test_the_compose_file_of_the_page_is_a_topology() -> None:
    topology = from_compose(yaml.safe_load(blocks(STACK)["stack/compose.yaml"]), "stack")
    assert [b.hostname for b in topology.brokers] == ["rmq1", "rmq2", "rmq3"]
    assert [b.hostname for b in topology.balancers] == ["lb1", "lb2"]
    assert topology.vip == "198.18.40.46"


def test_a_word_of_the_glossary_is_there_once_and_takes_one_line() -> None:
    glossary = (DOCS / "verdicts.md").read_text(encoding="utf-8").partition("## Glossary")[2]
    rows = re.findall(r"^\| (.*?) \| (.*?) \|$", glossary, re.MULTILINE)
    terms = [term for term, _ in rows if term != "term"]
    words = ", ".join(terms).split(", ")
    assert {"time limit", "cause", "defect", "risk", "lead", "assumption"} <= set(words)
    assert sorted(set(words)) == sorted(words)
