"""With ``--rmq-config-base``, the scenarios that a change affects run first, and the document shows the change."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.plugin.conftest import Session
from tests.support.inputs.small_deployments import DEPLOYED, write_files
from tests.support.manifests import validate
from tests.support.session_results import list_planned_ids, read_single_manifest
from tests.support.session_scenarios import UNORDERED_SCENARIOS

MEASURED = """
from pytest_rmqha.scenarios.experiment import experiment

@pytest.mark.rmq_scenario("P2")
@experiment(symptoms=["partition"])
def test_cut(): holds()

@pytest.mark.rmq_scenario("N1")
def test_killed(): holds()

@pytest.mark.rmq_scenario("V4")
def test_haproxy(): holds()
"""
SLOWER_VRRP = "vrrp_instance a {\n  advert_int 2\n}\n"
Change = Callable[[str, str], tuple[str, str]]


@pytest.fixture
def change(pytester: pytest.Pytester) -> Change:
    """Return a function that writes the tested folder: the deployed files, with another text in one of them."""

    def write(name: str, text: str) -> tuple[str, str]:
        write_files(pytester.path / "deployed", DEPLOYED)
        write_files(pytester.path / "theirs", {**DEPLOYED, name: text})
        return "--rmq-config=theirs", "--rmq-config-base=deployed"

    return write


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "order"),
    [
        ("rabbitmq.conf", "cluster_partition_handling = ignore\ndefault_pass = 0ldS3cret\n", ["P2", "N1", "V4"]),
        ("rabbitmq.conf", DEPLOYED["rabbitmq.conf"] + "log.console = true\n", ["N1", "P2", "V4"]),
        ("conf.d/20-cut.conf", "cluster_partition_handling = ignore\n", ["P2", "N1", "V4"]),
        ("keepalived.conf", "vrrp_instance a {\n  advert_int 1\n  priority 90\n}\n", ["V4", "N1", "P2"]),
    ],
    ids=["a line that a test measures", "another line of the brokers", "a new file", "a line of the balancers"],
)
def test_scenarios_affected_by_the_change_run_first(
    session: Session, change: Change, name: str, text: str, order: list[str]
) -> None:
    result = session(MEASURED, *change(name, text), "--rmq-plan", "-v")
    assert list_planned_ids(result) == order
    result.stdout.fnmatch_lines([f"changed from */deployed: {Path(name).name} of *. The affected scenarios run first"])


def test_first_and_last_scenarios_keep_their_positions(session: Session, change: Change) -> None:
    options = change("keepalived.conf", SLOWER_VRRP)
    order = list_planned_ids(session(UNORDERED_SCENARIOS, *options, "--rmq-plan", "-v"))
    assert order == ["G10", "G3", "V4 K1", "V1", "N2", "B1", "G11", "G1", "N3"]


def test_the_document_shows_the_lines_and_no_password(
    session: Session, pytester: pytest.Pytester, change: Change
) -> None:
    text = "cluster_partition_handling = ignore\ndefault_pass = n3wS3cret\ncluster_name = 0ldS3cret-n3wS3cret\n"
    session(MEASURED, *change("rabbitmq.conf", text))

    [folder] = (pytester.path / "reports").iterdir()
    manifest = json.loads((folder / "manifest.json").read_text())
    validate(manifest)
    page = (folder / "verdict.html").read_text(encoding="utf-8")
    assert "~ cluster_partition_handling: pause_minority → ignore" in page
    assert {each["key"]: each["after"] for each in manifest["differences"]} == {
        "cluster_partition_handling": "ignore",
        "default_pass": "***",
        "cluster_name": "***-***",
    }
    assert not [file for file in folder.rglob("*") if file.is_file() and b"S3cret" in file.read_bytes()]


def test_the_document_shows_a_new_file(session: Session, pytester: pytest.Pytester, change: Change) -> None:
    session(MEASURED, *change("conf.d/20-users.conf", "heartbeat = 21\ndefault_pass = n3wS3cret\n"))
    [page] = (pytester.path / "reports").glob("*/verdict.html")
    assert "21  (conf.d/20-users.conf:1)" in page.read_text(encoding="utf-8")


def test_identical_files_are_not_a_change(session: Session, pytester: pytest.Pytester, change: Change) -> None:
    result = session(MEASURED, *change("haproxy.cfg", DEPLOYED["haproxy.cfg"]))
    result.stdout.fnmatch_lines(["the copy's files are the same as in */deployed"])
    [page] = (pytester.path / "reports").glob("*/verdict.html")
    assert "files are the same as in the deployed configuration" in page.read_text(encoding="utf-8")


def test_error_in_the_deployed_files_does_not_stop_the_run(
    session: Session, pytester: pytest.Pytester, change: Change
) -> None:
    """Otherwise its repair could not be tested."""
    options = change("keepalived.conf", SLOWER_VRRP)
    (pytester.path / "deployed" / "rmq9").mkdir()
    (pytester.path / "deployed" / "keepalive.conf").write_text("a name that nobody reads")
    result = session(MEASURED, *options, "--rmq-plan", "-v")
    assert (result.ret, list_planned_ids(result)[0]) == (pytest.ExitCode.OK, "V4")


def test_missing_base_folder_is_refused(session: Session, change: Change) -> None:
    result = session(MEASURED, change("haproxy.cfg", "defaults\n")[0], "--rmq-config-base=nowhere")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["ERROR: --rmq-config-base: got nowhere; *does not exist: correct the path*"])


def test_base_without_a_configuration_is_refused(session: Session, change: Change) -> None:
    result = session(MEASURED, change("haproxy.cfg", "defaults\n")[1])
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["ERROR: --rmq-config-base: got no --rmq-config or --rmq-deployment; expected both*"])


UNEXPLAINED = """
from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.testing import check, judge

@pytest.mark.rmq_scenario("V12")
def test_frozen(): judge(check("clients_move", False, "clients stayed", Diagnosis(symptoms=("kept sessions",))))

@pytest.mark.rmq_scenario("P16")
def test_isolated(): judge(check("served", False, "clients waited", Diagnosis(symptoms=("isolated broker",))))
"""


@pytest.mark.slow
def test_changed_line_is_the_first_lead_of_an_unexplained_failure(
    session: Session, pytester: pytest.Pytester, change: Change
) -> None:
    result = session(UNEXPLAINED, *change("rabbitmq.conf", DEPLOYED["rabbitmq.conf"] + "delegate_count = 8\n"))

    result.stdout.fnmatch_lines(["*Leads: rabbitmq.conf:*: delegate_count = 8 (new in this change)"])
    assert result.stdout.str().count("Leads:") == 1
    stored = read_single_manifest(pytester)
    validate(stored)
    assert not any(problem["locations"] for problem in stored["problems"])
