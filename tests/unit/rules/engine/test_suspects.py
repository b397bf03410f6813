"""A symptom is traced to the configuration lines that can cause it."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.formats.haproxy.parser import expand_words
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import RULES, RULES_BY_ID
from pytest_rmqha.rules.engine.suspects import find_suspects, suspects
from tests.mutation.blame import THE_LINE, classify_first_suspect
from tests.mutation.mutants import BY_ID
from tests.support.rewritten import file, generate_variants
from tests.support.suspect_lines import describe_suspects, load_members

CHECK = "vrrp_script chk {\n    interval 1\n}\n"


@pytest.mark.parametrize(
    ("mutant", "measure", "line"),
    [
        (
            "H05",
            "idle client",
            "haproxy.cfg:17: timeout client 9s (leaves too little time for an idle client's next heartbeat)",
        ),
        (
            "R08",
            "silent client",
            "heartbeat = 0 (a dead client is noticed after two to three heartbeats, and never with 0",
        ),
        ("H12", "connections served", "haproxy.cfg:9: mode http"),
        ("H20", "connections served", "haproxy.cfg:24: bind 198.18.40.43:5672"),
        ("R22a", "connections served", "server rmq1 198.18.40.40:5672 check send-proxy"),
        ("H14a", "unused broker", "disabled"),
        ("K06", "take-over", "lb1/keepalived.conf:25: advert_int 10"),
        ("K09", "take-over", "lb2/keepalived.conf: track_script is not set (the VIP does not move when HAProxy fails)"),
        ("K10", "take-over", "weight -20"),
        ("K13", "take-over", "script_user or user is not set"),
        ("K15", "take-over", "check_haproxy.sh:3: exec killall -0 keepalived (checks another process"),
        ("K15a", "take-over", "check_haproxy.sh:3: exec killall -0 haproxy"),
        ("K08", "return", "lb1/keepalived.conf:20: state MASTER (cancels nopreempt)"),
        (
            "K08b",
            "return",
            "lb1/keepalived.conf:21: preempt_delay 10 (taking the VIP back later still disconnects clients",
        ),
        ("K27", "return", "nopreempt or preempt_delay is not set"),
        ("P01", "replicas", '"ha-params": 1'),
        ("P05", "policy", '"pattern": "^ha-"'),
        ("P08", "policy", '"apply-to": "exchanges"'),
        ("R15", "policy", "ha-mode is not set (without a mirroring policy, a classic queue has one copy)"),
        ("P02", "synchronisation", "mirrors are only synchronised by hand"),
        ("R23", "open doors", '"name": "guest"'),
        (
            "R01",
            "partition",
            (
                "cluster_partition_handling = ignore "
                "(only pause_minority with three or more brokers keeps just the majority serving)"
            ),
        ),
        (
            "R05",
            "isolated broker",
            (
                ": with Khepri an isolated broker keeps running, "
                "and no health check tries a write (PUT or POST) on it "
                "(TCP, AMQP header and most HTTP checks pass on a broker that has lost its peers"
            ),
        ),
        ("H02b", "isolated broker", ": with Khepri an isolated broker keeps running"),
        ("H01", "marked down", "server rmq1 198.18.40.40:5672 (this server has no health check)"),
        (
            "H02",
            "marked down",
            (
                "tcp-check expect, http-check or option httpchk is not set "
                "(a check that only connects passes on a frozen broker"
            ),
        ),
        (
            "H03",
            "marked down",
            (
                "inter 60s fall 5 rise 2 on-marked-down shutdown-sessions "
                "(a broker is marked DOWN only after fall checks, each of which"
            ),
        ),
        (
            "H04",
            "sessions",
            "on-marked-down shutdown-sessions is not set (clients stay connected to a broker that is DOWN)",
        ),
        ("H11", "marked down", "tcp-check connect port 15672 (checks a port other than the AMQP port)"),
        (
            "P19",
            "replicas",
            '"x-quorum-initial-group-size": 1 (a quorum queue needs three members to survive the loss of one)',
        ),
        ("P04", "loss", '"ha-promote-on-failure": "always" (a mirror that lacks messages can become the leader)'),
        (
            "R02",
            "loss",
            "cluster_partition_handling = autoheal (the messages on one side of a partition are discarded)",
        ),
        ("R04", "loss", "cluster_partition_handling = pause_if_all_down (the messages on one side of a partition"),
        ("O10", "loss", "the broker boots without its peers, so their newer data is lost"),
        ("H04", "stall", "on-marked-down shutdown-sessions is not set"),
        ("K06", "stall", "lb1/keepalived.conf:25: advert_int 10"),
        (
            "R12",
            "cold start",
            "mnesia_table_loading_retry_limit = 1 (shortens the time that a booting broker waits for its peers)",
        ),
    ],
)
def test_a_mutant_is_traced_to_its_line(mutant: str, measure: str, line: str, tmp_path: Path) -> None:
    message = describe_suspects(measure, BY_ID[mutant].write(tmp_path / "config"))

    assert line in message
    assert (
        classify_first_suspect(BY_ID[mutant], find_suspects([measure], load_members(tmp_path / "config"))) == THE_LINE
    ), message


def test_the_default_tick_time_is_suspect_only_where_neither_file_states_one(tmp_path: Path) -> None:
    (tmp_path / "rabbitmq.conf").write_text("cluster_partition_handling = pause_minority\n")
    assert (
        "rabbitmq.conf: net_ticktime is not set (by default a silent partition is detected after 45 to 75 s"
        in describe_suspects("partition", tmp_path)
    )

    (tmp_path / "advanced.config").write_text("[{kernel, [{net_ticktime, 80}]}].\n")
    assert "net_ticktime is not set" not in describe_suspects("partition", tmp_path)
    assert (
        "advanced.config:1: [{kernel, [{net_ticktime, 80}]}]. "
        "(a silent partition is detected after up to 1.25 times this many seconds"
        in describe_suspects("partition", tmp_path)
    )


def test_queue_shutdown_timeout_is_suspect_in_a_partition(tmp_path: Path) -> None:
    (tmp_path / "advanced.config").write_text("[{rabbit, [{classic_queue_shutdown_timeout, 600000}]}].\n")

    assert (
        "classic_queue_shutdown_timeout, 600000}]}]. "
        "(a pausing broker waits this long for a mirrored queue that is stuck synchronising"
        in describe_suspects("partition", tmp_path)
    )


def test_vip_announcement_that_is_never_repeated_counts_as_missing(tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text("global_defs {\n    vrrp_garp_master_refresh 0\n}\n")

    assert (
        ":2: vrrp_garp_master_refresh 0 "
        "(0 means never, so after a split brain clients may keep the wrong balancer in their ARP cache"
        in describe_suspects("one holder", tmp_path)
    )


def test_check_in_default_server_counts(tmp_path: Path) -> None:
    lines = "default-server check inter 9s\ntcp-check expect binary 01\nserver rmq1 192.0.2.1:5672\n"
    (tmp_path / "haproxy.cfg").write_text(lines)

    assert describe_suspects("marked down", tmp_path).count("haproxy.cfg:") == 1
    assert "has no health check" not in describe_suspects("marked down", tmp_path)


def test_frontend_that_selects_amqp_by_name_does_not_reject_the_clients() -> None:
    rules = "  tcp-request content accept if { req_ssl_hello_type 1 }\n  tcp-request content reject\n"
    by_name = (
        "frontend tls\n"
        "  bind :443\n"
        f"{rules}  use_backend mq if {{ req.ssl_sni mq.example.org }}\n"
        "  default_backend web\n"
    )
    ends = "backend mq\n  server a 192.0.2.1:5672\nbackend web\n  server w 192.0.2.9:443\n"
    amqp = "listen amqp\n  bind :5672\n  server a 192.0.2.1:5672\n"

    def message(text: str) -> str:
        return suspects("connections served", [MemberFiles([file("haproxy.cfg", text)], "lb1", "192.0.2.3")])

    assert message(by_name + ends + amqp) == ""
    assert (
        "haproxy.cfg:4: tcp-request content reject "
        "(rejects the test clients, which connect from the stack's own network"
        in message(by_name.replace("default_backend web", "default_backend mq") + ends)
    )


@pytest.mark.parametrize(
    ("port", "expects", "is_reported"),
    [
        (15692, "option httpchk GET /metrics", False),
        (9419, "option httpchk GET /metrics", False),
        (15692, "option tcp-check", True),
        (9200, "option httpchk", True),
    ],
)
def test_prometheus_endpoint_counts_as_a_health_check(
    port: int, expects: str, is_reported: bool, tmp_path: Path
) -> None:
    server = f"server a 192.0.2.1:5672 check port {port}"
    (tmp_path / "haproxy.cfg").write_text(f"listen mq\n  bind :5672\n  {expects}\n  {server}\n")
    (tmp_path / "rabbitmq.conf").write_text("prometheus.tcp.port = 9419\n")

    assert (
        f"{server} (checks a port other than the AMQP port" in describe_suspects("marked down", tmp_path)
    ) is is_reported


def test_missing_garp_refresh_is_suspect_after_a_split_brain(tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text("vrrp_instance A {\n    advert_int 1\n}\n")

    assert (
        "garp_master_refresh is not set (after a split brain, clients may keep the wrong balancer in their ARP cache"
        in describe_suspects("one holder", tmp_path)
    )

    (tmp_path / "keepalived.conf").write_text("global_defs {\n    vrrp_garp_master_refresh 5\n}\n")
    assert describe_suspects("one holder", tmp_path) == ""


@pytest.mark.parametrize("check", ["check ssl verify none", "ssl verify none check", "check check-ssl"])
def test_tls_check_is_not_a_plain_connect_check(check: str, tmp_path: Path) -> None:
    (tmp_path / "haproxy.cfg").write_text(f"listen a\n    bind :5671\n    server a 192.0.2.1:5671 {check}\n")

    assert describe_suspects("marked down", tmp_path) == ""


@pytest.mark.parametrize(
    ("vhost", "queue", "is_reported"),
    [
        ({}, {"arguments": {"x-queue-type": "quorum"}}, False),
        ({"metadata": {"default_queue_type": "quorum"}}, {"arguments": {}}, False),
        ({"metadata": {"default_queue_type": "quorum"}}, {"arguments": {"x-queue-type": "classic"}}, True),
        ({"metadata": {"default_queue_type": "undefined"}}, {}, True),
        ({}, {"durable": False}, False),
    ],
)
def test_policy_is_not_blamed_for_the_mirrors_of_an_unmirrored_queue(
    vhost: dict[str, object], queue: dict[str, object], is_reported: bool, tmp_path: Path
) -> None:
    policy = {"vhost": "/", "name": "limits", "pattern": "^orders$", "definition": {"max-length": 9}}
    body = {"vhosts": [{"name": "/", **vhost}], "queues": [{"vhost": "/", "name": "orders", **queue}]}
    (tmp_path / "definitions.json").write_text(json.dumps({**body, "policies": [policy]}))
    (tmp_path / "rabbitmq.conf").write_text("load_definitions = /etc/rabbitmq/definitions.json\n")

    assert ("leaves a queue without a mirroring policy" in describe_suspects("replicas", tmp_path)) == is_reported


@pytest.mark.parametrize(
    ("stated", "vhost", "is_reported"),
    [
        ("quorum", {}, False),
        ("classic", {}, True),
        ("rabbit_classic_queue", {}, True),
        ("quorum", {"metadata": {"default_queue_type": "classic"}}, True),
        ("classic", {"metadata": {"default_queue_type": "quorum"}}, False),
    ],
)
def test_queue_type_may_come_from_the_broker_settings(
    stated: str, vhost: dict[str, object], is_reported: bool, tmp_path: Path
) -> None:
    policy = {"vhost": "/", "name": "ha", "pattern": "^ha", "definition": {"ha-mode": "all"}}
    queue = {"vhost": "/", "name": "orders"}
    body = {"vhosts": [{"name": "/", **vhost}], "queues": [queue], "policies": [policy]}
    (tmp_path / "definitions.json").write_text(json.dumps(body))
    loads = "load_definitions = /etc/rabbitmq/definitions.json\n"
    (tmp_path / "rabbitmq.conf").write_text(f"{loads}default_queue_type = {stated}\n")

    assert ("leaves a queue without a mirroring policy" in describe_suspects("replicas", tmp_path)) is is_reported


@pytest.mark.parametrize(
    ("series", "measures"),
    [
        (None, ["partition", "policy", "synchronisation"]),
        (Series("3.13"), ["partition", "policy", "synchronisation"]),
        (Series("4.0"), ["partition"]),
        (Series("4.0", "khepri"), []),
        (Series("4.3"), []),
    ],
    ids=str,
)
def test_setting_that_the_series_lacks_is_not_reported_as_missing(
    series: Series | None, measures: list[str], tmp_path: Path
) -> None:
    (tmp_path / "rabbitmq.conf").write_text("load_definitions = /etc/rabbitmq/definitions.json\nnet_ticktime = 8\n")
    (tmp_path / "definitions.json").write_text('{"policies": [{"definition": {"ha-mode": "all"}}]}')
    (tmp_path / "plain").mkdir()
    (tmp_path / "plain/rabbitmq.conf").write_bytes((tmp_path / "rabbitmq.conf").read_bytes())
    (tmp_path / "plain/definitions.json").write_text('{"queues": [{"vhost": "/", "name": "orders"}]}')
    folders = {"partition": tmp_path, "policy": tmp_path / "plain", "synchronisation": tmp_path}

    reported = [
        measure for measure, folder in folders.items() if "is not set" in describe_suspects(measure, folder, series)
    ]
    assert reported == measures


@pytest.mark.parametrize(("series", "is_suspect"), [("3.13", True), ("4.0", False)])
def test_autoheal_explains_a_loss_only_where_queues_are_mirrored(tmp_path: Path, series: str, is_suspect: bool) -> None:
    (tmp_path / "rabbitmq.conf").write_text("cluster_partition_handling = autoheal\n")

    assert ("autoheal" in describe_suspects("loss", tmp_path, Series(series))) is is_suspect


def test_rule_requirements_are_known_facts_of_a_series() -> None:
    assert {rule.needs for rules in RULES.values() for rule in rules} <= {"", *Series("3.10").facts}


def test_a_comment_is_not_suspect(tmp_path: Path) -> None:
    (tmp_path / "haproxy.cfg").write_text("# mode http\n    mode tcp\n    server a mq1:5672\n")

    assert describe_suspects("connections served", tmp_path) == ""


def test_http_mode_is_suspect_in_defaults_but_not_for_a_web_page(tmp_path: Path) -> None:
    page = "listen stats\n    bind 192.0.2.1:8404\n    mode http\n"
    (tmp_path / "haproxy.cfg").write_text(f"defaults\n    mode tcp\n{page}listen amqp\n    bind :5672\n")
    assert describe_suspects("connections served", tmp_path) == ""

    (tmp_path / "haproxy.cfg").write_text(f"{page}defaults\n    mode http\nlisten amqp\n    bind :5672\n")
    lines = describe_suspects("connections served", tmp_path)
    assert "haproxy.cfg:5: mode http" in lines
    assert "haproxy.cfg:3" not in lines


def test_amqp_section_is_found_by_the_port_of_the_brokers(tmp_path: Path) -> None:
    page = "listen page\n    mode http\n    bind :80\n    timeout client 5s\n    server a 192.0.2.1:15672 check\n"
    amqp = "listen mq\n    bind :5670\n    timeout client 3h\n    server a 192.0.2.1:{0} check port {0}\n"
    (tmp_path / "rabbitmq.conf").write_text("listeners.tcp.default = 5673\n")
    (tmp_path / "haproxy.cfg").write_text(page + amqp.format(5673))
    assert describe_suspects("connections served", tmp_path) == ""
    assert "timeout client 5s" not in describe_suspects("idle client", tmp_path)
    assert "checks a port other than" not in describe_suspects("marked down", tmp_path)

    (tmp_path / "haproxy.cfg").write_text(page + amqp.format(5672))
    assert "server on port 5673 is not set (nothing is forwarded" in describe_suspects("connections served", tmp_path)
    assert "check port 5672 (checks a port other than the AMQP port)" in describe_suspects("marked down", tmp_path)


def test_amqp_section_overrides_defaults(tmp_path: Path) -> None:
    amqp_section = "listen amqp\n    bind :5672\n    mode http\n    timeout client 9s\n    no option redispatch\n"
    (tmp_path / "haproxy.cfg").write_text(
        f"defaults\n    mode tcp\n    timeout client 5s\n    option redispatch\n{amqp_section}"
    )

    assert "haproxy.cfg:7: mode http" in describe_suspects("connections served", tmp_path)
    assert "haproxy.cfg:9: no option redispatch (a failed connect" in describe_suspects("sessions", tmp_path)
    assert "option redispatch is not set" not in describe_suspects("sessions", tmp_path)


def test_amqp_section_overrides_a_default_timeout(tmp_path: Path) -> None:
    amqp_section = "listen amqp\n    bind :5672\n    timeout client 9s\n"
    (tmp_path / "haproxy.cfg").write_text(f"defaults\n    timeout client 5s\n{amqp_section}")

    assert describe_suspects("idle client", tmp_path) == (
        "; see haproxy.cfg:5: timeout client 9s (leaves too little time for an idle client's next heartbeat)"
    )


def test_frontend_and_backend_each_override_their_own_settings(tmp_path: Path) -> None:
    frontend = "frontend f\n    bind :5672\n    timeout client 3h\n    default_backend b\n"
    backend = "backend b\n    timeout server 3h\n    balance leastconn\n    server a 192.0.2.1:5672\n"
    (tmp_path / "haproxy.cfg").write_text(
        f"defaults\n    timeout client 5s\n    timeout server 5s\n    balance source\n{frontend}{backend}"
    )

    assert "5s" not in describe_suspects("idle client", tmp_path)
    assert describe_suspects("connections spread", tmp_path) == ""


def test_suspects_are_bounded(tmp_path: Path) -> None:
    (tmp_path / "haproxy.cfg").write_text("balance source\n" * 9)

    assert describe_suspects("connections spread", tmp_path).endswith("and 5 more")


def test_unknown_symptom_is_a_programming_error() -> None:
    with pytest.raises(KeyError):
        suspects("luck", [])


def test_only_the_matching_part_of_a_json_file_is_quoted(tmp_path: Path) -> None:
    """An export is a single line, which contains every password hash."""
    (tmp_path / "rabbitmq.conf").write_text("load_definitions = /etc/rabbitmq/definitions.json\n")
    users = '{"users":[{"name":"guest","password_hash":"secret=="}],'
    (tmp_path / "definitions.json").write_text(
        users + '"policies":[{"pattern":"^a","definition":{"ha-mode":"exactly","ha-params":1}},{"pattern":"^b"}]}'
    )

    for measure in ("open doors", "replicas", "loss", "stall"):
        assert "secret" not in describe_suspects(measure, tmp_path)
    assert '"name": "guest" (defines the well-known default user)' in describe_suspects("open doors", tmp_path)
    assert '"pattern":"^b"' in describe_suspects("replicas", tmp_path)
    assert '"ha-params": 1' in describe_suspects("replicas", tmp_path)


@pytest.mark.parametrize(
    ("measure", "name", "line", "shown"),
    [
        (
            "open doors",
            "rabbitmq.conf",
            "default_pass = guest",
            ":1: default_pass = *** (allows remote login as the default user",
        ),
        ("take-over", "check.sh", "curl -fsu mon:hunter2x http://[::1] || pidof haproxy", "-fsu mon:*** http"),
    ],
)
def test_a_password_is_not_shown(measure: str, name: str, line: str, shown: str, tmp_path: Path) -> None:
    (tmp_path / name).write_text(line + "\n")

    assert shown in describe_suspects(measure, tmp_path)


def test_differing_vrrp_passwords_are_not_shown() -> None:
    text = "vrrp_instance a {{\nauthentication {{\nauth_type PASS\nauth_pass {}\n}}\n}}\n"
    balancers = [[file("keepalived.conf", text.format(password))] for password in ("hunter2x", "hunter3x")]

    message = suspects("one holder", balancers)

    assert ":4: auth_pass *** (is inconsistent with the other balancer" in message
    assert "hunter" not in message


def test_the_check_of_another_service_is_not_suspect(tmp_path: Path) -> None:
    lines = describe_suspects("marked down", BY_ID["H03"].write(tmp_path / "config"))

    assert lines.startswith("; see haproxy.cfg:35: default-server inter 60s fall 5 rise 2 on-marked-down")
    assert "15672" not in lines
    assert "haproxy.cfg:48" not in lines


def test_setting_in_the_section_of_another_service_counts_as_missing(tmp_path: Path) -> None:
    page = "backend page\n    option httpchk\n    default-server check on-marked-down shutdown-sessions\n"
    amqp = "listen amqp\n    bind :5672\n    server rmq1 192.0.2.1:5672\n"
    (tmp_path / "haproxy.cfg").write_text(page + amqp)

    assert "haproxy.cfg:6: server rmq1 192.0.2.1:5672 (this server has no health check)" in describe_suspects(
        "marked down", tmp_path
    )
    assert "tcp-check expect, http-check or option httpchk is not set" in describe_suspects("marked down", tmp_path)
    assert "on-marked-down shutdown-sessions is not set" in describe_suspects("sessions", tmp_path)


def test_suspects_come_from_the_definitions_that_the_broker_loads(tmp_path: Path) -> None:
    policy = '{{"policies": [{{"pattern": "{}", "definition": {{"ha-mode": "exactly", "ha-params": 1}}}}]}}'
    (tmp_path / "definitions.json").write_text(policy.format("^ours"))
    (tmp_path / "cluster-defs.json").write_text(policy.format("^theirs"))
    (tmp_path / "rabbitmq.conf").write_text("load_definitions = /etc/rabbitmq/cluster-defs.json\n")

    for measure in ("replicas", "loss", "synchronisation"):
        assert " cluster-defs.json" in describe_suspects(measure, tmp_path)
        assert " definitions.json" not in describe_suspects(measure, tmp_path)
    assert (
        'cluster-defs.json:1: policy (unnamed): "pattern": "^theirs" (leaves a queue without a mirroring policy)'
        in describe_suspects("replicas", tmp_path)
    )

    (tmp_path / "rabbitmq.conf").write_text("heartbeat = 20\n")
    assert describe_suspects("replicas", tmp_path) == ""


def test_each_broker_is_diagnosed_with_its_own_definitions(tmp_path: Path) -> None:
    for name in ("a.json", "b.json"):
        (tmp_path / name).write_text('{"policies": [{"pattern": "^q"}]}')
    for broker, name in (("rmq1", "a.json"), ("rmq3", "b.json")):
        (tmp_path / broker).mkdir()
        (tmp_path / broker / "rabbitmq.conf").write_text(f"load_definitions = /etc/rabbitmq/{name}\n")

    assert "a.json:1" in describe_suspects("replicas", tmp_path)
    assert "b.json:1" in describe_suspects("replicas", tmp_path)


@pytest.mark.parametrize("place", ["/etc/keepalived/vi.conf", "/opt/vrrp/vi.conf"])
def test_setting_in_an_included_file_counts(place: str, tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text(f"include {place}\n")
    (tmp_path / "vi.conf").write_text(
        "vrrp_instance x {\n    advert_int 10\n    nopreempt\n    garp_master_refresh 5\n    track_script { chk }\n}\n"
    )

    for measure in ("take-over", "return", "one holder"):
        assert "is not set" not in describe_suspects(measure, tmp_path)
    assert "vi.conf:2: advert_int 10 (the backup takes over only after it has missed" in describe_suspects(
        "take-over", tmp_path
    )


WEIGHED = """vrrp_script chk
{{
    script "{script}"
    weight 2
}}
vrrp_instance a {{
    @lb1 priority 150
    @lb2 priority 100
    {flag}
    track_script {{ chk }}
}}
"""


def test_larger_weight_is_not_advised_with_nopreempt(tmp_path: Path) -> None:
    conf = tmp_path / "keepalived.conf"
    conf.write_text(WEIGHED.format(flag="nopreempt", script="/etc/keepalived/check.sh"))
    assert ":4: weight 2 (with nopreempt, a weighted check never moves the VIP" in describe_suspects(
        "take-over", tmp_path
    )
    assert "must be larger" not in describe_suspects("take-over", tmp_path)

    conf.write_text(WEIGHED.format(flag="", script="/etc/keepalived/check.sh"))
    assert ":4: weight 2 (the weight must be larger than the difference" in describe_suspects("take-over", tmp_path)


def test_a_nopreempt_that_keepalived_drops_changes_no_advice(tmp_path: Path) -> None:
    """keepalived ignores nopreempt if the initial state is MASTER, as the first balancer's often is."""
    flags = "state MASTER\n    nopreempt"
    (tmp_path / "keepalived.conf").write_text(WEIGHED.format(flag=flags, script="/etc/keepalived/check.sh"))

    assert ":4: weight 2 (the weight must be larger than the difference" in describe_suspects("take-over", tmp_path)
    assert "with nopreempt" not in describe_suspects("take-over", tmp_path)


