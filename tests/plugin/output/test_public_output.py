"""Output that users' scripts read: the first word of the final line, and the JUnit properties."""

from __future__ import annotations

import re
from xml.etree import ElementTree

import pytest

from tests.plugin.conftest import REQUIRE_NO_PROMISES

TWO = """
@pytest.mark.rmq_scenario("N1")
def test_one(request):
    request.node.stash[MEASURED] = Measured(outage=1.5, lost=0, duplicated=2)
    holds()

@pytest.mark.rmq_scenario("N2")
def test_two(): {two}
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("second", "arguments", "word"),
    [
        ("holds()", (), "SAFE"),
        ("broken()", (), "NOT SAFE"),
        ('judge(Verdict(Outcome.UNDECIDED, "a_check", "no evidence"))', (), "UNDECIDED"),
        ("holds()", ("-k", "one"), "INCOMPLETE"),
    ],
)
def test_the_final_line_starts_with_the_result(session, second, arguments, word):
    result = session(REQUIRE_NO_PROMISES + TWO.format(two=second), *arguments)

    assert re.findall(r"^(SAFE|NOT SAFE|UNDECIDED|INCOMPLETE)[:,]", result.stdout.str(), re.MULTILINE)[-1] == word


def test_junit_properties_keep_their_names_and_values(session, pytester):
    session(TWO.format(two="broken()"), "--junitxml=junit.xml")

    first, second = (
        {element.get("name"): element.get("value") for element in case.iter("property")}
        for case in ElementTree.parse(pytester.path / "junit.xml").iter("testcase")
    )
    assert set(first.items()) >= {
        ("rmq.scenario", "N1"),
        ("rmq.kind", "promise"),
        ("rmq.outcome", "passed"),
        ("rmq.outage.seconds", "1.5"),
        ("rmq.lost", "0"),
        ("rmq.undecided", "0"),
        ("rmq.duplicated", "2"),
        ("rmq.unknown", "0"),
        ("rmq.verdict", "HELD nothing_confirmed_is_lost: all 10 confirmed messages were delivered"),
    }
    assert second["rmq.outcome"] == "failed"
    assert second["rmq.verdict"].startswith("BROKEN nothing_confirmed_is_lost: ")
