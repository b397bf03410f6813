"""A program that cannot start is quoted with its whole reason, and with the line that this names."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.common.quotes import find_start_error, pick_last_message, quote_broker
from pytest_rmqha.backends.common.reported_lines import locate_in_balancer, locate_in_broker
from pytest_rmqha.backends.containers.startup.exits import ExitMonitor
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.errors import StackNotUp
from pytest_rmqha.formats.line_changes import LineChange, apply_changes
from pytest_rmqha.plugin.lifecycle.start_failure import blame_configuration
from tests.support.member_files import make_config_file

EXIT = "start-broker: the broker ended with 1 by itself"
HEADING = ["", "BOOT FAILED", "==========="]
PORT_IN_USE = [
    "Error during startup: {error,",
    '                       {could_not_start_listener,"::",5671,',
    "                        {{shutdown,",
    "                          {listen_error,",
    "                           eaddrinuse}},",
    "                         {child,undefined,'rabbit_tcp_listener_sup_:::5671',",
    '                          [{key_phrase,"open-sesame"}]}}}}',
]
WHOLE_REASON = '{error,{could_not_start_listener,"::",5671,{{shutdown,{listen_error,eaddrinuse}},...'
DISTRIBUTION = ["ERROR: could not bind to distribution port 25672, it is in use by", "another node: rabbit@mq1"]
EXCEPTION = ["Exception during startup:", "", "error:{badmatch,eacces}", "", "    rabbit:start/2, line 9"]
HAPROXY_LOG = """\
[NOTICE]   (7) : haproxy version is 2.6.12
[ALERT]    (7) : Binding [/etc/haproxy/haproxy.cfg:3] for proxy a: cannot bind socket (Address already in use)
[ALERT]    (7) : Binding [/etc/haproxy/haproxy.cfg:4] for proxy a: cannot bind socket (Permission denied)
[ALERT]    (7) : [haproxy.main()] Some protocols failed to start their listeners! Exiting.
"""
HAPROXY_CFG = make_config_file("haproxy.cfg", "listen a\n    bind :5672\n    bind :443\n")


def mingle(report, prefix):
    """Return a log that has each line of the report on both streams."""
    lines = [text for line in [*HEADING, *report, ""] for text in (prefix + line, line)]
    return "".join(f"2026-01-31T12:00:02.123456789Z {line}\n" for line in [*lines, EXIT])


@pytest.mark.parametrize("prefix", ["2026-01-31 12:00:00.1+00:00 [error] <0.9.0> ", "12:00:00.100 [error] "])
@pytest.mark.parametrize(
    ("report", "reason"),
    [(PORT_IN_USE, WHOLE_REASON), (DISTRIBUTION, " ".join(DISTRIBUTION)), (EXCEPTION, "error:{badmatch,eacces}")],
    ids=["term", "prose", "exception"],
)
def test_broker_is_quoted_with_its_whole_reason(prefix, report, reason):
    log = mingle(report, prefix)

    assert pick_last_message(log) == reason
    assert quote_broker(log, "")[0].line.startswith(reason)


@pytest.mark.parametrize(
    ("reason", "lines"),
    [
        (WHOLE_REASON, [2]),
        ("{could_not_start_listener,[{cowboy_opts,[]},{port,15672}],eacces}", [3]),
        ('{cannot_read,"/etc/rabbitmq/key.pem",enoent}', [4]),
        ("{error,timeout}", []),
    ],
)
def test_broker_names_a_line_by_its_port_or_path(reason, lines):
    settings = ["listeners.tcp.default = 5672", "listeners.ssl.default = 5671", "management.tcp.port = 15672"]
    file = make_config_file("rabbitmq.conf", "\n".join([*settings, "ssl_options.keyfile = /etc/rabbitmq/key.pem"]))

    assert [location.line for location in locate_in_broker(reason, [file])] == lines


def test_haproxy_that_has_exited_leads_with_the_lines_of_the_users_file():
    copy = apply_changes([HAPROXY_CFG], [LineChange(HAPROXY_CFG, 1, ("listen a", "    maxconn 9"))])
    balancer = Mock(service="lb1", scripted_programs=(), runs=lambda program: program != "haproxy")
    balancer.service_control.logs.return_value = HAPROXY_LOG
    monitor = ExitMonitor([], [balancer], iter([0.0, 60.0]).__next__, read_files=lambda _: copy)
    monitor.check()
    with pytest.raises(StackNotUp) as caught:
        monitor.check()

    failure = blame_configuration(caught.value, (), Diagnosis((Location("other.cfg", 1),)))

    assert "already in use" in failure.args[0]
    assert "Permission denied" in failure.args[0]
    assert [location.text for location in failure.locations] == ["bind :5672", "bind :443", ""]


def test_nginx_is_quoted_with_its_error_and_not_with_its_last_attempt():
    failed = "2026/01/31 12:00:00 [emerg] 1#1: bind() to 0.0.0.0:5672 failed (98: Address already in use)\n"
    reason = pick_last_message(failed * 5 + "2026/01/31 12:00:03 [emerg] 1#1: still could not bind()\n")
    file = make_config_file("haproxy.cfg", "stream {\n    server { listen 5672; }\n}\n")

    assert reason == "bind() to 0.0.0.0:5672 failed (98: Address already in use)"
    assert [location.line for location in locate_in_balancer(reason, [file])] == [2]


def test_keepalived_is_quoted_without_its_routine_warnings():
    messages = [
        "Starting Keepalived v2.2.7",
        "(Line 1) Truncating auth_pass to 8 characters",
        "(Line 2) WARNING - interface eth9 for vrrp_instance VI doesn't exist",
    ]
    reason = find_start_error("".join(f"Sat Jan 31 23:59:59 2026: {text}\n" for text in messages), "keepalived")
    file = make_config_file("keepalived.conf", "auth_pass ...\ninterface eth9\n")

    assert [location.text for location in locate_in_balancer(reason, [file])] == ["interface eth9"]
