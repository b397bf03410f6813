"""An error's message is rendered from its advice, and whatever is meant to be copied can be."""

from __future__ import annotations

import pytest
import yaml

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.text.advice import Command, Correction, Draft, NewFile, Untestable, advise
from pytest_rmqha.errors import UserInputError

ROLES = Draft({"roles": {"mq1": "broker"}})


def refuse(*alternatives):
    return UserInputError("input", "this", "that", alternatives)


@pytest.mark.parametrize(
    ("steps", "remedy"),
    [
        ([ROLES], "state 'roles: {mq1: broker}' in rmqha.yaml."),
        ([ROLES, Command("make")], "state 'roles: {mq1: broker}' in rmqha.yaml, and run:\n    make"),
        ([NewFile("a", "b\n"), Command("make")], "create a with:\n    b\nThen run:\n    make"),
        ([Correction("a", 2, "mq0", "mq1")], "write mq1 instead of mq0 in a:2."),
        ([Untestable("it is empty")], "this input cannot be tested, because it is empty."),
    ],
)
def test_message_is_rendered_from_steps(steps, remedy):
    assert str(refuse(advise(*steps))) == f"input: got this; expected that. To do: {remedy}"


def test_alternatives_start_new_lines():
    error = refuse(advise(Command("make")), advise(ROLES, when="if mq1 is a broker"))
    assert error.remedy == "run:\n    make\nOr, if mq1 is a broker, state 'roles: {mq1: broker}' in rmqha.yaml"
    assert error.overridable


def test_printed_draft_is_the_same_yaml():
    settings = {"compose": ["a, b.yaml", "#c.yaml"]}
    printed = str(Draft(settings)).split("'")[1]
    assert yaml.safe_load(printed) == settings


def test_combined_problems_have_all_first_steps():
    problems = Problems()
    problems.add(refuse(advise(Command("make")), advise(Command("other"))))
    problems.add(refuse(advise(ROLES)))
    with pytest.raises(UserInputError) as caught:
        problems.raise_if_any()
    assert caught.value.advice == (advise(ROLES, Command("make")),)  # a command may need the files
    assert "\n    other\nAlso:" in str(caught.value)
