"""The reader of ``--alerts`` finds each rule, its line and its metrics, or says what is wrong with the file."""

import textwrap

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.upgrade.inspection.alert_rules import read_alert_rules
from pytest_rmqha.upgrade.inspection.promql import find_selection

GROUPS = "groups:\n- name: mq\n  rules:\n  - alert: Backlog\n    expr: |\n      # mq_old\n      mq_ready > 5\n"
RESOURCE = "kind: PrometheusRule\nspec:\n" + textwrap.indent(GROUPS, "  ")


@pytest.fixture
def read(tmp_path):
    def write_and_read(text, encoding="utf-8"):
        file = tmp_path / "alerts.yaml"
        file.write_bytes(text.encode(encoding))
        return read_alert_rules(file)

    return write_and_read


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("rate(mq_a[5m:1m])/mq_b offset 1h", {"mq_a", "mq_b"}),
        ("sum BY (mq_label) (mq_a) * on(x) group_left(mq_node, mq_cluster) mq_b", {"mq_a", "mq_b"}),
        ("mq_a * on(x) group_left mq_b", {"mq_a", "mq_b"}),
        (r'mq_a{mq_label="}#\"", queue="mq_text"} or mq_b', {"mq_a", "mq_b"}),
        ("label_replace(mq_a, 'mq_x', `mq_y`) # it's mq_old\n + mq_b:sum", {"mq_a", "mq_b:sum"}),
        ('{job="x", __name__="mq_a"} + {"mq_b", job="x"}', {"mq_a", "mq_b"}),
    ],
)
def test_labels_texts_and_comments_are_not_metrics(expression, expected):
    assert {name for name in find_selection(expression).names if name.startswith("mq_")} == expected


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_rules_of_every_document_have_their_lines(read, encoding):
    resource_list = "kind: List\nitems:\n-\n" + textwrap.indent(RESOURCE, "  ")
    text = "---\n".join([GROUPS, RESOURCE, resource_list, ""])

    rules = read(text.replace("\n", "\r\n"), encoding)

    assert [rule.line for rule in rules] == [4, 14, 27]
    assert all(rule.selection.names == {"mq_ready"} for rule in rules)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "got no rule"),
        ("&self {kind: List, items: [*self]}", "more than 200000 values"),
        ("hello", ":1: YAML: got 'hello'"),
        ("groups: 3", "expected a list"),
        ("groups: [", "expected valid YAML"),
        ("kind: ConfigMap", "expected PrometheusRule"),
        (GROUPS + GROUPS, "groups twice"),
        (GROUPS.replace("expr", "exp"), ":4: keys: got no 'expr'"),
        ("groups: [rules: [{alert: A, expr: [1]}]]", "expr: got a list"),
        pytest.param("[" * 100, "very deep nesting", id="deep"),
        pytest.param("#" * 1_000_001, "got 1000001 bytes", id="large"),
    ],
)
def test_unusable_file_is_refused(read, text, message):
    with pytest.raises(UserInputError, match=message):
        read(text)
