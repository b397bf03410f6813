"""A line is suspect only if its value is harmful."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pytest_rmqha.deployment.files.member_files import load_member_files
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.rules.catalogue import RULES
from pytest_rmqha.rules.engine.suspects import suspects
from tests.mutation.edits import Edit, Replaced, write_edited
from tests.mutation.mutant import write_reference
from tests.mutation.mutants import BY_ID
from tests.support.suspect_lines import describe_suspects

CONF, CFG, OBJECTS, TERMS = "rabbitmq.conf", "haproxy.cfg", "definitions.json", "advanced.config"
BALANCERS = ("lb1/keepalived.conf", "lb2/keepalived.conf")
PACE = "inter 1s fall 2 rise 2"
CHECK = "exec curl -fsS"
AMQP_CHECK = """\
    tcp-check connect port 5672
    tcp-check send-binary 414d515000000901
    tcp-check expect binary 01
"""
HEALTH = "    option httpchk GET /api/health/checks/local-alarms\n    default-server check port 15672\n"
TRACKED = "    track_script {\n"
ALWAYS = {"isolated broker", "second cluster"}
"""3.10's own check looks for neither: such a broker pauses, or rejoins."""


def replace_on_balancers(old: str, new: str) -> tuple[Edit, ...]:
    return tuple(Replaced(file, old, new) for file in BALANCERS)


def describe_edited_suspects(measure: str, edits: tuple[Edit, ...], place: Path) -> str:
    return describe_suspects(measure, write_edited(write_reference("3.10", place / "sound"), place / "config", edits))


def test_the_reference_has_no_suspect(tmp_path: Path) -> None:
    folder = write_reference("3.10", tmp_path / "config")

    assert {measure for measure in RULES if describe_suspects(measure, folder)} == ALWAYS


@pytest.mark.parametrize(
    ("measure", "edits"),
    [
        ("idle client", (Replaced(CFG, "timeout client 3m", "timeout client 3h"),)),
        ("idle client", (Replaced(CFG, "timeout client 3m", "timeout client 5s\n    timeout tunnel 1h"),)),
        ("idle client", (Replaced(CFG, "timeout client 3m", "timeout client 3m\n    timeout client-fin 5s"),)),
        ("idle client", (Replaced(CONF, "heartbeat = 20\n", ""),)),
        ("silent client", (Replaced(CONF, "heartbeat = 20", "heartbeat = 10"),)),
        ("connections served", (Replaced(CFG, "bind 0.0.0.0:5672", "bind 198.18.40.46:5672"),)),
        ("connections served", (Replaced(CFG, "bind 0.0.0.0:5672", "bind [::]:5672 v4v6"),)),
        (
            "connections served",
            (
                Replaced(CFG, f"default-server {PACE}", f"default-server send-proxy {PACE}", times=2),
                Replaced(CFG, "connect port 5672", "connect port 5672 send-proxy"),
                Replaced(CONF, "heartbeat = 20", "proxy_protocol = true"),
            ),
        ),
        ("connections spread", (Replaced(CFG, "balance roundrobin", "balance static-rr", times=2),)),
        (
            "take-over",
            (
                *replace_on_balancers("    nopreempt\n", ""),
                *replace_on_balancers("    fall 2\n", "    fall 2\n    weight -60\n"),
            ),
        ),
        ("take-over", replace_on_balancers(TRACKED, "    track_process {\n        haproxy\n    }\n" + TRACKED)),
        ("take-over", (Replaced("check_haproxy.sh", CHECK, f"pidof haproxy || exit 1\n{CHECK}"),)),
        ("take-over", (Replaced("check_haproxy.sh", CHECK, "pidof haproxy && curl -fsS"),)),
        ("take-over", (Replaced("notify.sh", "echo", "killall -HUP rsyslogd\necho"),)),
        ("one holder", replace_on_balancers("virtual_router_id 111", "virtual_router_id 7")),
        ("marked down", (Replaced(CFG, PACE, "inter 2s fall 3 downinter 30s", times=2),)),
        ("marked down", (Replaced(CFG, "    option tcp-check\n" + AMQP_CHECK, HEALTH),)),
        ("partition", (Replaced(TERMS, "{net_ticktime, 8}", "{net_ticktime, 10}"),)),
        ("cold start", (Replaced(CONF, "heartbeat = 20", "mnesia_table_loading_retry_limit = 20"),)),
        ("loss", (Replaced(OBJECTS, '"ha-mode": "all"', '"ha-mode": "exactly", "ha-params": 2'),)),
        ("replicas", (Replaced(OBJECTS, '"ha-mode": "all"', '"ha-mode": "exactly", "ha-params": 2'),)),
        ("policy", (Replaced(OBJECTS, '"pattern": "^ha\\\\."', '"pattern": "^ha\\\\.|^x"'),)),
        ("dropped", (Replaced(OBJECTS, '"ha-mode": "all"', '"ha-mode": "all", "message-ttl": 86400000'),)),
        ("open doors", (Replaced(CONF, "heartbeat = 20", "default_user = app\nloopback_users.guest = true"),)),
        (
            "open doors",
            (
                Replaced(CFG, '    stats auth "${STATS_USER}:${STATS_PASSWORD}"\n', ""),
                Replaced(CFG, "bind 0.0.0.0:8888", "bind 127.0.0.1:8888"),
            ),
        ),
    ],
)
def test_an_ordinary_value_is_not_suspect(measure: str, edits: tuple[Edit, ...], tmp_path: Path) -> None:
    assert describe_edited_suspects(measure, edits, tmp_path) == ""


