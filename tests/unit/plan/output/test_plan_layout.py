"""A plan has relative paths, each cause once, and its faults in groups."""

from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.base.masking.known import clean, learn
from pytest_rmqha.base.text.short_paths import shorten_paths
from pytest_rmqha.model.findings.finding import ERROR, UNCHECKED, WARNING, Finding, FindingKind
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.plan.output.faults import NO_FAULT, FaultGroup, FaultName, format_faults
from pytest_rmqha.plan.output.outlook import _format_counts
from pytest_rmqha.report.terminal.findings import count_findings, format_briefly, format_problems
from pytest_rmqha.rules.catalogue import ALL_RULES

FOLDER = Path("/srv/mq")
TIMEOUT_RULE = "haproxy.short-idle-timeout"
PARTITION_RULE = "rabbitmq.partition-strategy"
QUEUE_RULE = "definitions.classic-queue"
TIMEOUTS = [
    Finding(f"/srv/mq/{host}/haproxy.cfg", line, WARNING, f"timeout {side} is short", rule=TIMEOUT_RULE)
    for host in ("lb1", "lb2")
    for line, side in ((10, "client"), (11, "server"))
]


@pytest.fixture(autouse=True)
def wide_terminal(monkeypatch):
    monkeypatch.setenv("COLUMNS", "120")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("port 80 (/srv/mq/lb1/haproxy.cfg:20)", "port 80 (lb1/haproxy.cfg:20)"),
        ("none were found in /srv/mq.", "none were found in mq."),
        ("/old/srv/mq/a /srv/mq-2/a /srv/mq.old", "/old/srv/mq/a /srv/mq-2/a /srv/mq.old"),
    ],
)
def test_only_paths_in_the_folder_are_shortened(tmp_path, monkeypatch, text, expected):
    monkeypatch.chdir(tmp_path)

    shortened = shorten_paths(text.replace("/srv", str(tmp_path)), tmp_path / "mq")

    assert shortened == expected.replace("/srv", str(tmp_path))


def make_finding(rule, kind=FindingKind.DEFECT, **fields):
    finding = Finding("a.conf", 1, WARNING, "bad", rule=rule, kind=kind, harm=Severity.LOSS, subject=rule)
    return replace(finding, **fields)


def test_item_has_its_title_places_and_remedy():
    assert format_problems(TIMEOUTS, verbose=False, folder=FOLDER) == [
        " 1. HAProxy can disconnect idle clients (warning) [haproxy.short-idle-timeout]",
        "    lb1/haproxy.cfg:10 (also lb2)   timeout client is short",
        "    similar in lb1/haproxy.cfg:11 (also lb2) (-v)",
        "    Fix:  Raise it to at least three times the heartbeat timeout.",
    ]


def test_verbose_plan_shows_each_text_once():
    assert format_problems(TIMEOUTS, verbose=True, folder=FOLDER)[1:-1] == [
        "    lb1/haproxy.cfg:10 (also lb2)   timeout client is short",
        "    lb1/haproxy.cfg:11 (also lb2)   timeout server is short",
    ]


def test_header_has_no_numbers_or_remedies():
    assert format_briefly(TIMEOUTS[:1], verbose=False, folder=FOLDER) == [
        "HAProxy can disconnect idle clients (warning) [haproxy.short-idle-timeout]",
        "    lb1/haproxy.cfg:10   timeout client is short",
    ]


def test_rules_of_one_cause_are_one_item_in_which_a_risk_stays_a_risk():
    findings = [
        make_finding("rabbitmq.partitions-ignored", FindingKind.RISK, file="b.conf", depends_on="a script"),
        make_finding(PARTITION_RULE, promise="P2"),
        make_finding(PARTITION_RULE, promise="P2", file="c.conf"),
    ]

    assert format_problems(findings, verbose=False) == [
        "can lose messages:",
        " 1. A network partition loses messages (defect) [rabbitmq.partition-strategy, rabbitmq.partitions-ignored]",
        "    a.conf:1, c.conf:1   bad",
        "    b.conf:1   risk: bad; the harm depends on a script",
        '    P2 is expected to fail ("an isolated broker pauses and its clients continue on other brokers").',
        "    Fix:  Use pause_minority with at least three brokers.",
    ]
    assert _format_counts(findings) == "1 defect and 0 risks"


