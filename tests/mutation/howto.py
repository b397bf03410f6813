"""The mistakes of examples/howto-2016/printed, each alone in its mended twin: ``python -m tests.mutation.howto [NAME DIR]``.

Without a name it lists them; else it writes the mended configuration with that one mistake to DIR, to be given as ``--rmq-config``.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.mutation.edits import Edit, EditFailed, Replaced, write_edited
from tests.mutation.scenarios import build_selection, index_tests

EXAMPLE = Path(__file__).resolve().parents[2] / "examples" / "howto-2016"
PRINTED, MENDED = EXAMPLE / "printed", EXAMPLE / "mended"
VRRP, HAPROXY, BROKER, OBJECTS = "keepalived.conf", "haproxy.cfg", "rabbitmq.conf", "definitions.json"

CHECK, ENGINE = "check", "engine"


@dataclass(frozen=True)
class Mistake:
    """``seen_by``: ``CHECK``, what ``rmqha config check`` says of the files alone; ``ENGINE``, what it says with the programs' own
    checkers; or the measure (of config/measures.py) whose suspects name the line when a run is red. Empty: nothing that only reads does.

    ``says``: a pattern of what is said, with file and line. ``shown_by``: ids of the scenarios that are to be red; empty where every
    promise is kept in spite of it, or where nothing starts.
    """

    what: str
    edits: tuple[Edit, ...]
    seen_by: str = ""
    says: str = ""
    shown_by: tuple[str, ...] = ()


GUEST = """\
    {
      "name": "guest",
      "password_hash": "kI3GDrLPTd0SPrqCSPBVc7H0/VlwFz54baItYvMrXncAEsOq",
      "hashing_algorithm": "rabbit_password_hashing_sha256",
      "tags": "administrator"
    },
"""
USERS, CONF = '  "users": [\n', "heartbeat = 20\n"
SECRET = "        include /etc/keepalived/auth_pass.conf\n"
AMQP_CHECK = """\
    option tcp-check
    tcp-check connect port 5672
    tcp-check send-binary 414d515000000901
    tcp-check expect binary 01
