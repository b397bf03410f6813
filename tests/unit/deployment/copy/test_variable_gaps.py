"""An unset variable concerns only the ports and the servers that depend on its line."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.common import files as common_files
from pytest_rmqha.base.masking.known import list_known
from pytest_rmqha.deployment.copy.variable_gaps import describe_variable_gaps, list_variable_gaps, omit_empty_arguments
from pytest_rmqha.formats.haproxy.variables import expand_haproxy_config
from tests.support.inputs.balancer_copies import COLLECTED, get_east, load_project, load_servers, with_global
from tests.support.inputs.balancer_pair import HAPROXY, list_balancer_findings, write_pair
from tests.support.inputs.unset_variables import (
    CHECK_WITH_LOGIN,
    IN_AMQP_CHECK,
    IN_LOG_FORMAT,
    IN_MANAGEMENT_CHECK,
    with_backend,
)

PAGE = "listen page\n    mode http\n    bind {}\n    stats uri /\n    stats auth {}\n"
MANAGEMENT_SERVERS = {"management/mq1", "management/mq2", "management/mq3"}


def get_gap(folder, *changes):
    (gap,) = [gap for gap in list_variable_gaps(load_servers(folder, *changes)) if gap.balancer == "east"]
    return gap


def test_check_of_the_management_backend_concerns_only_that_backend(tmp_path):
    gap = get_gap(tmp_path, IN_MANAGEMENT_CHECK)

    assert (gap.ports, gap.servers, gap.stops_run) == ({15672}, MANAGEMENT_SERVERS, False)
    assert (gap.location.line, gap.location.why) == (24, "the folder does not set the variable LOGIN")


@pytest.mark.parametrize(
    "changes",
    [
        [IN_AMQP_CHECK],
        [with_global('maxconn "${LIMIT}"')],
        [(HAPROXY, "timeout client 5m", 'timeout client "${IDLE}"')],
        [(HAPROXY, "bind :5672", 'bind ":${PORT}"')],
        [IN_MANAGEMENT_CHECK, (HAPROXY, "mq1:5672 check", "mq1:5672 track management/mq1")],
        [
            IN_MANAGEMENT_CHECK,
            (HAPROXY, ":5672\n", ":5672\n    tcp-request content reject if { nbsrv(management) 0 }\n"),
        ],
    ],
)
def test_variable_on_the_route_of_the_test_clients_stops_the_run(changes, tmp_path):
    assert get_gap(tmp_path, *changes).stops_run


def test_other_route_of_the_main_port_leaves_its_amqp_servers_in_service(tmp_path):
    backend = f"backend management\n    option httpchk\n    {CHECK_WITH_LOGIN}\n    server mq1 mq1:15672 check\n"
    rules = "bind :5672\n    use_backend management if HTTP\n    default_backend brokers\nbackend brokers\n"

    gap = get_gap(tmp_path, (HAPROXY, "bind :5672\n", rules), (HAPROXY, "", backend))

    assert (gap.servers, gap.stops_run) == ({"management/mq1"}, False)


def test_servers_that_track_the_backend_share_its_gap(tmp_path):
    mqtt = (HAPROXY, "", "listen mqtt\n    bind :1883\n    server mq1 mq1:1883 track management/mq1\n")

    gap = get_gap(tmp_path, IN_MANAGEMENT_CHECK, mqtt)

    assert (gap.ports, gap.servers) == ({15672, 1883}, {*MANAGEMENT_SERVERS, "mqtt/mq1"})


def test_bind_without_its_host_still_serves_the_test_clients(tmp_path):
    gap = get_gap(tmp_path, (HAPROXY, "bind :5672", 'bind "${VIP}:5672"'))

    assert (gap.ports, gap.servers, gap.stops_run) == ({5672}, set(), False)


def test_management_port_that_is_only_assumed_is_not_judged(tmp_path):
    unknown_port = (HAPROXY, "bind :15672", 'bind ":${PORT}"')

    gap = get_gap(tmp_path, with_backend("management", 15672, "mode http"), unknown_port)

    assert (gap.ports, gap.stops_run) == ({15672}, False)


@pytest.mark.parametrize(("address", "login"), [('"${ADMIN}:8404"', "ops:long-word"), (":8404", '"${LOGIN}"')])
def test_page_that_may_be_open_only_in_the_copy_is_not_judged(address, login, tmp_path):
    gap = get_gap(tmp_path, (HAPROXY, "", PAGE.format(address, login)))

    assert (gap.ports, gap.hides_page, gap.stops_run) == ({8404}, True, False)


@pytest.mark.parametrize(
    "change",
    [
        IN_LOG_FORMAT,
        (HAPROXY, "", PAGE.format(":8404", '"ops:${PASSWORD}"')),
        with_backend("metrics", 15692, CHECK_WITH_LOGIN),
        (
            HAPROXY,
            "",
            'listen sql\n    bind :3306\n    option mysql-check user "${NAME}"\n    server a 198.18.9.9:3306\n',
        ),
    ],
)
def test_variable_that_no_promise_uses_costs_no_verdict(change, tmp_path):
    gap = get_gap(tmp_path, change)

    assert not gap.affects_promises
    assert describe_variable_gaps([gap])[0].endswith("on which no scenario depends.")


def test_container_has_no_gap_because_its_environment_is_known(tmp_path):
    assert list_variable_gaps(load_project(tmp_path, IN_MANAGEMENT_CHECK)) == []


def test_collected_server_may_set_the_variable_in_a_unit_that_was_not_read(tmp_path):
    assert get_gap(tmp_path, IN_MANAGEMENT_CHECK, COLLECTED).affects_promises


def test_advice_fills_the_gap(tmp_path):
    (sentence,) = describe_variable_gaps(list_variable_gaps(load_servers(tmp_path / "before", IN_MANAGEMENT_CHECK)))
    values = [(f"{host}/etc/default/haproxy", "", "LOGIN=b3BzOmxvbmctd29yZA==\n") for host in ("east", "west")]

    filled = load_servers(tmp_path / "after", IN_MANAGEMENT_CHECK, *values)

    assert (
        "haproxy.cfg:24: the folder does not set the variable LOGIN, so the scenarios that use port 15672" in sentence
    )
    assert "Set LOGIN in etc/default/haproxy in each balancer's folder" in sentence
    assert list_variable_gaps(filled) == []
    assert "Basic b3BzOmxvbmctd29yZA==" in expand_haproxy_config(filled.members["east"])[0].text


def test_only_a_line_with_an_empty_argument_is_left_out(tmp_path):
    configuration = load_servers(tmp_path, IN_MANAGEMENT_CHECK, with_global('log "${SYSLOG}" local0'))

    changes = omit_empty_arguments(*get_east(configuration))

    assert [(change.number, change.replacement) for change in changes] == [(2, ())]


@pytest.mark.parametrize(("word", "expected"), [('"${OPTIONS[*]}"', ("risk", "")), ("", ("defect", "V12"))])
def test_plan_states_no_defect_that_the_variable_may_repair(word, expected, tmp_path):
    findings = list_balancer_findings(write_pair(tmp_path, [(HAPROXY, "on-marked-down shutdown-sessions", word)]))

    assert {(finding.kind, finding.promise) for finding in findings} == {expected}


def test_login_in_a_variable_is_registered_as_a_secret(tmp_path, monkeypatch):
    value = ("east/etc/default/haproxy", "", "LOGIN=b3BzOmxvbmctd29yZA==\n")
    deployment = load_servers(tmp_path, IN_MANAGEMENT_CHECK, value).deployment
    monkeypatch.setattr(common_files, "import_for_series", lambda *_, **__: deployment)

    common_files.load_configuration(SimpleNamespace(plan=True), deployment.topology)

    assert "b3BzOmxvbmctd29yZA==" in list_known()


def test_management_server_without_its_host_is_left_out_and_concerns_only_its_port(tmp_path):
    change = with_backend("management", 15672, 'server spare "${SPARE}:15672" check')
    configuration = load_servers(tmp_path, change)

    [gap] = [gap for gap in list_variable_gaps(configuration) if gap.balancer == "east"]

    assert (gap.ports, gap.stops_run) == ({15672}, False)
    assert [change.number for change in omit_empty_arguments(*get_east(configuration))] == [24]