@pytest.mark.parametrize(
    ("interval", "is_slow"),
    [("1", False), ("1.0", False), ("0.5", False), ("01", False), ("1.5", True), ("3", True), ("10", True)],
)
def test_only_an_unusually_long_advert_interval_is_suspect(interval: str, is_slow: bool, tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text(f"vrrp_instance a {{\n    advert_int {interval}\n}}\n")

    for measure in ("take-over", "one holder", "stall"):
        assert (f"advert_int {interval} (" in describe_suspects(measure, tmp_path)) is is_slow


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("/usr/bin/killall -0 haproxy", "only looks for a process, so it passes on a frozen HAProxy"),
        ("/bin/kill -0 `cat /run/haproxy.pid`", "only looks for a process, so it passes on a frozen HAProxy"),
        ("systemctl is-active --quiet haproxy", "only looks for a process, so it passes on a frozen HAProxy"),
        ("service haproxy status", "only looks for a process, so it passes on a frozen HAProxy"),
        ("ss -ltn | grep -q :5672", "only looks for a process, so it passes on a frozen HAProxy"),
        ("nc -w 1 -z 127.0.0.1 5672", "passes on a frozen HAProxy, whose port still accepts connections"),
        ("bash -c '</dev/tcp/127.0.0.1/80'", "passes on a frozen HAProxy, whose port still accepts connections"),
        ("</dev/tcp/127.0.0.1/80", RULES_BY_ID["keepalived.check-needs-bash"].message),
        (
            "/usr/lib/nagios/plugins/check_tcp -H localhost -p 5672",
            "passes on a frozen HAProxy, whose port still accepts connections",
        ),
    ],
)
def test_inline_check_command_is_recognised(script: str, reason: str, tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text(WEIGHED.format(flag="nopreempt", script=script))

    assert f'keepalived.conf:3: script "{script}" ({reason})' in describe_suspects("take-over", tmp_path)


RESTARTS = "#!/bin/bash\nif [ `ps -C haproxy --no-header | wc -l` -eq 0 ]; then\n  killall keepalived\nfi\n"


@pytest.mark.parametrize(
    ("script", "line"),
    [
        (RESTARTS, "2: if [ `ps -C haproxy"),
        ("#!/bin/sh\nnc -z localhost 5672 || exit 1\n", "2: nc -z localhost"),
        ("#!/bin/sh\n[ -e /run/haproxy.pid ]\n", "2: [ -e /run/haproxy.pid ]"),
        ("#!/bin/sh\necho show info | nc -U /run/haproxy.sock\n", ""),
        ("#!/usr/bin/python3\nimport socket\nsocket.create_connection(('', 80), 1)\n", "3: socket.create_connection"),
        ("#!/usr/bin/python3\ns = socket.create_connection(('', 80), 1)\nprint(s.recv(1))\n", ""),
        ("#!/bin/bash\nexec 3<>/dev/tcp/127.0.0.1/5672\nprintf AMQP >&3\nread -t 1 -n 1 <&3\n", ""),
    ],
)
def test_script_needs_no_extension_and_a_kill_command_is_not_a_check(script: str, line: str, tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text(
        WEIGHED.format(flag="", script="/usr/local/bin/alive").replace("    weight 2\n", "")
    )
    (tmp_path / "alive").write_text(script)
    (tmp_path / "alive").chmod(0o755)

    message = describe_suspects("take-over", tmp_path)
    assert f" alive:{line}" in message if line else message == ""
    assert message.count(" alive:") == bool(line)


def test_external_check_of_a_broker_is_not_a_check_of_haproxy(tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text(f"{CHECK}vrrp_instance a {{\n    track_script {{ chk }}\n}}\n")
    (tmp_path / "haproxy.cfg").write_text("listen a\n bind :5672\n external-check command /etc/haproxy/mq.sh\n")
    (tmp_path / "mq.sh").write_text('nc -z "$3" "$4"\n')

    assert describe_suspects("take-over", tmp_path) == ""


@pytest.mark.parametrize(
    ("pace", "expected"), [("interval 2\nfall 3", ""), ("interval 60", "interval 60"), ("fall 3\ninterval 5", "fall 3")]
)
def test_long_check_interval_is_suspect(pace: str, expected: str, tmp_path: Path) -> None:
    script = 'vrrp_script {} {{\nscript "/bin/true"\n{}\n}}\n'
    checks = script.format("haproxy", pace) + script.format("gateway", "interval 99")
    (tmp_path / "keepalived.conf").write_text(checks + "vrrp_instance a {\n    track_script { haproxy }\n}\n")

    message = describe_suspects("take-over", tmp_path)
    assert "99" not in message and (
        f": {expected} (a failed HAProxy is noticed only after fall times interval, plus timeout" in message
        if expected
        else message == ""
    )


def test_sticky_sessions_are_suspect_for_uneven_distribution(tmp_path: Path) -> None:
    lines = "listen a\n bind :5672\n balance leastconn\n stick-table type ip size 1k\n stick on src\n"
    (tmp_path / "haproxy.cfg").write_text(lines)

    assert describe_suspects("connections spread", tmp_path).endswith(
        "haproxy.cfg:5: stick on src (clients stick to the broker that was chosen first)"
    )


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ("reject if !inside", ""),
        ("reject if !inside !{ ssl_fc }", "reject if !inside !{ ssl_fc }"),
        ("reject unless { src 192.0.2.0/24 }", ""),
        ("accept if { src 10.0.0.0/8 192.0.2.0/24 }\n tcp-request content reject", ""),
        ("accept if inside\n tcp-request content reject", ""),
        ("reject if { src 192.0.2.9 }", ""),
        ("reject if { src_conn_rate gt 1000 }", ""),
        ("reject if { sc0_conn_cur(per_ip) ge 10 }", "reject if { sc0_conn_cur(per_ip) ge 10 }"),
        ("reject if { src -f /etc/haproxy/others.txt }", "reject if { src -f /etc/haproxy/others.txt }"),
    ],
)
def test_line_that_rejects_the_clients_is_suspect(rules: str, expected: str) -> None:
    """The run's clients are in the network of the balancers."""
    cfg = f"listen a\n bind :5672\n acl inside src 10.0.0.0/8\n tcp-request content {rules}\n server b 10.0.0.1:5672\n"
    message = suspects("connections served", [MemberFiles([file("haproxy.cfg", cfg)], "lb1", "192.0.2.3")])

    assert (
        f": tcp-request content {expected} (rejects the test clients, which connect from the stack's own network"
        in message
        if expected
        else message == ""
    )


@pytest.mark.parametrize(("addresses", "is_suspect"), [("198.18.5.0/24\n", True), ("198.19.0.0/16\n", False)])
def test_list_in_a_file_is_suspect_only_if_it_refuses_the_clients(addresses: str, is_suspect: bool) -> None:
    rule = "tcp-request connection reject if { src -f /etc/haproxy/banned }"
    config = file("haproxy.cfg", f"listen a\n bind :5672\n {rule}\n server b 198.18.5.11:5672\n")
    banned = replace(file("banned", addresses), target="/etc/haproxy/banned")

    message = suspects("connections served", [MemberFiles([config, banned], "lb1", "198.18.5.21")])

    assert (rule in message) is is_suspect


def test_low_connection_limit_is_suspect(tmp_path: Path) -> None:
    lines = "listen a\n bind :5672\n maxconn 2000\n server b 10.0.0.1:5672 maxconn 8\n"
    (tmp_path / "haproxy.cfg").write_text(lines)

    assert describe_suspects("connections served", tmp_path).endswith(
        "haproxy.cfg:4: server b 10.0.0.1:5672 maxconn 8 (connections beyond this number have to wait)"
    )


def test_check_in_a_separate_section_is_recognised(tmp_path: Path) -> None:
    check = "healthcheck amqp\n type tcp-check\n tcp-check send-binary 414d515000000901\n tcp-check expect binary 01\n"
    servers = "listen a\n bind :5672\n server b 10.0.0.1:5672 check healthcheck amqp\n"
    (tmp_path / "haproxy.cfg").write_text(servers + check)
    assert describe_suspects("marked down", tmp_path) == ""

    (tmp_path / "haproxy.cfg").write_text(servers.replace("healthcheck amqp", "") + check)
    assert "a check that only connects passes on a frozen broker" in describe_suspects("marked down", tmp_path)


@pytest.mark.parametrize("inside", ["127.0.0.1", "[::1]", "ipv4@127.0.0.1"])
def test_a_page_that_only_the_balancer_reaches_needs_no_password(inside: str, tmp_path: Path) -> None:
    (tmp_path / "haproxy.cfg").write_text(f"listen page\n bind {inside}:8404\n mode http\n stats uri /\n")

    assert describe_suspects("open doors", tmp_path) == ""


def test_forwarding_listen_section_ignores_server_timeouts(tmp_path: Path) -> None:
    frontend = "listen a\n bind :5672\n timeout client 3h\n default_backend b\n"
    backend = "backend b\n timeout server 3h\n server a 192.0.2.1:5672\n"
    (tmp_path / "haproxy.cfg").write_text(f"defaults\n timeout server 5s\n{frontend}{backend}")

    assert describe_suspects("idle client", tmp_path) == ""


def test_fallback_page_needs_no_check(tmp_path: Path) -> None:
    servers = " server sorry 127.0.0.1:9081 backup\n server a 192.0.2.1:5672 check ssl\n"
    (tmp_path / "haproxy.cfg").write_text(f"listen a\n bind :5672\n{servers}")

    assert describe_suspects("marked down", tmp_path) == ""


@pytest.mark.parametrize(
    ("measure", "first", "reason"),
    [
        (
            "connections spread",
            "a 192.0.2.1:5672 weight 200",
            "this broker's share of the connections differs widely from the others'",
        ),
        ("connections spread", "a 192.0.2.1:5672 weight 1", ""),
        ("connections spread", "a 192.0.2.1:5672 disabled", "this broker gets no connections"),
        ("connections served", "a 192.0.2.1:5673", ""),
    ],
)
def test_server_with_a_different_weight_is_suspect(measure: str, first: str, reason: str, tmp_path: Path) -> None:
    others = " server b 192.0.2.2:5672\n server sorry 127.0.0.1:80 weight 9 backup\n"
    (tmp_path / "haproxy.cfg").write_text(f"listen mq\n bind :5672\n server {first}\n{others}")

    message = describe_suspects(measure, tmp_path)
    assert f"haproxy.cfg:3: server {first} ({reason})" in message if reason else message == ""


def test_servers_at_a_port_where_no_broker_listens_are_named(tmp_path: Path) -> None:
    (tmp_path / "haproxy.cfg").write_text("listen mq\n bind :5672\n server a 192.0.2.1:5673\n")
    assert "haproxy.cfg:3: server a 192.0.2.1:5673 (no broker listens for AMQP on this port)" in describe_suspects(
        "connections served", tmp_path
    )

    (tmp_path / "rabbitmq.conf").write_text("listeners.tcp.default = 5673\n")
    assert describe_suspects("connections served", tmp_path) == ""


def test_the_next_proxy_of_a_chain_may_get_the_proxy_protocol(tmp_path: Path) -> None:
    chain = " server next {} send-proxy-v2\nlisten b\n bind abns@mq accept-proxy\n server a 192.0.2.1:5672\n"
    for address in ("abns@mq", "127.0.0.1:5674"):
        (tmp_path / "haproxy.cfg").write_text("listen a\n bind :5672\n" + chain.format(address))
        assert describe_suspects("connections served", tmp_path) == ""


def test_tracked_process_counts_as_a_weak_check(tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text("vrrp_instance a {\n    track_process {\n        haproxy\n    }\n}\n")

    assert describe_suspects("take-over", tmp_path).endswith(
        "keepalived.conf:2: track_process { (passes on a frozen HAProxy)"
    )


def test_parameters_and_host_conditions_are_applied(tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text("$EVERY=10\nvrrp_instance a {\n@lb1 advert_int $EVERY # 1\n}\n")

    assert "keepalived.conf:3: advert_int 10 (the backup takes over only after it has missed" in describe_suspects(
        "take-over", tmp_path
    )


def test_trailing_comment_is_ignored(tmp_path: Path) -> None:
    (tmp_path / "haproxy.cfg").write_text("listen a\n bind :5672\n server rmq1 192.0.2.1:5672 # check\n")

    assert "haproxy.cfg:3: server rmq1 192.0.2.1:5672 (this server has no health check)" in describe_suspects(
        "marked down", tmp_path
    )


def test_white_space_comments_order_and_line_ends_change_no_suspect() -> None:
    """Only the line numbers may change."""
    cfg = [("defaults", ("mode http", "timeout client 5s")), ("listen a", ("bind :5672", "balance source", "mode tcp"))]
    vrrp = [("vrrp_instance a", ("nopreempt", "advert_int 9", "track_script x"))]
    wanted = {"idle client": "timeout client 5s", "connections spread": "balance source", "take-over": "advert_int 9"}

    vrrp_variants = generate_variants(vrrp, "#!", ends=("{", "}"), times=20)
    for haproxy_cfg, keepalived_conf in zip(generate_variants(cfg, "#", times=20), vrrp_variants, strict=True):
        files = [file("haproxy.cfg", haproxy_cfg), file("keepalived.conf", keepalived_conf)]
        for measure, line in wanted.items():
            quoted_lines = re.findall(r":\d+: (.*?) \(", suspects(measure, [files]))
            assert [" ".join(text.split()) for text in quoted_lines] == [line]
        assert suspects("connections served", [files]) == ""


def test_each_balancer_is_diagnosed_with_its_own_file(tmp_path: Path) -> None:
    for balancer, setting in (("lb1", "track_script { chk }"), ("lb2", "advert_int 1")):
        (tmp_path / balancer).mkdir()
        (tmp_path / balancer / "keepalived.conf").write_text(f"{CHECK}vrrp_instance x {{\n    {setting}\n}}\n")

    assert (
        describe_suspects("take-over", tmp_path)
        == "; see lb2/keepalived.conf: track_script is not set (the VIP does not move when HAProxy fails)"
    )


@pytest.mark.parametrize(
    ("global_defs", "is_reported"),
    [
        ("", False),
        ("enable_script_security", True),
        ("enable_script_security\nscript_user root", False),
        ("enable_script_security\nvrrp_script chk {\n    user root\n}", False),
    ],
)
def test_missing_script_user_is_suspect_only_with_script_security(
    global_defs: str, is_reported: bool, tmp_path: Path
) -> None:
    (tmp_path / "keepalived.conf").write_text(f"{global_defs}\ntrack_script {{ chk }}\n")

    assert ("script_user or user is not set" in describe_suspects("take-over", tmp_path)) is is_reported


def test_a_line_of_another_host_is_not_suspect() -> None:
    text = "vrrp_instance a {\n@lb1 advert_int 10\n@lb2 advert_int 1\n@lb2 nopreempt\n@lb1 state MASTER\n}\n"
    first, second = (MemberFiles([file("keepalived.conf", text)], host) for host in ("lb1", "lb2"))

    assert "advert_int 10" not in suspects("take-over", [second])
    assert "advert_int 10" in suspects("take-over", [first])
    assert suspects("return", [second]) == ""
    assert "nopreempt or preempt_delay is not set" in suspects("return", [first])


@pytest.mark.slow
def test_file_is_not_parsed_again_for_each_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Twice as many lines cost twice as much."""
    read = 0

    def count_and_expand(line: str, environment: dict[str, str]) -> list[str]:
        nonlocal read
        read += 1
        return expand_words(line, environment)

    monkeypatch.setattr("pytest_rmqha.formats.haproxy.parser.expand_words", count_and_expand)

    def cost(sections: int) -> int:
        nonlocal read
        read = 0
        body = (
            " bind 192.0.2.9:5672\n"
            " tcp-request connection reject if { src 10.9.0.0/16 }\n"
            " stats uri /x\n"
            " server a 192.0.2.1:5672 weight 2\n"
        )
        (tmp_path / "haproxy.cfg").write_text("".join(f"listen l{n}\n{body}" for n in range(sections)))
        for measure in RULES:
            describe_suspects(measure, tmp_path)
        return read

    assert 0 < cost(40) <= 2.1 * cost(20)


@pytest.mark.parametrize(("heartbeat", "is_suspect"), [(20, False), (60, False), (580, True)])
def test_short_idle_timeout_makes_only_a_long_heartbeat_suspect(
    heartbeat: int, is_suspect: bool, tmp_path: Path
) -> None:
    folder = BY_ID["H05"].write(tmp_path / "config")
    (folder / "rabbitmq.conf").write_text(f"heartbeat = {heartbeat}\n")

    rules = {location.rule for location in find_suspects(["idle client"], load_members(folder))}

    assert "haproxy.short-idle-timeout" in rules
    assert ("rabbitmq.heartbeat-misfit" in rules) == is_suspect


@pytest.mark.parametrize(
    ("commands", "is_suspect"),
    [
        (["/usr/bin/killall -0 nginx"], True),
        (["/usr/bin/killall -0 haproxy"], False),
        (["/usr/bin/pgrep -f [h]aproxy"], False),
        (["/usr/bin/pgrep -F /run/lb.pid"], False),
        (["/bin/pidof hapee-lb"], False),
        (["/bin/sh -c 'pidof sshd && curl localhost/stats'"], False),
        (["/bin/pidof sshd", "/usr/local/bin/unread_script"], False),
        (["/bin/pidof sshd", "/bin/pidof haproxy"], False),
        (["/bin/pidof sshd", "/bin/nc -z localhost 5672"], False),
    ],
)
def test_check_explains_a_dead_haproxy_only_if_no_check_looks_at_it(commands: list[str], is_suspect: bool) -> None:
    checks = "".join(f'vrrp_script chk{n} {{\n script "{command}"\n}}\n' for n, command in enumerate(commands))
    names = "".join(f"  chk{n}\n" for n in range(len(commands)))
    conf = file("keepalived.conf", f"{checks}vrrp_instance mq {{\n track_script {{\n{names} }}\n}}\n")

    rules = [location.rule for location in find_suspects(["dead proxy"], [[conf]])]

    assert rules == (["keepalived.checks-another-process"] if is_suspect else [])
