"""``--rmq-scenario``, and a deployment among the paths of tests."""

import json

import pytest

from pytest_rmqha.results.verdict.open_items import OpenReason
from tests.plugin.conftest import REQUIRE_NO_PROMISES
from tests.support.features import of_feature
from tests.support.session_results import assess_newest_run

BODY = f"""
{REQUIRE_NO_PROMISES}

@pytest.mark.rmq_scenario("N1")
def test_gate(): holds()

@pytest.mark.rmq_scenario("N1")
@pytest.mark.rmq_profile("nightly")
def test_nightly_variant(): holds()

@pytest.mark.rmq_scenario("N2", "V1")
def test_two_ids(): holds()

@pytest.mark.rmq_scenario("N13")
@pytest.mark.rmq_profile("weekly")
def test_weekly(): holds()

@pytest.mark.rmq_scenario("R9")
@pytest.mark.rmq_requires("upgrade", "majority")
def test_upgrade(): holds()
"""


def list_tests(file):
    return sorted(record["nodeid"].partition("::")[2] for record in json.loads(file.read_text())["scenarios"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["--rmq-scenario=n1"], ["test_gate"]),
        (["--rmq-scenario=V1, n13"], ["test_two_ids", "test_weekly"]),
        (["--rmq-scenario=V1", "--rmq-scenario", "N13"], ["test_two_ids", "test_weekly"]),
        (["--rmq-scenario=V1,N13", "-n", "2"], ["test_two_ids", "test_weekly"]),
        (["--rmq-scenario=V1,N13", "-k", "weekly"], ["test_weekly"]),
    ],
)
def test_named_scenarios_run_and_the_run_is_incomplete(session, pytester, arguments, expected):
    result = session(BODY, *arguments)

    (file,) = pytester.path.glob("reports/*/manifest.json")
    assert list_tests(file) == expected
    assert "--rmq-scenario=" in json.loads(file.read_text())["again"]
    result.stdout.fnmatch_lines(["INCOMPLETE*"])


@pytest.mark.slow
def test_shards_divide_the_named_scenarios(session, pytester):
    for shard in ("1/2", "2/2"):
        result = session(BODY, "--rmq-scenario=V1,N13", f"--rmq-shard={shard}")
        result.stdout.no_fnmatch_line("*asked for*")
        assert result.ret == pytest.ExitCode.OK

    assert sorted(map(list_tests, pytester.path.glob("reports/*/manifest.json"))) == [["test_two_ids"], ["test_weekly"]]


@pytest.mark.slow
def test_resume_runs_the_remaining_scenarios(session, pytester):
    session(BODY, "--rmq-scenario=N1")
    (first,) = pytester.path.glob("reports/*")

    session(BODY, "--rmq-scenario=N1,N13", f"--rmq-resume={first.name}").assert_outcomes(passed=1, deselected=4)


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (["--rmq-scenario=N1,r9"], "requires --rmq-upgrade-to"),
        of_feature(
            "upgrade",
            ["--rmq-topology=1node", "--rmq-version=4.2", "--rmq-upgrade-to=4.3"],
            "requires at least 3 brokers*",
        ),
    ],
)
def test_plan_names_a_requested_scenario_that_will_not_run(session, pytester, arguments, reason):
    (pytester.path / "conftest.py").unlink()  # it supplies a topology

    result = session(BODY, "--rmq-plan", *arguments)

    result.stdout.fnmatch_lines([f"R9 was asked for, but will not run: {reason}"])
    result.stdout.no_fnmatch_line("N1 was asked for*")


@pytest.mark.slow
@pytest.mark.parametrize("workers", [[], ["-n", "2"]])
def test_run_without_a_requested_scenario_does_not_pass(session, pytester, workers):
    result = session(BODY, "--rmq-scenario=N1,N2,R9", *workers)

    result.stdout.fnmatch_lines(["INCOMPLETE: *R9*--rmq-upgrade-to*"])
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert assess_newest_run().find_open(OpenReason.UNMET_REQUEST).ids == ("R9",)


@pytest.mark.parametrize("ids", ["N1,N99", "G4", "N1,"])
def test_id_without_a_test_is_a_usage_error(session, ids):
    result = session(BODY, f"--rmq-scenario={ids}")

    assert result.ret == 4
    result.stderr.fnmatch_lines(["*--rmq-scenario: got *the ids of collected scenarios*"])


def test_deployment_among_the_paths_is_a_usage_error(session, pytester):
    (pytester.mkdir("my-stack") / "cluster.yml").write_text("services: {mq: {image: rabbitmq}}")

    result = session(BODY, "test_scenarios.py", "my-stack")

    assert result.ret == 4
    result.stderr.fnmatch_lines(["*write --rmq-deployment=my-stack*"])


def test_example_deployment_is_planned(session, pytester, request):
    (pytester.path / "conftest.py").unlink()

    result = session(BODY, f"--rmq-deployment={request.config.rootpath}/examples/five-hosts", "--rmq-plan")

    assert result.ret == 0
    result.stdout.fnmatch_lines(["*mq3*198.18.70.13*", "*edge2*198.18.70.22*", "*VIP 198.18.70.100*"])
