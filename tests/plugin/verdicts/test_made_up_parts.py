"""A run is undecided until the user confirms the login that the copy makes up for a health check."""

from pathlib import Path

import pytest

from pytest_rmqha.results.runs.manifest import DOCUMENT, read_manifest
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE
from pytest_rmqha.results.verdict.open_items import OpenReason
from tests.plugin.conftest import REQUIRE_NO_PROMISES
from tests.plugin.verdicts.test_power_cuts import WITH_STACK
from tests.support.inputs.balancer_pair import COMPARISON, HAPROXY, write_pair

WITH_LOGIN = (HAPROXY, "option tcp-check", 'option tcp-check\n    tcp-check send "Basic ${BROKER_CHECK}"')
CHANGES = [WITH_LOGIN, (HAPROXY, "", COMPARISON), ("rmqha.yaml", "3.13", "4.3")]
WITHOUT_POWER_CUT, _, _ = WITH_STACK.format(obstacle="").partition('@pytest.mark.rmq_scenario("G20")')
BODY = f"{REQUIRE_NO_PROMISES}\n{WITHOUT_POWER_CUT}"


@pytest.fixture
def run(session):
    write_pair(Path("stack"), CHANGES)

    def run(*options):
        before = {*Path("reports").glob("*")}
        result = session(BODY, "--rmq-deployment=stack", *options)
        [folder] = {*Path("reports").glob("*")} - before
        return result, read_manifest(folder, asked_by="the test"), folder

    return run


@pytest.mark.slow
def test_run_is_undecided_until_the_draft_of_the_plan_is_in_the_agreement(session, run):
    result, manifest, folder = run()
    plan = session(BODY, "--rmq-deployment=stack", "--rmq-plan").stdout.str()

    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert assess(manifest).exit_code == assess(merge([manifest], "merged")).exit_code == NO_VERDICT
    assert assess(manifest).verdict == "undecided"
    assert assess(manifest).find_open(OpenReason.UNCONFIRMED)
    assert "user balancer-check on mq1, variable BROKER_CHECK on east" in (folder / DOCUMENT).read_text()
    assert "UNDECIDED" in plan

    draft = plan[plan.index("known_failures:") :].partition("\n\n")[0]
    Path("agreement.yaml").write_text(draft.replace("TODO", "Network team"))
    result, manifest, folder = run("--rmq-agreement=agreement.yaml")

    assert (result.ret, assess(manifest).exit_code) == (pytest.ExitCode.OK, SAFE)
    assert "Network team" in (folder / DOCUMENT).read_text()


@pytest.mark.slow
def test_only_deployed_files_vouch_for_it_in_a_pull_request(run):
    _, alone, _ = run("--rmq-fail-on-new")
    result, with_base, _ = run("--rmq-fail-on-new", f"--rmq-config-base={write_pair(Path('deployed'), CHANGES)}")

    assert (assess(alone).exit_code, assess(with_base).exit_code) == (NO_VERDICT, SAFE)
    assert result.ret == pytest.ExitCode.OK
    assert assess(with_base).verdict == "undecided"
