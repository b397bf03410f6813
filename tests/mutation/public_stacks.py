"""Publicly reported configurations, recreated as changes to the reference.

Some are unusual but sound, and others have a known mistake. Names, addresses and passwords are the reference's.
"""

from __future__ import annotations

from tests.mutation.edits import Added, Certificate, Edit, OwnCopy, Removed, Replaced, SavedOnWindows, Shared
from tests.mutation.mutant import Harmless, Mutant, MutantOfStack
from tests.mutation.mutants import BY_ID
from tests.mutation.mutants_brokers import CONF, DEFINITIONS, HEARTBEAT, LONG_IDLE, USER
from tests.mutation.mutants_haproxy import AMQP_CHECK, AMQP_SERVERS, CFG, DEFAULT_SERVER
from tests.mutation.mutants_keepalived import FALL, LB1_CONF, LB2_CONF, NOT_TAKEN

ADVANCED = "advanced.config"
CLASSIC = "rabbitmq.config"
VRRP = "keepalived.conf"
LB1_ADDRESS = "198.18.40.43"
LB2_ADDRESS = "198.18.40.44"

AMQP = "    bind 0.0.0.0:5672\n"
MANAGEMENT = "    bind 0.0.0.0:15672\n"
TLS = "ssl crt /etc/haproxy/tls/rabbitmq.pem"
AMQP_SECTIONS = f"""\
frontend amqp
{AMQP}    default_backend amqp_brokers

backend amqp_brokers
    balance roundrobin
    # A check that only connects shows a frozen broker as UP. \
This one sends the AMQP header and expects a frame in return.
{AMQP_CHECK}\
    # rise 2: no clients for a broker that is still starting. \
shutdown-sessions: no client stays connected to a dead one.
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
INSTANCE_END = '    notify "/etc/keepalived/notify.sh"\n}\n'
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
ONE_SETTING_PER_LINE = Replaced(ADVANCED, " {rabbit, [{", " {rabbit, [\n   {")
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
    """Add a setting to advanced.config, where it overrides the correct value in rabbitmq.conf."""
    return Replaced(ADVANCED, " {rabbit, [\n", f" {{rabbit, [\n   {setting},\n")


def _per_balancer(prefix: str, lb1_value: str, lb2_value: str) -> Replaced:
    """Replace a line of the shared keepalived.conf with a conditional line for each balancer."""
    return Replaced(VRRP, prefix + lb1_value, f"@lb1 {prefix}{lb1_value}@lb2 {prefix}{lb2_value}")


def _with_two_vips(file: str, priority: int, own: str, other: str) -> tuple[Edit, ...]:
    """Move opening braces to their own lines, and add a second VRRP instance."""
    edits = []
    for block in BLOCKS:
        indent = block.removesuffix(block.lstrip())
        edits.append(Replaced(file, f"{block} {{\n", f"{block}\n{indent}{{\n"))
    second_instance = SECOND_VIP.format(priority=priority, own=own, other=other)
    edits.append(Replaced(file, INSTANCE_END, INSTANCE_END + second_instance))
    return tuple(edits)


PUBLIC_STACKS: tuple[Mutant | Harmless, ...] = (
    Harmless(
        id="other-port",
        description="AMQP at the VIP on 5670, because a broker on the same host uses 5672",
        edits=OTHER_PORTS,
        scenarios=("G6", "G5"),
    ),
    MutantOfStack(
        id="other-port-killall",
        description="AMQP at the VIP on 5670, and `killall -0 haproxy` as keepalived's check",
        exposed_by="HAFREEZE",
        edits=tuple(
            Replaced(file, SCRIPT, '    script "/usr/bin/killall -0 haproxy"\n') for file in (LB1_CONF, LB2_CONF)
        ),
        scenarios=("G7",),
        expected_failure=NOT_TAKEN,
        base_edits=OTHER_PORTS,
    ),
    Harmless(
        id="one-active",
        description="one active broker, two that are `backup`",
        edits=tuple(
            Replaced(CFG, f":5672 check\n{after}", f":5672 check backup\n{after}")
            for after in ("    server rmq3", "\n")
        ),
        scenarios=("G6", "G5"),
    ),
    Harmless(
        id="one-keepalived-conf",
        description="one `keepalived.conf` for both balancers, with `@lb1` and `@lb2` lines",
        edits=(
            Shared("lb1", VRRP),
            Removed(LB2_CONF),
            _per_balancer("    router_id ", "lb1\n", "lb2\n"),
            _per_balancer("    priority ", "150\n", "100\n"),
            _per_balancer("    unicast_src_ip ", f"{LB1_ADDRESS}\n", f"{LB2_ADDRESS}\n"),
            _per_balancer("        ", f"{LB2_ADDRESS}\n", f"{LB1_ADDRESS}\n"),
        ),
        scenarios=("G7", "G8"),
    ),
    Harmless(
        id="management-only",
        description="only the management API is behind the VIP: clients know all brokers",
        edits=(
            Replaced(CFG, AMQP_SECTIONS, "# AMQP is not here: clients have a list of the brokers.\n"),
            Replaced(CFG, MANAGEMENT, "    mode http\n    option forwardfor\n    bind 198.18.40.46:15672\n"),
            Replaced(CFG, "\nbackend management_brokers\n", "\nbackend management_brokers\n    mode http\n"),
        ),
        scenarios=("G3", "G7", "G9"),
    ),
    Harmless(
        id="tls-at-haproxy",
        description="TLS terminates at HAProxy; clients have only port 5671",
        edits=(
            Certificate("tls/rabbitmq.pem"),
            Replaced(CFG, AMQP, f"    bind *:5671 {TLS}\n"),
            Replaced(CFG, MANAGEMENT, f"    bind *:15671 {TLS}\n"),
        ),
        scenarios=("G6", "G9", "G5"),
    ),
    Mutant(
        id="quorum-loaded-alone",
        description="a quorum queue in `load_definitions`: the first broker declares it alone",
        exposed_by="BOOT",
        edits=(QUORUM_QUEUE,),
        scenarios=("G3",),
        expected_failure=r"each_queue_has_its_replicas.*queue events in vhost orders",
    ),
    Harmless(
        id="quorum-loaded-late",
        description="a quorum queue in `load_definitions`, with `cluster_formation.target_cluster_size_hint = 3`",
        edits=(QUORUM_QUEUE, Replaced(CONF, HEARTBEAT, f"{HEARTBEAT}cluster_formation.target_cluster_size_hint = 3\n")),
        scenarios=("G10", "G3"),
    ),
    MutantOfStack(
        id="nopreempt-weight",
        description="a weight larger than the gap between the priorities, with `nopreempt`",
        exposed_by="HAFREEZE",
        edits=tuple(Replaced(file, FALL, f"{FALL}    weight 2\n") for file in (LB1_CONF, LB2_CONF)),
        scenarios=("G7",),
        expected_failure=NOT_TAKEN,
        base_edits=(Replaced(LB1_CONF, "priority 150", "priority 101"),),
    ),
    Harmless(
        id="two-vips",
        description="two VIPs without a sync group, braces on lines of their own",
        edits=(
            *_with_two_vips(LB1_CONF, 150, LB1_ADDRESS, LB2_ADDRESS),
            *_with_two_vips(LB2_CONF, 100, LB2_ADDRESS, LB1_ADDRESS),
        ),
        scenarios=("G7", "G8"),
    ),
    Harmless(
        id="time-outs-overridden",
        description="short time-outs in `defaults`, 3 h where AMQP is",
        edits=(
            Replaced(CONF, HEARTBEAT, "heartbeat = 30\n"),
            Replaced(CFG, "timeout client 3m", "timeout client 50000"),
            Replaced(CFG, "timeout server 3m", "timeout server 50000"),
            Replaced(CFG, AMQP, f"{AMQP}    timeout client 3h\n"),
            Replaced(CFG, "\nbackend amqp_brokers\n", "\nbackend amqp_brokers\n    timeout server 3h\n"),
        ),
        scenarios=("G1", "G6"),
    ),
    MutantOfStack(
        id="advanced-heartbeat",
        description="`heartbeat` 0 in `advanced.config`, overriding the good value in `rabbitmq.conf`",
        exposed_by="LBCUT, FREEZE",
        edits=(_in_advanced("{heartbeat, 0}"),),
        scenarios=("G2",),
        expected_failure=BY_ID["R08"].expected_failure,
        base_edits=(ONE_SETTING_PER_LINE, *LONG_IDLE),
    ),
    MutantOfStack(
        id="advanced-partitions",
        description="`cluster_partition_handling` ignore in `advanced.config`",
        exposed_by="PART + heal",
        edits=(_in_advanced("{cluster_partition_handling, ignore}"),),
        scenarios=("P2", "P3"),
        expected_failure=BY_ID["R01"].expected_failure,
        base_edits=(ONE_SETTING_PER_LINE,),
    ),
    Harmless(
        id="windows-definitions",
        description="definitions saved on Windows, with BOM, CRLF and umlauts",
        edits=(
            UMLAUTS,
            Replaced(DEFINITIONS, POLICIES, QUEUE.format("ha.aufträge", "") + POLICIES),
            SavedOnWindows(DEFINITIONS),
        ),
        scenarios=("G10", "G3"),
    ),
    Harmless(
        id="windows-definitions-4.3",
        description="the same on a release series that strips the BOM",
        edits=(UMLAUTS, SavedOnWindows(DEFINITIONS)),
        scenarios=("G3",),
        series="4.3",
    ),
    Harmless(
        id="default-ticks",
        description="no `advanced.config`, so a silent cut is noticed after a minute",
        edits=(Removed(ADVANCED),),
        scenarios=("P2", "P3"),
    ),
    Harmless(
        id="slow-adverts",
        description="`advert_int 2`, and a `maxconn` beyond the open files with `no strict-limits`",
        edits=(
            *(Replaced(file, "advert_int 1", "advert_int 2") for file in (LB1_CONF, LB2_CONF)),
            Replaced(CFG, "    maxconn 8000\n", "    maxconn 600000\n    no strict-limits\n"),
        ),
        scenarios=("V2",),
    ),
    MutantOfStack(
        id="master-and-nopreempt",
        description="a weight on a `state MASTER` whose partner has `nopreempt`",
        exposed_by="HAKILL",
        edits=tuple(Replaced(file, FALL, f"{FALL}    weight -20\n") for file in (LB1_CONF, LB2_CONF)),
        scenarios=("V4",),
        expected_failure=NOT_TAKEN,
        base_edits=(
            Replaced(LB1_CONF, "    state BACKUP\n", "    state MASTER\n"),
            Replaced(LB1_CONF, "    nopreempt\n", ""),
        ),
    ),
    Harmless(
        id="chained",
        description=(
            "TLS from a `crt-list` whose certificate was left out, forwarded through a socket; an `include` "
            "after `@lb1`"
        ),
        edits=(
            Added("certificates.txt", "/etc/haproxy/tls/amqp.pem\n"),
            Replaced(CFG, f"frontend amqp\n{AMQP}", CHAINED),
            Added("lb1/priority.conf", "priority 150\n"),
            Replaced(LB1_CONF, "    priority 150\n", "@lb1 include ${_PWD}/priority.conf\n"),
        ),
        scenarios=("G6", "V4"),
    ),
    Mutant(
        id="loopback-broker",
        description="one broker listens only on the loopback address",
        exposed_by="BOOT",
        edits=(OwnCopy("rmq2", CONF), Replaced(f"rmq2/{CONF}", "default = 5672", "default = 127.0.0.1:5672")),
        scenarios=("G3",),
        expected_failure=r"broker rmq2 is running but unreachable",
    ),
    Mutant(
        id="few-connections",
        description="`maxconn 14` for AMQP: consumers cannot connect, but nothing is lost",
        exposed_by="KILL",
        edits=(Replaced(CFG, AMQP, f"{AMQP}    maxconn 14\n"),),
        scenarios=("G5",),
        expected_failure=r"survivors_accept_clients",
    ),
    Mutant(
        id="vip-of-one",
        description="the second balancer has a different address from the VIP",
        exposed_by="HAKILL",
        edits=(Replaced(LB2_CONF, "198.18.40.46", "198.18.40.45"),),
        scenarios=("V4",),
        expected_failure=f"{NOT_TAKEN}|no balancer holds",
    ),
    Harmless(
        id="erlang-terms",
        description="a `rabbitmq.config` in Erlang terms",
        edits=(Removed(CONF), Removed(ADVANCED), Added(CLASSIC, TERMS)),
        scenarios=("G10", "G2", "P2"),
    ),
)
