"""The leads of a failure are the lines that govern its broken link, the likeliest first."""

import json

import pytest

from pytest_rmqha.deployment.shipped import compose_folder
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode
from pytest_rmqha.rules.leads.governing import GOVERNORS
from pytest_rmqha.rules.leads.ranking import StackFiles, find_leads
from tests.support.member_files import make_config_file

FILES = {
    "haproxy.cfg": "lines/4.3/haproxy.cfg",
    "keepalived.conf": "reference/lb2/keepalived.conf",
    "check_haproxy.sh": "reference/check_haproxy.sh",
    "rabbitmq.conf": "lines/4.3/rabbitmq.conf",
    "advanced.config": "lines/4.3/advanced.config",
}
BACKEND = "\nbackend amqp_brokers\n"
HEARTBEAT = "heartbeat = 20\n"
STATE = "1\n3 amqp_brokers 1 rmq1 198.18.40.40 2 0 1 1 86400 15 3 3 6 0 0 0 - {port} - 0 0 - - 0\n"


def add(anchor, *lines):
    return anchor, anchor + "".join(f"{line}\n" for line in lines)


def read_files(*replacements):
    """Return the reference's files after these replacements."""
    texts = {name: (compose_folder() / path).read_text() for name, path in FILES.items()}
    for old, new in replacements:
        assert any(old in text for text in texts.values())
        texts = {name: text.replace(old, new) for name, text in texts.items()}
    return [make_config_file(name, text) for name, text in texts.items()]


def read_stack(*replacements, on_lb2=(), further=(), policies=(), projects=()):
    files = read_files(*replacements)
    members = {
        "lb1": MemberFiles(files[:3], host="lb1"),
        "lb2": MemberFiles([*read_files(*replacements, *on_lb2)[:3], *further], host="lb2"),
        "mq1": MemberFiles(files[3:], host="mq1", is_broker=True),
    }
    definitions = make_config_file("definitions.json", json.dumps({"policies": list(policies)}))
    return StackFiles(members, [definitions], projects)


def quote(stack, mode, text="", deployed=None, **observed):
    return [lead.text for lead in find_leads(BrokenLink(mode, **observed), text, stack, deployed)]


NO_SYNC = ("{rabbit, [", "{ra, [{wal_sync_method, none}]}, {rabbit, [")
NEEDS_ALL = add("monitor-uri /alive\n", "acl few nbsrv(amqp_brokers) lt 3", "monitor fail if few")


def test_each_mode_has_its_governors():
    assert set(GOVERNORS) == set(FailureMode)


def test_failed_check_leads_to_the_page_that_it_asks_and_to_its_script():
    leads = quote(read_stack(NEEDS_ALL, NO_SYNC), FailureMode.VIP_UNHELD, failed_checks=("chk_haproxy",))

    assert leads[:4] == ["monitor fail ...", "acl ...", "the script's request", "monitor-uri ..."]
    assert not any("wal_sync" in lead for lead in leads)


def test_check_that_has_noticed_the_fault_is_not_why_the_vip_stayed():
    stack = read_stack(add("fall 2\n", "weight -20"))

    assert quote(stack, FailureMode.VIP_NOT_MOVED, failed_checks=("chk_haproxy",))[0] == "weight -20"


def test_loss_on_the_disk_leads_to_the_setting_for_syncs():
    assert quote(read_stack(NEEDS_ALL, NO_SYNC), FailureMode.DISK_LOST_DATA) == ["ra.wal_sync_method = none"]


def test_address_leads_to_the_file_of_saved_states():
    loads_state = add("maxconn 8000\n", "server-state-file /var/lib/haproxy/saved")
    stack = read_stack(loads_state, further=[make_config_file("saved", STATE.format(port=5673))])
    broken = BrokenLink(FailureMode.PROXY_OTHER_ADDRESS, ("lb2",), "198.18.40.40:5673")

    assert find_leads(broken, "", stack)[0].position == "mine/saved:2"


