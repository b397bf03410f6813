"""A team adopts the gate with the drafts of ``--fail-on-new``, and then changes its files."""

import json
import shutil

import pytest

from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, LOSS
from pytest_rmqha.execution.overload import CLOCKS
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from tests.support.manifests import validate
from tests.support.reports import (
    list_missing,
)
from tests.support.session_results import assess_newest_run

LISTED = ["--fail-on-new", "--agreement=agreement.yaml"]


@pytest.fixture(autouse=True)
def typical_pair(request, tmp_path):
    shutil.copytree(request.config.rootpath / "examples/typical-pair", tmp_path / "config")


def fail(check, *subjects):
    return f"judge(Verdict(Outcome.BROKEN, {check!r}, 'it broke').about({subjects!r}))\n"


def find_run(folder):
    (manifest,) = folder.glob("*/manifest.json")
    return manifest.parent


def unwrap(result):
    return " ".join(result.text.split())


@pytest.mark.slow
def test_plan_passes_with_its_draft_until_a_defect_is_added(rmqha, tmp_path):
    first = rmqha(["verify", "config", "--plan", "--fail-on-new"])
    assert first.code == UNSAFE, first.text
    draft = first.text[first.text.index("known_failures:") :].partition("\n\n")[0]
    (tmp_path / "agreement.yaml").write_text(draft.replace("TODO", "ops"))

    moved = (tmp_path / "config").rename(tmp_path / "moved")
    haproxy = moved / "haproxy.cfg"
    haproxy.write_text("\n\n" + haproxy.read_text().replace("retries 3", "retries 3\n    option redispatch 1"))
    repaired = rmqha(["verify", "moved", "--plan", *LISTED])
    assert repaired.code == SAFE, repaired.text
    assert "haproxy.no-redispatch" in unwrap(repaired).partition(ENGLISH("standing_repaired"))[2]

    definitions = moved / "definitions.json"
    definitions.write_text(definitions.read_text().replace("quorum", "classic", 1))
    worse = rmqha(["verify", "moved", "--plan", "--agreement=agreement.yaml"], RMQ_FAIL_ON_NEW="1")
    assert worse.code == UNSAFE, worse.text
    assert list_missing(worse.text, "definitions.classic-queue", "definitions.json:") == []
    assert "- queue picks in vhost depot" in worse.text


@pytest.mark.slow
def test_run_passes_with_its_draft_until_a_later_check_fails(rmqha, tmp_path):
    old_failures = fail("first", "queue a") + fail("second", "queue a")
    first = rmqha(["verify", "config", "--fail-on-new", "--reports=first"], PLANTED=old_failures)
    assert first.code == UNSAFE, first.text
    draft = (find_run(tmp_path / "first") / "known-failures.yaml").read_text()
    (tmp_path / "agreement.yaml").write_text(draft.replace("TODO", "<ops>"))

    adopted = rmqha(["verify", "config", *LISTED, "--reports=adopted"], PLANTED=old_failures)
    assert adopted.code == SAFE, adopted.text
    assert "R9 failed: a known failure" in adopted.text
    assert "it broke" not in adopted.text.partition("NOT SAFE")[0]
    assert "NOT SAFE" in adopted.text
    run = find_run(tmp_path / "adopted")
    validate(json.loads((run / "manifest.json").read_text()))
    assert "&lt;ops&gt;<br><code>R9 first (queue a)</code>" in (run / "verdict.html").read_text()
    assert rmqha(["report", "merge", str(run), "--into=gate", "--fail-on-new"]).code == SAFE
    assert rmqha(["report", "merge", str(run), "--into=sign-off"]).code == UNSAFE

    worse = rmqha(["verify", "config", *LISTED, "--reports=worse"], PLANTED=old_failures + fail("second", "queue b"))
    assert worse.code == UNSAFE, worse.text
    run = str(find_run(tmp_path / "worse"))
    summary = rmqha(["report", "summary", run]).text
    assert summary.startswith(f"## {ENGLISH('answer_worse')}")
    positions = [summary.index(text) for text in ("it broke", ENGLISH("standing_known"), "NOT SAFE")]
    assert positions == sorted(positions)
    annotations = rmqha(["report", "annotations", run]).text
    assert "::error title=R9 " in annotations
    assert "(known)" not in annotations

    crashed = rmqha(["verify", "config", *LISTED], PLANTED=old_failures + "1 / 0")
    assert crashed.code == NO_VERDICT, crashed.text


