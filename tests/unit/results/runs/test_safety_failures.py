"""Nothing that happens after a run undoes a safety failure, or a loss that the run did not judge."""

from __future__ import annotations

import json
from dataclasses import replace
from itertools import permutations

import pytest

from pytest_rmqha import cli
from pytest_rmqha.results.model import SAFETY_CHECKS, Check
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.runs.merge_workers import merge_workers
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, UNSAFE
from pytest_rmqha.results.verdict.open_items import OpenReason
from tests.support.manifests import manifest, parse, scenario
from tests.support.reports import (
    list_figures,
    list_missing,
    render_last_line,
)


def stored(name, outcome, lost=0, ids=("N13",), kind="promise", **fields):
    record = scenario("t.py::test", outcome, ids=ids) | {"kind": kind}
    record["measured"] |= {"lost": lost, "play": "kill"}
    return manifest(name, record, scenario("t.py::other"), promises=[], **fields)


def failing(checker, kind="promise"):
    run = parse(stored("failed", "failed", kind=kind, format=3, judges_every_loss=True))
    record = replace(run.scenarios[0], checks=(Check(checker, "failed", "it was observed"),))
    return run.model_copy(update={"scenarios": [record, run.scenarios[1]]})


@pytest.mark.parametrize("checker", sorted(SAFETY_CHECKS))
def test_no_order_of_merges_hides_a_failure(checker):
    others = [parse(stored(name, name)) for name in ("passed", "undecided", "accepted")]

    for runs in permutations([failing(checker), *others]):
        nested = merge([merge(runs[:2], "first"), merge(runs[2:], "second")], "nested")
        assert assess(merge(runs, "flat")).exit_code == assess(nested).exit_code == UNSAFE
        assert merge_workers(runs)[0][0].safety_failures


@pytest.mark.parametrize("number", [1, 2, 3])
@pytest.mark.parametrize("outcome", ["undecided", "harness"])
def test_a_stored_promise_that_lost_messages_has_failed(tmp_path, capsys, number, outcome):
    for run in (stored("lost", outcome, 10, format=number), stored("again", "passed", format=number)):
        (tmp_path / run["run"]).mkdir()
        (tmp_path / run["run"] / "manifest.json").write_text(json.dumps(run))
    reports = f"--reports={tmp_path}"

    assert cli.main(["report", "merge", "again", "lost", reports, f"--into={tmp_path / 'all'}"]) == UNSAFE
    assert 10 in list_figures(capsys.readouterr().out.rpartition("NOT SAFE: ")[2])
    cli.main(["report", "verdict", "lost", "all", reports])
    assert capsys.readouterr().out.count("NOT SAFE: ") == 2


UNCERTAIN = [{"ids": ("S2",)}, {"ids": ("OWN1",)}, {"kind": "demonstration"}, {"judges_every_loss": True}]


@pytest.mark.parametrize("fields", UNCERTAIN)
def test_a_loss_that_may_be_intended_is_not_blamed(fields):
    first, second = parse(stored("first", "undecided", 500, **fields)), parse(stored("again", "passed", 500, **fields))

    assert assess(first).verdict == "undecided"
    assert assess(merge([first, second], "all")).verdict == "safe"


@pytest.mark.parametrize("fields", UNCERTAIN)
def test_a_pass_without_loss_does_not_replace_an_undecided_loss(fields):
    attempts = (("first", "undecided", 10), ("second", "harness", 0), ("third", "passed", 0))

    for runs in permutations(parse(stored(*attempt, **fields)) for attempt in attempts):
        for merged in (merge(runs, "flat"), merge([merge(runs[:2], "part"), runs[2]], "nested")):
            assert (assess(merged).exit_code, merged.scenarios[0].measured.lost) == (NO_VERDICT, 10)


def test_failed_safety_check_of_a_demonstration_prevents_any_later_verdict(tmp_path):
    run = failing("nothing_confirmed_is_lost", "demonstration")
    merged = merge([run, parse(stored("again", "passed", kind="demonstration"))], "all")

    for candidate in (run, merged):
        assert assess(candidate).exit_code == NO_VERDICT
        assert assess(candidate).find_open(OpenReason.UNSAFE_DEMONSTRATION).ids == ("N13",)
        assert list_missing(render_last_line(candidate), "UNDECIDED", "N13", "it was observed") == []
