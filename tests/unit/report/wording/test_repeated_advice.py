"""A numbered list of causes gives each paragraph of advice once, and keeps what is particular to each cause."""

from __future__ import annotations

import pytest

from pytest_rmqha.report.locales.translator import ENGLISH, LANGUAGES, Words
from pytest_rmqha.report.wording.causes import CauseText, Step
from pytest_rmqha.report.wording.repeated_advice import omit_repeated_advice
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from tests.support.reports import (
    list_figures,
)


def make_cause(fix: str, step: Step | None = None) -> CauseText:
    return CauseText(title="t", lines=[], more_lines="", seen=[], state=[], fix=fix, step=step)


def shorten(*causes: CauseText, words: Words = ENGLISH) -> list[str]:
    return [cause.fix for cause in omit_repeated_advice(words, causes)]


@pytest.mark.parametrize("words", LANGUAGES.values(), ids=LANGUAGES)
def test_steps_for_a_running_system_stand_under_the_first_cause(words: Words) -> None:
    rule_ids = ("rabbitmq.remote-guest", "definitions.classic-queue", "definitions.drops-messages")
    fixes = [words.cause(rule_id)[1] for rule_id in rule_ids]

    *earlier, last = shorten(*map(make_cause, fixes), words=words)

    reference = words("again_redeclare", n=2)
    assert earlier == fixes[:2]
    assert last.endswith(reference)
    assert "lossy_queues" in last and fixes[2].startswith(last.removesuffix(reference))


@pytest.mark.parametrize("words", LANGUAGES.values(), ids=LANGUAGES)
def test_each_shared_paragraph_is_in_several_remedies(words: Words) -> None:
    remedies = [words.cause(rule_id)[1] for rule_id in RULES_BY_ID]

    for paragraph in words.shared_advice:
        assert sum(paragraph in remedy for remedy in remedies) > 1, paragraph


def test_only_a_long_remedy_is_replaced_as_a_whole() -> None:
    long_fix = "Change the line. " * 10
    causes = map(make_cause, ["Remove it.", long_fix, "Remove it.", long_fix])

    *kept, reference = shorten(*causes)
    assert kept == ["Remove it.", long_fix, "Remove it."]
    assert list_figures(reference) == [2]


def test_changes_of_one_step_refer_to_the_first_of_that_step() -> None:
    steps = [Step("V12", "With C."), Step("V6", "With D."), Step("V12", "With A.")]

    *kept, shortened = shorten(*(make_cause(f"Do it. {step.advice}", step) for step in steps))

    assert kept == ["Do it. With C.", "Do it. With D."]
    assert shortened.startswith("Do it. ")
    assert list_figures(shortened) == [1]
