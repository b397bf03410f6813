"""``python -m tests.mutation.howto [NAME DIR]`` isolates the mistakes of examples/howto-2016/printed.

Without arguments, it lists them. Otherwise it writes the mended configuration with that one mistake to DIR, for use
with ``--rmq-config``.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.mutation.edits import Edit, EditFailed, Replaced, write_edited
from tests.mutation.scenarios import build_selection, index_tests

EXAMPLE = Path(__file__).resolve().parents[2] / "examples" / "howto-2016"
PRINTED = EXAMPLE / "printed"
MENDED = EXAMPLE / "mended"
VRRP = "keepalived.conf"
HAPROXY = "haproxy.cfg"
BROKER = "rabbitmq.conf"
DEFINITIONS = "definitions.json"

CHECK = "check"
ENGINE = "engine"


@dataclass(frozen=True)
class Mistake:
    """One mistake of the how-to, as edits of the mended configuration."""

    what: str
    edits: tuple[Edit, ...]
    seen_by: str = ""
    """What reports it: ``CHECK`` for ``rmqha config check`` without an engine, ``ENGINE`` for the programs' own
    validators, or the measure whose suspects include the line. Empty if the files do not reveal it.
    """
    says: str = ""
    """A regular expression for that report, with its file and line."""
    shown_by: tuple[str, ...] = ()
    """The ids of the scenarios that must fail. Empty if every promise holds, or if the stack does not start."""


GUEST = """\
    {
      "name": "guest",
      "password_hash": "kI3GDrLPTd0SPrqCSPBVc7H0/VlwFz54baItYvMrXncAEsOq",
      "hashing_algorithm": "rabbit_password_hashing_sha256",
      "tags": "administrator"
    },
"""
USERS = '  "users": [\n'
HEARTBEAT = "heartbeat = 20\n"
SECRET = "        include /etc/keepalived/auth_pass.conf\n"
AMQP_CHECK = """\
    option tcp-check
    tcp-check connect port 5672
    tcp-check send-binary 414d515000000901
    tcp-check expect binary 01
