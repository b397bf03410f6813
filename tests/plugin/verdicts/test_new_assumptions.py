"""A change that needs something new of its hosts is undecided, until the user has done what the answer says."""

import json
import re
import shutil

import pytest

from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from tests.support.inputs.balancer_copies import SCRIPT, with_check, with_global
from tests.support.inputs.balancer_pair import HAPROXY, with_script, write_pair
from tests.support.manifests import validate

RUN = ["verify", "config", "--fail-on-new", "--agreement=agreement.yaml"]
CHANGE = [*RUN, "--config-base=deployed"]
PLAN = [*CHANGE, "--plan"]
HEADLINE = ENGLISH("answer_unconfirmed")
NEW_USER = with_global("user proxy")


@pytest.fixture
def propose(rmqha, tmp_path):
    """Adopt the gate, and return a function that writes the files of a pull request."""
    write_pair(tmp_path / "deployed", [])
    draft = read_json(rmqha(["verify", "deployed", "--plan", "--fail-on-new", "--json"]))["draft"]
    (tmp_path / "agreement.yaml").write_text(draft.replace("TODO", "ops") or "known_failures: []\n")
    return lambda *changes: write_pair(tmp_path / "config", changes)


def read_json(result):
    document, _ = json.JSONDecoder().raw_decode(result.text[result.text.index("{\n") :])
    return document


def append_draft(agreement, draft, owner="ops"):
    """Do what the answer says."""
    agreement.write_text(agreement.read_text().replace("known_failures: []", "") + draft.replace("TODO", owner) + "\n")


def copy_draft(result):
    return re.search(r"^  #.*?(?=\n\n)", result.text, re.MULTILINE | re.DOTALL)[0]


@pytest.mark.slow
def test_plan_is_undecided_until_its_draft_is_appended(rmqha, propose, tmp_path):
    propose(NEW_USER)
    first = rmqha(PLAN)
    assert first.code == NO_VERDICT, first.text
    assert HEADLINE in first.text
    assert " haproxy.cfg:2" in first.text
    assert "\n      getent passwd proxy\n" in first.text

    append_draft(tmp_path / "agreement.yaml", copy_draft(first))
    confirmed = rmqha(PLAN)
    assert confirmed.code == SAFE, confirmed.text
    assert "ops" in confirmed.text

    propose(with_global("user proxxy"))
    second = rmqha(PLAN)
    assert second.code == NO_VERDICT, second.text
    append_draft(tmp_path / "agreement.yaml", copy_draft(second), owner="TODO")
    assert "placeholder" in rmqha(PLAN).text
    (tmp_path / "agreement.yaml").write_text((tmp_path / "agreement.yaml").read_text().replace("TODO", "Bo"))
    assert rmqha(PLAN).code == SAFE


@pytest.mark.slow
def test_absent_script_is_undecided_until_it_is_in_the_folder(rmqha, propose):
    propose(with_check("/etc/keepalived/probe.sh"))
    absent = rmqha(PLAN)
    assert absent.code == NO_VERDICT, absent.text
    assert "/etc/keepalived/probe.sh" in absent.text
    assert "confirmed:" not in absent.text

    propose(*with_script("#!/bin/sh\nexec /usr/bin/curl -fsS http://127.0.0.1:8405/alive\n"))
    assert rmqha(PLAN).code == SAFE


@pytest.mark.slow
def test_each_form_of_the_plan_says_so_and_a_new_defect_wins(rmqha, propose, tmp_path):
    propose(NEW_USER)
    verbose = rmqha([*PLAN, "-v"])
    assert verbose.code == NO_VERDICT
    assert "\n      getent passwd proxy\n" in verbose.text

    plan = read_json(rmqha([*PLAN, "--json"]))
    assert plan["exit_code"] == NO_VERDICT
    assert [assumption["is_blocking"] for assumption in plan["new_assumptions"]] == [True, True]
    (tmp_path / "plan.json").write_text(json.dumps(plan))
    summary = rmqha(["report", "summary", "plan.json"]).text
    assert summary.startswith(f"## {HEADLINE}")
    assert "`getent passwd proxy`" in summary
    assert "- user proxy on east" in summary
    annotations = rmqha(["report", "annotations", "plan.json"]).text
    assert annotations.startswith("::error file=config/haproxy.cfg,line=2,")

    propose(NEW_USER, (HAPROXY, "inter 1s", "inter 60s"))
    worse = rmqha(PLAN)
    assert worse.code == UNSAFE
    assert "getent passwd proxy" in worse.text


