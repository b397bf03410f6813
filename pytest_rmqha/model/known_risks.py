"""The known risks that a deployment's files show, and no run on a copy can. Reports translate these texts."""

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
HIDDEN_BY_COPY = {
    "deployment.no-replication": NO_REPLICATION,
    "deployment.data-not-kept": DATA_NOT_KEPT,
    "deployment.changing-node-name": CHANGING_NODE_NAME,
}
"""By rule id, the text with which a report repeats a finding of the plan."""
