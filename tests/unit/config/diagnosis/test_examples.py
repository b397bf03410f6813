"""Every diagnosis rule has a configuration that it reports, and a similar one that it does not."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from pytest_rmqha.base.location import Location
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.config.diagnosis.rule import DECLARED, Rule
from pytest_rmqha.config.diagnosis.rules import RULES
from pytest_rmqha.config.diagnosis.suspects import find_suspects
from pytest_rmqha.config.loading.folder import load_member_files
from pytest_rmqha.config.source.config_file import MemberFiles, read_file
from pytest_rmqha.model.expectations.problems import Symptom

Files = dict[str, str]
MEMBERS = {"rmq1": "broker", "rmq2": "broker", "rmq3": "broker", "lb1": "balancer", "lb2": "balancer"}
SERVER = "server a rmq1:5672 check"
SHUTDOWN = "on-marked-down shutdown-sessions"
STRATEGY = "cluster_partition_handling"
LOAD = "load_definitions = /etc/rabbitmq/definitions.json"
CURL = "curl -f http://127.0.0.1:8405/alive"
CHECK = "/etc/keepalived/check.sh"


def conf(*lines: str, name: str = "rabbitmq.conf") -> Files:
    return {name: "\n".join(lines) + "\n"}


def cfg(*lines: str, server: str = SERVER, bind: str = ":5672") -> Files:
    return conf("listen amqp", f"bind {bind}", *lines, server, name="haproxy.cfg")


def vrrp(
    *lines: str,
    check: str = f'script "{CURL}"',
    track: str = "chk",
    top: str = "",
    vip: str = "10.0.0.9",
    on: str = "lb1",
) -> Files:
    tracked = f"track_script {{\n{track}\n}}" if track else ""
    instance = ("vrrp_instance one {", *lines, f"virtual_ipaddress {{\n{vip}\n}}", tracked, "}")
    return conf(top, f"vrrp_script chk {{\n{check}\n}}", *instance, name=f"{on}/keepalived.conf")


def script(line: str, keyword: str = "script") -> Files:
    caller = vrrp(check=f"script {CHECK}") if keyword == "script" else vrrp(f"{keyword} {CHECK}")
    return caller | conf("#!/bin/sh", line, name="check.sh")


def definitions(**sections: list[dict[str, object]]) -> Files:
    return conf(LOAD) | {"definitions.json": json.dumps(sections, indent=1)}


def policy(definition: dict[str, object], pattern: str = ".*", vhost: str = "/") -> Files:
    entry = {"vhost": vhost, "name": "ha", "pattern": pattern, "definition": definition}
    return definitions(policies=[entry], queues=[{"vhost": "/", "name": "orders", "durable": True}])


def queue(arguments: dict[str, object], *, durable: bool = True) -> Files:
    return definitions(queues=[{"vhost": "/", "name": "orders", "durable": durable, "arguments": arguments}])


def values(key: str, failing: object, passing: object) -> tuple[Files, Files]:
    return conf(f"{key} = {failing}"), conf(f"{key} = {passing}")


BASE = conf("log.console = true") | cfg() | vrrp() | vrrp(on="lb2")
ALL, AUTOMATIC = {"ha-mode": "all"}, {"ha-sync-mode": "automatic"}
WHEN_SYNCED, QUORUM = {"ha-promote-on-failure": "when-synced"}, {"x-queue-type": "quorum"}
SECURE = "global_defs {\nenable_script_security\n%s\n}"
STATS = ("listen stats", "bind :8888", "mode http", "stats uri /stats")
WRITE = "option httpchk PUT /api/vhosts/check"
EXAMPLES: dict[str, tuple[Files, Files]] = {  # id: (failing, passing)
    "rabbitmq.heartbeat-off": values("heartbeat", 0, 20),
    "rabbitmq.heartbeat-misfit": values("heartbeat", 1, 20),
    "rabbitmq.heartbeat-slow": values("heartbeat", 60, 20),
    "rabbitmq.no-tcp-listener": (conf("listeners.tcp = none"), conf("listeners.tcp.default = 5672")),
    "rabbitmq.listener-address": values("listeners.tcp.default", "127.0.0.1:5672", "0.0.0.0:5672"),
    "rabbitmq.listener-port": (
        conf("listeners.tcp.default = 5673", name="rmq1/rabbitmq.conf"),
        conf("listeners.tcp.default = 5672", name="rmq1/rabbitmq.conf"),
    ),
    "rabbitmq.expects-proxy-protocol": (
        conf("proxy_protocol = true"),
        conf("proxy_protocol = true") | cfg(server=f"{SERVER} send-proxy"),
    ),
    "rabbitmq.partition-strategy": values(STRATEGY, "autoheal", "pause_minority"),
    "rabbitmq.long-ticktime": values("net_ticktime", 120, 10),
    "rabbitmq.default-ticktime": (BASE, conf("net_ticktime = 10")),
    "rabbitmq.long-queue-shutdown": values("classic_queue_shutdown_timeout", 600_000, 5000),
    "rabbitmq.short-table-wait": values("mnesia_table_loading_retry_limit", 1, 10),
    "rabbitmq.lossy-partition-strategy": values(STRATEGY, "autoheal", "pause_minority"),
    "rabbitmq.reset-at-start": (
        conf("for step in stop_app reset start_app; do rabbitmqctl $step; done", name="join.sh"),
        conf("rabbitmqctl join_cluster rabbit@rmq1", "# rabbitmqctl reset", name="join.sh"),
    ),
    "rabbitmq.force-boot": (
        conf("rabbitmqctl force_boot", name="rabbitmq-env.conf"),
        conf("USE_LONGNAME=false", name="rabbitmq-env.conf"),
    ),
    "rabbitmq.peer-discovery": values("cluster_formation.classic_config.nodes.1", "rabbit@rqm1", "rabbit@rmq1"),
    "rabbitmq.unknown-pause-node": values(f"{STRATEGY}.pause_if_all_down.nodes.1", "rabbit@rqm1", "rabbit@rmq1"),
    "rabbitmq.partitions-ignored": values(STRATEGY, "ignore", "pause_minority"),
    "rabbitmq.no-partition-recovery": values(f"{STRATEGY}.pause_if_all_down.recover", "ignore", "autoheal"),
    "rabbitmq.no-partition-strategy": (BASE, conf(f"{STRATEGY} = pause_minority")),
    "rabbitmq.remote-guest": values("loopback_users.guest", "false", "true"),
    "rabbitmq.low-memory-watermark": values("vm_memory_high_watermark.absolute", "256MB", "256MiB"),
    "rabbitmq.high-disk-limit": values("disk_free_limit.absolute", "9TB", "500MB"),
    "definitions.promotes-unsynchronised": (policy({"ha-promote-on-failure": "always"}), policy(WHEN_SYNCED)),
    "definitions.no-promotable-mirror": (policy(WHEN_SYNCED), policy(WHEN_SYNCED | AUTOMATIC)),
    "definitions.manual-sync": (policy({"ha-sync-mode": "manual"}), policy(AUTOMATIC)),
    "definitions.no-automatic-sync": (policy(ALL), policy(ALL | AUTOMATIC)),
    "definitions.small-quorum": (queue({"x-quorum-initial-group-size": 1}), queue({"x-quorum-initial-group-size": 3})),
    "definitions.declared-before-clustering": (
        queue(QUORUM),
        queue(QUORUM) | conf(LOAD, "cluster_formation.target_cluster_size_hint = 3"),
    ),
    "definitions.single-copy": (
        policy({"ha-mode": "exactly", "ha-params": 1}),
        policy({"ha-mode": "exactly", "ha-params": 2}),
    ),
    "definitions.no-mirroring-policy": (queue({}), policy(ALL)),
    "definitions.policy-in-another-vhost": (policy(ALL, vhost="other"), policy(ALL)),
    "definitions.policy-misses-queue": (policy(ALL, "^ha-"), policy(ALL, "^orders")),
    "definitions.drops-messages": (queue({"x-max-length": 10}), queue({"x-max-length": 100_000})),
    "definitions.not-durable": (queue({}, durable=False), queue({})),
    "definitions.guest-user": (definitions(users=[{"name": "guest"}]), definitions(users=[{"name": "app"}])),
    "definitions.no-permissions": (definitions(permissions=[]), definitions(permissions=[{"user": "app"}])),
    "haproxy.short-idle-timeout": (cfg("timeout client 9s"), cfg("timeout client 3m")),
    "haproxy.short-tunnel-timeout": (cfg("timeout tunnel 9s"), cfg("timeout tunnel 3m")),
    "haproxy.no-amqp-server": (cfg(bind=":15672", server="server a rmq1:15672 check"), BASE),
    "haproxy.http-mode": (cfg("mode http"), cfg("mode tcp")),
    "haproxy.wrong-amqp-port": (cfg(server="server a rmq1:5673 check"), BASE),
    "haproxy.closed-server-port": (cfg(server=f"{SERVER} port 5673"), BASE),
    "haproxy.closed-check-port": (cfg("tcp-check connect port 5673"), cfg("tcp-check connect port 5672")),
    "haproxy.sends-proxy-protocol": (
        cfg(server=f"{SERVER} send-proxy"),
        cfg(server=f"{SERVER} send-proxy") | conf("proxy_protocol = true"),
    ),
    "haproxy.bind-misses-vip": (cfg(bind="10.0.0.1:5672"), cfg(bind="10.0.0.9:5672")),
    "haproxy.rejects-clients": (
        cfg("tcp-request connection reject"),
        cfg("tcp-request connection accept", "tcp-request connection reject"),
    ),
    "haproxy.no-shutdown-sessions": (BASE, cfg(f"default-server {SHUTDOWN}")),
    "haproxy.server-keeps-sessions": (cfg(f"server b rmq2:5672 check {SHUTDOWN}"), cfg(f"default-server {SHUTDOWN}")),
    "haproxy.long-connect-timeout": (cfg("timeout connect 1m"), cfg("timeout connect 3s")),
    "haproxy.low-maxconn": (cfg("maxconn 5"), cfg("maxconn 5000")),
    "haproxy.retries-off": (cfg("retries 0"), cfg("retries 3")),
    "haproxy.no-redispatch": (BASE, cfg("option redispatch")),
    "haproxy.uneven-algorithm": (cfg("balance source"), cfg("balance leastconn")),
    "haproxy.uneven-weight": (cfg("server b rmq2:5672 weight 100"), cfg("server b rmq2:5672 weight 2")),
    "haproxy.server-disabled": (cfg(server=f"{SERVER} disabled"), BASE),
    "haproxy.sticky-clients": (cfg("stick on src"), BASE),
    "haproxy.unchecked-amqp-server": (cfg("server b rmq2:5672"), BASE),
    "haproxy.unchecked-server": (cfg("server b rmq2:5672"), BASE),
    "haproxy.connect-only-check": (BASE, cfg("option tcp-check", "tcp-check expect binary 01")),
    "haproxy.checks-another-port": (cfg(server=f"{SERVER} port 4369"), cfg(server=f"{SERVER} port 5672")),
    "haproxy.read-only-check": (cfg("option httpchk GET /api/overview"), cfg(WRITE)),
    "haproxy.slow-check": (cfg("default-server inter 30s"), cfg("default-server inter 2s fall 3")),
    "haproxy.slow-writing-check": (cfg(WRITE, "default-server inter 30s"), cfg(WRITE, "default-server inter 2s")),
    "haproxy.long-check-timeout": (cfg("timeout check 30s"), cfg("timeout check 2s")),
    "haproxy.slow-rise": (cfg("default-server rise 60"), cfg("default-server rise 2")),
    "haproxy.open-stats-page": (conf(*STATS, name="haproxy.cfg"), conf(*STATS, "stats auth a:b", name="haproxy.cfg")),
    "keepalived.drops-vip-traffic": (vrrp("no_accept"), vrrp("accept")),
    "keepalived.script-not-executable": (script(CURL), script(CURL) | vrrp(check=f'script "/bin/sh {CHECK}"')),
    "keepalived.weighted-check-ignored": (vrrp("priority 255", track="chk weight -20"), vrrp("priority 255")),
    "keepalived.unknown-check": (vrrp(track="other"), BASE),
    "keepalived.small-weight": (
        vrrp("priority 150", track="chk weight -20"),
        vrrp("priority 150", track="chk weight -60"),
    ),
    "keepalived.weight-with-nopreempt": (
        vrrp("nopreempt", track="chk weight -60") | vrrp("nopreempt", on="lb2"),
        vrrp("nopreempt") | vrrp("nopreempt", on="lb2"),
    ),
    "keepalived.no-tracked-check": (vrrp(track=""), BASE),
    "keepalived.tracks-process-only": (
        vrrp("track_process {\nhaproxy\n}", track=""),
        vrrp("track_process {\nhaproxy\n}"),
    ),
    "keepalived.no-script-user": (vrrp(top=SECURE % ""), vrrp(top=SECURE % "script_user root")),
    "keepalived.process-only-script": (script("killall -0 haproxy"), script(f"killall -0 haproxy && {CURL}")),
    "keepalived.process-only-command": (vrrp(check='script "/usr/bin/[ -f /run/haproxy.pid ]"'), BASE),
    "keepalived.connect-only-script": (script("nc -z localhost 5672"), script(f"nc -z localhost 5672\n{CURL}")),
    "keepalived.connect-only-command": (vrrp(check='script "nc -z localhost 5672"'), BASE),
    "keepalived.slow-check": (vrrp(check="script /bin/true\ninterval 30"), vrrp(check="script /bin/true\ninterval 1")),
    "keepalived.slow-takeover": (vrrp("advert_int 10"), vrrp("advert_int 1")),
    "keepalived.vip-without-backup": (vrrp(vip="10.0.0.8"), BASE),
    "keepalived.peer-mismatch": (
        vrrp("virtual_router_id 7") | vrrp("virtual_router_id 8", on="lb2"),
        vrrp("virtual_router_id 7") | vrrp("virtual_router_id 7", on="lb2"),
    ),
    "keepalived.advert-mismatch": (vrrp("advert_int 3"), vrrp("advert_int 3") | vrrp("advert_int 3", on="lb2")),
    "keepalived.no-garp-refresh": (BASE, vrrp("garp_master_refresh 5") | vrrp("garp_master_refresh 5", on="lb2")),
    "keepalived.garp-refresh-off": (vrrp("garp_master_refresh 0"), vrrp("garp_master_refresh 5")),
    "keepalived.slow-release": (vrrp("advert_int 10"), vrrp("advert_int 1")),
    "keepalived.master-cancels-nopreempt": (vrrp("state MASTER", "nopreempt"), vrrp("state BACKUP", "nopreempt")),
    "keepalived.delayed-preemption": (vrrp("preempt_delay 10"), vrrp("preempt_delay 10", "nopreempt")),
    "keepalived.preemption": (BASE, vrrp("nopreempt") | vrrp("nopreempt", on="lb2")),
    "keepalived.notify-script-stops-haproxy": (
        script("pkill haproxy", "notify"),
        script("pkill -HUP haproxy", "notify"),
    ),
    "keepalived.notify-command-stops-haproxy": (
        vrrp('notify_backup "pkill haproxy"'),
        vrrp('notify_stop "pkill haproxy"'),
    ),
}
each_rule = pytest.mark.parametrize("rule", DECLARED, ids=lambda rule: rule.id)


def reported(rule: Rule, files: Files, folder: Path) -> list[Location]:
    for name, text in (BASE | files).items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    members = [MemberFiles(load_member_files([folder], name, role).values(), name) for name, role in MEMBERS.items()]
    if "join.sh" in files:
        members = [MemberFiles([read_file(folder / "join.sh", "/join.sh")], "rmq2", is_broker=True)]
    return [one for symptom in rule.symptoms for one in find_suspects([symptom], members) if one.rule == rule.id]


def test_every_rule_has_a_unique_id_and_examples() -> None:
    assert sorted(rule.id for rule in DECLARED) == sorted(EXAMPLES)


def test_a_default_is_reported_for_a_broker_without_any_settings_file() -> None:
    (found,) = find_suspects([Symptom.HEALED], [MemberFiles([], "rmq1", is_broker=True), MemberFiles([], "lb1")])

    assert (found.position, found.text) == ("rabbitmq.conf", "cluster_partition_handling is not set")


def test_every_symptom_has_a_rule() -> None:
    assert all(RULES.values())


@each_rule
def test_the_failing_example_is_reported_with_a_fix(rule: Rule, tmp_path: Path) -> None:
    found = reported(rule, EXAMPLES[rule.id][0], tmp_path)

    assert {(location.why, location.fix) for location in found} == {(rule.message, rule.fix)}
    assert all(location.line or location.text.endswith(" is not set") for location in found)


@each_rule
def test_the_passing_example_is_not_reported(rule: Rule, tmp_path: Path) -> None:
    assert reported(rule, EXAMPLES[rule.id][1], tmp_path) == []


@each_rule
def test_a_rule_is_well_formed(rule: Rule) -> None:
    assert re.fullmatch(r"[a-z]+\.[a-z]+(-[a-z]+)*", rule.id)
    assert re.fullmatch(r"[A-Z].*\.", rule.fix) and ". " not in rule.fix
    assert rule.symptoms and (rule.pattern or rule.required)
    assert bool(rule.setting) == bool(rule.required)
    assert clean(rule.fix) == rule.fix, "masking takes a word of the fix for a secret"
