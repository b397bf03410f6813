"""``rmqha verify`` prints in its own words, or as JSON. Plain pytest keeps its output."""

import json
import os
import re
from pathlib import Path

import pytest

from pytest_rmqha.results.verdict.exit_code import INTERRUPTED, NO_VERDICT, SAFE, UNSAFE, WRONG_USE
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from tests.plugin.bad_input import machine

FIVE_HOSTS = str(Path(__file__).parents[3] / "examples" / "five-hosts")
WORDS_OF_PYTEST = ("test session starts", "plugins:", "collected", "SKIPPED", "====", "generated xml", "--rmq-")


def plan(folder, *words):
    return machine.run("rmqha", ["verify", FIVE_HOSTS, "--plan", *words], folder, os.environ, machine.keep_interpreter)


def list_words_of_pytest(text):
    return [word for word in WORDS_OF_PYTEST if word in text]


@pytest.mark.slow
def test_plan_shows_the_stack_and_the_faults_in_words(tmp_path):
    result = plan(tmp_path)

    assert result.code == SAFE, result.text
    assert list_words_of_pytest(result.text) == []
    assert "198.18.70.100" in result.out
    assert [
        name
        for name in ("G4", "P7", "G20", "G7", "G1")
        if CATALOGUE[name].situation not in " ".join(result.out.split())
    ] == []
    assert "G4" not in result.out
    assert "Toxiproxy" not in result.out


@pytest.mark.slow
def test_verbose_plan_adds_the_ids_and_the_usual_substitutions(tmp_path):
    result = plan(tmp_path, "-v")

    assert "G4" in result.out
    assert "Toxiproxy" in result.out
    assert "test session starts" not in result.out


@pytest.mark.slow
def test_unusual_substitution_is_shown_without_being_asked_for(tmp_path):
    assert "your RabbitMQ 4.3 is replaced by 4.2" in plan(tmp_path, "--version=4.2").out


@pytest.mark.slow
def test_double_verbosity_shows_the_output_of_pytest(tmp_path):
    assert "test session starts" in plan(tmp_path, "-vv").out


@pytest.mark.slow
def test_plan_is_printed_as_json(tmp_path):
    result = plan(tmp_path, "--json")

    document = json.loads(result.out)
    assert (document["exit_code"], document["series"], document["obstacles"]) == (SAFE, "4.3", [])
    assert [host["host"] for host in document["hosts"]] == ["mq1", "mq2", "mq3", "edge1", "edge2"]
    [killed] = [experiment for experiment in document["experiments"] if experiment["fault"] == "queue leader killed"]
    assert "N1" in [scenario["id"] for scenario in killed["scenarios"]]


@pytest.mark.slow
@pytest.mark.parametrize("workers", [[], ["-n", "2"]], ids=["serial", "parallel"])
def test_run_ends_with_the_verdict_and_the_report(rmqha, tmp_path, workers):
    result = rmqha(["verify", "shop", *workers])

    lines = result.out.splitlines()
    assert lines[-1].startswith("SAFE: "), result.text
    assert (tmp_path / lines[-1].rpartition("Report: ")[2]).is_file()
    assert sum(line.startswith("R9 passed: ") for line in lines) == 1
    unavoidable = ["generated xml"] if pytest.version_tuple < (9,) else []  # pytest 8 prints that even with -qq
    assert list_words_of_pytest(result.text) in ([], unavoidable)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("planted", "verdict"), [("broken()", "NOT SAFE"), ("os.kill(os.getpid(), signal.SIGTERM)", "INCOMPLETE")]
)
def test_unsuccessful_run_ends_with_its_verdict(rmqha, planted, verdict):
    result = rmqha(["verify", "shop"], PLANTED=planted)

    assert result.out.splitlines()[-1].startswith(f"{verdict}: "), result.text
    assert "R9 passed" not in result.out


