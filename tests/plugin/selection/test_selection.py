"""Which scenarios run and in which order. Every deselection is reported."""

from __future__ import annotations

import json

import pytest

from pytest_rmqha.results.verdict.open_items import OpenReason
from tests.plugin.conftest import Session
from tests.support.session_results import assess_newest_run, read_newest_manifest, read_results

SCENARIOS = """
@pytest.mark.rmq_scenario("N1")
def test_promise(): holds()

@pytest.mark.rmq_scenario("N8")
def test_demonstration(): holds()

@pytest.mark.rmq_scenario("N6")
@pytest.mark.rmq_requires("mirrors")
def test_mirrors(): holds()

@pytest.mark.rmq_scenario("C2")
@pytest.mark.rmq_requires("ram", "five_nodes")
def test_ram(): holds()

@pytest.mark.rmq_scenario("L8")
@pytest.mark.rmq_profile("nightly")
def test_campaign(): holds()

@pytest.mark.rmq_scenario("P2")
@pytest.mark.rmq_variant("preempt")
def test_variant(): holds()
"""


def test_deselected_scenarios_are_listed_with_their_reasons(session: Session) -> None:
    result = session(SCENARIOS, "--rmq-version=4.0", "-v")

    result.assert_outcomes(passed=3, deselected=3)
    result.stdout.fnmatch_lines_random(
        [
            "*N6*requires mirrored queues (RabbitMQ 3.8 to 3.13, not 4.0)",
            "*C2*requires a RAM node (three has disc nodes only); requires at least 5 brokers (three has 3)",
            "*L8*requires --rmq-profile=nightly",
        ]
    )


def test_user_configuration_runs_only_promises(session: Session, pytester: pytest.Pytester) -> None:
    pytester.mkdir("theirs").joinpath("haproxy.cfg").write_text("global\n")

    result = session(SCENARIOS, "--rmq-config=theirs", "--rmq-profile=nightly", "-v")

    result.stdout.fnmatch_lines_random(
        ["*N8 C2*only on the reference stack", "*P2*variant preempt applies only to the reference configuration"]
    )
    assert read_results()["L8"] == "passed"


def test_scenarios_deselected_on_the_command_line_are_listed(session: Session) -> None:
    result = session(SCENARIOS, "-k", "promise", "-v")
    result.stdout.fnmatch_lines_random(["*N6 N8 P2*on the command line*", "*L8*--rmq-profile=nightly", "INCOMPLETE: *"])
    assert assess_newest_run().find_open(OpenReason.NOT_CHOSEN).ids == ("N6", "P2")


def test_run_limited_to_named_files_is_incomplete(session: Session) -> None:
    result = session(SCENARIOS, "test_scenarios.py")
    result.stdout.fnmatch_lines(["INCOMPLETE: *test_scenarios.py*"])
    assert assess_newest_run().find_open(OpenReason.NARROWED)


def test_manifest_lists_settings_and_deselections(session: Session, pytester: pytest.Pytester) -> None:
    session(SCENARIOS, "--rmq-seed=11", "--rmq-version=4.3")

    (folder,) = (pytester.path / "reports").iterdir()
    manifest = json.loads((folder / "manifest.json").read_text())
    assert manifest["seed"] == 11
    assert manifest["settings"]["version"] == {"value": "4.3", "source": "option"}
    assert {name for entry in manifest["left_out"] for name in entry["ids"]} == {"N6", "C2", "L8"}
    assert all(entry["reason"] for entry in manifest["left_out"])
    assert {name for entry in manifest["scenarios"] for name in entry["ids"]} == {"N1", "N8", "P2"}
    assert "manifest.json" in (folder / "SHA256SUMS").read_text()


def test_run_does_not_pass_when_everything_is_deselected(session: Session) -> None:
    result = session('@pytest.mark.rmq_scenario("C2")\n@pytest.mark.rmq_requires("ram")\ndef test_it(): holds()')
    assert result.ret == pytest.ExitCode.NO_TESTS_COLLECTED


def test_order_follows_chapters_groups_variants_and_ends_with_fresh_clusters(session: Session) -> None:
    result = session(
        """
        @pytest.mark.rmq_scenario("N3")
        @pytest.mark.rmq_fresh_cluster
        def test_7(): holds()

        @pytest.mark.rmq_scenario("P2")
        @pytest.mark.rmq_variant("autoheal")
        def test_4(): holds()

        @pytest.mark.rmq_scenario("V1")
        def test_3(): holds()

        def test_0(): pass

        @pytest.mark.rmq_scenario("P3")
        @pytest.mark.rmq_variant("ignore")
        def test_6(): holds()

        @pytest.mark.rmq_scenario("N1")
        def test_1(): holds()

        @pytest.mark.rmq_scenario("V2")
        @pytest.mark.rmq_variant("autoheal")
        def test_5(): holds()

        @pytest.mark.rmq_scenario("N2")
        def test_2(): holds()
        """,
        "-v",
    )
    passed = [line.split("::test_")[1][0] for line in result.outlines if "::test_" in line and "PASSED" in line]
    assert passed == ["1", "2", "3", "0", "4", "5", "6", "7"]


def test_hooks_add_user_scenarios_and_capabilities(session: Session, pytester: pytest.Pytester) -> None:
    session()
    conftest = pytester.path / "conftest.py"
    conftest.write_text(
        conftest.read_text()
        + """
from pytest_rmqha.scenarios.catalogue import Scenario

def pytest_rmqha_scenarios(config):
    return [Scenario("X1", 10, "our own")]

def pytest_rmqha_capabilities(config):
    return {"gpu": lambda topology, line: "" if line == "9" else "no gpu"}
"""
    )
    result = session(
        """
        @pytest.mark.rmq_scenario("X1")
        def test_own(): holds()

        @pytest.mark.rmq_scenario("N1")
        @pytest.mark.rmq_requires("gpu")
        def test_gpu(): holds()
        """,
        "-v",
    )
    result.assert_outcomes(passed=1, deselected=1)
    assert read_results() == {"X1": "passed"}
    result.stdout.fnmatch_lines(["*N1*no gpu"])


@pytest.mark.slow
@pytest.mark.parametrize("option", ["--rmq-plan", "--collect-only"])
def test_the_plan_runs_nothing_and_needs_no_docker(
    session: Session, pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, option: str
) -> None:
    session()
    (pytester.path / "conftest.py").write_text("")
    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:1")

    result = session(SCENARIOS, option, "-v", "--rmq-topology=3node", "--rmq-version=4.3")

    assert result.ret == pytest.ExitCode.OK
    result.stdout.fnmatch_lines(
        [
            "*RabbitMQ HA plan*",
            "*1 N1*scenario*test_promise",
            "*a synchronised replica takes over from a killed queue leader*",
        ]
    )
    result.stdout.fnmatch_lines(["*requires mirrored queues (*, not 4.3)*"])
    assert not (pytester.path / "reports").exists()


def test_a_marker_declares_a_user_scenario_and_the_run_stays_incomplete(
    session: Session, pytester: pytest.Pytester
) -> None:
    result = session(
        """
        @pytest.mark.rmq_scenario("X1", title="ours")
        def test_own(): holds()

        @pytest.mark.rmq_scenario("N1", title="a copy")
        def test_copy(): holds()
        """
    )

    result.assert_outcomes(passed=2)
    assert [item.why for item in assess_newest_run().open] == [OpenReason.NOT_COLLECTED]
    assert read_newest_manifest(pytester)["own_scenarios"] == {"X1": "ours"}
