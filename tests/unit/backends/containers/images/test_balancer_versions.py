"""A check that depends on the user's own programs is their defect if these are known, and otherwise a listed risk."""

import pytest

from pytest_rmqha.backends.containers.differences.balancer_copy import list_changes
from pytest_rmqha.backends.containers.images.balancer_versions import describe_version_risks
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import needs_only_haproxy
from tests.support.inputs.balancer_copies import (
    SHIPPED_IMAGE,
    get_east,
    get_scripts,
    load_project,
    load_servers,
    with_check,
    with_global,
    with_version,
)
from tests.support.inputs.balancer_pair import COMMAND, EAST, HAPROXY, list_balancer_findings

PIDOF = with_check("/usr/bin/pidof haproxy")
IN_BIN = with_check("/bin/killall -0 haproxy")
AS_ROOT = (EAST, "interval 1", "user root")
AS_MONITOR = (EAST, "interval 1", "user monitor")
CHECK_RULES = ("process-never-found", "pidof-under-another-name", "check-in-linked-folder", "unknown-check")
DEFECT = "defect"
RISK = "risk"
SOUND = "sound"


def collected(system, keepalived):
    host = f'{{ssh: east, address: 198.18.5.21, system: "{system}, Linux 6.1", versions: {{keepalived: {keepalived}}}}}'
    return ("servers.yaml", "", f"cluster: bus\nhosts: {{east: {host}}}\n")


def tracking(settings):
    return [
        (EAST, "vrrp_script", "vrrp_track_process"),
        (EAST, f'script "{COMMAND}"\n    interval 1', settings),
        (EAST, "track_script", "track_process"),
    ]


def list_defects(folder):
    findings = [finding for finding in list_balancer_findings(folder) if finding.kind == DEFECT]
    return [(finding.rule.partition(".")[2], finding.line) for finding in findings]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([PIDOF, with_version("2.8")], RISK),
        ([PIDOF, with_version("2.6")], RISK),
        ([PIDOF, with_version("2.8.5-1ubuntu3")], DEFECT),
        ([PIDOF, with_version("3.0.11-1+deb13u1")], SOUND),
        ([PIDOF, collected("Ubuntu 22.04.4 LTS", "2.2.4")], DEFECT),
        ([PIDOF, collected("Ubuntu 24.04 LTS", "2.3.1"), with_version("2.8.5-1ubuntu3")], SOUND),
        ([PIDOF, collected("Rocky Linux 9.4", "2.2.8")], SOUND),
        ([PIDOF, collected("Team OS", "2.2.8")], RISK),
        ([with_check("/usr/bin/env /usr/bin/pidof haproxy"), with_version("2.8.5-1ubuntu3")], SOUND),
        ([IN_BIN, AS_ROOT, with_version("3.0")], RISK),
        ([IN_BIN, AS_ROOT, with_version("3.0.11-1+deb13u1")], DEFECT),
        ([IN_BIN, with_version("3.0.11-1+deb13u1")], RISK),
        ([IN_BIN, AS_MONITOR, with_version("3.0.11-1+deb13u1")], SOUND),
        ([IN_BIN, AS_ROOT, with_version("2.6.12-1+deb12u1")], SOUND),
        (tracking("process haproxy"), SOUND),
        (tracking("process /usr/sbin/haproxy"), DEFECT),
        (tracking("process /sbin/haproxy"), DEFECT),
        (tracking("process haproxy-systemd-wrapper"), DEFECT),
        (tracking("process ^haproxy$"), DEFECT),
        (tracking("process /usr/sbin/haproxy\nparam_match"), DEFECT),
        (tracking("process /usr/sbin/haproxy\nfull_command"), RISK),
        (tracking("process /usr/sbin/haproxy -Ws\nparam_match partial"), RISK),
        (tracking("process haproxy\nquorum 2"), RISK),
    ],
)
def test_check_is_a_defect_or_a_risk_or_neither(changes, expected, tmp_path):
    scripts = get_scripts(load_servers(tmp_path, *changes))

    defect_lines = [line for rule, line in list_defects(tmp_path) if rule in CHECK_RULES]

    assert defect_lines == ([2] if expected == DEFECT else [])
    assert scripts.proves_failure(scripts.checks["probe"]) == (expected == DEFECT)
    assert len(list(describe_version_risks(scripts))) == (expected == RISK)


@pytest.mark.parametrize("changes", [tracking("process /usr/sbin/haproxy"), [PIDOF, with_version("2.8.5-1ubuntu3")]])
def test_check_that_never_passes_is_not_said_to_keep_the_vip(changes, tmp_path):
    load_servers(tmp_path, *changes)

    assert len(list_defects(tmp_path)) == 1


def test_block_without_a_process_is_a_defect_at_its_heading(tmp_path):
    load_servers(tmp_path, *tracking("quorum 1"))

    assert ("process-never-found", 1) in list_defects(tmp_path)


def test_process_that_track_script_names_is_not_defined(tmp_path):
    scripts = get_scripts(load_servers(tmp_path, *tracking("process haproxy")[:2]))

    assert scripts.checks == {}
    assert "unknown-check" in dict(list_defects(tmp_path))


def test_tracked_process_needs_no_account(tmp_path):
    script_user = (EAST, "", "global_defs {\n    script_user monitor\n}\n")
    passwd = ("east/etc/passwd", "", "root:x:0:0::/root:/bin/sh\n")

    scripts = get_scripts(load_servers(tmp_path, *tracking("process haproxy"), script_user, passwd))

    assert not scripts.proves_failure(scripts.checks["probe"])


@pytest.mark.parametrize(("image", "risks"), [("team/keepalived:1", 1), ("team/keepalived:1-alpine", 0)])
def test_pidof_in_a_container_is_a_risk_unless_that_is_alpine(image, risks, tmp_path):
    configuration = load_project(tmp_path, PIDOF, ("compose.yaml", "team/keepalived:1", image))

    assert len(list(describe_version_risks(get_scripts(configuration)))) == risks


@pytest.mark.parametrize(("version", "is_replaced"), [("2.8", True), ("2.8.5-1ubuntu3", False)])
def test_red_hats_ciphers_stay_on_a_server_that_is_known_to_refuse_them(version, is_replaced, tmp_path):
    changes = [with_global("ssl-default-bind-ciphers PROFILE=SYSTEM"), with_version(version)]
    balancer, files = get_east(load_servers(tmp_path, *changes))

    changed_files = [change.file.name for change in list_changes(balancer, files, (), SHIPPED_IMAGE, None)]

    assert (HAPROXY in changed_files) == is_replaced


@pytest.mark.parametrize(("mode", "is_users_failure"), [("http", True), ("health", False)])
def test_check_of_a_page_that_the_copy_leaves_out_is_not_the_users_failure(mode, is_users_failure, tmp_path):
    page = (HAPROXY, "", f"listen health\n    bind 127.0.0.1:8406\n    mode {mode}\n    monitor-uri /\n")
    scripts = get_scripts(load_servers(tmp_path, page, with_check("/usr/bin/curl -fs http://127.0.0.1:8406/")))

    check = scripts.checks["probe"]

    assert (scripts.proves_failure(check) or needs_only_haproxy(check)) == is_users_failure