"""

MISTAKES: Mapping[str, Mistake] = {
    "passwords": Mistake(
        what="the balancers have different passwords: each holds both VIPs",
        edits=(
            Replaced(VRRP, SECRET, "        @lb1 auth_pass hrsystem\n        @lb2 auth_pass balancer-02\n", times=2),
        ),
        seen_by=CHECK,
        says=r"keepalived\.conf:45: warning: the passwords differ",
        shown_by=("G3",),
    ),
    "weight": Mistake(
        what="a failed check takes 2 off a priority that is 240 higher",
        edits=(
            Replaced(
                VRRP,
                '    script "/etc/keepalived/check_haproxy.sh"\n',
                '    script "/etc/keepalived/check_haproxy.sh"\n    weight 2\n',
            ),
            Replaced(VRRP, "    nopreempt\n", "", times=2),
        ),
        seen_by="take-over",
        says=r"keepalived\.conf:21: weight 2",
        shown_by=("G7",),
    ),
    "killall": Mistake(
        what="the check looks for a process, which a frozen haproxy still has",
        edits=(
            Replaced(
                "check_haproxy.sh",
                "exec curl -fsS -o /dev/null --max-time 1 http://127.0.0.1:8405/alive\n",
                "exec killall -0 haproxy\n",
            ),
        ),
        seen_by="take-over",
        says=r"check_haproxy\.sh:3: exec killall -0 haproxy",
        shown_by=("G7",),
    ),
    "preemption": Mistake(
        what="a balancer that returns takes its VIP back at once",
        edits=(Replaced(VRRP, "    nopreempt\n", "", times=2),),
        seen_by="return",
        says=r"keepalived\.conf(:\d+)?: nopreempt or preempt_delay is not set",
        shown_by=("G8",),
    ),
    "old-listen": Mistake(
        what="an address in the line of listen: haproxy does not start",
        edits=(Replaced(HAPROXY, "listen statistics\n    bind 0.0.0.0:8888\n", "listen statistics 0.0.0.0:8888\n"),),
        seen_by=ENGINE,
        says=r"haproxy\.cfg:42: error",
    ),
    "stray-blank": Mistake(
        what="a blank in the address of the statistics page: it is at / instead",
        edits=(Replaced(HAPROXY, "stats uri /haproxy-stats", "stats uri / haproxy-stats"),),
        seen_by=CHECK,
        says=r"haproxy\.cfg:46: warning: the stats URI is /, and HAProxy ignores haproxy-stats",
    ),
    "http-options": Mistake(
        what="options for HTTP on AMQP do nothing",
        edits=(Replaced(HAPROXY, "    option tcplog\n", "    option httplog\n    option http-server-close\n"),),
        seen_by=ENGINE,
        says=r"haproxy\.cfg:\d+: warning",
    ),
    "connects-only": Mistake(
        what="the check connects and says nothing: a frozen broker stays UP",
        edits=(Replaced(HAPROXY, AMQP_CHECK, ""),),
        seen_by="marked down",
        says=r"haproxy\.cfg(:\d+)?: tcp-check expect, http-check or option httpchk is not set",
        shown_by=("V12",),
    ),
    "sessions-stay": Mistake(
        what="clients stay connected to a broker that is DOWN",
        edits=(Replaced(HAPROXY, " on-marked-down shutdown-sessions", ""),),
        seen_by="sessions",
        says=r"haproxy\.cfg(:\d+)?: on-marked-down shutdown-sessions is not set",
        shown_by=("V12",),
    ),
    "time-outs": Mistake(
        what="an idle client is cut when its heartbeat is a moment late",
        edits=(
            Replaced(HAPROXY, "timeout client 3m", "timeout client 1m"),
            Replaced(HAPROXY, "timeout server 3m", "timeout server 1m"),
            Replaced(BROKER, HEARTBEAT, "heartbeat = 60\n"),
        ),
        seen_by=CHECK,
        says=r"haproxy\.cfg:16: warning: timeout client of 60 s can disconnect an idle client",
    ),
    "open-statistics": Mistake(
        what="everybody reads the statistics page",
        edits=(Replaced(HAPROXY, '    stats auth "${STATS_USER}:${STATS_PASSWORD}"\n', ""),),
        seen_by="open doors",
        says=r"haproxy\.cfg:46: stats uri /haproxy-stats",
        shown_by=("G9",),
    ),
    "no-such-script": Mistake(
        what="the notify script is named and nowhere there",
        edits=(Replaced(VRRP, "/etc/keepalived/notify.sh", "/etc/keepalived/vip_changed.sh", times=2),),
        seen_by=ENGINE,
        says=r"keepalived\.conf:53: warning: /etc/keepalived/vip_changed\.sh",
    ),
    "policy": Mistake(
        what="the mirroring policy matches no queue: each has one copy",
        edits=(Replaced(DEFINITIONS, '"pattern": ".*"', '"pattern": "^ha\\\\."'),),
        seen_by=CHECK,
        says=r"definitions\.json:\d+: warning: policy copies: \^ha\\\. matches no queue defined in vhost hrsystem",
        shown_by=("G3",),
    ),
    "fleeting-queue": Mistake(
        what="a queue that is not durable is gone after a restart",
        edits=(
            Replaced(
                DEFINITIONS,
                '"test_queue", "vhost": "hrsystem", "durable": true',
                '"test_queue", "vhost": "hrsystem", "durable": false',
            ),
        ),
        seen_by=CHECK,
        says=r"definitions\.json:\d+: warning: queue test_queue is not durable",
    ),
    "partitions": Mistake(
        what="nothing is said of partitions: a cut cluster goes on as two",
        edits=(Replaced(BROKER, "cluster_partition_handling = pause_minority\n", ""),),
        seen_by="partition",
        says=r"rabbitmq\.conf: cluster_partition_handling is not set",
        shown_by=("P2", "P3"),
    ),
    "guest": Mistake(
        what="guest logs in through the VIP, with the password that everybody knows",
        edits=(
            Replaced(DEFINITIONS, USERS, USERS + GUEST),
            Replaced(BROKER, HEARTBEAT, f"{HEARTBEAT}loopback_users = none\n"),
        ),
        seen_by="open doors",
        says=r'definitions\.json:4: user guest: "name": "guest"',
        shown_by=("G9",),
    ),
}
"""The printed stack has two more mistakes, which are not in its configuration files: it has only one disc node
(``--rmq-topology=3node-ram``), and keepalived does not start at boot.
"""


def main(arguments: Sequence[str]) -> int:
    if len(arguments) != 2 or arguments[0] not in MISTAKES:
        for name, mistake in MISTAKES.items():
            print(f"{name:16} {mistake.what}")
        return 0 if not arguments else 2
    name = arguments[0]
    folder = Path(arguments[1])
    mistake = MISTAKES[name]
    try:
        write_edited(MENDED, folder, mistake.edits)
    except (OSError, EditFailed) as error:
        print(f"howto: {error}", file=sys.stderr)
        return 1
    print(f"howto: the mended configuration with the mistake {name} is in {folder}")
    if mistake.shown_by:
        tests = build_selection(mistake.shown_by, index_tests())
        ids = " and ".join(mistake.shown_by)
        options = f"--rmq-config={folder} --rmq-agreement={EXAMPLE / 'agreement.yaml'}"
        print(f"howto: {ids} should be red: pytest suites/ {options} -k '{tests}'")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
