"""The texts of known risks and conditions, which reports translate.

Only stored runs have the races of mirrors and the last three as notes. Rules state them now.
"""

UNNOTICED_CONNECTION_LOSS = (
    "when a balancer fails or the VIP moves, a client that only waits gets no error until its next heartbeat. "
    "To shorten that, enable TCP keepalive with an idle time of a few seconds in your clients, "
    "or use a shorter heartbeat"
)
HELD_MESSAGES = (
    "the broker keeps a consumer's old session, and its prefetched messages, for up to three heartbeats after a "
    "balancer has failed or the VIP has moved. To shorten that, use a shorter heartbeat, or end the old holder's "
    "sessions from keepalived's notify script, as the manual's known behaviour shows"
)

SILENTLY_DELETED_QUEUE = (
    "an exclusive queue was deleted while its broker was isolated, and its consumer was never notified "
    "(rabbitmq-server 12949, fixed in 4.2.0). Such a consumer must check from time to time that its queue exists"
)

MIRRORED_RACE = (
    "mirrored queues can lose confirmed messages in a partial partition, through a race in RabbitMQ 3.x (observed on "
    "3.10.8). The gate runs P7 on quorum queues only; the nightly profile runs this race. "
    "Quorum queues are not affected"
)
COLD_START_RACE = (
    "mirrored queues can lose confirmed messages if brokers that were stopped in turn are started together, through a "
    "race in Mnesia (observed on 3.10.8). Start the broker that was stopped last, and the others once it runs, as the "
    "gate does (the manual's known behaviour has two exceptions). Quorum queues are not affected"
)
RACES_OF_MIRRORS = (MIRRORED_RACE, COLD_START_RACE)

START_MIRRORS = "[rabbit_mirror_queue_misc:on_vhost_up(V) || V <- rabbit_vhost:list_names()]."
MISSED_MIRRORS = (
    "mirrored queues stayed without some mirrors after the brokers had booted together, through a race in RabbitMQ "
    "3.12 and 3.13, and the run had to start them. Use quorum queues, or after each start of the whole cluster "
    f"run this on every broker: rabbitmqctl eval '{START_MIRRORS}'"
)

NO_REPLICATION = (
    "nothing in the files that were read replicates a queue. The run tests quorum queues of its own, but a queue that "
    "an application declares without a type has one copy"
)
DATA_NOT_KEPT = (
    "no named volume or host folder holds the broker's data, so 'docker compose down' and 'up' lose its messages"
)
CHANGING_NODE_NAME = (
    "without a hostname, a recreated container has a new node name, and starts without its messages and its cluster"
)
