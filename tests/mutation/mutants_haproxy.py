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
        description="no `check` on the AMQP servers",
        exposed_by="S",
        edits=(Replaced(CFG, AMQP_SERVERS, AMQP_SERVERS.replace(" check", "")),),
        scenarios=(*BRING_UP, "V12"),
        expected_failure=(
            r"amqp_brokers/rmq1.*not UP|no health check for .*amqp_brokers|a_frozen_broker_is_marked_down.*rmq3"
        ),
    ),
    Mutant(
        id="H02",
        description="L4 check only",
        exposed_by="FREEZE",
        edits=(Replaced(CFG, AMQP_CHECK, ""),),
        scenarios=("V12",),
        expected_failure=r"a_frozen_broker_is_marked_down.*rmq3",
    ),
    Mutant(
        id="H03",
        description="`inter 60s fall 5`",
        exposed_by="FREEZE",
        edits=(Replaced(CFG, DEFAULT_SERVER, DEFAULT_SERVER.replace("inter 1s fall 2", "inter 60s fall 5"), times=2),),
        scenarios=("V12",),
        expected_failure=r"a_frozen_broker_is_marked_down.*rmq3|amqp_brokers/rmq1.* not UP",
    ),
    Mutant(
        id="H03c",
        description="`timeout check 10s`",
        exposed_by="FREEZE",
        edits=(Replaced(CFG, "timeout check 2s", "timeout check 10s"),),
        scenarios=("V12",),
        expected_failure=r"a_frozen_broker_is_marked_down.*rmq3",
    ),
    Mutant(
        id="H04",
        description="no `on-marked-down shutdown-sessions`",
        exposed_by="FREEZE",
        edits=(Replaced(CFG, " on-marked-down shutdown-sessions", "", times=2),),
        scenarios=("V12",),
        expected_failure=r"its_clients_move.*rmq3|(?:publishing|delivery)_stalls",
    ),
    Mutant(
        id="H05",
        description="`timeout client/server` shorter than the heartbeat interval (10 s of the broker's 20 s)",
        exposed_by="IDLE",
        edits=(
            Replaced(CFG, "timeout client 3m", "timeout client 9s"),
            Replaced(CFG, "timeout server 3m", "timeout server 9s"),
        ),
        scenarios=("G1",),
        expected_failure=r"idle_client_survives.*required \d+ s",
    ),
    Mutant(
        id="H07",
        description=(
            "`timeout client` far below `timeout server` (9 s and 3 h; 30 s would affect only heartbeats above 30 s)"
        ),
        exposed_by="IDLE",
        edits=(
            Replaced(CFG, "timeout client 3m", "timeout client 9s"),
            Replaced(CFG, "timeout server 3m", "timeout server 3h"),
        ),
        scenarios=("G1",),
        expected_failure=r"idle_client_survives.*required \d+ s",
    ),
    Mutant(
        id="H11",
        description="check on 15672 instead of 5672",
        exposed_by="FREEZE",
        edits=(Replaced(CFG, AMQP_CHECK, "    option tcp-check\n    tcp-check connect port 15672\n"),),
        scenarios=("V12",),
        expected_failure=r"a_frozen_broker_is_marked_down.*rmq3",
    ),
    Mutant(
        id="H12",
        description="`mode http` for AMQP",
        exposed_by="S",
        edits=(
            Replaced(CFG, "    mode tcp\n", "    mode http\n"),
            Replaced(CFG, "    option tcplog\n", "    option httplog\n"),
        ),
        scenarios=("G6",),
        expected_failure=r"connections_through_the_vip: 0 of",
    ),
    Mutant(
        id="H14a",
        description="a broker's server is `disabled`, so it can never get a client",
        exposed_by="S",
        edits=(Replaced(CFG, "198.18.40.42:5672 check\n", "198.18.40.42:5672 check disabled\n"),),
        scenarios=("G6",),
        expected_failure=r"connections_are_spread.*rmq3 received no connections",
    ),
    Mutant(
        id="H17",
        description="`retries 0`, no redispatch",
        exposed_by="KILL",
        edits=(Replaced(CFG, "    option redispatch\n", ""), Replaced(CFG, "    retries 3\n", "    retries 0\n")),
        scenarios=("G5", "N1"),
        expected_failure=r"new_connections_are_served",
        miss_reason="a client that retries after 0.5 s is served. The reference marks a dead broker DOWN after 2 s, "
        "and the budget for a new connection is 15 s",
    ),
    Mutant(
        id="H20",
        description="bind to the first balancer's own address on both",
        exposed_by="S, LBKILL",
        edits=(Replaced(CFG, "    bind 0.0.0.0:5672\n", "    bind 198.18.40.43:5672\n"),),
        scenarios=("G6",),
        expected_failure=r"connections_through_the_vip: 0 of",
    ),
    Mutant(
        id="H23",
        description="`listen amqp 0.0.0.0:5672` in the old form",
        exposed_by="S",
        edits=(
            Replaced(
                CFG,
                "frontend amqp\n    bind 0.0.0.0:5672\n",
                "listen amqp 0.0.0.0:5672\n",
            ),
        ),
        scenarios=BRING_UP,
        expected_failure=r"haproxy\.cfg:2\d|haproxy exited|statistics page",
        miss_reason="HAProxy 1.5 accepts the line, and the folder does not say which version you have. The copy "
        "translates it, with a warning. In a pull request, `--fail-on-new` is undecided until the line is confirmed",
    ),
)
