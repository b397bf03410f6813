"""A marker that no keyword announces is planted in each position of each input format, and reaches no output."""

from __future__ import annotations

import hashlib
import json
import os
import re
from collections.abc import Mapping
from pathlib import Path

import pytest

from tests.plugin import without_engine
from tests.plugin.bad_input import machine
from tests.plugin.conftest import HEAD
from tests.support.features import has_command

POSITION = re.compile(r"<<([\w ]+)>>")
"""Matches ``<<name of a position>>``, which is replaced by a marker."""

KEEPALIVED = """
$HOOK=<<parameter>>
global_defs {
    startup_script "/etc/keepalived/tell.sh <<startup script>>"
    some_new_setting <<unknown setting>>
}
vrrp_script check {
    script "/usr/bin/killall -0 haproxy"
}
vrrp_script cache {
    script "/usr/bin/redis-cli -a <<redis option>> -p<<attached option>> ping"
}
vrrp_script own {
    script "/etc/keepalived/check.sh ops <<positional>> mode=1 <<after a setting>> --pin=<<long option>> $HOOK"
}
vrrp_instance one {
    state BACKUP
    interface eth0
    virtual_router_id 7
    priority 100
    auth_hmac {
        key 1 hex:<<hmac key>>
    }
    virtual_ipaddress {
        198.18.7.100/24
    }
    track_script {
        check
    }
    notify_backup "/usr/bin/curl https://hooks.example/<<path>>?k=<<query>>; systemctl stop haproxy"
    notify_fault "/usr/local/bin/page '<<first word>> <<second word>>'; systemctl stop haproxy"
    notify_master /usr/local/bin/absent https://<<user of a URL>>@hooks.example/
}
"""
HAPROXY = """
global
    setenv REGION <<setenv>>
    lua-load /etc/haproxy/login.lua <<lua argument>>
defaults
    mode tcp
    timeout connect 3s
    timeout client 5s # <<comment>>
    timeout server 5s
listen amqp
    bind :5672
    option httpchk GET /api/health/checks/alarms?k=<<query of a check>>
    http-check send hdr X-Site <<header>>
    server mq1 198.18.7.11:5672 check port 15672 inter 30s agent-check agent-port 9 agent-send <<agent send>>
    server mq2 198.18.7.12:5672 check port 15672 inter 30s
    server mq3 198.18.7.13:5672 check port 15672 inter 30s
backend other
    dynamic-cookie-key <<cookie key>>
    option tcp-check
    tcp-check send-binary <<binary login>>
    tcp-check send LOGIN\\ <<text login>>\\r\\n
    acl staff req.hdr(X-Site) -m str <<acl value>>
    http-request set-var(txn.k) str(<<constant>>)
"""
NGINX = """
events {}
stream {
    upstream brokers {
        server 198.18.7.11:5672;
        server 198.18.7.12:5672;
        server 198.18.7.13:5672;
    }
    server { listen 5672; proxy_pass brokers; proxy_timeout 5s; set $pin <<variable of nginx>>; }
}
http { server { listen 80; location / { proxy_pass https://hooks.example/<<path in nginx>>; } } }
"""
BROKERS = {
    "rmqha.yaml": 'version: "4.3"\n# <<comment of rmqha>>\n',
    "hosts": "198.18.7.11 mq1\n198.18.7.12 mq2\n198.18.7.13 mq3\n198.18.7.21 lb1\n198.18.7.22 lb2\n",
    "enabled_plugins": "[rabbitmq_management].\n",
    "rabbitmq.conf": """
cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = rabbit@mq1
cluster_formation.classic_config.nodes.2 = rabbit@mq2
cluster_formation.classic_config.nodes.3 = rabbit@mq3
auth_http.user_path = https://login.example/<<path of a setting>>
some_plugin.pin = <<unknown key>>
some_plugin.uri = amqp://ops:<<before a slash>>/<<after a slash>>@mq1
""",
    "advanced.config": '[{rabbit,[{heartbeat,0}]},{ldap,[{other_bind,{"cn=x","<<string>>"}},{pin,\'<<atom>>\'}]}].\n',
    "rabbitmq-env.conf": 'SERVER_ADDITIONAL_ERL_ARGS="-kernel net_ticktime 600 -site pin <<erl argument>>"\n',
    "definitions.json": """{"vhosts": [{"name": "/"}],
"queues": [{"name": "q", "vhost": "/", "durable": false, "arguments": {"x-pin": ["<<argument of a queue>>"]}}],
"global_parameters": [{"name": "hook", "value": "https://hooks.example/<<path of a parameter>>"}],
"parameters": [{"vhost": "/", "component": "shovel", "name": "s", "value": {"ack-mode": "no-ack", "src-queue": "q",
  "src-uri": "amqp://", "dest-queue": "r", "dest-uri": "amqp://198.18.7.50?pin=<<query of a shovel>>"}}]}
""",
}
SERVERS = BROKERS | {
    "haproxy.cfg": HAPROXY,
    "lb1/keepalived.conf": KEEPALIVED,
    "lb2/keepalived.conf": KEEPALIVED.replace(">>", " of lb2>>"),
    "check.sh": "#!/bin/sh\nPIN=<<variable>>\nsudo absent-tool <<argument in a script>> || echo <<bare word>>\n",
    "tell.sh": "#!/bin/sh\ncurl -d <<body>> https://hooks.example/<<path in a script>>\n",
}
COMPOSE = """
services:
  mq1:
    image: rabbitmq:4.3-management
    hostname: mq1
    command: ["sh", "-c", "register <<command>> && rabbitmq-server"]
    healthcheck: {test: "probe <<health check>>"}
    labels: {hook: "https://hooks.example/<<label>>"}
    env_file: [mq.env]
    volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf]
    environment:
      RABBITMQ_DEFAULT_PASS: ab$<<tail of a password>>
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: -rabbit heartbeat 0 -site pin <<erl argument>>
      PIN: <<environment>>
      OTHER: ${FROM_FILE}
"""
PROJECT = {
    "compose.yaml": COMPOSE,
    ".env": "FROM_FILE=<<dotenv>>\n",
    "mq.env": "SITE=<<env file>>\n",
    "rabbitmq.conf": "some_plugin.pin = <<mounted>>\n",
}
KUBERNETES = """
apiVersion: rabbitmq.com/v1beta1
kind: RabbitmqCluster
metadata:
  name: bus
  annotations: {hook: "https://hooks.example/<<annotation>>"}
spec:
  replicas: 3
  image: rabbitmq:4.3-management
  rabbitmq:
    additionalConfig: |
      some_plugin.pin = <<setting>>
      heartbeat = 0
    advancedConfig: |
      [{kernel,[{net_ticktime,600}]},{ldap,[{other_bind,{"cn=x","<<string>>"}}]}].
  override:
    statefulSet:
      spec:
        template:
          spec:
            containers:
              - name: rabbitmq
                env: [{name: PIN, value: <<variable>>}]
                lifecycle: {postStart: {exec: {command: [register, <<hook>>]}}}
"""
FOLDERS: Mapping[str, tuple[Mapping[str, str], str]] = {
    "servers": (SERVERS, 'notify_backup "/usr/bin/curl https://hooks.example/***'),
    "nginx": (BROKERS | {"lb1/nginx.conf": NGINX, "lb2/nginx.conf": NGINX}, "{heartbeat,0}"),
    "compose": (PROJECT, "write $$ for a dollar sign"),
    "kubernetes": ({"bus.yaml": KUBERNETES}, "heartbeat = 0"),
    "broken .env": (PROJECT | {".env": "SITE_PIN <<value>>\n"}, "SITE_PIN"),
    "wrapped .env": (PROJECT | {".env": "<<head>>!<<tail>>=\n"}, "line 1 of env file"),
    "broken Compose": (PROJECT | {"compose.yaml": COMPOSE + "      A: <<value>>: 1\n"}, "compose.yaml"),
    "broken rmqha.yaml": (SERVERS | {"rmqha.yaml": "version: [<<value>>\n"}, "rmqha.yaml"),
    "broken rabbitmq.conf": (SERVERS | {"rabbitmq.conf": BROKERS["rabbitmq.conf"] + "pin <<x>>\n"}, "rabbitmq.conf"),
    "broken Erlang": (SERVERS | {"advanced.config": '[{ldap,[{bind,"<<one>>" <<two>>}]}].\n'}, "advanced.config"),
    "broken JSON": (SERVERS | {"definitions.json": '{"queues": [], "pin": <<value>>}'}, "definitions.json"),
}
"""The files of each deployment, and a text that must still be shown."""
PLAN = "verify new --plan --fail-on-new -v"
JSON_PLAN = "verify new --plan --json"
COMMANDS = (
    JSON_PLAN,
    "verify new --plan --config-base old -v",
    "fix new --plan",
    "verify new --scenario=G25 --fail-on-new",
)
"""G25 needs no engine, and its report quotes the findings."""
REPORTS = ("report summary {}", "report annotations {}", "report annotations {} --format=gitlab")
SCENARIO = f"""{HEAD}
@pytest.mark.rmq_scenario("N1")
def test_one(rmq_stack):
    holds()
"""


