"""The files prove that the VIP stays on a balancer without brokers only if nothing in them could notice that."""

import pytest

from pytest_rmqha.formats.editing.changes import NeedsChoice, NotEditable
from pytest_rmqha.model.findings.finding import FindingKind
from tests.support.inputs.balancer_pair import (
    COMMAND,
    COMPARISON,
    EAST,
    FILES,
    HAPROXY,
    WEST,
    list_all_findings,
    on_both,
    write_pair,
)
from tests.support.inputs.fix_folders import apply_rules, open_workspace

RULE = "keepalived.holder-without-brokers"
COMPARES = (HAPROXY, "", COMPARISON)
ABSENT_PASSWORD = "    authentication {\n        auth_type PASS\n        include /etc/keepalived/secret\n    }\n"
WEB_INSTANCE = """\
vrrp_instance WEB {
    interface eth0
    virtual_router_id 6
    virtual_ipaddress {
        198.18.5.101/24
    }
    track_script {
        probe
    }
}
"""


def list_defects(folder):
    findings = [finding for finding in list_all_findings(folder) if finding.rule == RULE]
    assert all(finding.kind is FindingKind.DEFECT for finding in findings)
    return findings


def edit_pair(tmp_path, changes):
    workspace = open_workspace(tmp_path / "copy", write_pair(tmp_path / "stack", changes))
    (applied,) = apply_rules(workspace, RULE, series="3.13")
    return workspace.folder, applied


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param([], id="a page without a condition"),
        pytest.param(on_both(COMMAND, "/usr/bin/killall -0 haproxy"), id="a search for the process"),
        pytest.param(on_both("    nopreempt\n", ABSENT_PASSWORD), id="a password that is not in the folder"),
        pytest.param([COMPARES, *on_both(COMMAND, "/usr/bin/pgrep haproxy")], id="a page that no check requests"),
    ],
)
def test_check_of_haproxy_alone_is_a_defect_at_its_command(changes, tmp_path):
    defects = list_defects(write_pair(tmp_path, changes))

    assert {(defect.file, defect.line) for defect in defects} == {(str(tmp_path / name), 2) for name in (EAST, WEST)}


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param([COMPARES], id="the manual's check"),
        pytest.param([(HAPROXY, "", "    monitor fail if { nbsrv(amqp) lt 1 }\n")], id="another condition"),
        pytest.param(on_both(COMMAND, "/usr/local/bin/check-amqp"), id="an unknown program"),
        pytest.param(on_both("    nopreempt\n", "    include /etc/keepalived/more.conf\n"), id="an absent file"),
        pytest.param(
            [(HAPROXY, "mq3:5672 check\n", "mq3:5672 check\n    server west 198.18.5.22:5672 check backup\n")],
            id="a way through the partner",
        ),
        pytest.param(
            [("hosts", "198.18.5.21 east\n198.18.5.22 west", "198.18.5.11 east\n198.18.5.12 west")], id="local brokers"
        ),
    ],
)
def test_stack_that_may_notice_it_has_no_defect(changes, tmp_path):
    assert list_defects(write_pair(tmp_path, changes)) == []


@pytest.mark.slow
def test_edit_gives_the_requested_page_its_condition(tmp_path):
    folder, applied = edit_pair(tmp_path, [])

    assert list_defects(folder) == []
    assert not applied.needs_decision
    assert (folder / EAST).read_text() == FILES[EAST].replace("    interval", "    fall 2\n    interval")
    servers = [line.split()[2] for line in (folder / HAPROXY).read_text().splitlines() if "fall 1" in line]
    assert servers == ["198.18.5.21:8406", "198.18.5.22:8406"]


@pytest.mark.slow
def test_edit_names_the_other_services_that_move_with_the_vip(tmp_path):
    database = "listen mysql\n    bind :3306\n    server db 198.18.5.31:3306\nlisten amqp"

    _, applied = edit_pair(tmp_path, [(HAPROXY, "listen amqp", database)])

    assert applied.reach.moved_ports == (3306,)


@pytest.mark.slow
@pytest.mark.parametrize(
    "changes",
    [
        pytest.param([*on_both("", WEB_INSTANCE), ("rmqha.yaml", "", "vip: 198.18.5.100\n")], id="another VIP's page"),
        pytest.param([(HAPROXY, "127.0.0.1:8405", ":8405")], id="a page that other hosts can request"),
    ],
)
def test_edit_leaves_a_page_with_further_users_alone(changes, tmp_path):
    folder, applied = edit_pair(tmp_path, changes)

    assert list_defects(folder) == []
    assert (folder / HAPROXY).read_text().startswith((tmp_path / "stack" / HAPROXY).read_text() + "\n")
    assert applied.reach.adds_check
    assert not applied.needs_decision


@pytest.mark.slow
def test_edit_never_writes_an_address_that_the_copy_has_chosen(tmp_path):
    with pytest.raises(NeedsChoice):
        edit_pair(tmp_path, [("hosts", "198.18.5.22 west\n", "")])


@pytest.mark.slow
def test_edit_needs_health_checks(tmp_path):
    with pytest.raises(NotEditable):
        edit_pair(tmp_path, [(HAPROXY, "mq2:5672 check", "mq2:5672")])


@pytest.mark.slow
@pytest.mark.parametrize("options", ["port 5672", "send-proxy-v2"])
def test_edit_adds_no_check_that_the_defaults_would_misdirect(options, tmp_path):
    with pytest.raises(NotEditable, match=options.split()[0]):
        edit_pair(tmp_path, [(HAPROXY, "listen amqp", f"    default-server {options}\nlisten amqp")])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "is_requested"),
    [
        pytest.param("", "", True, id="the manual's check"),
        pytest.param("21:8410 check", "21:8410", False, id="a balancer that is always UP"),
        pytest.param("    monitor fail if { nbsrv(amqp) eq 0 }\n", "", False, id="a report that never fails"),
    ],
)
def test_edits_request_no_comparison_that_fails_on_all_balancers_at_once(old, new, is_requested, tmp_path):
    comparison = COMPARISON.replace(old, new).replace("has_brokers", "report")
    changes = [(HAPROXY, "", comparison), *on_both(COMMAND, "/usr/bin/killall -0 haproxy")]

    folder, _ = edit_pair(tmp_path, changes)

    assert ("127.0.0.1:8405" in (folder / EAST).read_text()) is is_requested
