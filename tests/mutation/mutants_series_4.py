"""Mutants of the reference of 4.3: those that are specific to RabbitMQ 4, and those that confirm a prediction there."""

from __future__ import annotations

from tests.mutation.edits import Replaced
from tests.mutation.mutant import BRING_UP, Mutant, MutantOfStack
from tests.mutation.mutants_keepalived import LB1_CONF, LB2_CONF, NOT_TAKEN

CONF = "rabbitmq.conf"
CFG = "haproxy.cfg"
DEFINITIONS = "definitions.json"
WRITE_CHECK = """\
    tcp-check connect port 15672
    tcp-check send "PUT /api/global-parameters/balancer-check HTTP/1.0\\r\\nAuthorization: Basic ${BROKER_CHECK}\\r\\n\
Content-Type: application/json\\r\\nContent-Length: 11\\r\\n\\r\\n{\\"value\\":1}"
    tcp-check expect rstring "^HTTP/1.[01] 20[14]"
"""
AMQP_CHECK = """\
    tcp-check connect port 5672
    tcp-check send-binary 414d515000000901
    tcp-check expect binary 01
"""
MQTT_SECTION = """\
listen mqtt
    bind 0.0.0.0:1883
    default-server inter 2s fall 3 on-marked-down shutdown-sessions
    server rmq1 198.18.40.40:1883 check
    server rmq2 198.18.40.41:1883 check
    server rmq3 198.18.40.42:1883 check
"""
GARP_REFRESH = "    garp_master_refresh 5\n    garp_master_refresh_repeat 1\n"
TIMING = "inter 1s fall 2"
KEEPALIVED_FILES = (LB1_CONF, LB2_CONF)
NO_GARP_REFRESH = tuple(Replaced(file, GARP_REFRESH, "") for file in KEEPALIVED_FILES)
CLOSE_PRIORITIES = (
    Replaced(LB1_CONF, "priority 150", "priority 254"),
    Replaced(LB2_CONF, "priority 100", "priority 245"),
)
LB1_STARTS_LATE = Replaced(LB1_CONF, "    script_user root\n", "    script_user root\n    vrrp_startup_delay 10\n")
NOT_MARKED_DOWN = r"a_frozen_broker_is_marked_down"
HEARTBEAT = "heartbeat = 20\n"
LEFT_WAITING = r"new_clients_are_served|publishing_stalls"
MIRRORED = """\
  "policies": [
    {
      "vhost": "orders",
      "name": "ha",
      "pattern": ".*",
      "apply-to": "queues",
      "definition": {
        "ha-mode": "all"
      }
    }
  ]
"""

