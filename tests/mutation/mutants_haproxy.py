"""Mutants of haproxy.cfg (H)."""

from __future__ import annotations

from tests.mutation.edits import Replaced
from tests.mutation.mutant import BRING_UP, Mutant

CFG = "haproxy.cfg"
DEFAULT_SERVER = "    default-server inter 1s fall 2 rise 2 on-marked-down shutdown-sessions\n"
AMQP_CHECK = """\
    option tcp-check
    tcp-check connect port 5672
    tcp-check send-binary 414d515000000901
    tcp-check expect binary 01
"""
AMQP_SERVERS = """\
    server rmq1 198.18.40.40:5672 check
    server rmq2 198.18.40.41:5672 check
    server rmq3 198.18.40.42:5672 check
"""


ALL: tuple[Mutant, ...] = (
    Mutant(
        id="H01",
        bad="no `check` on the AMQP servers",
        bites="S",
        edits=(Replaced(CFG, AMQP_SERVERS, AMQP_SERVERS.replace(" check", "")),),
        scenarios=(*BRING_UP, "V12"),
        because=r"amqp_brokers/rmq1.*not UP|no health check for .*amqp_brokers|a_frozen_broker_is_marked_down.*rmq3",
    ),
    Mutant(
        id="H02",
        bad="L4 check only",
        bites="FREEZE",
        edits=(Replaced(CFG, AMQP_CHECK, ""),),
        scenarios=("V12",),
        because=r"a_frozen_broker_is_marked_down.*rmq3",
    ),
    Mutant(
        id="H03",
        bad="`inter 60s fall 5`",
        bites="FREEZE",
        edits=(Replaced(CFG, DEFAULT_SERVER, DEFAULT_SERVER.replace("inter 1s fall 2", "inter 60s fall 5"), times=2),),
        scenarios=("V12",),
        because=r"a_frozen_broker_is_marked_down.*rmq3|amqp_brokers/rmq1.* not UP",
    ),
    Mutant(
        id="H03c",
        bad="`timeout check 10s`",
        bites="FREEZE",
        edits=(Replaced(CFG, "timeout check 2s", "timeout check 10s"),),
        scenarios=("V12",),
        because=r"a_frozen_broker_is_marked_down.*rmq3",
    ),
    Mutant(
        id="H04",
        bad="no `on-marked-down shutdown-sessions`",
        bites="FREEZE",
        edits=(Replaced(CFG, " on-marked-down shutdown-sessions", "", times=2),),
        scenarios=("V12",),
        because=r"its_clients_move.*rmq3|(?:publishing|delivery)_stalls",
    ),
    Mutant(
        id="H05",
        bad="`timeout client/server` shorter than the heartbeat interval (10 s of the broker's 20 s)",
        bites="IDLE",
        edits=(
            Replaced(CFG, "timeout client 3m", "timeout client 9s"),
            Replaced(CFG, "timeout server 3m", "timeout server 9s"),
        ),
        scenarios=("G1",),
        because=r"idle_client_survives.*required \d+ s",
    ),
    Mutant(
        id="H07",
        bad="`timeout client` far below `timeout server` (9 s and 3 h; 30 s would affect only heartbeats above 30 s)",
        bites="IDLE",
        edits=(
            Replaced(CFG, "timeout client 3m", "timeout client 9s"),
            Replaced(CFG, "timeout server 3m", "timeout server 3h"),
        ),
        scenarios=("G1",),
        because=r"idle_client_survives.*required \d+ s",
    ),
    Mutant(
        id="H11",
        bad="check on 15672 instead of 5672",
        bites="FREEZE",
        edits=(Replaced(CFG, AMQP_CHECK, "    option tcp-check\n    tcp-check connect port 15672\n"),),
        scenarios=("V12",),
        because=r"a_frozen_broker_is_marked_down.*rmq3",
    ),
    Mutant(
        id="H12",
        bad="`mode http` for AMQP",
        bites="S",
        edits=(
            Replaced(CFG, "    mode tcp\n", "    mode http\n"),
            Replaced(CFG, "    option tcplog\n", "    option httplog\n"),
        ),
        scenarios=("G6",),
        because=r"connections_through_the_vip: 0 of",
    ),
    Mutant(
        id="H14a",
        bad="a broker's server is `disabled`, so it can never get a client",
        bites="S",
        edits=(Replaced(CFG, "198.18.40.42:5672 check\n", "198.18.40.42:5672 check disabled\n"),),
        scenarios=("G6",),
        because=r"connections_are_spread.*rmq3 received no connections",
    ),
    Mutant(
        id="H17",
        bad="`retries 0`, no redispatch",
        bites="KILL",
        edits=(Replaced(CFG, "    option redispatch\n", ""), Replaced(CFG, "    retries 3\n", "    retries 0\n")),
        scenarios=("G5", "N1"),
        because=r"connect",
        missed="a client that retries after 0.5 s is served. The reference marks a dead broker DOWN after 2 s, "
        "and the budget for a new connection is 15 s",
    ),
    Mutant(
        id="H20",
        bad="bind to the first balancer's own address on both",
        bites="S, LBKILL",
        edits=(Replaced(CFG, "    bind 0.0.0.0:5672\n", "    bind 198.18.40.43:5672\n"),),
        scenarios=("G6",),
        because=r"connections_through_the_vip: 0 of",
    ),
    Mutant(
        id="H23",
        bad="`listen amqp 0.0.0.0:5672` in the old form",
        bites="S",
        edits=(
            Replaced(
                CFG,
                "frontend amqp\n    bind 0.0.0.0:5672\n",
                "listen amqp 0.0.0.0:5672\n",
            ),
        ),
        scenarios=BRING_UP,
        because=r"haproxy\.cfg:2\d|haproxy exited|statistics page",
    ),
)
