"""An edit names what else it reaches, and becomes a decision if that is another service or is not understood."""

import re

import pytest

from pytest_rmqha.edits.reach import EditReach, measure_reach
from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.formats.editing.lines import replace_words
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.stack_check import match_configuration
from tests.support.inputs.fix_folders import (
    RULES_BY_ID,
    TYPICAL_PAIR,
    apply_rules,
    copy_example,
    open_workspace,
    replace_text,
)

PREEMPTION = "keepalived.preemption"
CHECK = "/usr/bin/killall -0 haproxy"
IN_INSTANCE = "    advert_int 1\n"
END_OF_FILE = "        chk_haproxy\n    }\n}\n"
ROUTER = """\
vrrp_instance ROUTER {
    interface eth0
    virtual_router_id 82
    virtual_ipaddress {
        198.18.81.1
    }
}
"""
SCRIPT = "/etc/keepalived/script.sh"
RUN_SCRIPT_AS_CHECK = (CHECK, SCRIPT)
STRICT = ("global_defs {\n", "global_defs {\n    vrrp_strict\n")
NO_PASSWORD = ("    authentication {\n        auth_type PASS\n        auth_pass 4711\n    }\n", "")


def add_to_instance(*lines):
    return IN_INSTANCE, IN_INSTANCE + "".join(f"    {line}\n" for line in lines)


def append(text):
    return END_OF_FILE, END_OF_FILE + text


@pytest.fixture
def edit(tmp_path):
    """Provide a function that changes both keepalived.conf of the typical pair, and applies the edit of a rule."""

    def apply(rule_id, *replacements, script=None):
        folder = copy_example(TYPICAL_PAIR, tmp_path)
        for balancer in ("gw1", "gw2"):
            for old, new in replacements:
                replace_text(folder / balancer / "keepalived.conf", old, new)
            if script is not None:
                (folder / balancer / "script.sh").write_text(f"#!/bin/sh\n{script}\n")
                (folder / balancer / "script.sh").chmod(0o755)
        (applied,) = apply_rules(open_workspace(tmp_path / "copy", folder), rule_id, series="4.3")
        return applied

    return apply


@pytest.mark.parametrize("rule_id", [PREEMPTION, "keepalived.process-only-command"])
def test_edit_that_changes_when_the_vip_moves_names_its_other_ports(edit, rule_id):
    assert edit(rule_id).reach == EditReach(moved_ports=(80, 3306))


@pytest.mark.slow
@pytest.mark.parametrize("rule_id", ["keepalived.no-garp-refresh", "haproxy.short-idle-timeout", "haproxy.slow-check"])
def test_edit_for_rabbitmq_alone_reaches_nothing_else(edit, rule_id):
    assert edit(rule_id).reach == EditReach()


def test_further_addresses_and_virtual_servers_of_the_instance_are_named(edit):
    second_address = ("198.18.81.100/24\n", "198.18.81.100/24\n        198.18.81.101/24\n")
    directory = append("virtual_server 198.18.81.100 389 {\n    protocol TCP\n}\n")

    reach = edit(PREEMPTION, second_address, directory).reach

    assert (reach.moved_ports, reach.moved_addresses) == ((80, 389, 3306), ("198.18.81.101",))


def test_instance_of_another_service_that_is_left_alone_raises_no_doubt(edit):
    assert not edit(PREEMPTION, append(ROUTER)).needs_decision


@pytest.mark.slow
@pytest.mark.parametrize(
    "script",
    [
        "pidof haproxy >/dev/null 2>&1",
        "systemctl is-active --quiet haproxy || exit 1",
        'if [ "$(ps -C haproxy --no-header | wc -l)" -eq 0 ]; then\n  exit 1\nfi',
        "count=`ps aux | grep haproxy | grep -v grep | wc -l`\n[ $count -gt 0 ]",
        "nc -z localhost 5672",
    ],
)
def test_weight_of_a_script_that_only_observes_haproxy_is_removed(edit, script):
    assert not edit(PREEMPTION, RUN_SCRIPT_AS_CHECK, script=script).needs_decision


