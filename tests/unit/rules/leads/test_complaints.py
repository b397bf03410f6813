"""A program's warning leads a cause if its line can explain the failure. The texts are those of the real programs."""

import pytest

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.model.findings.finding import WARNING, Finding
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode
from pytest_rmqha.results.links.leads import add_complaints
from pytest_rmqha.results.model import Check, Manifest
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.rules.leads.complaints import find_complaints, locate_failed_checks
from pytest_rmqha.rules.leads.ranking import StackFiles
from tests.support.member_files import make_config_file
from tests.support.summaries import make_failed_record

KEEPALIVED = make_config_file(
    "keepalived.conf",
    """\
vrrp_instance mq {
    nopremt
    nopreempt
    authentication {
        auth_pass longer-than-eight
        stray-secret
    }
    virtual_ipaddress { 198.18.0.9 }
    track_script {
        chk wieght 0
    }
}
vrrp_instance web {
    virtual_ipaddress { 198.18.0.8 }
    track_script {
        gone
    }
}
vrrp_script chk {
    script "curl -f http://127.0.0.1:15672/"
}
""",
)
HAPROXY = make_config_file(
    "haproxy.cfg",
    """\
listen amqp
    bind :5672
    option httplog
    tcp-check send-binary 414d515000000901
    tcp-check expect binary 01
    server mq1 mq1:5672 check
""",
)
STACK = StackFiles({"lb1": MemberFiles([KEEPALIVED, HAPROXY], host="lb1")}, vip="198.18.0.9")


def warn(file, line, text):
    return Finding(str(file.origin), line, WARNING, text, "haproxy -c" if file is HAPROXY else "keepalived -t")


WARNINGS = [
    warn(KEEPALIVED, 2, "Unknown keyword 'nopremt'"),
    warn(KEEPALIVED, 0, "(mq) Warning - nopreempt will not work with initial state MASTER - clearing"),
    warn(KEEPALIVED, 5, "Truncating auth_pass to 8 characters"),
    warn(KEEPALIVED, 6, "Unknown keyword 'stray-secret'"),
    warn(KEEPALIVED, 10, "(mq) unknown track script option wieght - ignoring"),
    warn(KEEPALIVED, 16, "(web) track script gone not found, ignoring..."),
    warn(KEEPALIVED, 0, "SECURITY VIOLATION - scripts are being executed but script_security not enabled."),
    warn(HAPROXY, 3, "'option httplog' not usable with proxy 'amqp' (needs 'mode http')."),
    warn(HAPROXY, 0, "missing timeouts for proxy 'amqp'."),
    warn(HAPROXY, 0, "proxy 'amqp' uses tcp-check rules without 'option tcp-check', so the rules are ignored."),
]


@pytest.mark.parametrize(
    ("mode", "lines"),
    [
        (FailureMode.VIP_NOT_MOVED, [10]),
        (FailureMode.VIP_MOVED_AGAIN, [2, 3]),
        (FailureMode.PROXY_KEPT_BROKER, [5]),
        (FailureMode.VIP_SHARED, []),
        (FailureMode.PROXY_DROPPED_CLIENTS, []),
        (FailureMode.UNKNOWN, []),
    ],
)
def test_only_a_warning_that_can_explain_the_failure_is_selected(mode, lines):
    assert [location.line for location in find_complaints(mode, WARNINGS, STACK)] == lines


def test_unknown_block_is_named_in_place_of_the_lines_that_it_has_cut_off():
    warnings = [warn(KEEPALIVED, 4, "Unexpected '{' - ignoring"), warn(KEEPALIVED, 9, "Unknown keyword 'track_script'")]

    assert [location.line for location in find_complaints(FailureMode.VIP_NOT_MOVED, warnings, STACK)] == [4]


def test_check_that_keepalived_drops_is_found_by_its_name():
    warnings = [warn(KEEPALIVED, 0, "Disabling track script chk due to insecure")]

    assert [location.line for location in find_complaints(FailureMode.VIP_NOT_MOVED, warnings, STACK)] == [20]


@pytest.mark.parametrize(("hosts", "lines"), [(("lb1", "lb2"), [20]), (("lb2",), [])])
def test_check_that_fails_on_every_balancer_is_located(hosts, lines):
    stack = StackFiles({host: MemberFiles([KEEPALIVED], host=host) for host in ("lb1", "lb2")})
    broken = BrokenLink(FailureMode.VIP_UNHELD, hosts, failed_checks=("chk",))

    assert [location.line for location in locate_failed_checks(broken, stack)] == lines


def list_causes(*suspects):
    check = Check("late", "failed", "late", locations=suspects, broken_link=BrokenLink(FailureMode.VIP_NOT_MOVED))
    record = add_complaints(make_failed_record("V4", check), WARNINGS, STACK)
    return assess(Manifest(run="r", settings={}, scenarios=[record], left_out=[])).causes


def test_complaint_leads_without_a_rule_and_lends_its_evidence_to_no_other_line():
    differing = Location("notify.sh", 8)

    first, second = list_causes(differing, Location("keepalived.conf", 1, rule="keepalived.slow-release"))

    assert [(location.line, "wieght" in location.text) for location in first.locations] == [(10, True)]
    assert first.own_evidence
    assert not second.own_evidence


def test_rule_of_the_same_line_keeps_its_remedy():
    (cause,) = list_causes(Location(KEEPALIVED.shown_path, 10, rule="keepalived.unknown-check"))

    assert cause.rule == "keepalived.unknown-check"
    assert "wieght" in cause.locations[0].text
