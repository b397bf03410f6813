"""A host's report, which instance of a program is the stack's, and whether the hosts are one cluster."""

import pytest

from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.servers import backend
from pytest_rmqha.servers.collect import processes, programs
from pytest_rmqha.servers.collect.survey import on_each, read_broker_facts, require_one_cluster, survey_host
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable
from tests.support.doubles.fake_servers import FakeConnection, make_broker


def test_report_is_parsed(site):
    broker, balancer = survey_host(site.connect("mq1")), survey_host(site.connect("edge2"))

    assert (broker.name, broker.system, broker.addresses) == ("mq1", "Debian", {"198.18.70.11": "eth0"})
    assert (broker.node, broker.cluster) == ("rabbit@mq1", "orders")
    assert broker.versions == {"rabbitmq": "3.10.8", "erlang": "25"}
    assert balancer.programs["haproxy"] == programs.Program("haproxy.service", 1000, ("program",), "2.6.12")
    assert not broker.programs["rabbitmq"].obstacle


def test_stopped_application_is_named_instead_of_an_erlang_error():
    ssh = FakeConnection("mq2", {"base64:encode": ToolFailed("badarg"), "rabbit:is_running().": "false\n"})
    with pytest.raises(ToolFailed, match=r"mq2: RabbitMQ is stopped or paused"):
        read_broker_facts(ssh)


def test_error_message_is_not_taken_for_a_version(site):
    ssh = site.connect("edge1")
    ssh.answers[programs.DETAILS_SCRIPT] = "1000\n\nsh: 16: haproxy: not found\n"
    assert survey_host(ssh).versions["haproxy"] == "unknown"


def test_systemds_own_hierarchy_names_the_unit():
    lines = [
        "process 1 0 0 9 7 systemd",
        "process 5 1 0 9 7 my name",
        "cgroup /proc/5/cgroup:1:name=systemd:/a.service",
    ]
    ssh = FakeConnection("a", {"ps -eo": "\n".join([*lines, "cgroup /proc/5/cgroup:0::/../b.scope"])})

    process = processes.read_processes(ssh)[5]

    assert (process.name, process.unit) == ("my name", "a.service")


@pytest.mark.parametrize(
    ("parent", "unit"),
    [("pacemakerd", "pacemaker.service"), ("supervisord", "supervisor.service"), ("cron", "cron.service")],
)
def test_program_below_another_manager_is_refused(site, parent, unit):
    host = site.hosts["edge1"]
    host.start(700, parent, unit)
    host.processes[200].unit = host.processes[201].unit = unit

    with pytest.raises(ToolFailed, match=f"haproxy is not the main process of a systemd service: it runs in {unit}"):
        backend._require_identified(survey_host(site.connect("edge1")))


def test_broker_that_was_started_by_hand_is_refused(site):
    site.hosts["mq1"].processes[100].unit = "ssh.service"
    with pytest.raises(ToolFailed, match=r"rabbitmq is not the main process .* ssh\.service"):
        backend._require_identified(survey_host(site.connect("mq1")))


def test_unit_under_pacemaker_is_refused(site):
    site.hosts["edge1"].units["haproxy.service"]["DropInPaths"] = (
        "/run/systemd/system/haproxy.service.d/50-pacemaker.conf"
    )
    with pytest.raises(ToolFailed, match=r"Pacemaker controls haproxy\.service"):
        backend._require_identified(survey_host(site.connect("edge1")))


def test_two_units_of_one_program_are_refused(site):
    site.hosts["edge1"].start(700, "haproxy", "haproxy-db.service")
    with pytest.raises(ToolFailed, match=r"runs more than once, as haproxy-db\.service and haproxy\.service"):
        backend._require_identified(survey_host(site.connect("edge1")))


def test_rabbitmqctl_must_reach_the_broker_of_the_unit(site):
    site.hosts["mq1"].start(700, "beam.smp", "session-1.scope")
    site.hosts["mq1"].facts["pid"] = 700
    with pytest.raises(ToolFailed, match="rabbitmqctl reaches rabbit@mq1, which does not run in"):
        backend._require_identified(survey_host(site.connect("mq1")))


@pytest.mark.parametrize("other", [{"unit": "session-1.scope"}, {"unit": "lxc.service", "namespace": 2}])
def test_process_of_the_unit_is_preferred_to_an_older_instance(site, other):
    site.hosts["edge1"].start(70, "haproxy", age=9000, **other)

    haproxy = survey_host(site.connect("edge1")).programs["haproxy"]

    assert (haproxy.unit, haproxy.obstacle) == ("haproxy.service", "")


def test_stopped_keepalived_is_refused_by_name(site):
    del site.hosts["edge1"].processes[300]
    with pytest.raises(ToolFailed, match="edge1: keepalived is configured, but not running"):
        backend._require_identified(survey_host(site.connect("edge1")))


def test_all_problems_of_all_hosts_are_in_one_message(site):
    broken_broker = site.connect("mq1")
    broken_broker.answers["rabbitmqctl eval"] = "Error"
    hosts = [
        FakeConnection("a", {"os-release": Unreachable("a: Permission denied")}),
        FakeConnection("b", {"os-release": "name b\nmissing nft\nmissing ss"}),
        FakeConnection("c", {"os-release": "name ../c"}),
        broken_broker,
        site.connect("mq2"),
    ]
    with pytest.raises(UserInputError, match="problems on 4 of 5") as raised:
        on_each(hosts, survey_host)

    assert str(raised.value).splitlines()[1:5] == [
        "  - a: Permission denied",
        "  - b: nft is not installed; ss is not installed",
        "  - c: its host name is not a valid one",
        "  - mq1: rabbitmqctl eval gave an unexpected answer",
    ]


@pytest.mark.parametrize(
    ("names", "message"),
    [("mq1 mq2", "every member.*rabbit@mq3"), ("mq1 mq1 mq2", "each host once"), ("", "on no host")],
)
def test_hosts_must_be_the_whole_cluster(names, message):
    with pytest.raises(UserInputError, match=message):
        require_one_cluster([make_broker(name).survey for name in names.split()])
