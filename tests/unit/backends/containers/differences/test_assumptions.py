"""Deployed files vouch for what their copy assumes. What only a change needs is new, and may block the check."""

import pytest

from pytest_rmqha.backends.containers.differences.assumptions import list_assumptions
from pytest_rmqha.rules.changes.assumptions import AssumedStack, apply_confirmations, select_new_assumptions
from tests.support.inputs.balancer_copies import (
    COLLECTED,
    SCRIPT,
    SCRIPT_SECURITY,
    SHIPPED_IMAGE,
    load_folder,
    load_project,
    load_servers,
    with_check,
    with_global,
    with_notify_script,
)
from tests.support.inputs.balancer_pair import EAST, FILES, HAPROXY, WEST, with_script, write_pair

AS_MONITOR = (EAST, "interval 1", "user monitor")


def compare(deployed, tested):
    stacks = [AssumedStack(files.topology, list_assumptions(files, SHIPPED_IMAGE)) for files in (deployed, tested)]
    return select_new_assumptions(*stacks)


@pytest.fixture
def find_new(tmp_path):
    def find(*changes, deployed=()):
        return compare(load_servers(tmp_path / "old", *deployed), load_servers(tmp_path / "new", *changes))

    return find


def name_blocking(assumptions):
    return [assumption.name for assumption in assumptions if assumption.is_blocking]


@pytest.mark.parametrize(
    ("change", "name", "position", "command"),
    [
        (with_global("user proxy"), "user proxy", "haproxy.cfg:2", "getent passwd proxy"),
        (with_global("group proxy"), "group proxy", "haproxy.cfg:2", "getent group proxy"),
        (AS_MONITOR, "user monitor", "keepalived.conf:3", "getent passwd monitor"),
        (SCRIPT_SECURITY, "user keepalived_script", "keepalived.conf:2", "getent passwd keepalived_script"),
        (with_global("chroot /var/empty/lb"), "folder /var/empty/lb", "haproxy.cfg:2", "ls -d /var/empty/lb/"),
        (with_global("stats socket /var/run/lb/admin"), "folder /run/lb", "haproxy.cfg:2", "ls -d /run/lb/"),
        (
            with_check("/usr/bin/killall -0 haproxy"),
            "program /usr/bin/killall",
            "conf:2",
            "command -v /usr/bin/killall",
        ),
        (with_global("log logs.example:514 local0"), "address of logs.example", "cfg:2", "getent hosts logs.example"),
        ((HAPROXY, "mq1 mq1:", "mq1 mq1.lna:"), "address of mq1.lna", "haproxy.cfg:15", "getent hosts mq1.lna"),
        (
            (HAPROXY, "bind :5672", "bind 198.18.5.100:5672"),
            "sysctl net.ipv4.ip_nonlocal_bind",
            "haproxy.cfg:10",
            "/sbin/sysctl -n net.ipv4.ip_nonlocal_bind | grep -x 1",
        ),
        ((EAST, "eth0", "eht0"), "interface eht0", "keepalived.conf:7", "ip link show eht0"),
        (with_global("lua-load /etc/haproxy/a.lua"), "file /etc/haproxy/a.lua", "cfg:2", "ls /etc/haproxy/a.lua"),
        (
            (HAPROXY, "mode http", "mode http\n    http-request deny if { src -f /etc/haproxy/nets.lst }"),
            "file /etc/haproxy/nets.lst",
            "haproxy.cfg:20",
            "ls /etc/haproxy/nets.lst",
        ),
        (with_check("/opt/probe"), "script /opt/probe", "keepalived.conf:2", "command -v /opt/probe"),
        (with_global("nbproc 2"), "translation of nbproc", "haproxy.cfg:2", "haproxy -c -f haproxy.cfg"),
        (
            with_global("ssl-default-bind-ciphers PROFILE=SYSTEM"),
            "translation of PROFILE=SYSTEM",
            "haproxy.cfg:2",
            "haproxy -c -f haproxy.cfg",
        ),
        (
            (HAPROXY, "mode http", "mode http\n    errorfile 503 /etc/haproxy/sorry.http"),
            "translation of errorfile 503 /etc/haproxy/sorry.http",
            "haproxy.cfg:20",
            "haproxy -c -f haproxy.cfg",
        ),
    ],
)
def test_what_the_start_or_a_check_newly_needs_blocks(change, name, position, command, find_new):
    (assumption,) = [each for each in find_new(change) if each.host == "east" and not each.is_always_named]

    assert assumption.is_blocking
    assert assumption.name == f"{name} on east"
    assert assumption.position.endswith(position)
    assert assumption.command == command