def plant(folder: Path, files: Mapping[str, str], shape: str) -> dict[str, str]:
    """Write the files, and return the position of each marker."""
    positions = {}

    def make_marker(position: re.Match[str]) -> str:
        name = f"{position[1]} in {folder.name}"
        marker = shape.format(hashlib.sha256(name.encode()).hexdigest()[:8])
        positions[marker] = name
        return marker

    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(POSITION.sub(make_marker, text).lstrip("\n"))
        (folder / name).chmod(0o755 if name.endswith(".sh") else 0o644)
    return positions


def run_commands(folder: Path) -> dict[str, str]:
    """Return what each command prints about a plan and a run. None may refuse, because that would show nothing."""
    outputs = {}

    def run(command: str) -> str:
        result = machine.run("rmqha", command.split(), folder, os.environ, machine.skip_check_of_machine)
        assert result.code in (0, 1) and result.out and "Traceback" not in result.text, f"{command}: {result.text}"
        outputs[command] = result.text
        return result.out

    printed = {command: run(command) for command in COMMANDS if has_command(command)}
    (folder / "plan.json").write_text(printed[JSON_PLAN])
    (manifest,) = folder.glob("reports/*/manifest.json")
    for report in REPORTS:
        for subject in ("plan.json", manifest.parent.name):
            assert "eartbeat" in run(report.format(subject)), "every deployment has this finding"
    return outputs


