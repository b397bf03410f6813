"""docs/rules.md matches the diagnosis rules in the code."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.catalogue import ALL_RULES, RULES_BY_ID
from pytest_rmqha.rules.engine.examples import Example, changed_setting, rabbitmq_conf, text_file
from pytest_rmqha.rules.engine.rule import Certainty, Edit, Prediction, Rule, always
from scripts import rules

RULE = Rule(
    id="rabbitmq.few-channels",
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="a client is refused",
    fix="Raise channel_max.",
    example=changed_setting("channel_max", before=2, after=128),
)
EDIT = Edit(purpose="Allow more channels.", make=lambda *_: ())


def test_the_page_is_up_to_date():
    page = rules.FILE.read_text(encoding="utf-8")
    assert page == rules.format_page(), "docs/rules.md is out of date: run make rules"


def test_every_rule_has_a_heading_and_a_diff():
    page = rules.format_page()

    assert sorted(re.findall(r"^### (.+)$", page, re.MULTILINE)) == sorted(rule.id for rule in ALL_RULES)
    assert page.count("```diff\n--- ") == len(ALL_RULES)


def test_rules_of_one_cause_have_its_title_and_link_to_each_other():
    cause = rules.format_rule(RULES_BY_ID["rabbitmq.long-ticktime"])
    part = rules.format_rule(RULES_BY_ID["rabbitmq.default-ticktime"])

    assert "**The brokers are slow to notice a silent partition.**" in part
    assert "- **Same cause:** [rabbitmq.long-ticktime](#rabbitmqlong-ticktime)\n" in part
    assert "- **Same cause:** [rabbitmq.default-ticktime](#rabbitmqdefault-ticktime)\n" in cause
    assert "Same cause" not in rules.format_rule(RULE)


@pytest.mark.parametrize(
    ("message", "sentence"),
    [
        ("a client is refused", "This matters because a client is refused."),
        ("disables AMQP", "This matters because it disables AMQP."),
        ("the ha-* keys are ignored", r"This matters because the ha-\* keys are ignored."),
    ],
)
def test_the_message_becomes_a_sentence(message, sentence):
    assert rules.format_reason(replace(RULE, message=message)) == sentence


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, "Only after a failure."),
        ({"claims": {Certainty.WARNING: always}, "symptoms": ()}, "In the plan. Also by `rmqha config check`."),
        (
            {"predicts": Prediction("G6", confirmed_on=("3.10", "4.3"))},
            (
                "In the plan, as a defect where the files prove it. Also after a failure. "
                "The plan expects [G6](scenarios.md#G6) to fail. "
                "Runs have confirmed this on RabbitMQ 3.10, 4.3."
            ),
        ),
        (
            {"predicts": Prediction("G6", confirmed_on=(), when=bool)},
            (
                "In the plan, as a defect where the files prove it. Also after a failure. "
                "The plan expects [G6](scenarios.md#G6) to fail "
                "where the files make that certain. No run has confirmed this."
            ),
        ),
    ],
)
def test_the_page_says_when_a_rule_is_reported(fields, expected):
    assert f"- **Reported:** {expected}\n" in rules.format_rule(replace(RULE, **fields))


@pytest.mark.parametrize(
    ("edit", "expected"),
    [(None, "Has no edit."), (EDIT, "Has an edit."), (replace(EDIT, question="How many?"), "Drafts a decision.")],
)
def test_the_page_says_what_the_fix_command_does(edit, expected):
    assert f"- **`rmqha fix`:** {expected}\n" in rules.format_rule(replace(RULE, edit=edit))


def test_a_diff_shows_invisible_characters_and_removed_files():
    before = rabbitmq_conf("heartbeat = 20\r") | text_file("rabbitmq.config", "[].")

    lines = rules.format_diff(Example(before=before, after=rabbitmq_conf("heartbeat = 20"))).splitlines()

    assert "-heartbeat = 20<U+000D>" in lines
    assert lines[-5:-1] == ["--- rabbitmq.config", "+++ /dev/null", "@@ -1 +0,0 @@", "-[]."]


def test_message_that_repeats_the_title_is_left_out():
    assert "This matters" not in rules.format_rule(RULES_BY_ID["rabbitmq.listener-address"])
    assert "This matters" in rules.format_rule(RULES_BY_ID["haproxy.http-mode"])
