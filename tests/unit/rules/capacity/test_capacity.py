"""The limit on clients follows from the files as HAProxy and RabbitMQ apply them."""

from __future__ import annotations

import json
import math
import re
from dataclasses import replace

import pytest

from pytest_rmqha.edits.repairs import repair
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.capacity.judging import HAPROXY_RULE, check_limits, describe_limits, explain_excess
from pytest_rmqha.rules.capacity.limits import count_clients
from pytest_rmqha.rules.capacity.raising import adapt_rule
from pytest_rmqha.rules.capacity.stack import read_client_limits
from tests.support.inputs import read_folders
from tests.support.inputs.fix_folders import RULES_BY_ID, open_workspace
from tests.support.inputs.small_deployments import write_files

NONE = math.inf
LISTEN = "listen amqp|bind :5672"
FRONTEND = "frontend in|bind :5672|default_backend amqp"
CHAIN = f"{LISTEN}|server next abns@inner|listen inner|bind abns@inner"
LOAD = "load_definitions = /etc/rabbitmq/definitions.json\n"
TAGS = {"monitor": ["monitoring"], "admin": ["administrator"]}
BY_SOURCE = "use_backend spare if { src 198.18.7.0/24 }"


def servers(first="", second="", third=""):
    options = (first, second, third)
    return "|".join(f"server rmq{n + 1} 198.18.40.4{n}:5672 check {options[n]}" for n in range(3))


SERVERS = servers()


def two_backends(rule, amqp="maxconn 100", spare=""):
    """Return a frontend with a rule, and the backends "amqp" and "spare" with these options for each server."""
    first = f"backend amqp|default-server {amqp}|{SERVERS}"
    second = f"backend spare|default-server {spare}|{SERVERS}"
    return f"{FRONTEND}|{rule}|{first}|{second}"


def haproxy(text, name="haproxy.cfg"):
    """Return a file whose lines are separated by bars in ``text``."""
    return {name: text.replace("|", "\n") + "\n"}


def definitions(vhosts, users, settings="", permitted=None, queues_in=()):
    """Return definitions. Vhosts and users map to a limit or None. A vhost that ``permitted`` lacks is open to all."""
    body = {"vhosts": [{"name": name} for name in vhosts], "users": [], "permissions": [], "parameters": []}
    for vhost, limit in vhosts.items():
        if limit is not None:
            value = {"max-connections": limit}
            body["parameters"].append({"vhost": vhost, "component": "vhost-limits", "name": "limits", "value": value})
        for user in (permitted or {}).get(vhost, users):
            body["permissions"].append({"user": user, "vhost": vhost, "read": ".*", "write": ".*"})
    body["queues"] = [{"name": "jobs", "vhost": vhost, "durable": True} for vhost in queues_in]
    for user, limit in users.items():
        limits = {} if limit is None else {"max-connections": limit}
        body["users"].append({"name": user, "tags": TAGS.get(user, []), "limits": limits})
    return {"definitions.json": json.dumps(body, indent=1), "rabbitmq.conf": LOAD + settings}


def open_folder(tmp_path, files):
    write_files(tmp_path / "stack", files)
    return open_workspace(tmp_path / "copy", "--config", tmp_path / "stack", "--version", "4.3")


def read(tmp_path, files):
    write_files(tmp_path / "stack", files)
    _, configuration = read_folders.read(tmp_path / "stack", line="4.3")
    return read_client_limits(configuration)


