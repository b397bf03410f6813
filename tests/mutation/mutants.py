"""All mutants: mistakes known from production, each applied to the reference of its release series."""

from __future__ import annotations

from tests.mutation import mutants_brokers, mutants_haproxy, mutants_keepalived, mutants_series_4
from tests.mutation.mutant import Mutant

MUTANTS: tuple[Mutant, ...] = (
    *mutants_brokers.ALL,
    *mutants_haproxy.ALL,
    *mutants_keepalived.ALL,
    *mutants_series_4.ALL,
)
BY_ID = {mutant.id: mutant for mutant in MUTANTS}

# Known mistakes that have no mutant, and why.
NOT_FILES = {
    "P07": (
        "A policy that RabbitMQ 3.11 and later skip because of one unsupported key has the same effect as P01 or P05"
    ),
    "P17": "The default delivery limit drops a message after 20 consumer crashes, which no outage of the stack causes",
    "O01": "A wrong Erlang cookie cannot be tested, because each run generates its own",
    "O02 H19": "Host names and sysctls are set in the Compose file or on the host, not in the configuration folder",
    "O08 K21": "A firewall between members is not a configuration file; P7 and V6 inject it as a fault",
}