@pytest.mark.parametrize(
    ("changes", "subject"),
    [
        ([with_global("maxconn 100000")], "maxconn 100000"),
        ([with_global("quiet")], "quiet"),
        (
            [(HAPROXY, "bind :5672", "bind :5672\n tcp-request connection reject unless { src 198.19.0.0/16 }")],
            "tcp-request connection",
        ),
        ([(EAST, "", "include /etc/keepalived/more.conf\n")], "/etc/keepalived/more.conf"),
        ([with_global("user haproxy")], "haproxy"),
        ([with_global("chroot /var/lib/haproxy")], "/var/lib/haproxy"),
        ([(HAPROXY, "bind 127.0.0.1:8405", "bind 127.0.0.1:8405\n bind :443 ssl crt /etc/lb.pem")], "/etc/lb.pem"),
        (with_notify_script("#!/bin/sh\nzabbix_sender -k state -o $3 &\n"), "zabbix_sender"),
        ([(EAST, "nopreempt", "nopreempt\n    notify /etc/keepalived/absent.sh")], "/etc/keepalived/absent.sh"),
        ([(EAST, "nopreempt", 'nopreempt\n    notify_master "/usr/bin/logger up" pager')], "pager"),
    ],
)
def test_other_new_assumptions_are_only_shown(changes, subject, find_new):
    assumptions = find_new(*changes)

    assert {assumption.subject for assumption in assumptions} == {subject}
    assert name_blocking(assumptions) == []


@pytest.mark.parametrize(
    ("code", "programs"),
    [
        ("exec /usr/local/bin/curl localhost", ["/usr/local/bin/curl"]),
        ("CURL=/opt/bin/curl\n$CURL localhost", ["/opt/bin/curl"]),
        ("timeout -s KILL 2 nc -z localhost 5672", ["nc"]),
        ("while ! pgrep haproxy; do sleep 1; done", ["pgrep"]),
        ('test "$(ss -ltn | jq .)"', ["ss", "jq"]),
        ("sudo -u lb killall -0 haproxy", ["killall", "sudo"]),
        ("/usr/local/bin/grep -q up /proc/net/dev", ["/usr/local/bin/grep"]),
        ("curl -u admin:hunter&second localhost", []),
        ("curl localhost | /bin/grep -q up  # not /opt/bin/wget", []),
        ('probe() {\n  echo "wget failed"\n}\ncase $1 in\n  start|stop) probe;;\nesac\nn=$((n + 1))', []),
        ("for word in a b; do\n  cat <<END\nsome text\nEND\ndone\n. /etc/os-release", []),
    ],
)
def test_programs_of_a_check_script(code, programs, find_new):
    assumptions = find_new(*with_script(f"#!/bin/sh\n{code}\n"))

    assert name_blocking(assumptions) == [f"program {program} on east" for program in programs]


def test_interpreter_and_called_script_count(find_new):
    called = ("east/etc/keepalived/more.sh", "", "#!/usr/bin/env python3\nimport socket\n")

    (assumption,) = find_new(*with_script("#!/bin/sh\n/etc/keepalived/more.sh\n"), called)

    assert (assumption.subject, assumption.position) == ("python3", "east/etc/keepalived/more.sh:1")


def test_translated_checks_block_with_their_own_commands(find_new):
    process = (EAST, "", "vrrp_track_process lb {\n    process haproxy\n}\n")
    interface = (EAST, "nopreempt", "nopreempt\n    track_interface {\n        eth1\n    }")

    assumptions = find_new(process, interface, with_check("/usr/bin/pidof haproxy"))

    commands = [assumption.command for assumption in assumptions if assumption.is_blocking]
    assert "ip link show eth1" in commands
    assert any(command.startswith("keepalived --config-test") for command in commands)
    assert any(command.endswith("'VRRP_Script(probe) succeeded'") for command in commands)