def test_plan_says_how_to_get_a_long_draft_and_annotates_a_smaller_stack(rmqha, tmp_path):
    definitions = tmp_path / "config/definitions.json"
    queues = [
        {"vhost": "/", "name": f"q{n}", "durable": True, "auto_delete": False, "arguments": {}} for n in range(600)
    ]
    definitions.write_text(json.dumps({"vhosts": [{"name": "/"}], "queues": queues}))
    plan = ["verify", "config", "--plan", "--fail-on-new"]

    first = rmqha(plan)
    assert "--json | jq -r .draft" in first.text
    assert len(first.text.splitlines()) < len(queues)
    draft = json.loads(rmqha([*plan, "--json"]).out)["draft"]
    (tmp_path / "agreement.yaml").write_text(draft.replace("TODO", "ops"))

    definitions.unlink()
    (tmp_path / "plan.json").write_text(rmqha([*plan, *LISTED, "--json"]).out)
    annotations = rmqha(["report", "annotations", "plan.json"]).text
    assert "files of definitions: 0 instead of 1" in annotations
    assert " defect " not in annotations
    assert ENGLISH("fix_smaller") in rmqha(["report", "summary", "plan.json"]).text


def adopt_plan(rmqha, tmp_path):
    draft = json.loads(rmqha(["verify", "config", "--plan", "--fail-on-new", "--json"]).out)["draft"]
    (tmp_path / "agreement.yaml").write_text(draft.replace("TODO", "ops"))


@pytest.mark.slow
def test_harmless_change_takes_about_ten_lines_and_the_list_needs_verbosity(rmqha, tmp_path):
    adopt_plan(rmqha, tmp_path)

    short = rmqha(["verify", "config", "--plan", *LISTED])
    verbose = rmqha(["verify", "config", "--plan", "-v", *LISTED])

    assert short.text.strip().startswith(ENGLISH("plan_answer_no_worse"))
    assert len(short.text.splitlines()) <= 10
    assert ENGLISH("standing_known") in unwrap(verbose)


@pytest.mark.slow
def test_refused_plan_is_annotated_at_the_line_that_one_balancer_has_kept(rmqha, tmp_path):
    shared = tmp_path / "config/haproxy.cfg"
    (tmp_path / "config/gw1/haproxy.cfg").write_text(shared.read_text())
    (tmp_path / "config/gw2/haproxy.cfg").write_text(shared.read_text().replace("81.13:", "81.99:"))
    shared.unlink()

    (tmp_path / "plan.json").write_text(rmqha(["verify", "config", "--plan", "--json"]).out)

    assert rmqha(["report", "annotations", "plan.json"]).text.startswith("::error file=config/gw2/haproxy.cfg,line=")
    assert "correct this line" in rmqha(["report", "summary", "plan.json"]).text


FURTHER_SCENARIO = """

@pytest.mark.rmq_scenario("{0}", title="a further promise")
def test_{0}():
    judge(Verdict(Outcome.BROKEN, "further", "it broke"))
"""


@pytest.mark.slow
def test_exitfirst_stops_at_the_first_new_failure_and_says_that_its_draft_is_partial(rmqha, tmp_path):
    suite = tmp_path / "suites/test_one.py"
    suite.write_text(suite.read_text() + FURTHER_SCENARIO.format("R91") + FURTHER_SCENARIO.format("R92"))
    entry = "{scenario: R9, check: first, owner: ops, reason: later, expires: 2099-01-01}"
    (tmp_path / "agreement.yaml").write_text(f"known_failures: [{entry}]")

    result = rmqha(["verify", "--topology=3node", *LISTED, "-x"], PLANTED=fail("first"))

    assert result.code == UNSAFE, result.text
    run = find_run(tmp_path / "reports")
    manifest = json.loads((run / "manifest.json").read_text())
    assert [record["ids"] for record in manifest["scenarios"]] == [["R9"], ["R91"]]
    assert ENGLISH("known_partial_draft") in unwrap(result)
    assert ENGLISH("known_partial_draft") in (run / "known-failures.yaml").read_text()


def test_merge_refuses_a_run_that_stopped_at_its_first_failures(rmqha, tmp_path):
    rmqha(["verify", "config"], PLANTED=fail("first"))

    result = rmqha(["report", "merge", str(find_run(tmp_path / "reports")), "--into=merged"], RMQ_FAIL_ON_NEW="1")

    assert result.code == 2
    assert "repeat the runs with --fail-on-new" in unwrap(result)


def plant_safety_check(check, outcome):
    return (
        "from pytest_rmqha.plugin.runtest.judgement import OBSERVED_SAFETY\n"
        f"request.node.stash[OBSERVED_SAFETY] = [Verdict(Outcome.{outcome}, {check!r}, 'seen by the lease')]\n"
    )


