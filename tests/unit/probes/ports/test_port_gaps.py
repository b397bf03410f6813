"""A promise judges the ports that have no gap, and is undecided if it needs one that has."""

import json
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.deployment.copy.variable_gaps import list_variable_gaps
from pytest_rmqha.errors import GapInCopy, InvariantNotUpheld
from pytest_rmqha.model.client_protocols import ClientProtocol
from pytest_rmqha.probes.balancers import marked_down
from pytest_rmqha.probes.brokers.cluster_name import ClusterName
from pytest_rmqha.probes.ports import entry_survey, open_endpoints
from pytest_rmqha.probes.ports.advertised_addresses import AdvertisedAddresses
from pytest_rmqha.probes.ports.amqp_ports import AmqpPort
from pytest_rmqha.probes.ports.greetings import Greeting
from pytest_rmqha.probes.ports.logins import probe_login
from pytest_rmqha.probes.ports.open_endpoints import EndpointFindings, GuestLogin
from pytest_rmqha.probes.ports.plugin_ports import PluginPort
from pytest_rmqha.probes.ports.port_gaps import find_management_gaps
from pytest_rmqha.probes.ports.port_survey import PortSurvey
from pytest_rmqha.scenarios.checks import skip_diagnosis
from pytest_rmqha.testing import seconds
from suites.balancers import test_monitoring
from suites.general import entry_ports, test_entry_ports, test_healthy_stack
from suites.membership import test_members_and_metadata
from tests.support.inputs.balancer_copies import load_servers
from tests.support.inputs.balancer_pair import HAPROXY
from tests.support.inputs.unset_variables import CHECK_WITH_LOGIN, IN_MANAGEMENT_CHECK, with_backend
from tests.support.stages import make_stage, stub

VIP = "198.18.5.100"


def stage_with(folder, *changes, **fields):
    stage = make_stage(objectives=lambda *_: 0, **fields)
    stage.stack.configuration = load_servers(folder, *changes)
    return stage


@pytest.fixture
def gaps(tmp_path):
    return tuple(list_variable_gaps(load_servers(tmp_path / "gaps", IN_MANAGEMENT_CHECK)))


@pytest.mark.parametrize(("is_disposable", "count"), [(True, 2), (False, 0)])
def test_only_a_copy_has_gaps(is_disposable, count, tmp_path):
    stage = stage_with(tmp_path, IN_MANAGEMENT_CHECK, is_disposable=is_disposable)

    assert len(find_management_gaps(stage)) == count


def test_port_with_a_gap_is_not_probed_for_open_pages(tmp_path, monkeypatch):
    requests = [(f"http://{VIP}:15672/api/overview", ""), (f"http://{VIP}:8404/", "")]
    monkeypatch.setattr(open_endpoints, "_list_requests", lambda *_: requests)
    stage = stage_with(tmp_path, IN_MANAGEMENT_CHECK)
    sent = []
    client = SimpleNamespace(run=lambda *command, **_: sent.extend(json.loads(command[-1])) or "")
    stage.stack.client = client

    open_endpoints._probe_http(stage)

    assert {url for url, _login in sent} == {f"http://{VIP}:8404/"}


@pytest.mark.parametrize(("exposed", "expected"), [({}, GapInCopy), ({VIP: "guest logs in"}, InvariantNotUpheld)])
def test_logins_are_undecided_unless_another_endpoint_is_open(exposed, expected, gaps):
    findings = EndpointFindings(open_endpoints=exposed, answered=1, guest_by_amqp=GuestLogin.REFUSED, gaps=gaps)
    promise = test_healthy_stack.test_no_default_login_and_no_open_page_through_the_vip

    with pytest.raises(expected):
        promise(Mock(return_value=Mock(endpoints=findings), diagnose=skip_diagnosis))


@pytest.mark.parametrize(
    ("rule", "open_port", "is_disposable", "expected"),
    [
        ("reqideny ^GET", 8404, True, GapInCopy),
        ("reqideny ^GET", 8405, True, InvariantNotUpheld),
        ("reqideny ^GET", 8404, False, InvariantNotUpheld),
        ("reqidel ^Via", 8404, True, InvariantNotUpheld),
    ],
)
def test_open_page_is_undecided_if_the_copy_lacks_its_access_rule(
    rule, open_port, is_disposable, expected, tmp_path, monkeypatch
):
    page = (HAPROXY, "", f"listen page\n    mode http\n    bind :8404\n    stats uri /\n    {rule}\n")
    answer = SimpleNamespace(url=f"http://{VIP}:{open_port}/", user="", code=200, is_statistics=True)
    monkeypatch.setattr(open_endpoints, "_probe_http", lambda _: [answer])
    monkeypatch.setattr(open_endpoints, "_log_in_as_guest", lambda *_: GuestLogin.REFUSED)
    stage = stage_with(tmp_path, page, is_disposable=is_disposable)
    stage.stack.front = VIP
    findings = open_endpoints.probe_endpoints(stage)
    promise = test_healthy_stack.test_no_default_login_and_no_open_page_through_the_vip

    with pytest.raises(expected):
        promise(Mock(return_value=Mock(endpoints=findings), diagnose=skip_diagnosis))