HAPROXY_CASES = [
    (f"{LISTEN}|{SERVERS}", NONE),
    (f"global|maxconn 700|maxconn 900|{LISTEN}|maxconn 800|{SERVERS}", 700),
    (f"global|maxconn 0|defaults|maxconn 500|{LISTEN}|maxconn 0|{SERVERS}", NONE),
    (f"defaults|maxconn 500|{LISTEN}|{SERVERS}", 500),
    (f"defaults|maxconn 500|defaults|{LISTEN}|{SERVERS}", NONE),
    (f"defaults a|maxconn 500|defaults b|maxconn 9|listen amqp from a|bind :5672|{SERVERS}", 500),
    (f"{FRONTEND}|defaults|maxconn 3|backend amqp|maxconn 4|{SERVERS}", NONE),
    (f"{FRONTEND}|listen amqp|maxconn 4|{SERVERS}", NONE),
    (f"{LISTEN}|{SERVERS}|listen stats|bind :8404|maxconn 10", NONE),
    (f"{LISTEN} maxconn 600|bind 127.0.0.1:5672 maxconn 5|{SERVERS}", 600),
    (f"{LISTEN}|maxconn 2k|{SERVERS}", 2),
    (f'global|setenv MOST 400|{LISTEN}|maxconn "$MOST"|{SERVERS}', 400),
    (f"{LISTEN}|{servers('maxconn 100', 'maxconn 200', 'maxconn 900')}", 300),
    (f"{LISTEN}|{servers('maxconn 100', 'maxconn 200')}", 300),
    (f"{LISTEN}|{servers('maxconn 100')}", NONE),
    (f"defaults|default-server maxconn 300|{LISTEN}|{servers('maxconn 400')}", 600),
    (f"{LISTEN}|{SERVERS}|default-server maxconn 300", NONE),
    (f"{LISTEN}|default-server maxconn 300|{servers('disabled')}", 300),
    (f"{LISTEN}|default-server maxconn 300|{servers('weight 0')}", 300),
    (f"{LISTEN}|default-server maxconn 300|{servers('backup')}", 300),
    (f"{LISTEN}|default-server maxconn 300|{servers('maxconn 0', 'backup', 'backup')}", 300),
    (f"{LISTEN}|option allbackups|default-server maxconn 300|{servers('maxconn 0', 'backup', 'backup')}", 600),
    (f"{LISTEN}|default-server minconn 300 maxconn 4|{SERVERS}", 600),
    (f"{LISTEN}|server-template mq 10 brokers.test:5672 maxconn 300", 600),
    (f"global|maxconn 1200|{CHAIN}|{SERVERS}", 600),
    (f"{CHAIN}|maxconn 500|{SERVERS}", 500),
    (two_backends("use_backend spare if { nbsrv(amqp) eq 0 }"), 200),
    (two_backends("acl dead nbsrv(amqp) -m int lt 2|use_backend spare if dead"), 200),
    (two_backends("use_backend spare unless { nbsrv(amqp) gt 0 }"), 200),
    (two_backends("use_backend spare if { nbsrv(spare) ge 1 }", amqp="", spare="maxconn 100"), 200),
    (two_backends("use_backend spare if { nbsrv(amqp) 0 }", amqp="", spare="maxconn 100"), NONE),
    (f"{LISTEN}|use_backend b if {{ nbsrv eq 0 }}|default-server maxconn 100|{SERVERS}|backend b|{SERVERS}", 200),
    (f"{LISTEN}|use_backend b if {{ nbsrv(b) gt 0 }}|{SERVERS}|backend b|default-server maxconn 100|{SERVERS}", 200),
    (two_backends(BY_SOURCE, spare="maxconn 300"), 800),
]


@pytest.mark.parametrize(("text", "expected"), HAPROXY_CASES)
def test_connection_limit_of_haproxy_is_computed(tmp_path, text, expected):
    assert count_clients(read(tmp_path, haproxy(text)).overall) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"rabbitmq.conf": "connection_max = 300\n"}, 600),
        ({"rabbitmq.conf": "max_connections = 300\nranch_connection_max = 200\n"}, 400),
        ({"rabbitmq.conf": "connection_max = infinity\n"}, NONE),
        ({"rabbitmq.conf": "connection_max = 9\n", "advanced.config": "[{rabbit, [{connection_max, 300}]}].\n"}, 600),
        ({"rabbitmq.conf": "connection_max = 300\n", **haproxy(f"{LISTEN}|{servers('', 'backup', 'backup')}")}, 300),
        (definitions({"a": 300, "b": 200}, {"app": None}), 500),
        (definitions({"a": 300, "b": None}, {"app": None}), NONE),
        (definitions({"a": -1}, {"app": None}), NONE),
        (definitions({"a": None}, {"app": 300, "monitor": 5}), 300),
        (definitions({"a": None}, {"app": 100, "monitor": None, "admin": None}), 100),
        (definitions({"a": None}, {"app": 100, "other": None, "admin": None}), NONE),
        (definitions({"a": 100, "/": None}, {"app": None, "admin": None}, permitted={"/": ["admin"]}), 100),
        (definitions({"a": 100, "/": None}, {"app": None, "admin": None}), NONE),
        (definitions({"a": 100, "/": None}, {"admin": None}, queues_in=["a"]), 100),
        (definitions({"a": 100, "/": None}, {"admin": None}, queues_in=["a", "/"]), NONE),
        (definitions({"a": 100, "/": None}, {"admin": None}), NONE),
        (definitions({"a": 100, "/": None}, {}, queues_in=["a"]), NONE),
        (definitions({"a": 100}, {"admin": None}), 100),
        (definitions({"a": None}, {"app": None, "monitor": 5}), NONE),
        (definitions({"a": None}, {"monitor": 5}), NONE),
        (definitions({"a": None}, {"app": 5}, "auth_backends.1 = internal\nauth_backends.2 = ldap\n"), NONE),
        (definitions({"a": None, "b": 20}, {"app": None}, "default_limits.vhosts.1.max_connections = 300\n"), 320),
    ],
)
def test_connection_limit_of_rabbitmq_is_computed(tmp_path, files, expected):
    assert count_clients(read(tmp_path, files).overall) == expected