@pytest.mark.parametrize(
    ("measure", "edits", "line"),
    [
        (
            "idle client",
            (Replaced(CONF, "heartbeat = 20", "heartbeat = 600"),),
            "timeout client 3m (leaves too little time for an idle client's next heartbeat",
        ),
        ("idle client", (Replaced(CONF, "heartbeat = 20", "heartbeat = 1"),), "heartbeat = 1"),
        (
            "idle client",
            (Replaced(CONF, "heartbeat = 20", "heartbeat = 0"),),
            "heartbeat = 0 (without heartbeats, any idle timeout disconnects an idle client",
        ),
        (
            "idle client",
            (Replaced(CONF, "heartbeat = 20", "heartbeat = 0"), Replaced(CFG, "client 3m", "client 1m")),
            "heartbeat = 0 (without heartbeats, any idle timeout disconnects an idle client",
        ),
        ("silent client", (Replaced(CONF, "heartbeat = 20\n", ""),), "heartbeat is not set"),
        (
            "connections served",
            (Replaced(CONF, "heartbeat = 20", "proxy_protocol = true"),),
            "not every balancer sends it",
        ),
        ("one holder", BY_ID["K01"].edits, "auth_pass *** (is inconsistent with the other balancer"),
        ("one holder", BY_ID["K03"].edits, "virtual_router_id 111 (is inconsistent with the other balancer"),
        ("one holder", BY_ID["K20"].edits, "unicast_peer { 198.18.40.45 } (is inconsistent with the other balancer"),
        (
            "return",
            (*replace_on_balancers("state BACKUP", "state MASTER"), *replace_on_balancers("    nopreempt\n", "")),
            "nopreempt or preempt_delay is not set",
        ),
        ("cold start", (Replaced(CONF, "nodes.1 = rabbit@rmq1", "nodes.1 = rabbit@rqm1"),), "nodes.1 = rabbit@rqm1"),
        (
            "policy",
            BY_ID["P09"].edits,
            '"vhost": "/" (a policy applies only to its own vhost, and the queue is in another',
        ),
        ("dropped", BY_ID["P26"].edits, '"message-ttl": 3000'),
        ("synchronisation", (Replaced(OBJECTS, '"automatic"', '"manual"'),), '"ha-sync-mode": "manual"'),
        ("open doors", BY_ID["R23"].edits, "loopback_users = none (allows remote login as the default user"),
        (
            "open doors",
            (Replaced(CFG, '    stats auth "${STATS_USER}:${STATS_PASSWORD}"\n', ""),),
            "stats uri /haproxy-stats (the statistics page requires no login",
        ),
    ],
)
def test_harmful_value_is_listed_first(measure: str, edits: tuple[Edit, ...], line: str, tmp_path: Path) -> None:
    assert line in describe_edited_suspects(measure, edits, tmp_path).partition("), ")[0]


def with_definitions(folder: Path, body: dict[str, object], conf: str = "") -> Path:
    (folder / CONF).write_text(f"load_definitions = /etc/rabbitmq/{OBJECTS}\n{conf}")
    (folder / OBJECTS).write_text(json.dumps(body, indent=1))
    return folder


@pytest.mark.parametrize(
    ("pattern", "is_reported"),
    [
        ("", False),
        ("^.*$", False),
        (r"^(?!amq\.).*", False),
        (r"^(?!(amq\.)|(.*_fanout_)|(reply_)).*", False),
        (r"^(?!(amq\.|reply_)).+$", False),
        (r"^(?!(amq\.)|(orders)).*", True),
        (r"^(?!amq\.)ha", True),
        ("^ha", True),
    ],
)
def test_pattern_that_excludes_only_internal_names_is_not_suspect(
    pattern: str, is_reported: bool, tmp_path: Path
) -> None:
    policy = {"vhost": "/", "name": "ha", "pattern": pattern, "definition": {"ha-mode": "all"}}
    folder = with_definitions(tmp_path, {"policies": [policy]})

    for measure in ("replicas", "policy"):
        assert ('"pattern": ' in describe_suspects(measure, folder)) is is_reported


