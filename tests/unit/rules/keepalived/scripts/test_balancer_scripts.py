"""What keepalived runs on a balancer, and whether the files prove that it fails on the user's own host."""

import pytest

from pytest_rmqha.model.topology import Account
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import needs_only_haproxy
from tests.support.inputs.balancer_copies import (
    COLLECTED,
    SCRIPT,
    SCRIPT_SECURITY,
    get_scripts,
    load_folder,
    load_project,
    load_servers,
    with_check,
    with_notify_script,
)
from tests.support.inputs.balancer_pair import COMMAND, EAST, with_script, write_pair

ROOT_ONLY = ("east/etc/passwd", "", "root:x:0:0::/root:/bin/sh\n")
AS_MONITOR = (EAST, "interval 1", "user monitor")
ABSENT_SCRIPT = with_check("/etc/keepalived/probe.sh")
START_HAPROXY = with_notify_script("#!/bin/sh\nsystemctl start haproxy\n")


def proves_failure(configuration):
    scripts = get_scripts(configuration)
    return scripts.proves_failure(scripts.checks["probe"])


def test_calls_are_the_tracked_checks_and_the_notify_commands(tmp_path):
    untracked = (EAST, "", 'vrrp_script unused {\n    script "/bin/false"\n}\n')

    scripts = get_scripts(load_servers(tmp_path, untracked, *START_HAPROXY))

    assert list(scripts.checks) == ["probe"]
    assert [call.program for call in scripts.calls] == ["/usr/bin/curl", "/etc/keepalived/notify.sh"]


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param([(EAST, "8405", "8404")], id="wrong-port"),
        pytest.param(with_script("#!/bin/sh\nfi\n"), id="syntax-error"),
        pytest.param([ABSENT_SCRIPT, COLLECTED], id="script-absent-on-the-server"),
        pytest.param([SCRIPT_SECURITY, ROOT_ONLY], id="default-user-absent"),
        pytest.param([AS_MONITOR, ROOT_ONLY], id="named-user-absent"),
    ],
)
def test_files_prove_that_a_check_cannot_pass(changes, tmp_path):
    assert proves_failure(load_servers(tmp_path, *changes))


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param([], id="sound"),
        pytest.param([ABSENT_SCRIPT], id="script-not-copied"),
        pytest.param([SCRIPT_SECURITY], id="default-user-unknown"),
        pytest.param([AS_MONITOR], id="named-user-unknown"),
    ],
)
def test_what_the_folder_does_not_show_proves_nothing(changes, tmp_path):
    assert not proves_failure(load_servers(tmp_path, *changes))


@pytest.mark.parametrize(
    ("changes", "is_proven"),
    [
        pytest.param([], False, id="modes-may-be-lost"),
        pytest.param(START_HAPROXY, True, id="another-script-is-executable"),
        pytest.param([COLLECTED], True, id="collected"),
        pytest.param([COLLECTED, (EAST, '"/etc/', '"/bin/sh /etc/')], False, id="passed-to-a-shell"),
    ],
)
def test_script_without_permission_fails_only_if_the_folder_has_kept_the_modes(changes, is_proven, tmp_path):
    write_pair(tmp_path, [*with_script(f"#!/bin/sh\n{COMMAND}\n"), *changes])
    (tmp_path / SCRIPT).chmod(0o644)

    assert proves_failure(load_folder(tmp_path)) == is_proven


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([AS_MONITOR], [Account("monitor")]),
        ([SCRIPT_SECURITY], [Account("keepalived_script")]),
        ([AS_MONITOR, ROOT_ONLY], []),
        ([AS_MONITOR, ROOT_ONLY, ("east/etc/passwd", "", "monitor:x:900:900::/:/bin/false\n")], []),
    ],
)
def test_account_is_assumed_only_if_the_folder_does_not_settle_it(changes, expected, tmp_path):
    assert get_scripts(load_servers(tmp_path, *changes)).list_assumed_script_accounts() == expected


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([], set()),
        (with_script("#!/bin/sh\npidof haproxy || systemctl stop keepalived\n"), {"keepalived"}),
        (START_HAPROXY, {"haproxy"}),
        (with_notify_script("#!/bin/sh\nlogger -t keepalived haproxy\nsystemctl status haproxy\n"), set()),
    ],
)
def test_program_is_stoppable_if_a_script_acts_on_it(changes, expected, tmp_path):
    assert get_scripts(load_servers(tmp_path, *changes)).stoppable_programs == expected


def test_notify_script_of_a_container_does_not_control_haproxy(tmp_path):
    assert get_scripts(load_project(tmp_path, *START_HAPROXY)).stoppable_programs == set()


@pytest.mark.parametrize(
    ("command", "expected"),
    [(COMMAND, True), ("/bin/false", True), ("/usr/bin/ping -c 1 198.18.5.1", False), ("/opt/agent/probe", False)],
)
def test_check_needs_only_haproxy_if_it_asks_nothing_else(command, expected, tmp_path):
    check = get_scripts(load_servers(tmp_path, with_check(command))).checks["probe"]

    assert needs_only_haproxy(check) == expected


@pytest.mark.parametrize(
    ("program", "expected"),
    [("/usr/local/bin/curl", False), ("/usr/bin/nmap", False), ("/usr/bin/probe.sh", True), ("/opt/probe", True)],
)
def test_ordinary_program_in_any_folder_is_not_an_absent_script(program, expected, tmp_path):
    scripts = get_scripts(load_servers(tmp_path, with_check(program)))

    assert scripts.lacks_script(scripts.checks["probe"]) == expected


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("pidof haproxy || kill $(pidof keepalived)", {"keepalived"}),
        ("pidof haproxy || kill $(cat /run/keepalived.pid)", {"keepalived"}),
        ("UNIT=keepalived\npidof haproxy || systemctl stop $UNIT", {"keepalived"}),
        ("echo 'show info' | socat stdio /run/haproxy/admin.sock | grep -q Uptime", set()),
        ("echo 'show info' | socat stdio /run/haproxy/admin.sock >/etc/keepalived/info", set()),
        ("pidof keepalived && pidof haproxy", set()),
    ],
    ids=["pidof", "pid-file", "variable", "socat", "only-its-folder", "only-observes"],
)
def test_check_may_stop_keepalived_only_if_it_names_it_and_acts(code, expected, tmp_path):
    configuration = load_servers(tmp_path, *with_script(f"#!/bin/sh\n{code}\n"))

    assert get_scripts(configuration).stoppable_programs == expected