def test_limit_is_the_minimum_with_a_vip_and_the_sum_without_one(tmp_path):
    texts = haproxy(f"{LISTEN}|maxconn 900|{SERVERS}") | haproxy(f"{LISTEN}|maxconn 500|{SERVERS}", "lb2/haproxy.cfg")
    files = open_folder(tmp_path, texts).files

    with_vip = describe_limits(read_client_limits(files))
    without_vip = describe_limits(read_client_limits(replace(files, topology=replace(files.topology, vip=None))))

    assert with_vip == "500 connections with one broker down, set by lb2/haproxy.cfg:3 (maxconn 500)"
    assert without_vip.startswith("1,400 connections with one broker down")
    assert without_vip.endswith("only 500 connections with one proxy down, set by lb2/haproxy.cfg:3 (maxconn 500)")


def test_borrowed_files_set_no_limit(tmp_path):
    assert describe_limits(read(tmp_path, {"rabbitmq.conf": "heartbeat = 20\n"})).startswith("the files set none (")


def test_limits_for_some_clients_are_stated_but_not_judged(tmp_path):
    text = f"{FRONTEND}|frontend tools|bind :5673|maxconn 10|default_backend amqp|backend amqp|{SERVERS}"
    limits = read(tmp_path, haproxy(text) | definitions({"a": 30, "b": None}, {"app": None}))

    statement = describe_limits(limits)

    assert statement.startswith("the files set none for all clients together")
    assert "only 10 connections on port 5673" in statement
    assert "only 30 connections in vhost a" in statement
    assert check_limits(limits, 1000).outcome is Outcome.HELD


def test_limits_of_another_proxy_are_not_known(tmp_path):
    files = open_folder(tmp_path, haproxy(f"{LISTEN}|{SERVERS}")).files
    first, second = files.topology.balancers
    topology = replace(files.topology, balancers=(first, replace(second, program="nginx")))

    statement = describe_limits(read_client_limits(replace(files, topology=topology)))

    assert statement.startswith("not known; the limits of lb2 were not read")


@pytest.mark.parametrize(
    "lines", ['maxconn "$MOST"', ".if defined(SMALL)|maxconn 5|.endif", "default-server minconn 5 maxconn 900"]
)
def test_unknown_limit_is_undecided(tmp_path, lines):
    limits = read(tmp_path, haproxy(f"{LISTEN}|{lines}|{SERVERS}"))

    assert "could not be read" in describe_limits(limits)
    assert check_limits(limits, 1000).outcome is Outcome.UNDECIDED


@pytest.mark.parametrize(
    ("connections", "outcome"),
    [(500, Outcome.HELD), (2000, Outcome.HELD), (2001, Outcome.UNDECIDED), (8001, Outcome.BROKEN)],
)
def test_minconn_is_the_lower_bound_of_a_varying_limit(tmp_path, connections, outcome):
    limits = read(tmp_path, haproxy(f"{LISTEN}|default-server minconn 1000 maxconn 4000|{SERVERS}"))

    assert check_limits(limits, connections).outcome is outcome


@pytest.mark.parametrize(
    "rule",
    [
        BY_SOURCE,
        "use_backend spare if { nbsrv(amqp) lt 3 }",
        "use_backend spare if { nbsrv(amqp) eq 0 } or { src 198.18.7.0/24 }",
        "use_backend spare if { req.ssl_sni mq.test }",
        "use_backend %[req.ssl_sni]",
    ],
)
@pytest.mark.parametrize(("amqp", "spare"), [("maxconn 100", ""), ("", "maxconn 100")])
def test_conditional_backend_with_a_limit_is_reported_and_undecided(tmp_path, rule, amqp, spare):
    limits = read(tmp_path, haproxy(two_backends(rule, amqp, spare)))

    verdict = check_limits(limits, 1000)

    assert describe_limits(limits).startswith("not known; rules choose between backends, and may leave only 200 ")
    assert verdict.outcome is Outcome.UNDECIDED
    assert [location.text for location in verdict.locations] == ["maxconn 100"]


