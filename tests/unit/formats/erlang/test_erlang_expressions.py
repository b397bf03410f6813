"""RabbitMQ evaluates advanced.config, so an expression is no syntax error, and hides no other setting."""

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from pytest_rmqha.formats.erlang.erlang_expressions import UNKNOWN_VALUE, parse_expressions
from pytest_rmqha.formats.erlang.erlang_settings import parse_erlang_settings
from pytest_rmqha.formats.erlang.erlang_terms import ErlangSyntaxError, UnsupportedTermError
from tests.support.inputs.balancer_pair import COMPARISON, HAPROXY, list_all_findings, write_pair


def read_values(value):
    variables = parse_erlang_settings(f"[{{rabbit, [{{consumer_timeout, {value}}}, {{heartbeat, 20}}]}}].")
    return [entry.value for variable in variables for entry in variable.entries]


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("60 * 60 * 1000", "3600000"),
        ("2 + 3 * 4", "14"),
        ("(2 + 3) * 4 div 3", "6"),
        ("10 - 2 - 3", "5"),
        ("-1", "-1"),
        ('<<"a"/utf8, 98:8>>', "ab"),
        ("3 / 2", UNKNOWN_VALUE),
        ("timer:hours(1)", UNKNOWN_VALUE),
        ('list_to_integer(os:getenv("LIMIT", "1")) * 2', UNKNOWN_VALUE),
        ('"/var/" ++ "lib"', UNKNOWN_VALUE),
        ("fun(X) -> case X of a -> 1; _ -> 2 end end", UNKNOWN_VALUE),
        ("begin Hour = 3600, Hour end", UNKNOWN_VALUE),
        ("[N * 2 || N <- [1, 2]]", UNKNOWN_VALUE),
    ],
)
def test_expression_is_computed_or_unknown_and_the_next_setting_is_read(expression, value):
    assert read_values(expression) == [value, "20"]


@pytest.mark.parametrize(
    "mistake",
    ["60 60", "60 *", "(60", "Guest", "f(1", "begin 1", "a:b", "1 div 0", "pause-minority", "a = 1", "{X = 1, Y}"],
)
def test_mistake_stays_a_syntax_error(mistake):
    with pytest.raises(ErlangSyntaxError) as raised:
        read_values(mistake)

    assert not isinstance(raised.value, UnsupportedTermError)


@pytest.mark.parametrize(
    ("version", "name", "is_defect"),
    [("3.13", "advanced.config", False), ("3.9", "advanced.config", True), ("3.13", "rabbitmq.config", True)],
)
def test_expression_is_a_defect_only_where_it_is_not_evaluated(version, name, is_defect, tmp_path):
    changes = [("rmqha.yaml", "3.13", version), (name, "", "[{rabbit, [{consumer_timeout, 60 * 1000}]}].")]

    rules = {finding.rule for finding in list_all_findings(write_pair(tmp_path, changes))}

    assert ("rabbitmq.invalid-terms" in rules) is is_defect


@pytest.mark.parametrize(
    "text",
    [
        '[{rabbit, [{cluster_partition_handling, list_to_atom(os:getenv("STRATEGY"))}]}].',
        '[{rabbit, [{heartbeat, 20}] ++ element(2, file:consult("more"))}].',
    ],
)
def test_no_defect_rests_on_what_only_the_broker_can_evaluate(text, tmp_path):
    changes = [("rabbitmq.conf", "cluster_partition_handling = pause_minority", ""), ("advanced.config", "", text)]

    findings = list_all_findings(write_pair(tmp_path, [*changes, (HAPROXY, "", COMPARISON)]))

    assert {finding.rule for finding in findings if finding.kind == "defect"} == {"deployment.release-loses-messages"}
    assert any(finding.severity == "not checked" for finding in findings)


WORDS = ("[", "]", "{", "}", "(", ")", ",", "1", "a", "X", "*", "-", ":", "fun", "end", "begin", "<<", ">>", "=", ". ")


@seed(1)
@settings(max_examples=300, deadline=None, database=None)
@given(st.lists(st.sampled_from(WORDS), max_size=12))
def test_any_text_is_parsed_or_refused_with_its_line(words):
    try:
        assert all(term.line == 1 for term in parse_expressions(" ".join(words)))
    except ErlangSyntaxError as error:
        assert error.line == 1


@pytest.mark.parametrize("opening", ["(", "-", "not ", "f("])
def test_deep_nesting_is_refused(opening):
    with pytest.raises(ErlangSyntaxError):
        parse_expressions(opening * 5000 + "1.")
