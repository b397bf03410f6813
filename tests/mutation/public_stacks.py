"""What people run and report in public, each as a change of the reference: right in spite of its looks, or with a known mistake.

Names, addresses and passwords are the reference's. Of a mistake only ``edits`` are to blame, what else its stack has is ``around``.
"""

from __future__ import annotations

from tests.mutation.edits import Added, Certificate, Edit, OwnCopy, Removed, Replaced, SavedOnWindows, Shared
from tests.mutation.mutant import Harmless, Mutant, MutantOfStack
from tests.mutation.mutants import BY_ID
from tests.mutation.mutants_brokers import CONF, DEFINITIONS, HEARTBEAT, LONG_IDLE, USER
from tests.mutation.mutants_haproxy import AMQP_CHECK, AMQP_SERVERS, CFG, DEFAULT_SERVER
from tests.mutation.mutants_keepalived import FALL, LB1_CONF, LB2_CONF, NOT_TAKEN

ADVANCED, CLASSIC, VRRP = "advanced.config", "rabbitmq.config", "keepalived.conf"
OWN, OTHER = "198.18.40.43", "198.18.40.44"

AMQP, MANAGEMENT = "    bind 0.0.0.0:5672\n", "    bind 0.0.0.0:15672\n"
TLS = "ssl crt /etc/haproxy/tls/rabbitmq.pem"
AMQP_SECTIONS = f"""\
frontend amqp
{AMQP}    default_backend amqp_brokers

backend amqp_brokers
    balance roundrobin
    # A check that only connects shows a frozen broker as UP. This one sends the AMQP header and expects a frame in return.
{AMQP_CHECK}\
    # rise 2: no clients for a broker that is still starting. shutdown-sessions: no client stays connected to a dead one.
{DEFAULT_SERVER}{AMQP_SERVERS}"""
CHAINED = """\
listen amqps
    bind *:5670 ssl crt-list /etc/haproxy/certificates.txt
    server inner abns@amqp

frontend amqp
    bind abns@amqp
"""
OTHER_PORTS = (Replaced(CFG, AMQP, "    bind *:5670\n"), Replaced(CFG, MANAGEMENT, "    bind *:15670\n"))

SCRIPT = '    script "/etc/keepalived/check_haproxy.sh"\n'
BLOCKS = ("vrrp_script chk_haproxy", "vrrp_instance rabbitmq", "    unicast_peer", "    track_script")
LAST_OF_VRRP = '    notify "/etc/keepalived/notify.sh"\n}\n'
SECOND_VIP = """\

# for operators
vrrp_instance operators
{{
    state BACKUP
    nopreempt
    interface eth0
    virtual_router_id 112
    priority {priority}
    advert_int 1
    garp_master_refresh 5
    unicast_src_ip {own}
    unicast_peer
    {{
        {other}
    }}
    virtual_ipaddress
    {{
        198.18.40.45/24 dev eth0
    }}
    track_script
    {{
        chk_haproxy
    }}
}}
"""

POLICIES = '  "policies": ['
QUEUE = """\
  "queues": [
    {{
      "vhost": "orders",
      "name": "{}",
      "durable": true,
      "auto_delete": false,
      "arguments": {{{}}}
    }}
  ],
"""
QUORUM_QUEUE = Replaced(DEFINITIONS, POLICIES, QUEUE.format("events", '"x-queue-type": "quorum"') + POLICIES)
UMLAUTS = Replaced(DEFINITIONS, USER, USER.rstrip("\n") + ",\n" + USER.replace("orders-app", "Müller"))
A_LINE_EACH = Replaced(ADVANCED, " {rabbit, [{", " {rabbit, [\n   {")
TERMS = """\
%% Everything in Erlang terms, which are older than rabbitmq.conf.
[
 {kernel, [{net_ticktime, 8}]},
 {rabbit, [
   {cluster_partition_handling, pause_minority},
   {cluster_formation, [
     {peer_discovery_backend, rabbit_peer_discovery_classic_config},
     {randomized_startup_delay_range, {0, 2}}
   ]},
   {cluster_nodes, {['rabbit@rmq1', 'rabbit@rmq2', 'rabbit@rmq3'], disc}},
   {load_definitions, "/etc/rabbitmq/definitions.json"},
   {heartbeat, 20},
   {queue_master_locator, <<"min-masters">>},
   {tcp_listeners, [5672]},
   {log, [{console, [{enabled, true}, {level, info}]}, {file, [{file, false}]}]},
   {vm_memory_high_watermark, {absolute, "1GB"}},
   {disk_free_limit, "500MB"},
   {collect_statistics_interval, 2000},
   {classic_queue_shutdown_timeout, 5000}
 ]},
 {rabbitmq_management, [{tcp_config, [{port, 15672}]}]}
].
"""