@pytest.mark.parametrize(
    ("connections", "outcome"),
    [(200, Outcome.HELD), (201, Outcome.UNDECIDED), (800, Outcome.UNDECIDED), (801, Outcome.BROKEN)],
)
def test_conditional_backends_pass_within_the_minimum_and_fail_above_the_sum(tmp_path, connections, outcome):
    limits = read(tmp_path, haproxy(two_backends(BY_SOURCE, spare="maxconn 300")))

    assert check_limits(limits, connections).outcome is outcome


def test_conditional_backend_with_an_unknown_limit_is_undecided(tmp_path):
    limits = read(tmp_path, haproxy(two_backends(BY_SOURCE, amqp='maxconn "$MOST"')))

    assert describe_limits(limits).startswith("not known; ")
    assert check_limits(limits, 1000).outcome is Outcome.UNDECIDED


def test_conditional_backend_on_another_port_is_reported(tmp_path):
    tools = two_backends(BY_SOURCE).replace(":5672|default_backend", ":5673|default_backend")
    limits = read(tmp_path, haproxy(f"listen main|bind :5672|{SERVERS}|{tools}"))

    assert "only 200 connections on port 5673 if rules choose the smallest backend" in describe_limits(limits)


def test_only_proxies_and_brokers_keep_the_test_clients_out(tmp_path):
    limits = read(tmp_path, haproxy(f"{LISTEN}|maxconn 500|{SERVERS}") | definitions({"a": 30}, {"app": None}))

    assert explain_excess(limits, 500) == ""
    assert explain_excess(limits, 501).endswith("haproxy.cfg:3 (maxconn 500)")


def test_advice_names_every_low_limit_and_following_it_passes(tmp_path):
    text = f"global|maxconn 900|{LISTEN} maxconn 5000|maxconn 800|{servers('maxconn 90', 'maxconn 91', 'maxconn 900')}"
    files = haproxy(text) | definitions({"a": 700, "b": 5}, {"app": 600}, "connection_max = 400\n")
    verdict = check_limits(read(tmp_path, files), 1000)

    advice = re.findall(r"(\S+):(\d+) \(.*? (\d+)\) to (\d+)", verdict.fix)
    for name, number, old, new in advice:
        lines = files[name].split("\n")
        lines[int(number) - 1] = re.sub(rf"\b{old}$", new, lines[int(number) - 1])
        files[name] = "\n".join(lines)

    assert verdict.outcome is Outcome.BROKEN
    assert {location.text for location in verdict.locations[:2]} == {"maxconn 90", "maxconn 91"}
    assert sorted(int(old) for _, _, old, _ in advice) == [90, 91, 400, 600, 700, 800, 900]
    assert check_limits(read(tmp_path / "after", files), 1000).outcome is Outcome.HELD


def raise_limits(workspace, connections):
    return repair(workspace, adapt_rule(RULES_BY_ID[HAPROXY_RULE], connections), Series("4.3"))


@pytest.mark.slow
@pytest.mark.parametrize("text", [text for text, clients in HAPROXY_CASES if clients < NONE and "$" not in text])
def test_edit_makes_room_for_the_agreed_connections(tmp_path, text):
    workspace = open_folder(tmp_path, haproxy(text))

    raise_limits(workspace, 2000)

    assert check_limits(read_client_limits(workspace.files), 2000).outcome is Outcome.HELD


def test_edit_leaves_higher_limits_and_other_services_alone(tmp_path):
    text = f"global|maxconn 8000|defaults|maxconn 500|listen db|bind :3306|maxconn 50|{LISTEN}|{SERVERS}"
    workspace = open_folder(tmp_path, haproxy(text))

    applied = raise_limits(workspace, 1000)

    expected = haproxy(text.replace(LISTEN, f"{LISTEN}|maxconn 2000"))["haproxy.cfg"]
    assert (workspace.folder / "haproxy.cfg").read_text() == expected
    assert not applied.needs_decision


def test_raising_the_global_limit_needs_a_decision(tmp_path):
    workspace = open_folder(tmp_path, haproxy(f"global|maxconn 500|{LISTEN}|{SERVERS}"))

    assert raise_limits(workspace, 1000).needs_decision