@pytest.mark.slow
@pytest.mark.parametrize(("words", "has_traceback"), [([], False), (["-v"], True)])
def test_traceback_of_a_diagnosed_error_is_shown_only_when_verbose(rmqha, words, has_traceback):
    planted = "from pytest_rmqha.errors import NotHealed; raise NotHealed('the link is still cut')"

    result = rmqha(["verify", "shop", *words], PLANTED=planted)

    assert result.code == NO_VERDICT
    assert "the link is still cut" in result.out
    assert ("= FAILURES =" in result.out) is has_traceback


def test_failed_heal_is_shown_without_a_traceback(rmqha):
    planted = "from pytest_rmqha.errors import NotHealed as E; e = E('cut'); e.add_note('Another heal failed'); raise e"

    result = rmqha(["verify", "shop"], PLANTED=planted)

    assert "  Another heal failed\n" in result.out
    assert "= FAILURES =" not in result.out


def test_json_is_not_safe_if_the_session_fails_after_its_result(rmqha, tmp_path):
    (tmp_path / "suites/conftest.py").write_text("def pytest_unconfigure(): raise KeyboardInterrupt")

    document = json.loads(rmqha(["verify", "shop", "--json"]).out)

    assert (document["exit_code"], document["verdict"]) == (INTERRUPTED, "INCOMPLETE")


def test_file_of_own_tests_does_not_make_the_run_incomplete(rmqha, tmp_path):
    (tmp_path / "test_own.py").write_text("def test_own(): assert 1 + 1 == 2")

    assert rmqha(["verify", "shop", "test_own.py"]).out.splitlines()[-1].startswith("SAFE: ")


@pytest.mark.slow
def test_reason_for_ending_early_precedes_the_verdict(rmqha):
    result = rmqha(["verify", "shop"], PLANTED="pytest.exit('haproxy.cfg has errors', returncode=4)")

    lines = result.out.splitlines()
    assert "haproxy.cfg has errors" in lines
    assert lines[-1].startswith("INCOMPLETE: ")
    assert "_pytest" not in result.text


def test_unexpected_error_keeps_its_traceback(rmqha):
    assert "= FAILURES =" in rmqha(["verify", "shop"], PLANTED="1 / 0").out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("planted", "code", "verdict"),
    [("", SAFE, "SAFE"), ("broken()", UNSAFE, "NOT SAFE"), ("raise OSError", NO_VERDICT, "UNDECIDED")],
)
def test_verdict_is_printed_as_json(rmqha, planted, code, verdict):
    result = rmqha(["verify", "--json", "shop"], PLANTED=planted)

    document = json.loads(result.out)
    assert (result.code, document["exit_code"], document["verdict"]) == (code, code, verdict)
    assert Path(document["report"]).is_file()
    assert [problem["ids"] for problem in document["problems"]] == ([["R9"]] if planted else [])
    assert f"{verdict}: " in result.err


@pytest.mark.parametrize("mistake", ["--profile=daily", "--scenario=Z9", "--config=shop"])
def test_refusal_as_json_has_no_verdict(rmqha, mistake):
    result = rmqha(["verify", "shop", "--json", mistake])

    document = json.loads(result.out)
    assert (list(document), document["exit_code"]) == (["exit_code", "obstacles"], WRONG_USE)
    assert mistake.partition("=")[2] in document["obstacles"][0]
    assert result.err.splitlines()[-1].startswith("rmqha verify: ")


@pytest.mark.slow
def test_series_is_called_assumed_if_the_operator_chooses_the_image(tmp_path):
    resource = "apiVersion: rabbitmq.com/v1beta1\nkind: RabbitmqCluster\nmetadata: {name: bus}\nspec: {replicas: 3}\n"
    (tmp_path / "cluster.yaml").write_text(resource)

    result = machine.run("rmqha", ["verify", str(tmp_path), "--plan"], tmp_path, os.environ, machine.keep_interpreter)

    assert re.search(r"broker image: \S+ \(assumed\)\nRabbitMQ series: .*, assumed\n", result.out), result.text