def test_no_login_is_tried_through_a_backend_with_a_gap(tmp_path):
    stage = stage_with(tmp_path, IN_MANAGEMENT_CHECK)
    ask = stub(stage, "name_through_the_vip")
    login = probe_login(stage, 0.0)
    onlookers = test_monitoring
    monitoring = SimpleNamespace(snapshots={onlookers.DEAD: SimpleNamespace(login=login)})

    with pytest.raises(GapInCopy, match="does not set LOGIN"):
        onlookers.test_management_api_accepts_logins_across_failovers(None, lambda _: monitoring)
    ask.assert_not_called()


@pytest.mark.parametrize(("last", "expected"), [("new", GapInCopy), ("old", InvariantNotUpheld)])
def test_cluster_name_is_undecided_unless_the_brokers_disagree(last, expected, gaps):
    name = ClusterName(
        set_to="new", configured=frozenset(), reported=("new", last), brokers=2, management_at_the_vip=False, gaps=gaps
    )
    promise = test_members_and_metadata.test_every_node_reports_the_same_cluster_name_after_restart

    with pytest.raises(expected):
        promise(lambda _: SimpleNamespace(name=name), None)


def try_ports(stage, monkeypatch, protocol, number):
    """Run the experiment with AMQP on 5672 and 5673, and a dead port of a plugin."""
    amqp = stage.services.amqp
    ports = [AmqpPort("the entry point", VIP, replace(amqp, port=port)) for port in (5672, 5673)]
    greeting = Greeting(protocol=protocol)
    dead_port = PluginPort(name="the entry point", addresses=(VIP,), number=number, greeting=greeting)
    survey = PortSurvey(
        brokers={}, within=seconds(0), advertised=AdvertisedAddresses(), notes=[], dead={dead_port: None}
    )
    stub(stage, "workload")
    monkeypatch.setattr(entry_survey, "list_amqp_ports", lambda _: (ports, []))
    monkeypatch.setattr(entry_survey, "probe_port", lambda *_: True)
    monkeypatch.setattr(entry_survey, "survey_ports", lambda *_: survey)
    monkeypatch.setattr(entry_ports, "_try_ports_without", lambda *_: ([], []))
    return entry_ports.try_ports_without_each_broker(stage)


def test_management_port_with_a_gap_leaves_the_other_ports_decided(tmp_path, monkeypatch):
    ports = try_ports(stage_with(tmp_path, IN_MANAGEMENT_CHECK), monkeypatch, ClientProtocol.MANAGEMENT, 15672)

    assert (len(ports.working), ports.plugins.dead, ports.amqp_gaps, ports.plugin_gaps) == (2, {}, (), ())


def test_mqtt_port_with_a_gap_is_undecided(tmp_path, monkeypatch):
    stage = stage_with(tmp_path, with_backend("mqtt", 1883, CHECK_WITH_LOGIN))
    ports = try_ports(stage, monkeypatch, ClientProtocol.MQTT, 1883)

    with pytest.raises(GapInCopy):
        test_entry_ports.test_every_plugin_port_answers_while_each_broker_is_down(None, lambda _: ports, print)


def test_further_amqp_port_with_a_gap_is_undecided(tmp_path, monkeypatch):
    file, _, text = with_backend("second", 5672, CHECK_WITH_LOGIN)
    stage = stage_with(tmp_path, (file, "", text.replace("bind :5672", "bind :5673")))
    ports = try_ports(stage, monkeypatch, ClientProtocol.MQTT, 1883)
    ports.plugins.dead.clear()
    promise = test_entry_ports.test_every_amqp_port_serves_clients_while_each_broker_is_down

    with pytest.raises(GapInCopy):
        promise(lambda _: ports, lambda *_: None)
    assert [port.endpoint.port for port in ports.working] == [5672]


def test_ignored_server_may_go_down_with_the_victim(monkeypatch):
    balancer = make_stage().balancers[0]
    monkeypatch.setattr(marked_down, "list_down_events", lambda _: [SimpleNamespace(subject=f"{balancer}/api/mq1")])
    ignoring = replace(balancer, elsewhere=frozenset({"api/mq1"}))

    assert marked_down.only_victim_was_down(make_stage(balancers=[ignoring]), {})
    assert not marked_down.only_victim_was_down(make_stage(balancers=[balancer]), {})
