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
        description="`cluster_partition_handling = ignore`",
        exposed_by="PART + heal",
        edits=(Replaced(CONF, STRATEGY, STRATEGY.replace("pause_minority", "ignore")),),
        scenarios=("P2", "P3"),
        expected_failure=(
            r"partitioned|did not recover|what_a_minority_confirms|nothing_confirmed_is_lost"
            r"|an_isolated_broker_pauses|(?:publishing|delivery)_stalls|not served"
        ),
    ),
    Mutant(
        id="R02",
        description="`cluster_partition_handling = autoheal`",
        exposed_by="PART + heal",
        edits=(Replaced(CONF, STRATEGY, STRATEGY.replace("pause_minority", "autoheal")),),
        scenarios=("P2", "P3"),
        expected_failure=(
            r"what_a_minority_confirms|nothing_confirmed_is_lost|an_isolated_broker_pauses"
            r"|(?:publishing|delivery)_stalls|not served"
        ),
    ),
    Mutant(
        id="R04",
        description="`pause_if_all_down` with a misspelt node: no broker ever pauses",
        exposed_by="PART + heal",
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
        expected_failure=(
            r"partitioned|did not recover|nothing_confirmed_is_lost|an_isolated_broker_pauses"
            r"|(?:publishing|delivery)_stalls|not served"
        ),
    ),
    MutantOfStack(
        id="R08",
        description="`heartbeat = 0`, behind balancers that let a client idle for hours",
        exposed_by="LBCUT, FREEZE",
        edits=(Replaced(CONF, HEARTBEAT, "heartbeat = 0\n"),),
        scenarios=("G2",),
        expected_failure=r"silent_client_is_noticed.*limit \d+ s",
        base_edits=LONG_IDLE,
    ),
    Mutant(
        id="R11",
        description="`disk_free_limit` larger than what is free",
        exposed_by="S",
        edits=(Replaced(CONF, "disk_free_limit.absolute = 500MB", "disk_free_limit.absolute = 500000GB"),),
        scenarios=BRING_UP,
        expected_failure=r"disk alarm",
    ),
    Mutant(
        id="R12",
        description="`mnesia_table_loading_retry_limit = 1`, time-out 5 s",
        exposed_by="COLD",
        edits=(
            Replaced(
                CONF,
                STRATEGY,
                f"{STRATEGY}mnesia_table_loading_retry_limit = 1\nmnesia_table_loading_retry_timeout = 5000\n",
            ),
        ),
        scenarios=("B3",),
        expected_failure=r"broker ended with \d+ by itself|the_first_stopped_waits",
    ),
    Mutant(
        id="R13",
        description="`classic_config` list misspelt on one node",
        exposed_by="BOOT",
        edits=(
            OwnCopy("rmq3", CONF),
            Replaced("rmq3/rabbitmq.conf", "nodes.1 = rabbit@rmq1", "nodes.1 = rabbit@rqm1"),
            Replaced("rmq3/rabbitmq.conf", "nodes.2 = rabbit@rmq2", "nodes.2 = rabbit@rqm2"),
        ),
        scenarios=BRING_UP,
        expected_failure=r"all brokers to join the cluster|every broker to listen",
        miss_reason="if that node happens to boot first, the others join it and the cluster forms",
    ),
    Mutant(
        id="R13a",
        description="`classic_config` list misspelt on every node",
        exposed_by="BOOT",
        edits=tuple(
            Replaced(CONF, f"nodes.{number} = rabbit@rmq{number}", f"nodes.{number} = rabbit@rqm{number}")
            for number in (1, 2, 3)
        ),
        scenarios=BRING_UP,
        expected_failure=r"all brokers to join the cluster",
    ),
    Mutant(
        id="R15",
        description="a classic queue without a policy mistaken for a replicated one",
        exposed_by="KILL",
        edits=(
            Replaced(
                DEFINITIONS,
                f"{ALL_NODES}{SYNC}        {ON_FAILURE},\n        {ON_SHUTDOWN}\n",
                '        "max-length": 1000000\n',
            ),
        ),
        scenarios=("G3", "G4"),
        expected_failure=HA_ORDERS,
    ),
    Mutant(
        id="R22",
        description="`proxy_protocol = true` without `send-proxy`",
        exposed_by="S",
        edits=(Replaced(CONF, LISTENER, f"{LISTENER}proxy_protocol = true\n"),),
        scenarios=BRING_UP,
        expected_failure=r"not UP|listening",
    ),
    Mutant(
        id="R22a",
        description="`send-proxy` without `proxy_protocol`: every health check passes",
        exposed_by="S",
        edits=tuple(
            Replaced("haproxy.cfg", f"198.18.40.4{number}:5672 check\n", f"198.18.40.4{number}:5672 check send-proxy\n")
            for number in range(3)
        ),
        scenarios=("G6",),
        expected_failure=r"connections_through_the_vip: 0 of",
    ),
    Mutant(
        id="R23",
        description="`loopback_users = none` with guest",
        exposed_by="S",
        edits=(
            Replaced(CONF, LISTENER, f"{LISTENER}loopback_users = none\n"),
            Replaced(DEFINITIONS, USER, USER.rstrip("\n") + ",\n" + GUEST),
            Replaced(
                DEFINITIONS, PERMISSION, PERMISSION.rstrip("\n") + ",\n" + PERMISSION.replace("orders-app", "guest")
            ),
        ),
        scenarios=("G9",),
        expected_failure=r"no_open_doors.*guest",
    ),
    Mutant(
        id="O10",
        description="`force_boot` on every start",
        exposed_by="COLD",
        edits=(Added(ENV, FORCE_BOOT),),
        scenarios=("B3",),
        expected_failure=r"the_first_stopped_waits|partitioned|the stack did not become healthy",
    ),
    Mutant(
        id="P01",
        description="`ha-mode exactly`, `ha-params 1`",
        exposed_by="KILL",
        edits=(Replaced(DEFINITIONS, ALL_NODES, '        "ha-mode": "exactly",\n        "ha-params": 1,\n'),),
        scenarios=("G3", "G4"),
        expected_failure=HA_ORDERS,
    ),
    Mutant(
        id="P02",
        description="no `ha-sync-mode`",
        exposed_by="KILL, rejoin, KILL",
        edits=(Replaced(DEFINITIONS, SYNC, ""),),
        scenarios=("G4",),
        expected_failure=r"in_sync_after_the_return.*ha\.orders",
    ),
    Mutant(
        id="P03",
        description="shutdown promotion `always` with unsynced mirrors",
        exposed_by="ROLL",
        edits=(
            Replaced(DEFINITIONS, SYNC, ""),
            Replaced(DEFINITIONS, ON_SHUTDOWN, ON_SHUTDOWN.replace("when-synced", "always")),
        ),
        scenarios=("G4",),
        expected_failure=r"in_sync_after_the_return.*ha\.orders",
    ),
    Mutant(
        id="P04",
        description="failure promotion `always`",
        exposed_by="KILL during sync",
        edits=(Replaced(DEFINITIONS, ON_FAILURE, ON_FAILURE.replace("when-synced", "always")),),
        scenarios=("G3", "G4"),
        expected_failure=r"nothing_confirmed_is_lost|replicas",
        miss_reason=(
            "with automatic synchronisation, messages are lost only if the leader dies while its only mirror is "
            "still synchronising. S9 tests that, but is too long for the gate"
        ),
    ),
    Mutant(
        id="P05",
        description="policy pattern that matches nothing",
        exposed_by="KILL",
        edits=(Replaced(DEFINITIONS, '"pattern": "^ha\\\\.",', '"pattern": "^ha-",'),),
        scenarios=("G3", "G4"),
        expected_failure=HA_ORDERS,
    ),
    Mutant(
        id="P08",
        description="wrong `apply-to`",
        exposed_by="S, KILL",
        edits=(Replaced(DEFINITIONS, '"apply-to": "queues"', '"apply-to": "exchanges"'),),
        scenarios=("G3", "G4"),
        expected_failure=HA_ORDERS,
    ),
    Mutant(
        id="P09",
        description="policy in another vhost than the queues",
        exposed_by="S, KILL",
        edits=(
            Replaced(DEFINITIONS, VHOST, VHOST.rstrip("\n") + ',\n    {\n      "name": "/"\n    }\n'),
            Replaced(DEFINITIONS, POLICY_PLACE, POLICY_PLACE.replace('"orders"', '"/"')),
        ),
        scenarios=("G3", "G4"),
        expected_failure=HA_ORDERS,
    ),
    Mutant(
        id="P19",
        description="`x-quorum-initial-group-size: 1`",
        exposed_by="KILL",
        edits=(Replaced(TOPOLOGY, QUORUM, QUORUM.rstrip("\n") + ',\n        "x-quorum-initial-group-size": 1\n'),),
        scenarios=("G3", "G4"),
        expected_failure=REPLICAS.format(r"quorum\.orders"),
    ),
    Mutant(
        id="P23",
        description="`durable: false` queue",
        exposed_by="ROLL, COLD",
        edits=(Replaced(TOPOLOGY, HA_QUEUE, HA_QUEUE.replace("true", "false")),),
        scenarios=("B1", "G11"),
        expected_failure=r"declared_things_are_there.*ha\.orders",
    ),
    Mutant(
        id="P26",
        description="messages that expire after 3 s",
        exposed_by="KILL",
        edits=(Replaced(DEFINITIONS, ALL_NODES, ALL_NODES + '        "message-ttl": 3000,\n'),),
        scenarios=("G12",),
        expected_failure=r"confirmed_messages_wait",
    ),
    Mutant(
        id="P26a",
        description="messages that expire after a minute: longer than a fail-over, shorter than a cold start may take",
        exposed_by="COLD",
        edits=(Replaced(DEFINITIONS, ALL_NODES, ALL_NODES + '        "message-ttl": 60000,\n'),),
        scenarios=("G12",),
        expected_failure=r"confirmed_messages_wait_for_the_longest_outage",
    ),
    Mutant(
        id="P25",
        description="definitions without users on a blank node",
        exposed_by="BOOT",
        edits=(Replaced(DEFINITIONS, USER, ""), Replaced(DEFINITIONS, PERMISSION, "")),
        scenarios=("G10",),
        expected_failure=r"somebody_can_log_in",
        miss_reason="users are often added after the first boot, so the verdict lists that as an assumption",
    ),
    Mutant(
        id="P25a",
        description="a user without permissions",
        exposed_by="BOOT",
        edits=(Replaced(DEFINITIONS, PERMISSION, ""),),
        scenarios=("G10",),
        expected_failure=r"somebody_can_log_in",
        blamed=(DEFINITIONS, '"permissions"'),
    ),
)