def test_moved_lines_and_a_renamed_host_are_vouched_for(tmp_path):
    needs = [AS_MONITOR, with_global("nbproc 2\n    user proxy")]
    renamed = {name.replace("west", "north"): text.replace("west", "north") for name, text in FILES.items()}
    moved = [(HAPROXY, "global", "# moved\nglobal"), (EAST, "vrrp_script", "\nvrrp_script")]
    tested = load_folder(write_pair(tmp_path / "new", [*needs, *moved], renamed))

    assert compare(load_servers(tmp_path / "old", *needs), tested) == []


def test_one_server_does_not_vouch_for_another(find_new):
    assumptions = find_new(AS_MONITOR, (WEST, "interval 1", "user monitor"), deployed=[AS_MONITOR])

    assert name_blocking(assumptions) == ["user monitor on west"]


def test_notify_command_does_not_vouch_for_a_check(find_new):
    notify = with_notify_script("#!/bin/sh\nnc -z localhost 5672\n")

    assumptions = find_new(*notify, *with_script("#!/bin/sh\nnc -z localhost 5672\n"), deployed=notify)

    assert name_blocking(assumptions) == ["program nc on east"]


def test_what_the_folder_proves_needs_no_confirmation(find_new):
    passwd = ("east/etc/passwd", "", "root:x:0:0::/root:/bin/sh\nmonitor:x:900:900::/:/bin/false\n")

    assert find_new(AS_MONITOR, passwd) == []


@pytest.mark.parametrize(
    "changes",
    [
        [AS_MONITOR, ("east/etc/passwd", "", "root:x:0:0::/root:/bin/sh\n")],
        [with_check("/opt/probe.sh"), COLLECTED],
    ],
)
def test_what_the_host_is_known_to_lack_cannot_be_confirmed(changes, find_new):
    (absence,) = [assumption for assumption in find_new(*changes) if assumption.host == "east"]

    assert name_blocking(apply_confirmations([absence], {absence.name: "ops"})) == [absence.name]


@pytest.mark.parametrize("executable_script", [[], with_notify_script("#!/bin/sh\nexit 0\n")])
def test_script_that_has_lost_its_mode_blocks(executable_script, tmp_path):
    changes = [*with_script("#!/bin/sh\nexit 0\n"), *executable_script]
    folder = write_pair(tmp_path / "new", changes)
    (folder / SCRIPT).chmod(0o644)

    (assumption,) = compare(load_servers(tmp_path / "old", *changes), load_folder(folder))

    assert assumption.is_blocking
    assert "chmod +x" in assumption.remedy


def test_program_that_only_our_image_is_known_to_have_blocks(tmp_path):
    tested = load_project(tmp_path / "new", with_check("/usr/bin/killall -0 haproxy"))

    assert name_blocking(compare(load_project(tmp_path / "old"), tested)) == ["program /usr/bin/killall on east"]


def test_new_guess_of_the_importer_is_shown(tmp_path):
    with_one_proxy = {name: text for name, text in FILES.items() if name != WEST}
    tested = load_folder(write_pair(tmp_path / "new", [], with_one_proxy))

    assumptions = compare(load_servers(tmp_path / "old"), tested)

    assert any("one proxy" in assumption.text for assumption in assumptions)
    assert name_blocking(assumptions) == []


def test_confirmation_covers_one_assumption_on_one_host_and_no_absent_script(find_new):
    assumptions = find_new(with_global("user proxy"), with_check("/opt/probe.sh"))
    owners = dict.fromkeys(["user proxy on east", "group proxy on west", "script /opt/probe.sh on east"], "ops")

    remaining = name_blocking(apply_confirmations(assumptions, owners))

    assert remaining == ["script /opt/probe.sh on east", "user proxy on west"]


def test_ping_to_another_address_blocks(find_new):
    deployed = with_script("#!/bin/sh\nGATEWAY=198.18.5.1\nping -c 1 $GATEWAY\n")
    changed = with_script("#!/bin/sh\nGATEWAY=198.18.5.7\nping -c 1 $GATEWAY\n")

    assert name_blocking(find_new(*changed, deployed=deployed)) == ["answer from 198.18.5.7 on east"]


@pytest.mark.parametrize(("user", "blocks"), [("monitor", True), ("root", False)])
def test_further_command_under_sudo_blocks_unless_root_runs_it(user, blocks, find_new):
    as_user = (EAST, "interval 1", f"user {user}")
    query = "#!/bin/sh\nsudo systemctl is-active haproxy"
    changed = with_script(f"{query} || sudo -n systemctl restart haproxy 2>&1\n")

    new = find_new(as_user, *changed, deployed=[as_user, *with_script(query)])

    assert name_blocking(new) == (["sudo for monitor to run systemctl restart haproxy on east"] if blocks else [])