@pytest.mark.slow
def test_run_and_merge_are_undecided_until_the_draft_is_appended(rmqha, propose, tmp_path):
    propose(NEW_USER)
    first = rmqha([*CHANGE, "--reports=first", "--seed=1"])
    assert first.code == NO_VERDICT, first.text
    assert HEADLINE in first.text

    (manifest,) = tmp_path.glob("first/*/manifest.json")
    run = manifest.parent
    validate(json.loads(manifest.read_text()))
    page = (run / "verdict.html").read_text()
    assert ENGLISH("cover_unconfirmed") in page
    assert "<code>getent passwd proxy</code>" in page
    assert 'class="banner undecided"' in page
    summary = rmqha(["report", "summary", str(run)]).text
    assert summary.startswith(f"## {HEADLINE}")
    assert "✓" not in summary
    assert "::error file=config/haproxy.cfg,line=2," in rmqha(["report", "annotations", str(run)]).text

    assert rmqha([*RUN, "--reports=alone", "--seed=1"]).code == SAFE
    (alone,) = tmp_path.glob("alone/*/manifest.json")
    merged = rmqha(["report", "merge", str(alone), str(run), "--into=gate", "--fail-on-new"])
    assert merged.code == NO_VERDICT, merged.text
    assert HEADLINE in merged.text
    assert rmqha([*CHANGE, "--shard=1/1"]).code == NO_VERDICT
    assert rmqha(CHANGE, PLANTED="judge(Verdict(Outcome.BROKEN, 'first', 'it broke'))").code == UNSAFE

    append_draft(tmp_path / "agreement.yaml", (run / "known-failures.yaml").read_text())
    assert rmqha(CHANGE).code == SAFE


@pytest.mark.slow
def test_deployed_files_that_cannot_be_read_vouch_for_nothing(rmqha, propose, tmp_path):
    propose()
    assert rmqha(PLAN).code == SAFE

    (tmp_path / "deployed/rmqha.yaml").write_text("no such key: 1\n")
    unread = rmqha(PLAN)
    assert unread.code == NO_VERDICT, unread.text
    assert "The deployed files cannot be read" in unread.text

    append_draft(tmp_path / "agreement.yaml", copy_draft(unread))
    assert rmqha(PLAN).code == SAFE


@pytest.mark.slow
def test_change_of_only_a_file_mode_is_a_change(rmqha, propose, tmp_path):
    config = propose(*with_script("#!/bin/sh\nexec /usr/bin/curl -fsS http://127.0.0.1:8405/alive\n"))
    shutil.copytree(config, tmp_path / "deployed", dirs_exist_ok=True)
    (config / SCRIPT).chmod(0o644)

    answer = rmqha(PLAN)

    assert answer.code == NO_VERDICT, answer.text
    assert "are the same as" not in answer.text
    assert "probe.sh on east\n      - executable" in answer.text


@pytest.mark.slow
def test_changed_file_that_the_copy_does_not_get_is_named(rmqha, propose, tmp_path):
    unchanged = ("west/etc/nftables.conf", "", "flush ruleset\n")
    write_pair(tmp_path / "deployed", [unchanged, ("east/etc/nftables.conf", "", "flush ruleset\n")])
    propose(unchanged, ("east/etc/nftables.conf", "", "table inet filter {}\n"), ("README.md", "", "Our stack\n"))

    answer = rmqha(PLAN)

    assert answer.code == SAFE, answer.text
    assert "check: east/etc/nftables.conf: changed, but not part of the copy" in " ".join(answer.text.split())
