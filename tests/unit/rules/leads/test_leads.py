"""The leads of a failure are the few settings that differ from the reference and can matter, the likeliest first."""

import json

import pytest

from pytest_rmqha.deployment.shipped import compose_folder
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.rules.leads.ranking import FailureSigns, find_leads
from pytest_rmqha.rules.leads.settings import list_reference_settings, list_settings
from pytest_rmqha.rules.leads.topics import TOPICS
from tests.support.member_files import make_config_file

FILES = {
    "haproxy.cfg": "lines/4.3/haproxy.cfg",
    "keepalived.conf": "reference/lb2/keepalived.conf",
    "rabbitmq.conf": "lines/4.3/rabbitmq.conf",
    "advanced.config": "lines/4.3/advanced.config",
}
BACKEND = "backend amqp_brokers\n"
HEARTBEAT = "heartbeat = 20\n"


def add(anchor, *lines):
    return anchor, anchor + "".join(f"{line}\n" for line in lines)


def read_stack(*replacements, policies=()):
    """Return the settings of the reference's files after these replacements."""
    texts = {name: (compose_folder() / path).read_text() for name, path in FILES.items()}
    for old, new in replacements:
        assert any(old in text for text in texts.values())
        texts = {name: text.replace(old, new) for name, text in texts.items()}
    files = [make_config_file(name, text) for name, text in texts.items()]
    members = {"lb1": files[:2], "lb2": files[:2], "mq1": files[2:]}
    return list_settings(members, [make_config_file("definitions.json", json.dumps({"policies": list(policies)}))])


def rank(stack, *symptoms, text="", deployed=None):
    return find_leads(FailureSigns([symptoms], text), stack, list_reference_settings("4.3"), deployed)


def quote(stack, *symptoms, **more):
    return [lead.text for lead in rank(stack, *symptoms, **more)]


BUSY = (
    add("maxconn 8000\n", "hard-stop-after 1h", "nbthread 2"),
    add("\ndefaults\n", "timeout queue 10s", "timeout client-fin 10s", "option srvtcpka"),
    add(BACKEND, "stick-table type ip size 1k", "stick on src"),
    add("backend management_brokers\n", "hash-type consistent"),
    add(HEARTBEAT, "channel_max = 256", "tcp_listen_options.backlog = 4096", "delegate_count = 8"),
    ("interval 1\n", "interval 2\n"),
)
"""The harmless differences of an ordinary stack."""


def test_each_symptom_has_one_topic():
    assert sorted(symptom for topic in TOPICS for symptom in topic.symptoms) == sorted(Symptom)


@pytest.mark.parametrize("series", SERIES)
def test_each_series_has_a_reference(series):
    assert {setting.program for setting in list_reference_settings(series)} >= {"rabbitmq", "haproxy", "keepalived"}


def test_names_addresses_logging_and_notation_are_no_leads():
    stack = read_stack(
        ("198.18.40.", "198.19.7."),
        ("amqp_brokers", "rabbits"),
        ("chk_haproxy", "alive"),
        ("rabbit@rmq", "rabbit@mq"),
        ("virtual_router_id 111", "virtual_router_id 7"),
        ("timeout client 3m", "timeout client 180s"),
        ("option tcplog", "option log-health-checks"),
        add(HEARTBEAT, "log.file.level = debug", "cluster_name = shop", "default_pass = hunter2"),
    )

    assert quote(stack) == []


@pytest.mark.parametrize(
    ("fault", "symptom", "expected"),
    [
        (add("stick on src\n", "option persist"), Symptom.KEPT_SESSIONS, "option persist"),
        (add("stick on src\n", "option persist"), Symptom.ISOLATED_BROKER, "option persist"),
        (add("\ndefaults\n", "stats enable"), Symptom.OPEN_ENDPOINTS, "stats enable"),
        (("fall 2 rise 2", "fall 2 rise 2 observe layer4"), Symptom.WRONGLY_DOWN, "default-server ... observe layer4"),
        (add("nopreempt\n", "track_interface {", "eth1", "}"), Symptom.TAKE_OVER, "track_interface ..."),
        (
            add("delegate_count = 8\n", "mnesia_table_loading_retry_limit = 1"),
            Symptom.CLUSTER_FORMATION,
            "mnesia_table_loading_retry_limit = 1",
        ),
    ],
)
def test_unusual_setting_on_the_topic_comes_first(fault, symptom, expected):
    leads = quote(read_stack(*BUSY, fault), symptom)

    assert leads[0] == expected
    assert leads.count(expected) == 1


def test_global_setting_of_keepalived_is_compared_with_that_of_the_instance():
    stack = read_stack(*BUSY, ("garp_master_refresh 5", ""), add("global_defs {\n", "vrrp_garp_master_refresh 60"))

    first = rank(stack, Symptom.ONE_HOLDER)[0]

    assert (first.text, first.reference) == ("vrrp_garp_master_refresh 60", "garp_master_refresh 5")
    assert first.position.startswith("mine/keepalived.conf:")


def test_only_the_programs_concerned_have_leads():
    assert quote(read_stack(*BUSY), Symptom.ONE_HOLDER) == ["interval 2"]


def test_there_are_at_most_five():
    assert len(quote(read_stack(*BUSY))) == 5


def test_missing_setting_is_a_lead_only_on_its_topic():
    stack = read_stack(("option redispatch", ""))

    (lead,) = rank(stack, Symptom.NOT_RETRIED)

    assert (lead.position, lead.text, lead.basis) == ("mine/haproxy.cfg", "option redispatch", "missing")
    assert quote(stack, Symptom.RELOAD) == []


def test_setting_that_the_error_names_comes_first():
    stack = read_stack(*BUSY, add("delegate_count = 8\n", "credit_flow = 1"))

    assert quote(stack, Symptom.CLUSTER_FORMATION, text="{bad_value,credit_flow}")[0] == "credit_flow = ..."


def test_policy_is_a_lead_for_a_loss():
    policy = {"vhost": "/", "name": "tidy", "pattern": ".*", "definition": {"expires": 1000}}

    assert quote(read_stack(*BUSY, policies=[policy]), Symptom.LOSS)[0] == '"expires": 1000 in the policy tidy'


def test_changes_of_a_pull_request_come_before_likelier_differences():
    old = (*BUSY, add(BACKEND, "option persist"))
    stack = read_stack(*old, ("channel_max = 256", "channel_max = 128"), ("nbthread 2", ""))

    leads = rank(stack, Symptom.KEPT_SESSIONS, deployed=read_stack(*old))

    assert [(lead.text, lead.basis) for lead in leads[:3]] == [
        ("nbthread 2", "removed"),
        ("channel_max = 128", "changed"),
        ("option persist", "extra"),
    ]


def test_section_that_the_clients_pass_through_comes_first():
    stack = read_stack(add("frontend management\n", "rate-limit sessions 5"), add(BACKEND, "source 198.18.0.9"))

    assert quote(stack, Symptom.CONNECTIONS_SERVED) == ["source ...", "rate-limit sessions 5"]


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
    assert quote(read_stack(add(after, line)), deployed=read_stack())[0] == expected


def test_policy_is_quoted_with_a_keyword_but_not_with_a_list():
    policy = {"vhost": "/", "name": "ha", "pattern": ".*", "definition": {"ha-mode": "nodes", "ha-params": ["a"]}}

    leads = quote(read_stack(policies=[policy]), Symptom.LOSS)

    assert {'"ha-mode": "nodes" in the policy ha', '"ha-params": ... in the policy ha'} <= set(leads)
