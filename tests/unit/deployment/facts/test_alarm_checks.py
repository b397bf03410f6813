"""Which health checks may see a broker's alarm, and so bring L1 into the gate."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.deployment.facts.alarm_checks import find_alarm_checks
from pytest_rmqha.plan.selection import applicability
from pytest_rmqha.plan.selection.tests import Marks
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from tests.support.inputs.read_folders import read
from tests.support.member_files import make_config_file

HAPROXY = "listen amqp\n bind :5672\n {check}\n server mq1 198.18.0.1:5672 check inter 5s fall 4 {options}\n"
ALARMS = 'tcp-check send "GET /api/health/checks/alarms HTTP/1.0"'


def find(check="", options="", script="", timing="", program="haproxy"):
    files = [make_config_file("haproxy.cfg", HAPROXY.format(check=check, options=options))]
    if script:
        files.append(make_config_file("keepalived.conf", f'vrrp_script check {{\n script "{script}"\n{timing}\n}}\n'))
    proxy = SimpleNamespace(service="lb1", program=program, environment=())
    return find_alarm_checks(SimpleNamespace(brokers=(), balancers=[proxy]), {"lb1": files})


@pytest.mark.parametrize(
    ("check", "options", "line"),
    [
        (ALARMS, "", 3),
        ("option httpchk GET /api/aliveness-test/%2F", "port 15672", 3),
        ("option external-check", "", 3),
        ("", "agent-check agent-port 7000", 4),
        ("", "port 9200", 4),
    ],
)
def test_check_that_may_see_alarms_is_found_with_its_reaction_time(check, options, line):
    (alarm_check,) = find(check, options)

    assert (alarm_check.location.line, alarm_check.reacts_within) == (line, 20)


@pytest.mark.parametrize("check", ["", "tcp-check send-binary 414d515000000901"])
def test_check_of_the_amqp_port_is_blind_to_alarms(check):
    assert find(check) == []


@pytest.mark.parametrize(
    ("script", "may_see"),
    [
        ("/usr/bin/killall -0 haproxy", False),
        ("curl -f http://127.0.0.1:8405/alive", False),
        ("curl -f http://127.0.0.1:15672/api/health/checks/alarms", True),
        ("pidof haproxy && rabbitmq-diagnostics check_alarms", True),
        ("/opt/unknown.sh", True),
        ("/bin/sh -ec 'count=`pgrep -c haproxy`'", False),
        ("/bin/sh -ec 'count=`rabbitmq-diagnostics alarms`'", True),
        ("/bin/bash -c 'exec 3<>/dev/tcp/mq1/15672'", True),
    ],
)
def test_keepalived_script_may_see_alarms_unless_it_is_known_to_be_local(script, may_see):
    assert bool(find(script=script)) is may_see


@pytest.mark.parametrize(("timing", "seconds"), [("", 10), ("interval 30", 30), ("interval 7.5\nfall 4", 30)])
def test_slow_keepalived_script_gets_the_time_to_react(timing, seconds):
    (alarm_check,) = find(script="/opt/unknown.sh", timing=timing)

    assert alarm_check.reacts_within == seconds


def test_haproxy_check_that_slows_down_after_a_failure_gets_the_time_to_react():
    (alarm_check,) = find(ALARMS, "fastinter 10s")

    assert alarm_check.reacts_within == 5 + 3 * 10


@pytest.mark.parametrize(("program", "may_see"), [("nginx", False), ("envoy", True)])
def test_unknown_proxy_may_see_alarms(program, may_see):
    assert bool(find(program=program)) is may_see


@pytest.mark.parametrize("series", ["3.10", "4.3"])
@pytest.mark.parametrize(("check", "is_in_gate"), [("", False), (ALARMS, True)])
def test_memory_alarm_joins_the_gate_only_for_such_a_check(tmp_path, monkeypatch, series, check, is_in_gate):
    (tmp_path / "enabled_plugins").write_text("[rabbitmq_management].")
    if check:
        (tmp_path / "haproxy.cfg").write_text(HAPROXY.format(check=check, options=""))
    _, files = read(tmp_path, line=series)
    marks = Marks(scenarios=(CATALOGUE["L1"],), profile="nightly")
    monkeypatch.setattr(applicability, "_check_stack", lambda *_: applicability.NO_OBJECTION)

    objection = applicability._check_profile(marks, SimpleNamespace(profile="gate", servers=None), files, {})

    assert bool(objection) is not is_in_gate


HEALTH = "backend health\n option httpchk GET /api/health/checks/alarms\n server mq1 mq1:15672 check inter 7s\n"
AMQP = "listen amqp\n bind :5672\n server mq1 mq1:5672"


def find_lines(text):
    proxy = SimpleNamespace(service="lb1", program="haproxy", environment=())
    files = [make_config_file("haproxy.cfg", text)]
    checks = find_alarm_checks(SimpleNamespace(brokers=(), balancers=[proxy]), {"lb1": files})
    return [(check.location.line, check.reacts_within) for check in checks]


@pytest.mark.parametrize(
    "rest",
    [
        " track health/mq1",
        " track relay/mq1\nbackend relay\n server mq1 mq1:80 track health/mq1",
        "\n tcp-request connection reject if { nbsrv(health) lt 1 }",
        "\n acl up srv_is_up(health/mq1)\n tcp-request content reject unless up",
        "\n tcp-request connection reject if { str(health),nbsrv lt 1 }",
        "\nfrontend alive\n bind :8405\n monitor fail if { nbsrv(health) lt 1 }",
        "\nfrontend alive\n bind :8405\n http-request return status 503 if { nbsrv(health) lt 1 }",
    ],
)
def test_check_of_another_backend_is_found_if_its_state_is_used(rest):
    assert find_lines(HEALTH + AMQP + rest) == [(2, 21)]


@pytest.mark.parametrize("rest", [" check", " check\nfrontend alive\n monitor fail if { nbsrv(amqp) lt 1 }"])
def test_check_of_another_backend_is_left_out_if_nothing_uses_its_state(rest):
    assert find_lines(HEALTH + AMQP + rest) == []


@pytest.mark.parametrize(("port", "checks"), [(9200, [(2, 6)]), (5672, []), (15672, [])])
def test_tracked_server_may_see_alarms_if_it_is_another_program(port, checks):
    assert find_lines(f"backend health\n server mq1 mq1:{port} check\n{AMQP} track health/mq1") == checks
