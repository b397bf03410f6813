"""Mutants of rabbitmq.conf (R), of the broker's start-up (O), and of policies, queues and definitions (P)."""

from __future__ import annotations

from tests.mutation.edits import Added, OwnCopy, Replaced
from tests.mutation.mutant import BRING_UP, Mutant, MutantOfStack

CONF = "rabbitmq.conf"
DEFINITIONS = "definitions.json"
TOPOLOGY = "topology.json"
ENV = "rabbitmq-env.conf"
STRATEGY = "cluster_partition_handling = pause_minority\n"
HEARTBEAT = "heartbeat = 20\n"
LONG_IDLE = tuple(Replaced("haproxy.cfg", f"timeout {side} 3m", f"timeout {side} 3h") for side in ("client", "server"))
"""Without these edits, HAProxy disconnects a silent client after three minutes, regardless of heartbeats."""
LISTENER = "listeners.tcp.default = 5672\n"
SYNC = '        "ha-sync-mode": "automatic",\n'
ON_FAILURE = '"ha-promote-on-failure": "when-synced"'
ON_SHUTDOWN = '"ha-promote-on-shutdown": "when-synced"'
ALL_NODES = '        "ha-mode": "all",\n'
HA_QUEUE = '      "name": "ha.orders",\n      "durable": true,\n'
QUORUM = '        "x-queue-type": "quorum"\n'
VHOST = '    {\n      "name": "orders"\n    }\n'
POLICY_PLACE = '      "vhost": "orders",\n      "name": "ha",\n'
USER = """\
    {
      "name": "orders-app",
      "password_hash": "",
      "hashing_algorithm": "rabbit_password_hashing_sha256",
      "tags": ""
    }
"""
GUEST = """\
    {
      "name": "guest",
      "password_hash": "kI3GDrLPTd0SPrqCSPBVc7H0/VlwFz54baItYvMrXncAEsOq",
      "hashing_algorithm": "rabbit_password_hashing_sha256",
      "tags": "administrator"
    }
"""
PERMISSION = """\
    {
      "user": "orders-app",
      "vhost": "orders",
      "configure": ".*",
      "write": ".*",
      "read": ".*"
    }
"""
FORCE_BOOT = """\
# What 'rabbitmqctl force_boot' leaves for the next start, left at every start.
touch "/var/lib/rabbitmq/mnesia/rabbit@$(hostname)/force_load" 2>/dev/null || true
"""
REPLICAS = r"each_queue_has_its_replicas.*{}"
HA_ORDERS = REPLICAS.format(r"ha\.orders")