ALL: tuple[Mutant, ...] = (
    Mutant(
        id="R05",
        description="a partition strategy trusted on 4.3, and the AMQP header as the check",
        exposed_by="PART",
        edits=(
            Replaced(CONF, HEARTBEAT, f"{HEARTBEAT}cluster_partition_handling = pause_minority\n"),
            Replaced(CFG, WRITE_CHECK, ""),
        ),
        scenarios=("P16",),
        expected_failure=LEFT_WAITING,
        series="4.3",
    ),
    Mutant(
        id="H02b",
        description="L4 check only",
        exposed_by="PART",
        edits=(Replaced(CFG, f"    option tcp-check\n{WRITE_CHECK}{AMQP_CHECK}", ""),),
        scenarios=("P16",),
        expected_failure=LEFT_WAITING,
        series="4.3",
    ),
    Mutant(
        id="R25",
        description="`classic_queue.default_version = 1`",
        exposed_by="BOOT",
        edits=(Replaced(CONF, HEARTBEAT, f"{HEARTBEAT}classic_queue.default_version = 1\n"),),
        scenarios=BRING_UP,
        expected_failure=r"listen(?:ing)? on|broker ended with|failed to boot twice",
        series="4.3",
    ),
    Mutant(
        id="P10",
        description="`ha-mode` carried over from 3.x",
        exposed_by="BOOT",
        edits=(Replaced(DEFINITIONS, '  "policies": []\n', MIRRORED),),
        scenarios=BRING_UP,
        expected_failure=r"listen(?:ing)? on|broker ended with|failed to boot twice|each_queue_has_its_replicas",
        series="4.3",
    ),
    Mutant(
        id="H02c",
        description="a `tcp-check` that only connects",
        exposed_by="FREEZE",
        edits=(Replaced(CFG, f"{WRITE_CHECK}{AMQP_CHECK}", "    tcp-check connect port 5672\n"),),
        scenarios=("V12",),
        expected_failure=NOT_MARKED_DOWN,
        series="4.3",
    ),
    Mutant(
        id="H03b",
        description="`inter 5s fall 3` without `timeout check`",
        exposed_by="FREEZE",
        edits=(Replaced(CFG, TIMING, "inter 5s fall 3", times=2), Replaced(CFG, "    timeout check 2s\n", "")),
        scenarios=("V12",),
        expected_failure=NOT_MARKED_DOWN,
        series="4.3",
    ),
    Mutant(
        id="H03d",
        description="`timeout check 10s`",
        exposed_by="FREEZE",
        edits=(Replaced(CFG, "timeout check 2s", "timeout check 10s"),),
        scenarios=("V12",),
        expected_failure=NOT_MARKED_DOWN,
        series="4.3",
    ),
    MutantOfStack(
        id="H03e",
        description="`inter 8s fall 3` for the MQTT port only",
        exposed_by="KILL",
        edits=(Replaced(CFG, "inter 2s fall 3", "inter 8s fall 3"),),
        base_edits=(
            Replaced("enabled_plugins", "rabbitmq_management", "rabbitmq_management,rabbitmq_mqtt"),
            Replaced(CFG, "frontend management\n", f"{MQTT_SECTION}\nfrontend management\n"),
        ),
        scenarios=("V11",),
        expected_failure=r"a_killed_broker_is_marked_down",
        series="4.3",
    ),
    Mutant(
        id="H04b",
        description="no `on-marked-down shutdown-sessions`",
        exposed_by="FREEZE",
        edits=(Replaced(CFG, " on-marked-down shutdown-sessions", "", times=2),),
        scenarios=("V12",),
        expected_failure=r"its_clients_move|(?:publishing|delivery)_stalls",
        series="4.3",
    ),
    Mutant(
        id="H17b",
        description="no redispatch, while a dead broker stays UP for 25 s",
        exposed_by="KILL",
        edits=(Replaced(CFG, "    option redispatch\n", ""), Replaced(CFG, TIMING, "inter 3s fall 9", times=2)),
        scenarios=("N5",),
        expected_failure=r"new_connections_are_served",
        series="4.3",
    ),
    Mutant(
        id="K15b",
        description="`killall -0 haproxy` as the command of the check",
        exposed_by="HAFREEZE",
        edits=tuple(
            Replaced(file, "/etc/keepalived/check_haproxy.sh", "/usr/bin/killall -0 haproxy")
            for file in KEEPALIVED_FILES
        ),
        scenarios=("G7",),
        expected_failure=NOT_TAKEN,
        series="4.3",
    ),
    Mutant(
        id="K27b",
        description="no `nopreempt`",
        exposed_by="LBKILL + return",
        edits=tuple(Replaced(file, "    nopreempt\n", "") for file in KEEPALIVED_FILES),
        scenarios=("G8",),
        expected_failure=r"return_interrupts_nobody",
        series="4.3",
    ),
    Mutant(
        id="K30",
        description="no `garp_master_refresh`",
        exposed_by="VRRP blocked",
        edits=NO_GARP_REFRESH,
        scenarios=("V6",),
        expected_failure=r"after the split",
        series="4.3",
    ),
    MutantOfStack(
        id="K30a",
        description="no `garp_master_refresh`, with priorities at which the holder is nearly always heard first",
        exposed_by="VRRP blocked",
        edits=NO_GARP_REFRESH,
        base_edits=CLOSE_PRIORITIES,
        scenarios=("V6",),
        expected_failure=r"after the split",
        series="4.3",
    ),
    MutantOfStack(
        id="K30b",
        description="the same, while the balancer with the lower priority holds the VIP",
        exposed_by="VRRP blocked",
        edits=NO_GARP_REFRESH,
        base_edits=(*CLOSE_PRIORITIES, LB1_STARTS_LATE),
        scenarios=("V6",),
        expected_failure=r"after the split",
        series="4.3",
    ),
)
