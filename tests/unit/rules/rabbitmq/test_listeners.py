"""Rules judge each of HAProxy's AMQP listeners by its own settings."""

import pytest

from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.engine.stack_check import match_configuration
from pytest_rmqha.rules.engine.suspects import find_suspects
from tests.support.inputs.balancer_pair import HAPROXY, list_balancer_findings, write_pair
from tests.support.inputs.read_folders import read_stack

SERVERS = "".join(f"server mq{number} mq{number}:5672 check\n" for number in (1, 2, 3))
SHUTDOWN = "default-server on-marked-down shutdown-sessions\n"
RULE = "haproxy.no-shutdown-sessions"
FIRST_LACKS_IT = (HAPROXY, " on-marked-down shutdown-sessions", "")


def second(lines="", bind=":5673"):
    return (HAPROXY, "", f"listen second\nbind {bind}\n{lines}{SERVERS}")


def describe(folder, rule=RULE):
    findings = [finding for finding in list_balancer_findings(folder) if finding.rule == rule]
    assert all(finding.kind == "defect" for finding in findings)
    return [(finding.subject.removesuffix(" on balancers"), finding.line, finding.promise) for finding in findings]


def read(folder):
    return read_stack(folder)


def list_suspect_lines(folder, symptom=Symptom.KEPT_SESSIONS):
    suspects = find_suspects([symptom], read(folder).files.balancers.values())
    return [suspect.line for suspect in suspects]


def make_changes(folder, rule_id):
    stack = read(folder)
    rule = RULES_BY_ID[rule_id]
    match = match_configuration([rule], stack.files, stack.settings.series)[0]
    return list(rule.edit.make(match, stack.files))


@pytest.mark.parametrize("bind", [":5673", "127.0.0.1:5673", "198.18.5.21:5672"])
def test_untested_listener_has_defects_but_no_prediction_or_blame(bind, tmp_path):
    write_pair(tmp_path, [second(bind=bind)])

    assert describe(tmp_path) == [("listen second", 22, "")]
    assert list_suspect_lines(tmp_path) == []


def test_setting_of_another_listener_does_not_count(tmp_path):
    write_pair(tmp_path, [FIRST_LACKS_IT, second(SHUTDOWN, bind="127.0.0.1:5673")])

    assert describe(tmp_path) == [("listen amqp", 9, "V12")]
    assert list_suspect_lines(tmp_path) == [9]


def test_each_backend_has_one_finding_whatever_its_frontends(tmp_path):
    route = (HAPROXY, "option tcp-check", "use_backend far if { src 203.0.113.0/24 }")
    more = (HAPROXY, "", f"backend far\n{SERVERS}frontend more\nbind :5680\ndefault_backend far\n")
    write_pair(tmp_path, [FIRST_LACKS_IT, route, more])

    assert describe(tmp_path) == [("listen amqp", 9, "V12"), ("backend far", 22, "")]


def test_timeout_of_an_untested_listener_breaks_no_promise(tmp_path):
    write_pair(tmp_path, [second("timeout client 5s\n")])

    assert describe(tmp_path, "haproxy.short-idle-timeout") == [("listen second", 24, "")]
    assert list_suspect_lines(tmp_path, Symptom.IDLE_CLIENT) == []


@pytest.mark.parametrize(
    "change",
    [
        second("disabled\n"),
        second(SHUTDOWN + "option ssl-hello-chk\n"),
        (HAPROXY, "", f"backend unused\n{SERVERS}"),
        (HAPROXY, "", "listen only_mq1\nbind :5681\nserver mq1 mq1:5672\n"),
    ],
)
def test_harmless_section_has_no_finding(change, tmp_path):
    assert list_balancer_findings(write_pair(tmp_path, [change])) == []


def test_edit_adds_a_setting_only_where_it_is_missing(tmp_path):
    write_pair(tmp_path, [(HAPROXY, "option redispatch", ""), second("option redispatch\n")])

    assert len(make_changes(tmp_path, "haproxy.no-redispatch")) == 1


def test_edit_keeps_the_connection_limit_of_an_untested_listener(tmp_path):
    assert make_changes(write_pair(tmp_path, [second("maxconn 5\n")]), "haproxy.low-maxconn") == []


def test_edit_drafts_no_second_writing_check(tmp_path):
    write_pair(tmp_path, [second("option httpchk PUT /api/vhosts/check\n")])

    with pytest.raises(NotEditable, match="copy that one"):
        make_changes(tmp_path, "haproxy.read-only-check")


@pytest.mark.parametrize("name", ["mq_%[ssl_fc_sni]", "%[ssl_fc_sni]", '"mq_${SITE}"'])
def test_backend_that_a_computed_name_selects_has_its_findings(name, tmp_path):
    write_pair(tmp_path, [(HAPROXY, "", f"backend mq_a\n{SERVERS}frontend more\nbind :5680\nuse_backend {name}\n")])

    assert describe(tmp_path) == [("backend mq_a", 22, "")]


def test_only_backend_has_one_finding_if_its_name_is_computed(tmp_path):
    split = "frontend in\nbind :5672\nuse_backend mq_%[ssl_fc_sni]\nbackend mq_a"
    write_pair(tmp_path, [FIRST_LACKS_IT, (HAPROXY, "listen amqp\n    bind :5672", split)])

    assert [subject for subject, _, _ in describe(tmp_path)] == ["backend mq_a"]


@pytest.mark.parametrize(
    "lines",
    [
        "use_backend %[req.ssl_sni]\n",
        f"use_backend web_%[req.ssl_sni]\nbackend mq_a\n{SERVERS}",
        f"mode http\nuse_backend %[req.hdr(host)]\nbackend mq_a\n{SERVERS}",
    ],
)
def test_computed_name_of_another_service_makes_no_amqp_listener(lines, tmp_path):
    write_pair(tmp_path, [(HAPROXY, "", f"frontend web\nbind :443\ntimeout client 5s\n{lines}")])

    assert describe(tmp_path, "haproxy.short-idle-timeout") == []
    assert describe(tmp_path) == []


def test_clients_take_the_default_backend_if_a_computed_name_selects_none(tmp_path):
    split = "frontend in\nbind :5672\nuse_backend mq_%[ssl_fc_sni]\ndefault_backend amqp\nbackend amqp"
    rule = (HAPROXY, "listen amqp\n    bind :5672", split)
    write_pair(tmp_path, [FIRST_LACKS_IT, rule, (HAPROXY, "", f"backend mq_a\n{SERVERS}")])

    assert describe(tmp_path) == [("backend amqp", 13, "V12"), ("backend mq_a", 25, "")]
