"""The causes of one place are reported as one, with lines to paste. Nothing else sees them joined."""

import pytest

from pytest_rmqha.model.findings.replacement import Block, Replacement
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.causes import format_cause
from pytest_rmqha.report.wording.causes import describe_cause
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.places import list_parts
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from tests.support.stored_gates import GATES, read_gate, replay

RULES = ("haproxy.connect-only-check", "haproxy.no-shutdown-sessions", "haproxy.slow-check")
WRITING_CHECK = "haproxy.read-only-check"
LONG_LINE = r'    tcp-check send "PUT /api/parameters/check HTTP/1.0\r\nAuthorization: Basic ${BROKER_CHECK}\r\n"'
BLOCK = Block(files=("haproxy.cfg",), section="listen mq", first=4, last=9, lines=("listen mq", LONG_LINE))


@pytest.fixture(scope="module")
def manifest():
    return Manifest(run="r", settings={}, scenarios=[replay(test) for test in read_gate(GATES[0])], left_out=[])


def add_replacement(manifest, rules):
    replacement = Replacement(sections=("listen mq",), rules=rules, blocks=(BLOCK,), conditional_rules=(WRITING_CHECK,))
    stored = manifest.model_copy(update={"replacements": [replacement]}).model_dump_json()
    return Manifest.model_validate_json(stored)


def test_causes_of_one_backend_are_one_with_its_block(manifest):
    joined = add_replacement(manifest, (*RULES, WRITING_CHECK))

    (cause,) = [cause for cause in assess(joined).causes if cause.rule in (*RULES, WRITING_CHECK)]
    text = describe_cause(ENGLISH, joined, cause)

    assert {part.rule for part in list_parts(cause)} >= set(RULES)
    assert {RULES_BY_ID[rule].title for rule in RULES} <= {line.why for line in text.lines}
    assert text.fix.index(RULES_BY_ID[WRITING_CHECK].fix) < text.fix.index("Paste the lines")
    assert format_cause(1, text, width=70)[-2:] == ["      listen mq", f"      {LONG_LINE}"]


def test_comparison_with_known_failures_keeps_the_single_rules(manifest):
    joined = add_replacement(manifest, RULES)

    assert assess(joined).new_causes == assess(add_replacement(manifest, ())).new_causes
    assert assess(joined).single_causes == assess(add_replacement(manifest, ())).causes


def test_lone_cause_of_a_replacement_keeps_its_own_remedy(manifest):
    assert (
        assess(add_replacement(manifest, (RULES[0], "haproxy.http-mode"))).causes
        == assess(add_replacement(manifest, ())).causes
    )