"""

MISTAKES: Mapping[str, Mistake] = {
    "passwords": Mistake(
        "the balancers have different passwords: each holds both VIPs",
        (
            Replaced(
                VRRP, SECRET, "        @lb1 auth_pass hrsystem\n        @lb2 auth_pass balancer-02\n", times=2
            ),
        ),
        CHECK,
        r"keepalived\.conf:45: warning: the passwords differ",
        ("G3",),
    ),
    "weight": Mistake(
        "a failed check takes 2 off a priority that is 240 higher",
        (
            Replaced(VRRP, '    script "/etc/keepalived/check_haproxy.sh"\n', '    script "/etc/keepalived/check_haproxy.sh"\n    weight 2\n'),
            Replaced(VRRP, "    nopreempt\n", "", times=2),
        ),
        "take-over",
        r"keepalived\.conf:21: weight 2",
        ("G7",),
    ),
    "killall": Mistake(
        "the check looks for a process, which a frozen haproxy still has",
        (
            Replaced(
                "check_haproxy.sh",
                "exec curl -fsS -o /dev/null --max-time 1 http://127.0.0.1:8405/alive\n",
                "exec killall -0 haproxy\n",
            ),
        ),
        "take-over",
        r"check_haproxy\.sh:3: exec killall -0 haproxy",
        ("G7",),
    ),
    "preemption": Mistake(
        "a balancer that returns takes its VIP back at once",
        (Replaced(VRRP, "    nopreempt\n", "", times=2),),
        "return",
        r"keepalived\.conf: nopreempt or preempt_delay is not set",
        ("G8",),
    ),
    "old-listen": Mistake(
        "an address in the line of listen: haproxy does not start",
        (Replaced(HAPROXY, "listen statistics\n    bind 0.0.0.0:8888\n", "listen statistics 0.0.0.0:8888\n"),),
        ENGINE,
        r"haproxy\.cfg:42: error",
    ),
    "stray-blank": Mistake(
        "a blank in the address of the statistics page: it is at / instead",
        (Replaced(HAPROXY, "stats uri /haproxy-stats", "stats uri / haproxy-stats"),),
        CHECK,
        r"haproxy\.cfg:46: warning: the stats URI is /, and HAProxy ignores haproxy-stats",
    ),
    "http-options": Mistake(
        "options for HTTP on AMQP do nothing",
        (Replaced(HAPROXY, "    option tcplog\n", "    option httplog\n    option http-server-close\n"),),
        ENGINE,
        r"haproxy\.cfg:\d+: warning",
    ),
    "connects-only": Mistake(
        "the check connects and says nothing: a frozen broker stays UP",
        (Replaced(HAPROXY, AMQP_CHECK, ""),),
        "marked down",
        r"haproxy\.cfg: tcp-check expect, http-check or option httpchk is not set",
        ("V12",),
    ),
    "sessions-stay": Mistake(
        "clients stay connected to a broker that is DOWN",
        (Replaced(HAPROXY, " on-marked-down shutdown-sessions", ""),),
        "sessions",
        r"haproxy\.cfg: on-marked-down shutdown-sessions is not set",
        ("V12",),
    ),
    "time-outs": Mistake(
        "an idle client is cut when its heartbeat is a moment late",
        (
            Replaced(HAPROXY, "timeout client 3m", "timeout client 1m"),
            Replaced(HAPROXY, "timeout server 3m", "timeout server 1m"),
            Replaced(BROKER, CONF, "heartbeat = 60\n"),
        ),
        CHECK,
        r"haproxy\.cfg:16: warning: timeout client of 60 s is shorter than two heartbeats of 60 s",
    ),
    "open-statistics": Mistake(
        "everybody reads the statistics page",
        (Replaced(HAPROXY, '    stats auth "${STATS_USER}:${STATS_PASSWORD}"\n', ""),),
        "open doors",
        r"haproxy\.cfg:46: stats uri /haproxy-stats",
        ("G9",),
    ),
    "no-such-script": Mistake(
        "the notify script is named and nowhere there",
        (Replaced(VRRP, "/etc/keepalived/notify.sh", "/etc/keepalived/vip_changed.sh", times=2),),
        ENGINE,
        r"keepalived\.conf:53: warning: /etc/keepalived/vip_changed\.sh",
    ),
    "policy": Mistake(
        "the mirroring policy matches no queue: each has one copy",
        (Replaced(OBJECTS, '"pattern": ".*"', '"pattern": "^ha\\\\."'),),
        CHECK,
        r"definitions\.json:\d+: warning: policy copies: \^ha\\\. matches no queue defined in vhost hrsystem",
        ("G3",),
    ),
    "fleeting-queue": Mistake(
        "a queue that is not durable is gone after a restart",
        (Replaced(OBJECTS, '"test_queue", "vhost": "hrsystem", "durable": true', '"test_queue", "vhost": "hrsystem", "durable": false'),),
        CHECK,
        r"definitions\.json:\d+: warning: queue test_queue is not durable",
    ),
    "partitions": Mistake(
        "nothing is said of partitions: a cut cluster goes on as two",
        (Replaced(BROKER, "cluster_partition_handling = pause_minority\n", ""),),
        "partition",
        r"rabbitmq\.conf: cluster_partition_handling is not set",
        ("P2", "P3"),
    ),
    "guest": Mistake(
        "guest logs in through the VIP, with the password that everybody knows",
        (
            Replaced(OBJECTS, USERS, USERS + GUEST),
            Replaced(BROKER, CONF, f"{CONF}loopback_users = none\n"),
        ),
        "open doors",
        r'definitions\.json:4: "name": "guest"',
        ("G9",),
    ),
}  # fmt: skip
"""Beside them the printed stack has one disc node and two RAM nodes, which ``--rmq-topology=3node-ram`` makes of any configuration, and
a keepalived that is not started with its host, which no file says."""


def main(arguments: Sequence[str]) -> int:
    if len(arguments) != 2 or arguments[0] not in MISTAKES:
        for name, mistake in MISTAKES.items():
            print(f"{name:16} {mistake.what}")
        return 0 if not arguments else 2
    name, folder = arguments[0], Path(arguments[1])
    mistake = MISTAKES[name]
    try:
        write_edited(MENDED, folder, mistake.edits)
    except (OSError, EditFailed) as error:
        print(f"howto: {error}", file=sys.stderr)
        return 1
    print(f"howto: the mended configuration with the mistake {name} is in {folder}")
    if mistake.shown_by:
        tests = build_selection(mistake.shown_by, index_tests())
        print(
            f"howto: {' and '.join(mistake.shown_by)} should be red: pytest suites/ --rmq-config={folder} -k '{tests}'"
        )
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