def test_variable_that_haproxy_newly_needs_must_be_set_in_the_folder(find_new):
    (assumption,) = [each for each in find_new(with_global('log "${SYSLOG}" local0')) if each.host == "east"]

    assert (assumption.name, assumption.is_blocking) == ("variable SYSLOG on east", True)
    assert "etc/default/haproxy" in assumption.remedy
    assert not find_new(
        with_global('log "${SYSLOG}" local0'),
        ("east/etc/default/haproxy", "", "SYSLOG=/dev/log\n"),
        ("west/etc/default/haproxy", "", "SYSLOG=/dev/log\n"),
    )


def test_program_that_only_reports_is_shown_and_does_not_block(find_new):
    probe = "#!/bin/sh\n/usr/bin/curl -fsS http://127.0.0.1:8405/alive || { zabbix_sender -k down; exit 1; }\n"

    new = find_new(*with_script(probe))

    assert [(each.name, each.is_blocking) for each in new] == [("reporting program zabbix_sender on east", False)]


def test_list_in_the_folder_needs_no_confirmation(find_new):
    rule = (HAPROXY, "mode http", "mode http\n    http-request deny if { src -f /etc/haproxy/nets.lst }")
    lists = [(f"{host}/etc/haproxy/nets.lst", "", "198.18.0.0/24\n") for host in ("east", "west")]

    assert find_new(rule, *lists) == []


@pytest.mark.parametrize(
    ("code", "names"),
    [
        ("systemctl is-active --quiet haproxxy", ["unit haproxxy on east"]),
        ("systemctl -q is-active haproxy.service || systemctl stop keepalived", []),
        (". /etc/keepalived/lib.sh", ["file /etc/keepalived/lib.sh on east"]),
        ("[ -r /etc/default/probe ] && . /etc/default/probe", []),
    ],
)
def test_units_and_libraries_of_a_check_script(code, names, find_new):
    deployed = with_script("#!/bin/sh\nsystemctl is-active haproxy\n")

    assert name_blocking(find_new(*with_script(f"#!/bin/sh\n{code}\n"), deployed=deployed)) == names


@pytest.mark.parametrize(("call", "blocks"), [("", True), ("sh ", False), (". ", False)])
def test_helper_needs_its_mode_only_if_it_is_executed(call, blocks, find_new):
    helper = ("east/etc/keepalived/helper", "", "#!/bin/sh\nexit 0\n")

    new = find_new(*with_script(f"#!/bin/sh\n{call}/etc/keepalived/helper\n"), helper)

    assert name_blocking(new) == (["file /etc/keepalived/helper as a program on east"] if blocks else [])


@pytest.mark.parametrize(
    ("changes", "subject"),
    [
        (
            [AS_MONITOR, *with_script("#!/bin/sh\nsudo -u lb KEY=hunter2 /opt/probe admin hunter2\n")],
            "monitor to run /opt/probe ...",
        ),
        ([(HAPROXY, "mode http", "mode http\n    reqadd X-Gate:\\ hunter2")], "reqadd"),
    ],
)
def test_arguments_are_not_quoted(changes, subject, find_new):
    assumptions = find_new(*changes)

    assert subject in [assumption.subject for assumption in assumptions]
    assert "hunter2" not in repr(assumptions)


def test_another_tracked_process_is_confirmed_by_looking_for_it(find_new):
    def track(name):
        return [
            (EAST, "", f"vrrp_track_process proxy {{\n    process {name}\n}}\n"),
            (EAST, "nopreempt", "nopreempt\n    track_process {\n        proxy\n    }"),
        ]

    new = find_new(*track("haproxxy"), deployed=track("haproxy"))

    assert [(each.command, each.is_blocking) for each in new] == [("pgrep -x haproxxy", True)]


def test_login_that_the_run_supplies_to_a_health_check_must_be_confirmed(find_new):
    new = find_new((HAPROXY, "option tcp-check", 'option tcp-check\n    tcp-check send "Basic ${BROKER_CHECK}"'))

    assert {"variable BROKER_CHECK on east", "variable BROKER_CHECK on west"} < set(name_blocking(new))