def run_on_fake_stack(folder: Path) -> str:
    """Start a stack of the old files without an engine, so that the run saves them and their digests."""
    (folder / "test_one.py").write_text(SCENARIO)
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[3]), without_engine.SAYS: os.devnull}
    arguments = ["-p", without_engine.__name__, "--rmq-deployment=old", "--rmq-reports=started", "test_one.py"]
    result = machine.run("pytest", arguments, folder, environment)
    assert list(folder.glob("started/*/configuration/*/*")), result.text
    return result.text


@pytest.mark.slow
@pytest.mark.parametrize("deployment", FOLDERS)
def test_no_output_has_a_marker(tmp_path: Path, deployment: str) -> None:
    files, shown = FOLDERS[deployment]
    positions = plant(tmp_path / "new", files, "Zq{}7") | plant(tmp_path / "old", files, "f1a2b{}")
    given = set(tmp_path.rglob("*"))

    outputs = {PLAN: machine.run("rmqha", PLAN.split(), tmp_path, os.environ).text}
    if " " not in deployment:
        outputs |= run_commands(tmp_path)
        outputs["pytest"] = run_on_fake_stack(tmp_path)
        new, old = (json.loads(path.read_text()) for path in tmp_path.glob("*/*/manifest.json"))
        assert new["config_digest"] == old["config_digest"], "a marker has reached the digest"

    for path in set(tmp_path.rglob("*")) - given:
        if path.is_file() and path.suffix not in (".patch", ".pyc"):  # a patch must apply, so it is never masked
            outputs[str(path.relative_to(tmp_path))] = path.read_text()
    leaks = [
        f"{positions[marker]}, by {source}: {line.strip()}"
        for source, text in outputs.items()
        for line in text.splitlines()
        for marker in positions
        if marker.lower() in line.lower()
    ]
    assert leaks == []
    assert shown in " ".join(outputs[PLAN].split())