@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "doubt"),
    [
        ("pgrep -x haproxy && exit 0\nhaproxy -D -f /etc/haproxy/haproxy.cfg", "more than observe"),
        ("pidof haproxy || systemctl restart haproxy", "more than observe"),
        ("pidof haproxy || pkill keepalived", "more than observe"),
        ("pidof haproxy > /etc/keepalived/state", "more than observe"),
        (None, "more than observe"),  # the script is not among the files
        ("! pidof haproxy", "more than HAProxy"),
        ("pidof haproxy && exit 1", "more than HAProxy"),
        ("killall -0 haproxy && [ $ROLE = primary ]", "more than HAProxy"),
        ("pidof haproxy && pidof nginx", "more than HAProxy"),
        ("killall -0 haproxy mysqld", "more than HAProxy"),
        ("test -e /etc/haproxy/drain && exit 1\npidof haproxy", "more than HAProxy"),
        ("pidof haproxy && curl -f http://127.0.0.1:80/", "more than HAProxy"),  # it needs the web servers
    ],
)
def test_edit_that_depends_on_another_script_is_a_decision(edit, script, doubt):
    applied = edit(PREEMPTION, RUN_SCRIPT_AS_CHECK, script=script)

    (reason,) = applied.reach.doubts
    content = applied.after["gw1/keepalived.conf"].content.decode()
    assert "weight 2" in content
    assert "/usr/bin/curl" in applied.caution
    assert "chk_haproxy\n        haproxy_answers\n" in content
    assert "chk_haproxy" in reason
    assert doubt in reason


@pytest.mark.slow
@pytest.mark.parametrize(
    ("replacement", "script", "doubt"),
    [
        (add_to_instance('notify_master "/usr/bin/systemctl restart haproxy"'), None, "may act on HAProxy"),
        (add_to_instance(f"notify {SCRIPT}"), "/etc/init.d/haproxy reload", "may act on HAProxy"),
        (add_to_instance(f"notify {SCRIPT}"), "/opt/site/failover $3", "may act on HAProxy"),
        (add_to_instance(f"notify {SCRIPT}"), "echo disable frontend rabbit | nc -U /run/h.sock", "may act on HAProxy"),
        (add_to_instance(f"notify {SCRIPT}"), "curl -sX POST http://127.0.0.1:5555/stop", "may act on HAProxy"),
        (add_to_instance(f"notify {SCRIPT}"), None, "may act on HAProxy"),
        (add_to_instance("notify /usr/local/bin/failover"), None, "may act on HAProxy"),
        (add_to_instance("track_interface {", "    eth0 weight -5", "}"), None, "disables the weight of eth0"),
        (append(f"{ROUTER}vrrp_sync_group both {{\n group {{\n VI_1\n ROUTER\n }}\n}}\n"), None, "instance ROUTER"),
        (append("include /etc/keepalived/site.conf\n"), None, "could not be read"),
    ],
)
def test_edit_that_reaches_a_script_or_instance_is_a_decision(edit, replacement, script, doubt):
    applied = edit(PREEMPTION, replacement, script=script)

    assert applied.needs_decision
    assert doubt in " ".join(applied.reach.doubts)


def test_notify_script_that_only_reports_raises_no_doubt(edit):
    script = 'echo "haproxy is $3" | mail -s VRRP root'

    assert not edit(PREEMPTION, add_to_instance(f"notify {SCRIPT}"), script=script).needs_decision


@pytest.mark.parametrize(
    ("replacements", "reason"),
    [
        ([("weight 2", "weight -30 reverse")], "reversed"),
        ([("    weight 2\n", ""), ("        chk_haproxy\n", "        chk_haproxy weight -30 reverse\n")], "reversed"),
        ([add_to_instance("preempt at once")], "more than this setting"),
        ([add_to_instance('notify_backup "/usr/bin/systemctl stop haproxy"')], "never take over"),
    ],
)
def test_weight_stays_if_its_removal_does_harm(edit, replacements, reason):
    with pytest.raises(NotEditable, match=reason):
        edit(PREEMPTION, *replacements)


@pytest.mark.parametrize("replacements", [[], [("weight 2", "weight 2\n    fall 1")]])
def test_one_slow_answer_does_not_move_the_vip(edit, replacements):
    content = edit("keepalived.process-only-command", *replacements).after["gw1/keepalived.conf"].content

    assert re.findall(rb"fall \d+", content) == [b"fall 2"]