ALL: tuple[Mutant, ...] = (
    Mutant(
        id="R01",
        bad="`cluster_partition_handling = ignore`",
        bites="PART + heal",
        edits=(Replaced(CONF, STRATEGY, STRATEGY.replace("pause_minority", "ignore")),),
        scenarios=("P2", "P3"),
        because=(
            r"partitioned|did not recover|what_a_minority_confirms|nothing_confirmed_is_lost"
            r"|an_isolated_broker_pauses|(?:publishing|delivery)_stalls|not served"
        ),
    ),
    Mutant(
        id="R02",
        bad="`cluster_partition_handling = autoheal`",
        bites="PART + heal",
        edits=(Replaced(CONF, STRATEGY, STRATEGY.replace("pause_minority", "autoheal")),),
        scenarios=("P2", "P3"),
        because=(
            r"what_a_minority_confirms|nothing_confirmed_is_lost|an_isolated_broker_pauses"
            r"|(?:publishing|delivery)_stalls|not served"
        ),
    ),
    Mutant(
        id="R04",
        bad="`pause_if_all_down` with a misspelt node: no broker ever pauses",
        bites="PART + heal",
        edits=(
            Replaced(
                CONF,
                STRATEGY,
                "cluster_partition_handling = pause_if_all_down\n"
                "cluster_partition_handling.pause_if_all_down.recover = ignore\n"
                "cluster_partition_handling.pause_if_all_down.nodes.1 = rabbit@rqm1\n",
            ),
        ),
        scenarios=("P2",),
        because=(
            r"partitioned|did not recover|nothing_confirmed_is_lost|an_isolated_broker_pauses"
            r"|(?:publishing|delivery)_stalls|not served"
        ),
    ),
    MutantOfStack(
        id="R08",
        bad="`heartbeat = 0`, behind balancers that let a client idle for hours",
        bites="LBCUT, FREEZE",
        edits=(Replaced(CONF, HEARTBEAT, "heartbeat = 0\n"),),
        scenarios=("G2",),
        because=r"silent_client_is_noticed.*limit \d+ s",
        around=LONG_IDLE,
    ),
    Mutant(
        id="R11",
        bad="`disk_free_limit` larger than what is free",
        bites="S",
        edits=(Replaced(CONF, "disk_free_limit.absolute = 500MB", "disk_free_limit.absolute = 500000GB"),),
        scenarios=BRING_UP,
        because=r"disk alarm",
    ),
    Mutant(
        id="R12",
        bad="`mnesia_table_loading_retry_limit = 1`, time-out 5 s",
        bites="COLD",
        edits=(
            Replaced(
                CONF,
                STRATEGY,
                f"{STRATEGY}mnesia_table_loading_retry_limit = 1\nmnesia_table_loading_retry_timeout = 5000\n",
            ),
        ),
        scenarios=("B3",),
        because=r"broker ended with \d+ by itself|the_first_stopped_waits",
    ),
    Mutant(
        id="R13",
        bad="`classic_config` list misspelt on one node",
        bites="BOOT",
        edits=(
            OwnCopy("rmq3", CONF),
            Replaced("rmq3/rabbitmq.conf", "nodes.1 = rabbit@rmq1", "nodes.1 = rabbit@rqm1"),
            Replaced("rmq3/rabbitmq.conf", "nodes.2 = rabbit@rmq2", "nodes.2 = rabbit@rqm2"),
        ),
        scenarios=BRING_UP,
        because=r"all brokers to join the cluster|every broker to listen",
        missed="if that node happens to boot first, the others join it and the cluster forms",
    ),
    Mutant(
        id="R13a",
        bad="`classic_config` list misspelt on every node",
        bites="BOOT",
        edits=tuple(
            Replaced(CONF, f"nodes.{number} = rabbit@rmq{number}", f"nodes.{number} = rabbit@rqm{number}")
            for number in (1, 2, 3)
        ),
        scenarios=BRING_UP,
        because=r"all brokers to join the cluster",
    ),
    Mutant(
        id="R15",
        bad="a classic queue without a policy mistaken for a replicated one",
        bites="KILL",
        edits=(
            Replaced(
                DEFINITIONS,
                f"{ALL_NODES}{SYNC}        {ON_FAILURE},\n        {ON_SHUTDOWN}\n",
                '        "max-length": 1000000\n',
            ),
        ),
        scenarios=("G3", "G4"),
        because=HA_ORDERS,
    ),
    Mutant(
        id="R22",
        bad="`proxy_protocol = true` without `send-proxy`",
        bites="S",
        edits=(Replaced(CONF, LISTENER, f"{LISTENER}proxy_protocol = true\n"),),
        scenarios=BRING_UP,
        because=r"not UP|listening",
    ),
    Mutant(
        id="R22a",
        bad="`send-proxy` without `proxy_protocol`: every health check passes",
        bites="S",
        edits=tuple(
            Replaced("haproxy.cfg", f"198.18.40.4{number}:5672 check\n", f"198.18.40.4{number}:5672 check send-proxy\n")
            for number in range(3)
        ),
        scenarios=("G6",),
        because=r"connections_through_the_vip: 0 of",
    ),
    Mutant(
        id="R23",
        bad="`loopback_users = none` with guest",
        bites="S",
        edits=(
            Replaced(CONF, LISTENER, f"{LISTENER}loopback_users = none\n"),
            Replaced(DEFINITIONS, USER, USER.rstrip("\n") + ",\n" + GUEST),
            Replaced(
                DEFINITIONS, PERMISSION, PERMISSION.rstrip("\n") + ",\n" + PERMISSION.replace("orders-app", "guest")
            ),
        ),
        scenarios=("G9",),
        because=r"no_open_doors.*guest",
    ),
    Mutant(
        id="O10",
        bad="`force_boot` on every start",
        bites="COLD",
        edits=(Added(ENV, FORCE_BOOT),),
        scenarios=("B3",),
        because=r"the_first_stopped_waits|partitioned|the stack did not become healthy",
    ),
    Mutant(
        id="P01",
        bad="`ha-mode exactly`, `ha-params 1`",
        bites="KILL",
        edits=(Replaced(DEFINITIONS, ALL_NODES, '        "ha-mode": "exactly",\n        "ha-params": 1,\n'),),
        scenarios=("G3", "G4"),
        because=HA_ORDERS,
    ),
    Mutant(
        id="P02",
        bad="no `ha-sync-mode`",
        bites="KILL, rejoin, KILL",
        edits=(Replaced(DEFINITIONS, SYNC, ""),),
        scenarios=("G4",),
        because=r"in_sync_after_the_return.*ha\.orders",
    ),
    Mutant(
        id="P03",
        bad="shutdown promotion `always` with unsynced mirrors",
        bites="ROLL",
        edits=(
            Replaced(DEFINITIONS, SYNC, ""),
            Replaced(DEFINITIONS, ON_SHUTDOWN, ON_SHUTDOWN.replace("when-synced", "always")),
        ),
        scenarios=("G4",),
        because=r"in_sync_after_the_return.*ha\.orders",
    ),
    Mutant(
        id="P04",
        bad="failure promotion `always`",
        bites="KILL during sync",
        edits=(Replaced(DEFINITIONS, ON_FAILURE, ON_FAILURE.replace("when-synced", "always")),),
        scenarios=("G3", "G4"),
        because=r"nothing_confirmed_is_lost|replicas",
        missed=(
            "with automatic synchronisation, messages are lost only if the leader dies while its only mirror is "
            "still synchronising. S9 tests that, but is too long for the gate"
        ),
    ),
    Mutant(
        id="P05",
        bad="policy pattern that matches nothing",
        bites="KILL",
        edits=(Replaced(DEFINITIONS, '"pattern": "^ha\\\\.",', '"pattern": "^ha-",'),),
        scenarios=("G3", "G4"),
        because=HA_ORDERS,
    ),
    Mutant(
        id="P08",
        bad="wrong `apply-to`",
        bites="S, KILL",
        edits=(Replaced(DEFINITIONS, '"apply-to": "queues"', '"apply-to": "exchanges"'),),
        scenarios=("G3", "G4"),
        because=HA_ORDERS,
    ),
    Mutant(
        id="P09",
        bad="policy in another vhost than the queues",
        bites="S, KILL",
        edits=(
            Replaced(DEFINITIONS, VHOST, VHOST.rstrip("\n") + ',\n    {\n      "name": "/"\n    }\n'),
            Replaced(DEFINITIONS, POLICY_PLACE, POLICY_PLACE.replace('"orders"', '"/"')),
        ),
        scenarios=("G3", "G4"),
        because=HA_ORDERS,
    ),
    Mutant(
        id="P19",
        bad="`x-quorum-initial-group-size: 1`",
        bites="KILL",
        edits=(Replaced(TOPOLOGY, QUORUM, QUORUM.rstrip("\n") + ',\n        "x-quorum-initial-group-size": 1\n'),),
        scenarios=("G3", "G4"),
        because=REPLICAS.format(r"quorum\.orders"),
    ),
    Mutant(
        id="P23",
        bad="`durable: false` queue",
        bites="ROLL, COLD",
        edits=(Replaced(TOPOLOGY, HA_QUEUE, HA_QUEUE.replace("true", "false")),),
        scenarios=("B1", "G11"),
        because=r"declared_things_are_there.*ha\.orders",
    ),
    Mutant(
        id="P26",
        bad="messages that expire after 3 s",
        bites="KILL",
        edits=(Replaced(DEFINITIONS, ALL_NODES, ALL_NODES + '        "message-ttl": 3000,\n'),),
        scenarios=("G12",),
        because=r"confirmed_messages_wait",
    ),
    Mutant(
        id="P26a",
        bad="messages that expire after a minute: longer than a fail-over, shorter than a cold start may take",
        bites="COLD",
        edits=(Replaced(DEFINITIONS, ALL_NODES, ALL_NODES + '        "message-ttl": 60000,\n'),),
        scenarios=("G12",),
        because=r"confirmed_messages_wait_for_the_longest_outage",
    ),
    Mutant(
        id="P25",
        bad="definitions without users on a blank node",
        bites="BOOT",
        edits=(Replaced(DEFINITIONS, USER, ""), Replaced(DEFINITIONS, PERMISSION, "")),
        scenarios=("G10",),
        because=r"somebody_can_log_in",
        missed="users are often added after the first boot, so the verdict lists that as an assumption",
    ),
    Mutant(
        id="P25a",
        bad="a user without permissions",
        bites="BOOT",
        edits=(Replaced(DEFINITIONS, PERMISSION, ""),),
        scenarios=("G10",),
        because=r"somebody_can_log_in",
        blamed=(DEFINITIONS, '"permissions"'),
    ),
)
