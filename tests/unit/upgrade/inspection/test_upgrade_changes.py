"""Which differences between the cluster before and after a step are findings."""

import base64
from unittest.mock import Mock

import pytest

from pytest_rmqha.stack.state import list_definitions, read_settings
from pytest_rmqha.upgrade.inspection.changes import ClusterSnapshot, find_changes, read_delivery_limits
from pytest_rmqha.upgrade.sources import Sources
from tests.support.upgrades import (
    ORDERS,
    define_exchange,
    define_policy,
    define_queue,
    load_files,
    read_line,
    report_queue,
    write_cluster,
)


@pytest.fixture
def sources(tmp_path):
    write_cluster(tmp_path, "heartbeat = 20\n", policies=[define_policy({"queue-mode": "lazy"})])
    (tmp_path / "enabled_plugins").write_text("[rabbitmq_management,rabbitmq_shovel].\n")
    return Sources(load_files(tmp_path))


def with_export(**export):
    return ClusterSnapshot(dict(list_definitions(export)), [], {})


def with_settings(answer):
    state = {}
    for broker in ("mq1", "mq2"):
        node = Mock(service=broker, evaluate=lambda _: answer, __str__=lambda node: node.service)
        state |= read_settings(node)
    return ClusterSnapshot(state, [], {})


def with_queue(limits=None, **properties):
    return ClusterSnapshot({}, [report_queue(**properties)], limits or {})


def test_attributes_that_the_export_of_4_3_omits_are_no_finding(sources):
    before = with_export(vhosts=[{"name": "shop", "description": "Sales"}], exchanges=[define_exchange(internal=True)])
    after = with_export(vhosts=[{"name": "shop"}], exchanges=[define_exchange()])

    assert find_changes(before, after, sources, ()) == []


def test_defaults_that_a_newer_export_fills_in_are_no_finding(sources):
    before = with_export(vhosts=[{"name": "shop", "default_queue_type": "undefined"}], queues=[define_queue()])
    typed_queue = define_queue(arguments={"x-queue-type": "classic"})
    after = with_export(vhosts=[{"name": "shop", "default_queue_type": "classic"}], queues=[typed_queue])

    assert find_changes(before, after, sources, ()) == []


def test_missing_queue_breaks_applications_unless_it_is_temporary(sources, tmp_path):
    before = with_export(queues=[define_queue()])

    [finding] = find_changes(before, with_export(), sources, ())

    assert finding.impact == "breaks_applications"
    assert read_line(tmp_path, finding.location) == '"name": "orders"'
    assert find_changes(before, with_export(), sources, [ORDERS]) == []


def test_dropped_argument_changes_behaviour(sources):
    before = with_export(queues=[define_queue(arguments={"x-max-length": 0})])

    [finding] = find_changes(before, with_export(queues=[define_queue()]), sources, ())

    assert finding.impact == "changes_behaviour"
    assert "x-max-length" in finding.text


@pytest.mark.parametrize(
    ("before", "after", "impacts"),
    [
        (
            "{rabbit,max_message_size,shown,134217728}",
            "{rabbit,max_message_size,shown,16777216}",
            ["changes_behaviour"],
        ),
        ("{rabbit,plugins_dir,hashed,1}", "{rabbit,plugins_dir,hashed,2}", []),
        ("{rabbit,heartbeat,shown,20}", "", ["changes_behaviour"]),
        ("{rabbit,mirroring_flow_control,shown,true}", "", []),
        ("{plugins,rabbitmq_shovel,shown,running}", "", ["breaks_applications"]),
        ("{plugins,rabbitmq_federation,shown,running}", "", ["changes_behaviour"]),
        ("{plugins,cowlib,shown,running}", "", []),
    ],
)
def test_setting_is_reported_once_and_only_if_it_concerns_the_user(sources, before, after, impacts):
    findings = find_changes(with_settings(before), with_settings(after), sources, ())

    assert [finding.impact for finding in findings] == impacts


def test_lost_replica_stops_the_upgrade(sources):
    [finding] = find_changes(with_queue(), with_queue(members=["a", "b"]), sources, ())

    assert finding.impact == "stops_upgrade"
    assert "keeps 2 of its 3 replicas" in finding.text


def test_policy_key_without_effect_is_reported_at_its_line(sources, tmp_path):
    [finding] = find_changes(with_queue(policy={"queue-mode": "lazy"}), with_queue(), sources, ())

    assert "queue-mode changes from lazy to unset" in finding.text
    assert read_line(tmp_path, finding.location) == '"queue-mode": "lazy"'


@pytest.mark.parametrize(("policy", "drops"), [({}, True), ({"dead-letter-exchange": ""}, False)])
def test_new_delivery_limit_drops_messages_only_without_dead_lettering(sources, policy, drops):
    [finding] = find_changes(with_queue(policy=policy), with_queue({ORDERS: 20}, policy=policy), sources, ())

    assert not finding.is_blocking
    assert "from none to 20" in finding.text
    assert ("drops a message" in finding.text) is drops


@pytest.mark.parametrize(("version", "limit"), [("3.12.14", 5), ("4.2.5", 20)])
def test_delivery_limits_come_from_the_broker_if_it_can_report_them(version, limit):
    rows = base64.b64encode(b'[["shop","orders",20],["shop","unset","undefined"],["shop","disabled",-1]]').decode()
    node = Mock(version=version, evaluate=lambda _: f'<<"{rows}">>\n')
    queues = [report_queue(policy={"delivery-limit": 5}), report_queue("unset")]

    assert read_delivery_limits(node, queues) == {ORDERS: limit}
