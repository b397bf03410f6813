"""Faults that only RabbitMQ 4 can have, each a change to the reference of line 4.3."""

from __future__ import annotations

from tests.mutation.edits import Replaced
from tests.mutation.mutant import BRING_UP, Mutant

CONF, CFG, DEFINITIONS = "rabbitmq.conf", "haproxy.cfg", "definitions.json"
WRITE_CHECK = """\
    tcp-check connect port 15672
    tcp-check send "PUT /api/global-parameters/balancer-check HTTP/1.0\\r\\nAuthorization: Basic ${BROKER_CHECK}\\r\\nContent-Type: application/json\\r\\nContent-Length: 11\\r\\n\\r\\n{\\"value\\":1}"
    tcp-check expect rstring "^HTTP/1.[01] 20[14]"
"""
AMQP_CHECK = """\
    tcp-check connect port 5672
    tcp-check send-binary 414d515000000901
    tcp-check expect binary 01
"""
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
        "R05",
        "a partition strategy trusted on 4.3, and the AMQP header as the check",
        "PART",
        (
            Replaced(CONF, HEARTBEAT, f"{HEARTBEAT}cluster_partition_handling = pause_minority\n"),
            Replaced(CFG, WRITE_CHECK, ""),
        ),
        ("P16",),
        LEFT_WAITING,
        line="4.3",
    ),
    Mutant(
        "H02b",
        "L4 check only",
        "PART",
        (Replaced(CFG, f"    option tcp-check\n{WRITE_CHECK}{AMQP_CHECK}", ""),),
        ("P16",),
        LEFT_WAITING,
        line="4.3",
    ),
    Mutant(
        "R25",
        "`classic_queue.default_version = 1`",
        "BOOT",
        (Replaced(CONF, HEARTBEAT, f"{HEARTBEAT}classic_queue.default_version = 1\n"),),
        BRING_UP,
        r"listen(?:ing)? on|broker ended with|failed to boot twice",
        line="4.3",
    ),
    Mutant(
        "P10",
        "`ha-mode` carried over from 3.x",
        "BOOT",
        (Replaced(DEFINITIONS, '  "policies": []\n', MIRRORED),),
        BRING_UP,
        r"listen(?:ing)? on|broker ended with|failed to boot twice|each_queue_has_its_replicas",
        line="4.3",
    ),
)