ENDINGS = {
    "normal": (fail("first"), SAFE),
    "interrupt": (fail("first") + "raise KeyboardInterrupt", NO_VERDICT),
    "skip": (fail("first") + "pytest.skip('no more')", NO_VERDICT),
    "undecided safety check": (fail("first") + plant_safety_check("loss", "UNDECIDED"), NO_VERDICT),
    "crash": (plant_safety_check("first", "BROKEN") + "1 / 0", NO_VERDICT),
    "no verdict": (plant_safety_check("first", "BROKEN") + "pytest.skip('no more')", NO_VERDICT),
}


@pytest.mark.slow
@pytest.mark.parametrize(("planted", "code"), ENDINGS.values(), ids=ENDINGS)
def test_known_failure_passes_a_merge_only_if_the_rest_of_its_test_was_judged(rmqha, tmp_path, planted, code):
    suite = tmp_path / "suites/test_one.py"
    marked = "@pytest.mark.rmq_safety_checks\ndef test_one(request)"
    suite.write_text(suite.read_text().replace("def test_one(request)", marked))
    entry = "{scenario: R9, check: first, owner: ops, reason: later, expires: 2099-01-01}"
    (tmp_path / "agreement.yaml").write_text(f"known_failures: [{entry}]")
    rmqha(["verify", "--topology=3node", *LISTED], PLANTED=planted)

    merged = rmqha(["report", "merge", str(find_run(tmp_path / "reports")), "--into=merged", "--fail-on-new"])

    assert merged.code == code, merged.text
    assert "known" in [item.standing for item in assess_newest_run(tmp_path).known_failures]


@pytest.mark.slow
@pytest.mark.parametrize(("check", "code"), [(LOSS, UNSAFE), (ACCOUNTED_FOR, NO_VERDICT)])
def test_known_failure_that_ends_a_test_does_not_excuse_its_unread_messages(rmqha, tmp_path, check, code):
    suite = tmp_path / "suites/test_one.py"
    marked = "@pytest.mark.rmq_safety_checks\ndef test_one(request)"
    suite.write_text(suite.read_text().replace("def test_one(request)", marked))
    entry = (
        "{scenario: R9, check: the_test_finishes, subject: <module>, owner: ops, reason: later, expires: 2099-01-01}"
    )
    (tmp_path / "agreement.yaml").write_text(f"known_failures: [{entry}]")

    result = rmqha(
        ["verify", "--topology=3node", "-v", *LISTED], PLANTED=plant_safety_check(check, "UNDECIDED") + "assert False"
    )

    assert result.code == code, result.text
    assert "seen by the lease" in unwrap(result)


HANG = (
    "from pytest_rmqha.plugin.runtest.observations import ORDINARY_VERDICTS\n"
    "request.node.stash[ORDINARY_VERDICTS] = [Verdict(Outcome.BROKEN, 'hang', 'a channel has hung')]\n"
)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("planted", "code"), [(HANG, UNSAFE), (plant_safety_check(CLOCKS, "UNDECIDED"), NO_VERDICT)], ids=["hang", "clock"]
)
def test_known_failure_without_safety_checks_excuses_neither_a_hang_nor_a_clock(rmqha, tmp_path, planted, code):
    entry = "{scenario: R9, check: first, owner: ops, reason: later, expires: 2099-01-01}"
    (tmp_path / "agreement.yaml").write_text(f"known_failures: [{entry}]")

    result = rmqha(["verify", "--topology=3node", *LISTED], PLANTED=planted + fail("first"))

    assert result.code == code, result.text


STARVED = "judge(Verdict(Outcome.UNDECIDED, 'first', 'busy', unit='s', excused_value=20, blames_machine=True))\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rest", "code"), [("", SAFE), (fail("second"), UNSAFE), ("1 / 0", NO_VERDICT), ("pytest.skip('no')", NO_VERDICT)]
)
def test_listed_failure_on_a_starved_machine_passes_if_the_rest_of_its_test_does(rmqha, tmp_path, rest, code):
    effect = "{scenario: R9, check: first, seconds: 30}"
    entry = f"{{cause: R9, owner: ops, reason: later, expires: 2099-01-01, effects: [{effect}]}}"
    (tmp_path / "agreement.yaml").write_text(f"known_failures: [{{made_for: {{brokers: 3}}}}, {entry}]")

    result = rmqha(["verify", "--topology=3node", *LISTED], PLANTED=STARVED + rest)

    assert result.code == code, result.text