@pytest.mark.parametrize("queues", [[], [{"vhost": "/", "name": "orders", "durable": True}]])
def test_an_operator_policy_is_not_named_for_the_policy_that_leaves_out_a_queue(
    queues: list[object], tmp_path: Path
) -> None:
    limits = {"pattern": "^tmp", "apply-to": "quorum_queues", "definition": {"max-length": 9}}
    operators = {"vhost": "/", "component": "operator_policy", "name": "limits", "value": limits}
    policy = {"vhost": "/", "name": "ha", "pattern": "^ha", "apply-to": "queues", "definition": {"ha-mode": "all"}}
    folder = with_definitions(tmp_path, {"parameters": [operators], "policies": [policy], "queues": queues})

    for measure in ("replicas", "policy"):
        assert '"pattern": "^ha" (' in describe_suspects(measure, folder)
        assert "^tmp" not in describe_suspects(measure, folder) and "quorum_queues" not in describe_suspects(
            measure, folder
        )


def test_a_policy_that_makes_no_mirrors_is_not_named_for_a_queue_that_it_does_not_reach(tmp_path: Path) -> None:
    limits = {"vhost": "/", "name": "limits", "pattern": "^tmp", "definition": {"max-length": 9}}
    policy = {"vhost": "/", "name": "ha", "pattern": "^ha", "definition": {"ha-mode": "all"}}
    queue = {"vhost": "/", "name": "orders", "durable": True}
    folder = with_definitions(tmp_path, {"policies": [limits, policy], "queues": [queue]})

    assert '"pattern": "^ha" (' in describe_suspects("policy", folder)
    assert "^tmp" not in describe_suspects("policy", folder)


@pytest.mark.parametrize(
    ("conf", "users", "is_reported"),
    [
        ("default_user = app\n", ["app"], False),
        ("default_user = app\n", ["app", "guest"], True),
        ("default_user = guest\n", [], False),
        ("", [], False),
    ],
)
def test_guest_access_is_suspect_only_if_the_user_exists(
    conf: str, users: list[str], is_reported: bool, tmp_path: Path
) -> None:
    body: dict[str, object] = {"users": [{"name": name} for name in users]}
    folder = with_definitions(tmp_path, body, f"{conf}loopback_users.guest = false\n")

    assert (
        "loopback_users.guest = false (allows remote login as the default user"
        in describe_suspects("open doors", folder)
    ) is is_reported


def test_broker_without_definitions_creates_the_default_user(tmp_path: Path) -> None:
    (tmp_path / CONF).write_text("loopback_users = none\n")
    assert "loopback_users = none (allows remote login as the default user" in describe_suspects("open doors", tmp_path)


def test_the_default_user_may_be_a_variable_of_the_container(tmp_path: Path) -> None:
    (tmp_path / CONF).write_text("loopback_users = none\n")
    files = load_member_files([tmp_path], "rmq1", "broker").values()

    assert "loopback_users" in suspects("open doors", [MemberFiles(files)])
    assert suspects("open doors", [MemberFiles(files, environment={"RABBITMQ_DEFAULT_USER": "app"})]) == ""


LOCAL = "127.0.0.1:5672"


@pytest.mark.parametrize(
    ("listeners", "expected"),
    [
        (("tcp.local", LOCAL, "tcp.default", "192.0.2.9:5672"), "tcp.default = 192.0.2.9:5672"),
        (("tcp.local", LOCAL, "tcp.default", "5673"), "tcp.default = 5673"),
        (("ssl.local", "[::1]:5671", "tcp.default", "5673"), "tcp.default = 5673"),
        (("tcp.default", LOCAL), f"tcp.default = {LOCAL}"),
        (("tcp.default", LOCAL, "ssl.default", "5671"), f"tcp.default = {LOCAL}"),
    ],
)
def test_loopback_listener_is_suspect_only_without_an_external_one(
    listeners: tuple[str, ...], expected: str, tmp_path: Path
) -> None:
    settings = zip(listeners[::2], listeners[1::2], strict=True)
    (tmp_path / CONF).write_text("".join(f"listeners.{name} = {value}\n" for name, value in settings))

    first, *others = describe_suspects("listening", tmp_path).split("), ")
    reason = (
        "the other brokers listen on a different port"
        if "5673" in expected
        else "the broker does not listen on its own"
    )
    assert f": listeners.{expected} ({reason}" in first
    assert not any("local" in line for line in others)