def test_broker_that_boots_alone_leads_to_its_start_command():
    project = make_config_file("compose.yaml", "# force_boot is bad\ncommand: touch $$db/force_load hunter2\n")

    (lead,) = find_leads(BrokenLink(FailureMode.BROKER_DID_NOT_WAIT), "", read_stack(projects=[project]))

    assert (lead.position, lead.text) == ("mine/compose.yaml:2", "... force_load ...")


def test_difference_between_the_balancers_comes_first_if_one_behaves_differently():
    stack = read_stack(on_lb2=[add(BACKEND, "hash-type consistent")])

    assert quote(stack, FailureMode.PROXY_KEPT_SESSIONS, hosts=("lb2",))[0] == "hash-type consistent"
    assert "hash-type consistent" not in quote(stack, FailureMode.PROXY_KEPT_SESSIONS)


def test_missing_setting_is_a_lead_only_where_it_governs():
    stack = read_stack((" on-marked-down shutdown-sessions", ""))

    first = find_leads(BrokenLink(FailureMode.PROXY_KEPT_SESSIONS), "", stack)[0]

    assert (first.position, first.basis) == ("mine/haproxy.cfg", "unset")
    assert first.text not in quote(stack, FailureMode.PROXY_DROPPED_CLIENTS)


def test_unknown_link_has_only_the_setting_that_the_error_names():
    stack = read_stack(add(HEARTBEAT, "credit_flow = 1", "delegate_count = 8"))

    assert quote(stack, FailureMode.UNKNOWN, text="{bad_value,credit_flow}") == ["credit_flow = ..."]


def test_changes_of_a_pull_request_come_first_but_only_at_the_broken_link():
    stack = read_stack(add(BACKEND, "hash-type consistent"), add(HEARTBEAT, "channel_max = 128"))

    leads = quote(stack, FailureMode.PROXY_KEPT_SESSIONS, deployed=read_stack())

    assert leads[0] == "hash-type consistent"
    assert "channel_max = 128" not in leads


@pytest.mark.parametrize(
    ("after", "line", "expected"),
    [
        (BACKEND, "timeout queue 1500ms", "timeout queue 1500ms"),
        (BACKEND, "hash-type consistent", "hash-type consistent"),
        (BACKEND, "stick-table type ip size 1k peers mine", "stick-table type ip size 1k ..."),
        (BACKEND, "http-request set-var(txn.a) int(5)", "http-request set-var ..."),
        (BACKEND, "default-server agent-send hello", "default-server ... agent-send ..."),
        (BACKEND, "default-server on-error fastinter", "default-server ... on-error fastinter"),
        (BACKEND, "default-server slowstart 30s", "default-server ... slowstart 30s"),
        (HEARTBEAT, "max_message_size = 2MiB", "max_message_size = 2MiB"),
        (HEARTBEAT, "cluster_formation.node_type = ram", "cluster_formation.node_type = ram"),
        (HEARTBEAT, "definitions.https.url = https://198.18.0.9/a", "definitions.https.url = ..."),
        ("{rabbit, [", "{delegate_count, 8},", "delegate_count = 8"),
        ("global_defs {\n", 'startup_script "/etc/keepalived/notify.sh admin 1234"', "startup_script ..."),
        ("nopreempt\n", "preempt_delay 60", "preempt_delay 60"),
    ],
)
def test_lead_has_the_name_and_the_harmless_start_of_the_value(after, line, expected):
    assert expected in quote(read_stack(add(after, line)), FailureMode.UNKNOWN, deployed=read_stack())


def test_policy_is_quoted_with_a_keyword_but_not_with_a_list():
    policy = {"vhost": "/", "name": "ha", "pattern": ".*", "definition": {"ha-mode": "nodes", "ha-params": ["a"]}}

    quotes = {setting.quote for setting in read_stack(policies=[policy]).settings}

    assert {'"ha-mode": "nodes" in the policy ha', '"ha-params": ... in the policy ha'} <= quotes
