"""Mutants that are specific to RabbitMQ 4, applied to the reference of 4.3."""

from __future__ import annotations

from tests.mutation.edits import Replaced
from tests.mutation.mutant import BRING_UP, Mutant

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
        bad="a partition strategy trusted on 4.3, and the AMQP header as the check",
        bites="PART",
        edits=(
            Replaced(CONF, HEARTBEAT, f"{HEARTBEAT}cluster_partition_handling = pause_minority\n"),
            Replaced(CFG, WRITE_CHECK, ""),
        ),
        scenarios=("P16",),
        because=LEFT_WAITING,
        line="4.3",
    ),
    Mutant(
        id="H02b",
        bad="L4 check only",
        bites="PART",
        edits=(Replaced(CFG, f"    option tcp-check\n{WRITE_CHECK}{AMQP_CHECK}", ""),),
        scenarios=("P16",),
        because=LEFT_WAITING,
        line="4.3",
    ),
    Mutant(
        id="R25",
        bad="`classic_queue.default_version = 1`",
        bites="BOOT",
        edits=(Replaced(CONF, HEARTBEAT, f"{HEARTBEAT}classic_queue.default_version = 1\n"),),
        scenarios=BRING_UP,
        because=r"listen(?:ing)? on|broker ended with|failed to boot twice",
        line="4.3",
    ),
    Mutant(
        id="P10",
        bad="`ha-mode` carried over from 3.x",
        bites="BOOT",
        edits=(Replaced(DEFINITIONS, '  "policies": []\n', MIRRORED),),
        scenarios=BRING_UP,
        because=r"listen(?:ing)? on|broker ended with|failed to boot twice|each_queue_has_its_replicas",
        line="4.3",
    ),
)