def test_thousand_queues_are_one_short_item():
    findings = [make_finding(QUEUE_RULE, text=f"q{n} is bad", subject=f"queue q{n}") for n in range(1000)]

    lines = format_problems(findings, verbose=False)

    assert len(lines) < 10
    assert "a.conf:1 (queue q6) and 993 more (-v)" in " ".join(" ".join(lines).split())
    assert "    a.conf:1   q999 is bad" in format_problems(findings, verbose=True)
    assert _format_counts(findings) == "1 defect and 0 risks"
    assert count_findings(findings) == {"defect": 1000}


def test_different_errors_of_one_rule_come_first_and_stay_apart():
    error = make_finding("definitions.missing-key", severity=ERROR, harm=Severity.NO_START, source="manual")
    errors = [replace(error, text=f"bad {number}") for number in range(6)]

    lines = format_problems([make_finding(PARTITION_RULE), *errors], verbose=False)

    assert lines[1].startswith(" 1. A definition lacks a required key")
    assert lines[2:7] == [f"    a.conf:1   preflight error: bad {number} [manual]" for number in range(5)]
    assert lines[7] == "    and 1 more message (-v)"


def test_without_a_rule_an_error_precedes_the_items_and_a_remark_follows_them():
    remarks = [Finding("a.conf", 1, UNCHECKED, f"include {number}") for number in range(6)]

    lines = format_problems([*remarks, *TIMEOUTS, Finding("z.conf", 1, ERROR, "bad")], verbose=False)

    assert lines[0] == "preflight: z.conf:1: error: bad"
    assert lines[-2:] == ["preflight: a.conf:1: not checked: include 4", "preflight: 1 more message (-v)"]


def test_items_are_numbered_by_harm_with_defects_before_risks():
    findings = [
        make_finding(TIMEOUT_RULE, None),
        make_finding("keepalived.preemption", harm=Severity.OUTAGE),
        make_finding(QUEUE_RULE, FindingKind.RISK),
        make_finding(PARTITION_RULE),
    ]

    lines = format_problems(findings, verbose=False)

    assert [line for line in lines if line and not line.startswith("    ")] == [
        "can lose messages:",
        " 1. A network partition loses messages (defect) [rabbitmq.partition-strategy]",
        " 2. A classic queue has only one copy (risk) [definitions.classic-queue]",
        "can cause an outage:",
        " 3. A returning balancer disconnects all clients (defect) [keepalived.preemption]",
        "other problems:",
        " 4. HAProxy can disconnect idle clients (warning) [haproxy.short-idle-timeout]",
    ]
    assert _format_counts(findings) == "2 defects, 1 risk and 1 warning"


@pytest.mark.parametrize("width", [60, 80, 100, 120])
def test_no_title_or_remedy_is_cut_from_a_long_list_or_taken_for_a_secret(monkeypatch, width):
    monkeypatch.setenv("COLUMNS", str(width))

    lines = format_problems([make_finding(rule.id) for rule in ALL_RULES], verbose=False)

    text = " ".join(clean(line).strip() for line in lines)
    assert [rule.id for rule in ALL_RULES if f"{rule.title} (defect)" not in text or rule.fix not in text] == []


def test_places_and_statements_are_masked_and_escaped():
    learn(["hunter2-secret"])
    name = "hunter2-secret\x1b[2J"

    lines = format_problems([make_finding(QUEUE_RULE, file=name, text=name)], verbose=False)

    assert lines[2] == r"    ***\x1b[2J:1   ***\x1b[2J"


def test_each_fault_is_named_once_under_its_group():
    faults = [
        ("queue leader killed", FaultGroup.BROKERS),
        ("VIP moved", FaultGroup.BALANCERS),
        (NO_FAULT, FaultGroup.CHECKS),
        ("queue leader killed", FaultGroup.BROKERS),
        ("one broker down", FaultGroup.BROKERS),
        ("queue leader stopped", FaultGroup.BROKERS),
    ]
    names = [FaultName(fault, group) for fault, group in faults]

    assert format_faults(names, width=70) == [
        "faults and checks:",
        "  without a fault     checks of the healthy stack",
        "  brokers and queues  queue leader killed; one broker down;",
        "                      queue leader stopped",
        "  balancers           VIP moved",
    ]
