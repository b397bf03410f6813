"""Mutants of keepalived.conf and of the scripts that it calls (K)."""

from __future__ import annotations

from tests.mutation.edits import Mode, Replaced
from tests.mutation.mutant import BRING_UP, Mutant

LB1_CONF = "lb1/keepalived.conf"
LB2_CONF = "lb2/keepalived.conf"
TWO_HOLDERS = r"both hold the VIP"
ADVERTS_LOST = rf"{TWO_HOLDERS}|return_interrupts_nobody"
"""The failure when a balancer's adverts do not reach its peer.

If that balancer starts first, both hold the VIP. Otherwise the peer takes the VIP when it returns.
"""
NOT_TAKEN = r"vip_is_taken_over|lb\d alone to hold the VIP"
TRACKED = "    track_script {\n        chk_haproxy\n    }\n"
FALL = "    fall 2\n    rise 2\n"
CHECK = "exec curl -fsS -o /dev/null --max-time 1 http://127.0.0.1:8405/alive\n"
ECHO = 'echo "$(date -u +%Y-%m-%dT%H:%M:%S.%3NZ) $1 $2 $3 $4" >> /var/log/keepalived/notify.log\n'
STARTS_AND_STOPS = """\
case "$3" in
  MASTER) pgrep -x haproxy || /usr/sbin/haproxy -W -D -f /etc/haproxy/haproxy.cfg -p /run/haproxy.pid ;;
  *) pkill -TERM -x haproxy ;;
esac
"""

ALL: tuple[Mutant, ...] = (
    Mutant(
        id="K01",
        description="`auth_pass` differs",
        exposed_by="S",
        edits=(Replaced(LB2_CONF, "        include /etc/keepalived/auth_pass.conf\n", "        auth_pass of-lb2\n"),),
        scenarios=BRING_UP,
        expected_failure=TWO_HOLDERS,
    ),
    Mutant(
        id="K03",
        description="`virtual_router_id` differs",
        exposed_by="S",
        edits=(Replaced(LB2_CONF, "virtual_router_id 111", "virtual_router_id 112"),),
        scenarios=BRING_UP,
        expected_failure=TWO_HOLDERS,
    ),
    Mutant(
        id="K05",
        description="`advert_int` differs (VRRP version 2)",
        exposed_by="S",
        edits=(Replaced(LB2_CONF, "advert_int 1", "advert_int 3"),),
        scenarios=BRING_UP,
        expected_failure=TWO_HOLDERS,
    ),
    Mutant(
        id="K06",
        description="`advert_int 10` on both",
        exposed_by="LBKILL",
        edits=tuple(Replaced(file, "advert_int 1", "advert_int 10") for file in (LB1_CONF, LB2_CONF)),
        scenarios=("G7",),
        expected_failure=NOT_TAKEN,
    ),
    Mutant(
        id="K08",
        description="`state MASTER` together with `nopreempt`",
        exposed_by="LBKILL + return",
        edits=(Replaced(LB1_CONF, "    state BACKUP\n", "    state MASTER\n"),),
        scenarios=("G8",),
        expected_failure=r"return_interrupts_nobody.*1 interruption",
    ),
    Mutant(
        id="K08b",
        description="no `nopreempt` but `preempt_delay 10`: the second interruption comes later, but it comes",
        exposed_by="LBKILL + return",
        edits=tuple(Replaced(file, "    nopreempt\n", "    preempt_delay 10\n") for file in (LB1_CONF, LB2_CONF)),
        scenarios=("G8",),
        expected_failure=r"return_interrupts_nobody.*1 interruption",
    ),
    Mutant(
        id="K09",
        description="script defined, not tracked",
        exposed_by="HAKILL, HAFREEZE",
        edits=tuple(Replaced(file, TRACKED, "") for file in (LB1_CONF, LB2_CONF)),
        scenarios=("G7", "V4"),
        expected_failure=NOT_TAKEN,
    ),
    Mutant(
        id="K10",
        description="weight −20 within a priority gap of 50",
        exposed_by="HAKILL, HAFREEZE",
        edits=tuple(Replaced(file, FALL, FALL + "    weight -20\n") for file in (LB1_CONF, LB2_CONF)),
        scenarios=("G7", "V4"),
        expected_failure=NOT_TAKEN,
    ),
    Mutant(
        id="K12",
        description="script not executable",
        exposed_by="HAKILL, HAFREEZE",
        edits=(Mode("check_haproxy.sh", 0o644),),
        scenarios=("G7", "V4"),
        expected_failure=NOT_TAKEN,
        blamed=(LB1_CONF, "check_haproxy.sh"),
    ),
    Mutant(
        id="K13",
        description="script security on, no script user",
        exposed_by="HAKILL, HAFREEZE",
        edits=tuple(Replaced(file, "    script_user root\n", "") for file in (LB1_CONF, LB2_CONF)),
        scenarios=("G7", "V4"),
        expected_failure=NOT_TAKEN,
    ),
    Mutant(
        id="K15",
        description="checks another process",
        exposed_by="HAKILL, HAFREEZE",
        edits=(Replaced("check_haproxy.sh", CHECK, "exec killall -0 keepalived\n"),),
        scenarios=("G7", "V4"),
        expected_failure=NOT_TAKEN,
    ),
    Mutant(
        id="K15a",
        description="`killall -0 haproxy` (passes on a frozen HAProxy)",
        exposed_by="HAFREEZE",
        edits=(Replaced("check_haproxy.sh", CHECK, "exec killall -0 haproxy\n"),),
        scenarios=("G7",),
        expected_failure=NOT_TAKEN,
    ),
    Mutant(
        id="K20",
        description="wrong `unicast_peer` on one side",
        exposed_by="S",
        edits=(Replaced(LB1_CONF, "        198.18.40.44\n", "        198.18.40.45\n"),),
        scenarios=(*BRING_UP, "G7", "G8"),
        expected_failure=ADVERTS_LOST,
        blamed=(LB1_CONF, "unicast_peer {"),
    ),
    Mutant(
        id="K20a",
        description="wrong `unicast_peer` on the standby",
        exposed_by="LBKILL + return",
        edits=(Replaced(LB2_CONF, "        198.18.40.43\n", "        198.18.40.45\n"),),
        scenarios=(*BRING_UP, "G7", "G8"),
        expected_failure=ADVERTS_LOST,
        blamed=(LB2_CONF, "unicast_peer {"),
    ),
    Mutant(
        id="K25",
        description="notify scripts start and stop HAProxy",
        exposed_by="S, LBKILL",
        edits=(Replaced("notify.sh", ECHO, ECHO + STARTS_AND_STOPS),),
        scenarios=BRING_UP,
        expected_failure=r"statistics page of|haproxy exited",
    ),
    Mutant(
        id="K27",
        description="preemption before HAProxy is ready",
        exposed_by="LBKILL + return",
        edits=tuple(Replaced(file, "    nopreempt\n", "") for file in (LB1_CONF, LB2_CONF)),
        scenarios=("G8",),
        expected_failure=r"return_interrupts_nobody.*1 interruption",
    ),
)