def _in_advanced(setting: str) -> Replaced:
    """``rabbitmq.conf`` goes on saying the right value, which is no longer in force."""
    return Replaced(ADVANCED, " {rabbit, [\n", f" {{rabbit, [\n   {setting},\n")


def _of_each(before: str, one: str, two: str) -> Replaced:
    """A line of both balancers' file that differs between them."""
    return Replaced(VRRP, before + one, f"@lb1 {before}{one}@lb2 {before}{two}")


def _with_two_vips(file: str, priority: int, own: str, other: str) -> tuple[Edit, ...]:
    second = SECOND_VIP.format(priority=priority, own=own, other=other)
    blanks = {block: " " * (len(block) - len(block.lstrip())) for block in BLOCKS}
    braces = [Replaced(file, f"{block} {{\n", f"{block}\n{blank}{{\n") for block, blank in blanks.items()]
    return (*braces, Replaced(file, LAST_OF_VRRP, LAST_OF_VRRP + second))


PUBLIC_STACKS: tuple[Mutant | Harmless, ...] = (
    Harmless(
        "other-port",
        "AMQP at the VIP on 5670, because a broker on the same host uses 5672",
        OTHER_PORTS,
        ("G6", "G5"),
    ),
    MutantOfStack(
        "other-port-killall",
        "AMQP at the VIP on 5670, and `killall -0 haproxy` as keepalived's check",
        "HAFREEZE",
        tuple(Replaced(file, SCRIPT, '    script "/usr/bin/killall -0 haproxy"\n') for file in (LB1_CONF, LB2_CONF)),
        ("G7",),
        NOT_TAKEN,
        around=OTHER_PORTS,
    ),
    Harmless(
        "one-active",
        "one active broker, two that are `backup`",
        tuple(
            Replaced(CFG, f":5672 check\n{after}", f":5672 check backup\n{after}")
            for after in ("    server rmq3", "\n")
        ),
        ("G6", "G5"),
    ),
    Harmless(
        "one-keepalived-conf",
        "one `keepalived.conf` for both balancers, with `@lb1` and `@lb2` lines",
        (
            Shared("lb1", VRRP),
            Removed(LB2_CONF),
            _of_each("    router_id ", "lb1\n", "lb2\n"),
            _of_each("    priority ", "150\n", "100\n"),
            _of_each("    unicast_src_ip ", f"{OWN}\n", f"{OTHER}\n"),
            _of_each("        ", f"{OTHER}\n", f"{OWN}\n"),
        ),
        ("G7", "G8"),
    ),
    Harmless(
        "management-only",
        "only the management API is behind the VIP: clients know all brokers",
        (
            Replaced(CFG, AMQP_SECTIONS, "# AMQP is not here: clients have a list of the brokers.\n"),
            Replaced(CFG, MANAGEMENT, "    mode http\n    option forwardfor\n    bind 198.18.40.46:15672\n"),
            Replaced(CFG, "\nbackend management_brokers\n", "\nbackend management_brokers\n    mode http\n"),
        ),
        ("G3", "G7", "G9"),
    ),
    Harmless(
        "tls-at-haproxy",
        "TLS terminates at HAProxy; clients have only port 5671",
        (
            Certificate("tls/rabbitmq.pem"),
            Replaced(CFG, AMQP, f"    bind *:5671 {TLS}\n"),
            Replaced(CFG, MANAGEMENT, f"    bind *:15671 {TLS}\n"),
        ),
        ("G6", "G9", "G5"),
    ),
    Mutant(
        "quorum-loaded-alone",
        "a quorum queue in `load_definitions`: the first broker declares it alone",
        "BOOT",
        (QUORUM_QUEUE,),
        ("G3",),
        r"queue events in vhost orders has 1 replica instead of 3",
    ),
    Harmless(
        "quorum-loaded-late",
        "a quorum queue in `load_definitions`, with `cluster_formation.target_cluster_size_hint = 3`",
        (QUORUM_QUEUE, Replaced(CONF, HEARTBEAT, f"{HEARTBEAT}cluster_formation.target_cluster_size_hint = 3\n")),
        ("G10", "G3"),
    ),
    MutantOfStack(
        "nopreempt-weight",
        "a weight larger than the gap between the priorities, with `nopreempt`",
        "HAFREEZE",
        tuple(Replaced(file, FALL, f"{FALL}    weight 2\n") for file in (LB1_CONF, LB2_CONF)),
        ("G7",),
        NOT_TAKEN,
        around=(Replaced(LB1_CONF, "priority 150", "priority 101"),),
    ),
    Harmless(
        "two-vips",
        "two VIPs without a sync group, braces on lines of their own",
        (*_with_two_vips(LB1_CONF, 150, OWN, OTHER), *_with_two_vips(LB2_CONF, 100, OTHER, OWN)),
        ("G7", "G8"),
    ),
    Harmless(
        "time-outs-overridden",
        "short time-outs in `defaults`, 3 h where AMQP is",
        (
            Replaced(CONF, HEARTBEAT, "heartbeat = 30\n"),
            Replaced(CFG, "timeout client 3m", "timeout client 50000"),
            Replaced(CFG, "timeout server 3m", "timeout server 50000"),
            Replaced(CFG, AMQP, f"{AMQP}    timeout client 3h\n"),
            Replaced(CFG, "\nbackend amqp_brokers\n", "\nbackend amqp_brokers\n    timeout server 3h\n"),
        ),
        ("G1", "G6"),
    ),
    MutantOfStack(
        "advanced-heartbeat",
        "`heartbeat` 0 in `advanced.config`, overriding the good value in `rabbitmq.conf`",
        "LBCUT, FREEZE",
        (_in_advanced("{heartbeat, 0}"),),
        ("G2",),
        BY_ID["R08"].because,
        around=(A_LINE_EACH, *LONG_IDLE),
    ),
    MutantOfStack(
        "advanced-partitions",
        "`cluster_partition_handling` ignore in `advanced.config`",
        "PART + heal",
        (_in_advanced("{cluster_partition_handling, ignore}"),),
        ("P2", "P3"),
        BY_ID["R01"].because,
        around=(A_LINE_EACH,),
    ),
    Harmless(
        "windows-definitions",
        "definitions saved on Windows, with BOM, CRLF and umlauts",
        (
            UMLAUTS,
            Replaced(DEFINITIONS, POLICIES, QUEUE.format("ha.aufträge", "") + POLICIES),
            SavedOnWindows(DEFINITIONS),
        ),
        ("G10", "G3"),
    ),
    Harmless(
        "windows-definitions-4.3",
        "the same on a release series that strips the BOM",
        (UMLAUTS, SavedOnWindows(DEFINITIONS)),
        ("G3",),
        line="4.3",
    ),
    Harmless(
        "default-ticks",
        "no `advanced.config`, so a silent cut is noticed after a minute",
        (Removed(ADVANCED),),
        ("P2", "P3"),
    ),
    Harmless(
        "slow-adverts",
        "`advert_int 2`, and a `maxconn` beyond the open files with `no strict-limits`",
        (
            *(Replaced(file, "advert_int 1", "advert_int 2") for file in (LB1_CONF, LB2_CONF)),
            Replaced(CFG, "    maxconn 8000\n", "    maxconn 600000\n    no strict-limits\n"),
        ),
        ("V2",),
    ),
    MutantOfStack(
        "master-and-nopreempt",
        "a weight on a `state MASTER` whose partner has `nopreempt`",
        "HAKILL",
        tuple(Replaced(file, FALL, f"{FALL}    weight -20\n") for file in (LB1_CONF, LB2_CONF)),
        ("V4",),
        NOT_TAKEN,
        around=(
            Replaced(LB1_CONF, "    state BACKUP\n", "    state MASTER\n"),
            Replaced(LB1_CONF, "    nopreempt\n", ""),
        ),
    ),
    Harmless(
        "chained",
        "TLS from a `crt-list` whose certificate was left out, forwarded through a socket; an `include` after `@lb1`",
        (
            Added("certificates.txt", "/etc/haproxy/tls/amqp.pem\n"),
            Replaced(CFG, f"frontend amqp\n{AMQP}", CHAINED),
            Added("lb1/priority.conf", "priority 150\n"),
            Replaced(LB1_CONF, "    priority 150\n", "@lb1 include ${_PWD}/priority.conf\n"),
        ),
        ("G6", "V4"),
    ),
    Mutant(
        "loopback-broker",
        "one broker listens only on the loopback address",
        "BOOT",
        (OwnCopy("rmq2", CONF), Replaced(f"rmq2/{CONF}", "default = 5672", "default = 127.0.0.1:5672")),
        ("G3",),
        r"broker rmq2 is running but unreachable",
    ),
    Mutant(
        "few-connections",
        "`maxconn 14` for AMQP: consumers cannot connect, but nothing is lost",
        "KILL",
        (Replaced(CFG, AMQP, f"{AMQP}    maxconn 14\n"),),
        ("G5",),
        r"survivors_accept_clients",
    ),
    Mutant(
        "vip-of-one",
        "the second balancer has a different address from the VIP",
        "HAKILL",
        (Replaced(LB2_CONF, "198.18.40.46", "198.18.40.45"),),
        ("V4",),
        f"{NOT_TAKEN}|no balancer holds",
    ),
    Harmless(
        "erlang-terms",
        "a `rabbitmq.config` in Erlang terms",
        (Removed(CONF), Removed(ADVANCED), Added(CLASSIC, TERMS)),
        ("G10", "G2", "P2"),
    ),
)
