"""docs/rules.md matches the diagnosis rules in the code."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.catalogue import ALL_RULES, RULES_BY_ID
from pytest_rmqha.rules.engine.examples import changed_setting
from pytest_rmqha.rules.engine.rule import Certainty, Circumstance, Prediction, Rule, always
from scripts import rules

RULE = Rule(
    id="rabbitmq.few-channels",
    title="Too few channels",
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="a client is refused",
    fix="Raise channel_max.",
    example=changed_setting("channel_max", before=2, after=128),
)


def test_the_page_is_up_to_date():
    page = rules.FILE.read_text(encoding="utf-8")
    assert page == rules.format_page(), "docs/rules.md is out of date: run make rules"


def test_every_rule_is_in_one_row_of_four_cells():
    rows = re.findall(r"^\| (\w+\..+) \|$", rules.format_page(), re.MULTILINE)
    cells_by_row = [row.split(" | ") for row in rows]
    ids = [rule_id for cells in cells_by_row for rule_id in cells[0].split("<br>")]

    assert sorted(ids) == sorted(rule.id for rule in ALL_RULES)
    assert {len(cells) for cells in cells_by_row} == {4}


def test_a_part_of_a_cause_is_in_the_row_of_that_cause():
    row = rules.format_row(RULES_BY_ID["rabbitmq.long-ticktime"])

    assert row.startswith("| rabbitmq.long-ticktime<br>rabbitmq.default-ticktime |")


def test_markup_in_a_fix_is_shown_as_it_is():
    assert rules.format_fix(replace(RULE, fix="Remove ha-* after a|b.")) == r"Remove ha-\* after a&#124;b."


@pytest.mark.parametrize("name", rules.STEPS)
def test_a_shared_step_is_stated_once_and_linked(name):
    page = rules.format_page()

    assert f"- **{name}.** {rules.STEPS[name]}" in page
    assert f"See [{name}](#on-a-running-cluster)." in page
    assert rules.STEPS[name] not in page.partition(rules.TABLE_HEADER)[2]


def test_a_fix_names_the_stacks_for_which_it_is_wrong():
    rule = replace(RULE, fix_variants={Circumstance("the release is old", always): "Upgrade."})

    assert rules.format_fix(rule) == "Raise channel_max. The plan has another fix if the release is old."


@pytest.mark.parametrize(
    ("fields", "kinds"),
    [
        ({}, "after a failure"),
        ({"claims": {Certainty.WARNING: always, Certainty.FATAL: always}}, "defect, warning"),
        ({"claims": {Certainty.RISK: always}, "predicts": Prediction("G6", confirmed_on=("4.3",))}, "defect, risk"),
    ],
)
def test_the_kinds_are_listed_from_the_most_certain(fields, kinds):
    assert rules.format_kinds([replace(RULE, **fields)]) == kinds
