"""The faults of the field, each as a change to the reference configuration of its RabbitMQ line."""

from __future__ import annotations

from tests.mutation import mutants_brokers, mutants_haproxy, mutants_keepalived, mutants_line_4
from tests.mutation.mutant import Mutant

MUTANTS: tuple[Mutant, ...] = (
    *mutants_brokers.ALL,
    *mutants_haproxy.ALL,
    *mutants_keepalived.ALL,
    *mutants_line_4.ALL,
)
BY_ID = {mutant.id: mutant for mutant in MUTANTS}

NOT_FILES = {
    "P07": "a policy that is skipped whole (3.11 and later) costs what it was to do: P01 and P05 ask that",
    "P17": "a message is dropped after twenty crashes of its consumer: no outage of the stack does that",
    "O01": "the cookie of a run is the harness's own",
    "O02 H19": "a host name and a sysctl are in the compose file or on the host, not in the folder",
    "O08 K21": "a firewall between the members: a fault that scenarios inject (P7, V6), not a file",
}
