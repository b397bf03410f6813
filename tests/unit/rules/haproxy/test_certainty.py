"""A promise is predicted to fail only where the files leave no other way out."""

import json
import subprocess
import sys
from datetime import date

import pytest

from pytest_rmqha.agreement.predicting_rules import select_predicting_rules
from pytest_rmqha.agreement.terms import AgreementTerms, Deviation
from tests.support.inputs.fix_folders import (
    EXAMPLES,
    PREDICTING_RULES,
    TYPICAL_PAIR,
    copy_example,
    replace_text,
)
from tests.support.inputs.read_folders import read_stack
from tests.support.static_checks import predict

GW1 = "gw1/keepalived.conf"
GW2 = "gw2/keepalived.conf"
HAPROXY = "haproxy.cfg"
COMMAND = "/usr/bin/killall -0 haproxy"
ROUND_ROBIN = "    balance roundrobin\n"
SECOND_FRONTEND = "frontend other\n    bind *:5673\n    default_backend rabbit\n"
TYPICAL_DEFECTS = {
    "haproxy.short-idle-timeout": (HAPROXY, 10, None),
    "haproxy.connect-only-check": (HAPROXY, 25, "V12"),
    "haproxy.no-shutdown-sessions": (HAPROXY, 25, "V12"),
    "haproxy.no-redispatch": (HAPROXY, 25, None),
    "haproxy.read-only-check": (HAPROXY, 25, "P16"),
    "haproxy.slow-check": (HAPROXY, 28, "V12"),
    "keepalived.process-only-command": (GW1, 5, "G7"),
    "keepalived.holder-without-brokers": (GW1, 5, None),
    "keepalived.no-garp-refresh": (GW1, 9, None),
    "keepalived.preemption": (GW1, 9, "G8"),
}


def list_predicted_rules(*words):
    stack = read_stack(*words)
    return {match.rule.id for match in predict(PREDICTING_RULES, stack.files, stack.settings.series)}


@pytest.mark.slow
def test_plan_names_every_defect_of_a_typical_pair_and_succeeds(tmp_path):
    command = [sys.executable, "-m", "pytest_rmqha.cli", "verify", TYPICAL_PAIR, "--plan", "--json"]

    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)

    document = json.loads(output.stdout)
    first_places = {}
    for defect in document["defects"]:
        place = (defect["file"].removeprefix(f"{TYPICAL_PAIR}/"), defect["line"], defect["promise"])
        first_places.setdefault(defect["rule"], place)
    assert first_places == TYPICAL_DEFECTS
    assert document["expected_verdict"] == "NOT SAFE"
    assert sum(document["counts"].values()) == len(TYPICAL_DEFECTS)
    assert len(document["findings"]) == 2  # the two timeouts: a prediction is no finding of the preflight
    text = " ".join(output.stderr.split())
    assert all(f"[{rule}] {file}:{line}" in text for rule, (file, line, _) in TYPICAL_DEFECTS.items())
    for defect in document["defects"]:
        assert f"{defect['title']} ({defect['kind']}) [{defect['cause']}]" in text
        has_lines_to_paste = f" - {defect['title']} (" in text
        assert has_lines_to_paste or f"Fix: {defect['fix']}" in text
    assert "Paste the lines." in text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule_id", "changes"),
    [
        ("keepalived.preemption", [(GW1, "priority 101", "priority 100")]),
        ("keepalived.preemption", [(GW1, "state MASTER", "state BACKUP\n    nopreempt")]),
        ("keepalived.process-only-command", [(file, COMMAND, f"{COMMAND} && /opt/ask") for file in (GW1, GW2)]),
        ("haproxy.connect-only-check", [(HAPROXY, ROUND_ROBIN, "    default-server agent-check agent-port 9\n")]),
        ("haproxy.read-only-check", [("rmqha.yaml", "4.3", "3.13")]),
        ("haproxy.read-only-check", [(HAPROXY, ROUND_ROBIN, "    option external-check\n")]),
        ("haproxy.slow-check", [(HAPROXY, "inter 5s", "inter 2500")]),
        ("haproxy.slow-check", [(HAPROXY, "inter 5s", "inter 5s fastinter 3s")]),
        ("haproxy.slow-check", [(HAPROXY, "13:5672 check inter 5s", "13:5672 check inter 1s")]),
        ("haproxy.no-redispatch", [(HAPROXY, "inter 5s", "inter 2s")]),
    ],
)
def test_nothing_is_predicted_for_a_line_that_may_do_no_harm(rule_id, changes, tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    for name, old, new in changes:
        replace_text(folder / name, old, new)

    assert rule_id not in list_predicted_rules(folder)


@pytest.mark.parametrize(
    ("rule_id", "change"),
    [
        ("haproxy.bind-misses-vip", (HAPROXY, "*:5672", "198.18.81.21:5680")),
        ("haproxy.connect-only-check", (HAPROXY, "listen shop", f"{SECOND_FRONTEND}listen shop")),
        ("haproxy.short-idle-timeout", (HAPROXY, "client 50s", "client 30s")),
        ("rabbitmq.partition-strategy", ("rmqha.yaml", "4.3", "3.13")),
    ],
)
def test_further_defect_is_predicted(rule_id, change, tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    name, old, new = change
    replace_text(folder / name, old, new)

    assert rule_id in list_predicted_rules(folder)


def test_nothing_is_predicted_for_the_sound_example():
    assert list_predicted_rules(EXAMPLES / "five-hosts") == set()


@pytest.mark.parametrize(
    ("terms", "scale", "excused"),
    [
        (AgreementTerms(objectives={("broker_frozen", "noticed"): 60}), 1, "haproxy.slow-check"),
        (AgreementTerms(), 3, "haproxy.slow-check"),
        (
            AgreementTerms(deviations=(Deviation("V6", "publishing", 90, "us", "rare", date(2099, 1, 1)),)),
            1,
            "keepalived.no-garp-refresh",
        ),
    ],
)
def test_rule_does_not_predict_what_longer_limits_may_excuse(terms, scale, excused):
    ids = {rule.id for rule in select_predicting_rules(terms, scale)}

    assert excused not in ids
    assert "keepalived.preemption" in ids