def test_balancers_that_ignore_each_other_are_not_made_to_announce_the_vip(tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    replace_text(folder / "gw2/keepalived.conf", "4711", "4712")

    with pytest.raises(NotEditable, match="ignore each other"):
        apply_rules(open_workspace(tmp_path / "copy", folder), "keepalived.no-garp-refresh")


def test_edit_of_a_notify_script_is_a_decision(edit):
    notify = add_to_instance(f"notify_backup {SCRIPT}")

    assert edit("keepalived.notify-script-stops-haproxy", notify, script="systemctl stop haproxy").needs_decision


@pytest.mark.parametrize(
    ("replacement", "advice"),
    [
        (("weight 2", "weight -30 reverse"), "track a further one"),
        ((CHECK, "/usr/bin/systemctl restart haproxy"), "track a further one"),
        (add_to_instance('notify_backup "/usr/bin/systemctl stop haproxy"'), "that the standby runs HAProxy"),
    ],
)
def test_warning_does_not_advise_a_harmful_removal_of_the_weight(replacement, advice, tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    for old, new in (replacement, add_to_instance("nopreempt")):
        for balancer in ("gw1", "gw2"):
            replace_text(folder / balancer / "keepalived.conf", old, new)
    files = open_workspace(tmp_path / "copy", folder).files

    (match,) = match_configuration([RULES_BY_ID["keepalived.weight-with-nopreempt"]], files, Series("4.3"))

    assert advice in match.detail


def test_preempting_master_state_is_removed_with_the_weight(edit):
    applied = edit("keepalived.weight-with-nopreempt", add_to_instance("nopreempt"))

    assert b"MASTER" not in applied.after["gw1/keepalived.conf"].content


def test_strict_mode_ends_for_the_tested_instance_alone(edit):
    applied = edit("keepalived.drops-vip-traffic", STRICT, NO_PASSWORD, append(ROUTER))

    content = applied.after["gw1/keepalived.conf"].content.decode()
    assert not applied.needs_decision
    assert "vrrp_strict" in content
    assert "vrrp_instance VI_1 {\n    strict_mode off\n" in content
    assert content.endswith(ROUTER)


def test_end_of_strict_mode_is_a_decision_if_it_activates_a_password(edit):
    (doubt,) = edit("keepalived.drops-vip-traffic", STRICT).reach.doubts

    assert "password" in doubt


def test_user_for_all_scripts_is_a_decision_if_another_instance_has_any(edit):
    security = ("global_defs {\n", "global_defs {\n    enable_script_security\n")

    assert "ROUTER" in edit("keepalived.no-script-user", security, append(ROUTER)).reach.doubts[0]


@pytest.mark.parametrize(
    ("setting", "doubts"),
    [("retries", ["listen mysql", "listen shop"]), ("maxconn", ["global setting"])],
)
def test_change_that_other_sections_of_haproxy_inherit_is_noticed(setting, doubts, tmp_path):
    workspace = open_workspace(tmp_path, TYPICAL_PAIR)
    before = workspace.files
    haproxy = next(file for file in before.members["gw1"] if file.name == "haproxy.cfg")
    (number,) = [number for number, text in haproxy.bare_lines if setting in text]

    workspace.apply([replace_words(haproxy, number, r"\d+", "9")])

    actual_doubts = measure_reach(before, workspace.files).doubts
    assert all(expected in doubt for expected, doubt in zip(doubts, actual_doubts, strict=True))


def test_nopreempt_is_a_decision_if_the_balancers_divide_the_vips(tmp_path):
    folder = copy_example(TYPICAL_PAIR, tmp_path)
    for balancer, priority in (("gw1", 100), ("gw2", 150)):
        router = ROUTER.replace("    interface", f"    priority {priority}\n    interface")
        replace_text(folder / balancer / "keepalived.conf", *append(router))

    (applied,) = apply_rules(open_workspace(tmp_path / "copy", folder), PREEMPTION, series="4.3")

    (doubt,) = applied.reach.doubts
    assert "keep all the VIPs" in doubt
