"""Diagnosis rules for the brokers' settings, except for peer discovery.

A predicate usually reports a value that cannot be parsed, because it cannot be ruled out.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator

from pytest_rmqha.checkers.verdict import RECOVERS
from pytest_rmqha.config.diagnosis.broker_certainty import (
    forces_each_boot,
    gets_no_proxy_header,
    has_default_login,
    is_clustered,
    is_mnesia_cluster,
    may_force_boot,
    may_run_at_each_start,
    runs_at_each_start,
)
from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.diagnosis.edits import rabbitmq as edits
from pytest_rmqha.config.diagnosis.examples import (
    BASE_STACK,
    SERVER_LINE,
    Example,
    changed_setting,
    haproxy_cfg,
    rabbitmq_conf,
    text_file,
)
from pytest_rmqha.config.diagnosis.rule import (
    START_SCRIPTS,
    Match,
    Place,
    Prediction,
    always,
    finder_rule,
    rule,
)
from pytest_rmqha.config.diagnosis.stack_context import GUEST
from pytest_rmqha.config.diagnosis.values import measure_too_low
from pytest_rmqha.config.lint.peers import (
    PAUSE_NODES_PREFIX,
    STRATEGY_KEY,
)
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK, amqp_ports, management_ports
from pytest_rmqha.model import releases
from pytest_rmqha.model.expectations.problems import Symptom
from pytest_rmqha.model.known_failures import Race
from pytest_rmqha.model.objectives import HEARTBEAT, SHORT_TICK, TICK_TIME, USUAL_BROKERS
from pytest_rmqha.model.severity import Severity

MIN_HEARTBEAT = 5
"""Seconds. With a shorter heartbeat, busy clients are disconnected (rabbitmq.com/docs/heartbeats)."""
MAX_HEARTBEAT = 20
"""Seconds. With a longer heartbeat, dead clients are noticed late."""
TABLE_LOADING_DEFAULTS = {"mnesia_table_loading_retry_limit": 10, "mnesia_table_loading_retry_timeout": 30_000}
FREE_DISK = 4 * 2**30
"""Bytes. A run requires 5 GiB of free disk (``rmqha doctor``) and uses less than one."""
MIN_MEMORY = 256 * 2**20
"""Bytes that an idle broker may use."""
MIN_MEMORY_SHARE = 0.1
"""What an idle broker may use, as a share of the smallest supported machine (4 GiB)."""
EXHAUSTED_MEMORY = 64 * 2**20
"""Bytes. Every broker uses more."""
LARGE_DISK = 100 * 10**9
"""Bytes. Many servers have less free disk."""
BRIEF_TABLE_WAIT = 5_000
"""Milliseconds. With this wait, a run has seen a cold start fail."""

_ALL_ADDRESSES = ("", "0.0.0.0", "::")  # noqa: S104 - only compared, never bound
_HEARTBEAT = r"\s*heartbeat\s*="  # heartbeat = 10
_STRATEGY = r"\s*cluster_partition_handling\b"  # cluster_partition_handling = autoheal
_DECIMAL = re.compile(r"\d*\.?\d+")  # 0.4
_SIZE = re.compile(r"(\d+)\s*(?:([kmgtp])(i?b?))?")  # 512, 1g, 1gb, 1gi, 1gib
_SIZE_EXPONENTS = {"k": 1, "m": 2, "g": 3, "t": 4, "p": 5}


@finder_rule(
    id="rabbitmq.heartbeat-off",
    title="Heartbeats are disabled",
    pattern=rf"{_HEARTBEAT}\s*0+\s*$",
    symptoms=[Symptom.IDLE_CLIENT],
    warns=True,
    source="rabbitmq.com/docs/heartbeats",
    predicts=Prediction("G2", confirmed_on=("3.10",)),
    severity=Severity.OUTAGE,
    message="without heartbeats, any idle timeout disconnects an idle client",
    fix="Set heartbeat to between 5 and 20 seconds.",
    edit=edits.set_heartbeat,
    example=changed_setting("heartbeat", before=0, after=20),
)
def find_disabled_heartbeat(context: Context) -> Iterator[Place]:
    setting = context.settings.values.get("heartbeat")
    if setting and _to_integer(setting.value) == 0:
        yield Place.at_setting(setting, "heartbeat is 0, so dead connections are not detected")


@rule(
    id="rabbitmq.heartbeat-misfit",
    title="The heartbeat is too short, or too long for HAProxy's idle timeout",
    pattern=_HEARTBEAT,
    required=_HEARTBEAT,
    setting="heartbeat",
    default="heartbeat = 60",
    rank=1,
    symptoms=[Symptom.IDLE_CLIENT],
    severity=Severity.OUTAGE,
    risk_if=lambda match: 0 < _get_number(match, "heartbeat") < MIN_HEARTBEAT,
    depends_on="how long busy clients pause",
    message="the heartbeat must be at least 5 s, and at most half of HAProxy's idle timeout",
    fix="Set heartbeat to between 5 and 20 seconds.",
    edit=edits.set_heartbeat,
    example=changed_setting("heartbeat", before=1, after=20),
)
def disconnects_idle_clients(line: str, context: Context) -> bool:
    interval = _parse_number(line)
    if interval is None:
        return True
    haproxy_times_out_first = context.stack.idle_timeout < 2 * interval
    return interval < MIN_HEARTBEAT or haproxy_times_out_first


@rule(
    id="rabbitmq.heartbeat-slow",
    title="The brokers are slow to notice a dead client",
    pattern=_HEARTBEAT,
    required=_HEARTBEAT,
    setting="heartbeat",
    symptoms=[Symptom.SILENT_CLIENT],
    severity=Severity.OUTAGE,
    risk_if=lambda match: _get_number(match, "heartbeat") > HEARTBEAT,
    depends_on="whether clients ask for a shorter heartbeat",
    message="a dead client is noticed after two to three heartbeats, and never with 0",
    fix="Set heartbeat to between 5 and 20 seconds.",
    edit=edits.set_heartbeat,
    example=changed_setting("heartbeat", before=60, after=20),
)
def notices_dead_clients_late(line: str, _: Context) -> bool:
    interval = _parse_number(line)
    return interval is None or not 0 < interval <= MAX_HEARTBEAT


def _has_no_tls_listener(match: Match) -> bool:
    return not match.context.settings.with_prefix("listeners.ssl.")


rule(
    id="rabbitmq.no-tcp-listener",
    title="A broker has no listener for plain AMQP",
    pattern=r"\s*listeners\.tcp\s*=\s*none\b",
    symptoms=[Symptom.LISTENING],
    severity=Severity.OUTAGE,
    defect_if=_has_no_tls_listener,
    message="disables AMQP without TLS",
    fix="Use the same listeners on every broker.",
    example=Example(before=rabbitmq_conf("listeners.tcp = none"), after=rabbitmq_conf("listeners.tcp.default = 5672")),
)


def _serves_only_own_host(match: Match) -> bool:
    """Return whether the line is an AMQP listener, all of them are on loopback, and no balancer shares the host."""
    context = match.context
    facts = context.stack.facts
    if facts is None or context.member.address in facts.balancer_addresses.values():
        return False
    is_amqp = any(listener.line == match.number for listener in context.settings.with_prefix("listeners."))
    return is_amqp and not _has_public_listener(context, include_tls=True)


@rule(
    id="rabbitmq.listener-address",
    title="A broker does not listen on its own address",
    pattern=r"\s*(listeners\.(tcp|ssl)\.|management\.(tcp|ssl|listener)\.ip\b)",
    symptoms=[Symptom.LISTENING],
    severity=Severity.OUTAGE,
    defect_if=_serves_only_own_host,
    message="the broker does not listen on its own address",
    fix="Listen on all addresses, or on the broker's own.",
    edit=edits.listen_everywhere,
    example=changed_setting("listeners.tcp.default", before="127.0.0.1:5672", after="0.0.0.0:5672"),
)
def listens_elsewhere(line: str, context: Context) -> bool:
    if _is_extra_loopback_listener(line, context):
        return False
    host = _parse_value(line)
    if not line.startswith("management"):  # an AMQP listener is [HOST:]PORT
        host = host.rpartition(":")[0]
    reachable_hosts = (*_ALL_ADDRESSES, context.member.address)
    return host.strip("[]") not in reachable_hosts


@rule(
    id="rabbitmq.listener-port",
    title="The brokers listen on different ports",
    pattern=r"\s*(listeners\.(tcp|ssl)\.|management\.(tcp|ssl|listener)\.port\b)",
    symptoms=[Symptom.LISTENING],
    severity=Severity.OUTAGE,
    message="the other brokers listen on a different port",
    fix="Use the same port on every broker.",
    example=Example(
        before=text_file("rmq1/rabbitmq.conf", "listeners.tcp.default = 5673"),
        after=text_file("rmq1/rabbitmq.conf", "listeners.tcp.default = 5672"),
    ),
)
def uses_another_port(line: str, context: Context) -> bool:
    if _is_extra_loopback_listener(line, context):
        return False
    others = [files for files in context.stack.members if files is not context.files]
    if not others:
        return True
    port = _to_integer(_parse_value(line).rpartition(":")[2])
    find_ports = management_ports if line.lstrip().startswith("management.") else amqp_ports
    return any(port not in find_ports([files]) for files in others)


def _is_extra_loopback_listener(line: str, context: Context) -> bool:
    """Return whether the line adds a loopback listener beside one that other hosts can reach."""
    kind = _parse_key(line).rpartition(".")[0]
    is_amqp_listener = kind in ("listeners.tcp", "listeners.ssl")
    is_on_loopback = _parse_value(line).startswith(LOOPBACK)
    return is_amqp_listener and is_on_loopback and _has_public_listener(context, include_tls=kind == "listeners.ssl")


def _has_public_listener(context: Context, include_tls: bool) -> bool:
    """Return whether other hosts can reach one of the broker's AMQP listeners."""
    listeners = []
    if context.settings.get_value("listeners.tcp") != "none":
        listeners = context.settings.with_prefix("listeners.tcp.")
        if not listeners:
            return True  # the default listener is on all addresses
    if include_tls:
        listeners += context.settings.with_prefix("listeners.ssl.")
    return any(not listener.value.startswith(LOOPBACK) for listener in listeners)


@rule(
    id="rabbitmq.expects-proxy-protocol",
    title="HAProxy does not send the PROXY header that a broker expects",
    pattern=r"\s*proxy_protocol\s*=\s*true",
    rank=1,
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.NOT_MARKED_UP],
    severity=Severity.OUTAGE,
    defect_if=gets_no_proxy_header,
    message="the broker expects the PROXY protocol, but not every balancer sends it",
    fix="Add send-proxy to HAProxy's AMQP servers, or remove this line.",
    edit=edits.stop_expecting_proxy,
    example=Example(
        before=rabbitmq_conf("proxy_protocol = true"),
        after=rabbitmq_conf("proxy_protocol = true") | haproxy_cfg(server=f"{SERVER_LINE} send-proxy"),
    ),
)
def lacks_proxy_header(_: str, context: Context) -> bool:
    return not context.stack.sends_proxy


def _serves_on_both_sides(match: Match) -> bool:
    return match.context.settings.get_value(STRATEGY_KEY) in (None, "ignore", "autoheal") and is_clustered(match)


def _never_pauses(match: Match) -> bool:
    return _serves_on_both_sides(match) and len(match.context.stack.brokers) >= USUAL_BROKERS


@rule(
    id="rabbitmq.partition-strategy",
    title="A network partition loses messages",
    severity=Severity.LOSS,
    pattern=_STRATEGY,
    required=_STRATEGY,
    setting="cluster_partition_handling",
    needs="has_partition_strategies",
    symptoms=[Symptom.PARTITION, Symptom.WRONG_PAUSE],
    predicts=Prediction("P2", confirmed_on=("3.10",), when=_never_pauses),
    defect_if=_serves_on_both_sides,
    message="only pause_minority with three or more brokers keeps just the majority serving",
    fix="Use pause_minority with at least three brokers.",
    edit=edits.pause_minority,
    # autoheal sometimes gives up, and can keep the messages of either side.
    races=(Race("P2", (RECOVERS,)), Race("P3", ("what_a_minority_confirms_survives",)), Race("P7", (RECOVERS,))),
    example=changed_setting(STRATEGY_KEY, before="autoheal", after="pause_minority"),
)
def mishandles_partitions(line: str, context: Context) -> bool:
    return _parse_value(line) != "pause_minority" or len(context.stack.brokers) == 2  # of two brokers, both pause


@rule(
    id="rabbitmq.long-ticktime",
    title="The brokers are slow to notice a silent partition",
    pattern=r"\s*net_ticktime\s*=",
    symptoms=[Symptom.PARTITION, Symptom.SILENT_PEER],
    severity=Severity.OUTAGE,
    risk_if=lambda match: is_clustered(match) and _get_number(match, "net_ticktime") > TICK_TIME,
    depends_on="how long your clients can wait",
    message="a silent partition is detected after up to 1.25 times this many seconds",
    fix="Set net_ticktime to about 10 on every broker.",
    edit=edits.shorten_ticktime,
    example=changed_setting("net_ticktime", before=120, after=10),
)
def detects_partitions_late(line: str, _: Context) -> bool:
    seconds = _parse_number(line)
    return seconds is None or seconds > SHORT_TICK


rule(
    id="rabbitmq.default-ticktime",
    part_of="rabbitmq.long-ticktime",
    required=r"\s*net_ticktime\b",
    setting="net_ticktime",
    rank=1,
    symptoms=[Symptom.PARTITION, Symptom.SILENT_PEER],
    severity=Severity.OUTAGE,
    message="by default a silent partition is detected after 45 to 75 s",
    edit=edits.shorten_ticktime,
    example=Example(before=BASE_STACK, after=rabbitmq_conf("net_ticktime = 10")),
)


@rule(
    id="rabbitmq.long-queue-shutdown",
    title="An isolated broker is slow to pause",
    pattern=r"\s*classic_queue_shutdown_timeout\b",
    needs="has_mirrors",
    symptoms=[Symptom.PARTITION, Symptom.SLOW_PAUSE],
    severity=Severity.OUTAGE,
    message="a pausing broker waits this long for a mirrored queue that is stuck synchronising",
    fix="Lower classic_queue_shutdown_timeout to a few seconds.",
    edit=edits.shorten_queue_shutdown,
    example=changed_setting("classic_queue_shutdown_timeout", before=600000, after=5000),
)
def pauses_slowly(line: str, _: Context) -> bool:
    milliseconds = _parse_number(line)
    return milliseconds is None or milliseconds > SHORT_TICK * 1000


def _waits_briefly(match: Match) -> bool:
    total_wait = _compute_table_wait(match.context)
    return is_mnesia_cluster(match) and total_wait is not None and total_wait <= BRIEF_TABLE_WAIT


@rule(
    id="rabbitmq.short-table-wait",
    title="A booting broker gives up on its peers too soon",
    pattern=r"\s*mnesia_table_loading_retry_(limit|timeout)\b",
    symptoms=[Symptom.CLUSTER_FORMATION],
    severity=Severity.OUTAGE,
    defect_if=_waits_briefly,
    risk_if=is_mnesia_cluster,
    depends_on="how far apart the brokers start",
    message="shortens the time that a booting broker waits for its peers",
    fix="Let the retry limit times the retry timeout be at least 300 seconds.",
    edit=edits.restore_table_wait,
    values=measure_too_low,
    example=changed_setting("mnesia_table_loading_retry_limit", before=1, after=10),
)
def gives_up_early(line: str, context: Context) -> bool:
    """Return whether the line lowers its setting, and the other setting does not make up for it."""
    own_value = _parse_number(line)
    total_wait = _compute_table_wait(context)
    if own_value is None or total_wait is None:
        return True

    own_default = TABLE_LOADING_DEFAULTS.get(_parse_key(line))
    is_lowered = own_default is None or own_value < own_default
    default_wait = math.prod(TABLE_LOADING_DEFAULTS.values())
    return is_lowered and total_wait < default_wait


def _compute_table_wait(context: Context) -> int | None:
    """Return the retry limit times the retry timeout, in milliseconds, or None if either is not a number."""
    factors = []
    for key, default in TABLE_LOADING_DEFAULTS.items():
        setting = context.settings.values.get(key)
        factor = _to_integer(setting.value) if setting else default
        if factor is None:
            return None
        factors.append(factor)
    return math.prod(factors)


rule(
    id="rabbitmq.lossy-partition-strategy",
    part_of="rabbitmq.partition-strategy",
    severity=Severity.LOSS,
    pattern=r"\s*cluster_partition_handling\s*=\s*(ignore|autoheal|pause_if_all_down)",
    required=_STRATEGY,
    setting="cluster_partition_handling",
    needs="has_partition_strategies",
    rank=1,
    symptoms=[Symptom.LOSS],
    message="the messages on one side of a partition are discarded",
    edit=edits.pause_minority,
    example=changed_setting(STRATEGY_KEY, before="autoheal", after="pause_minority"),
)
rule(
    id="rabbitmq.force-boot",
    title="A forced boot can discard newer data",
    severity=Severity.LOSS,
    file="rabbitmq-env.conf",
    pattern=r".*\bforce_(boot|load)\b",
    rank=1,
    symptoms=[Symptom.CLUSTER_FORMATION, Symptom.LOSS, Symptom.FAILOVER_LOSS],
    defect_if=forces_each_boot,
    risk_if=may_force_boot,
    depends_on="whether the script reaches this line at a restart",
    message="the broker boots without its peers, so their newer data is lost",
    fix="Force a boot only by hand, when the peers are permanently lost.",
    edit=edits.stop_forcing_boot,
    example=Example(
        before=text_file("rabbitmq-env.conf", "USE_LONGNAME=false", "rabbitmqctl force_boot"),
        after=text_file("rabbitmq-env.conf", "USE_LONGNAME=false"),
    ),
)
rule(
    id="rabbitmq.reset-at-start",
    title="A script resets a broker at each start",
    severity=Severity.LOSS,
    file=START_SCRIPTS,
    pattern=r"(?=.*\brabbitmqctl\b).*\b(force_)?reset\b",  # rabbitmqctl -n rabbit@mq2 reset
    symptoms=[
        Symptom.CLUSTER_FORMATION,
        Symptom.LOSS,
        Symptom.REPLICAS,
        Symptom.SYNCHRONISED,
        Symptom.LOST_DECLARATIONS,
        Symptom.FAILOVER_LOSS,
    ],
    defect_if=runs_at_each_start,
    risk_if=may_run_at_each_start,
    depends_on="whether the script reaches this line at a restart",
    message="a reset at each start deletes the broker's messages and its replicas of quorum queues",
    fix="Form the cluster with peer discovery, or reset only a broker that has never joined.",
    example=Example(
        before=text_file("start.sh", "for step in stop_app reset start_app; do rabbitmqctl $step; done"),
        after=text_file("start.sh", "rabbitmqctl join_cluster rabbit@rmq1", "# rabbitmqctl reset"),
    ),
)


def _uses_pause_list(match: Match) -> bool:
    return match.context.settings.get_value(STRATEGY_KEY) == "pause_if_all_down" and is_clustered(match)


def _lists_no_broker(match: Match) -> bool:
    listed = {setting.value for setting in match.context.settings.with_prefix(PAUSE_NODES_PREFIX)}
    return _uses_pause_list(match) and listed.isdisjoint(match.context.stack.node_names)


@finder_rule(
    id="rabbitmq.unknown-pause-node",
    title="pause_if_all_down lists an unknown broker",
    pattern=rf"{_STRATEGY}\.pause_if_all_down\.nodes\.",
    needs="has_partition_strategies",
    symptoms=[Symptom.HEALED],
    warns=True,
    source="rabbitmq.com/docs/partitions",
    severity=Severity.LOSS,
    defect_if=_lists_no_broker,
    message="no broker has this node name",
    fix="List the brokers' exact node names.",
    example=changed_setting(f"{PAUSE_NODES_PREFIX}1", before="rabbit@rqm1", after="rabbit@rmq1"),
)
def find_unknown_pause_nodes(context: Context) -> Iterator[Place]:
    """Yield the listed nodes that are no brokers.

    RabbitMQ ignores them, and never pauses if none remain (``in_preferred_partition`` in rabbit_node_monitor.erl).
    """
    stack = context.stack
    listed = context.settings.with_prefix(PAUSE_NODES_PREFIX)
    unknown = [setting for setting in listed if setting.value not in stack.node_names]
    effect = " and no node ever pauses" if len(unknown) == len(listed) else ""
    for setting in unknown:
        detail = (
            f"{setting.value} is not a broker of this stack, so pause_if_all_down ignores it{effect}; "
            f"the brokers are {', '.join(stack.node_names)}"
        )
        yield Place.at_setting(setting, detail, is_certain=stack.knows_all_node_names)


rule(
    id="rabbitmq.partitions-ignored",
    part_of="rabbitmq.partition-strategy",
    severity=Severity.LOSS,
    pattern=rf"{_STRATEGY}\s*=\s*ignore\b",
    needs="has_partition_strategies",
    symptoms=[Symptom.HEALED],
    message="the cluster stays split after a partition",
    edit=edits.pause_minority,
    example=changed_setting(STRATEGY_KEY, before="ignore", after="pause_minority"),
)
rule(
    id="rabbitmq.unfinished-autoheal",
    part_of="rabbitmq.partition-strategy",
    severity=Severity.LOSS,
    pattern=rf"{_STRATEGY}\s*=\s*autoheal\b",
    needs="has_partition_strategies",
    symptoms=[Symptom.HEALED],
    message="both sides keep running in a partition, and stay split if autoheal fails to restart one",
    edit=edits.pause_minority,
    example=changed_setting(STRATEGY_KEY, before="autoheal", after="pause_minority"),
)
rule(
    id="rabbitmq.no-partition-recovery",
    title="The cluster can stay split after a partition",
    severity=Severity.LOSS,
    pattern=rf"{_STRATEGY}\.pause_if_all_down\.recover\s*=\s*ignore\b",
    needs="has_partition_strategies",
    symptoms=[Symptom.HEALED],
    risk_if=_uses_pause_list,
    depends_on="whether a partition can separate the listed nodes",
    message="brokers that did not pause stay split after a partition",
    fix="Use pause_minority, or set recover to autoheal, which discards the messages of one side.",
    edit=edits.pause_minority,
    example=changed_setting(f"{STRATEGY_KEY}.pause_if_all_down.recover", before="ignore", after="autoheal"),
)
rule(
    id="rabbitmq.no-partition-strategy",
    part_of="rabbitmq.partition-strategy",
    severity=Severity.LOSS,
    required=_STRATEGY,
    setting="cluster_partition_handling",
    needs="has_partition_strategies",
    symptoms=[Symptom.HEALED],
    message="by default the cluster stays split after a partition",
    edit=edits.pause_minority,
    example=Example(before=BASE_STACK, after=rabbitmq_conf("cluster_partition_handling = pause_minority")),
)


def _opens_default_login(match: Match) -> bool:
    settings = match.context.settings.values
    lines = [settings[key].line for key in ("loopback_users", "loopback_users.guest") if key in settings]
    return match.number in lines and has_default_login(match.context)


@rule(
    id="rabbitmq.remote-guest",
    title="The default user guest can log in from anywhere",
    pattern=r"\s*(loopback_users|default_user|default_pass)\b",
    symptoms=[Symptom.OPEN_ENDPOINTS],
    severity=Severity.EXPOSURE,
    predicts=Prediction("G9", confirmed_on=("3.10",), when=_opens_default_login),
    message="allows remote login as the default user",
    fix="Restrict guest to loopback, or replace it with a user of your own.",
    edit=edits.replace_default_user,
    example=changed_setting("loopback_users.guest", before="false", after="true"),
)
def allows_remote_guest(line: str, context: Context) -> bool:
    unsafe = ("none", "false") if _parse_key(line).startswith("loopback_users") else (GUEST,)
    return context.stack.has_guest and _parse_value(line) in unsafe


def _always_blocks_publishers(match: Match) -> bool:
    size = _get_size(match, "vm_memory_high_watermark.absolute")
    return size is not None and size < EXHAUSTED_MEMORY


@rule(
    id="rabbitmq.low-memory-watermark",
    title="The memory watermark blocks publishers",
    pattern=r"\s*vm_memory_high_watermark\.(absolute|relative)\b",
    symptoms=[Symptom.MEMORY],
    severity=Severity.OUTAGE,
    defect_if=_always_blocks_publishers,
    message="a broker needs more memory than this, so it blocks publishers",
    fix="Raise the watermark to at least 256MiB.",
    example=changed_setting("vm_memory_high_watermark.absolute", before="256MB", after="256MiB"),
)
def allows_little_memory(line: str, _: Context) -> bool:
    value = _parse_value(line)
    if _parse_key(line).endswith("relative"):
        return not _DECIMAL.fullmatch(value) or float(value) < MIN_MEMORY_SHARE
    size = parse_size(value)
    return size is None or size < MIN_MEMORY


def _requires_large_disk(match: Match) -> bool:
    size = _get_size(match, "disk_free_limit.absolute")
    return size is not None and size >= LARGE_DISK


@rule(
    id="rabbitmq.high-disk-limit",
    title="The limit for free disk space can block publishers",
    pattern=r"\s*disk_free_limit\.(absolute|relative)\b",
    symptoms=[Symptom.DISK],
    severity=Severity.OUTAGE,
    risk_if=_requires_large_disk,
    depends_on="the free disk space of your hosts",
    message="the broker blocks publishers while less disk space than this is free",
    fix="Lower the limit, or test on a machine with more free disk space.",
    edit=edits.lower_disk_limit,
    example=changed_setting("disk_free_limit.absolute", before="9TB", after="500MB"),
)
def requires_much_disk(line: str, _: Context) -> bool:
    size = parse_size(_parse_value(line))
    if _parse_key(line).endswith("relative"):
        return True  # a multiple of the machine's memory, which is unknown here
    return size is None or size > FREE_DISK


def parse_size(text: str) -> int | None:
    """Return bytes, as RabbitMQ reads a size: ``1GB`` is 1000 MB; ``1GiB`` and ``1G`` are 1024 MiB."""
    match = _SIZE.fullmatch(text.lower())
    if match is None:
        return None
    amount, prefix, unit = match.groups()
    if not prefix:
        return int(amount)
    base = 1000 if unit == "b" else 1024
    multiple: int = base ** _SIZE_EXPONENTS[prefix]
    return int(amount) * multiple


@finder_rule(
    id="rabbitmq.removed-queue-version",
    title="RabbitMQ 4 refuses version 1 of classic queues",
    warns=True,
    source="RabbitMQ 4.0 release notes",
    severity=Severity.NO_START,
    defect_if=always,
    message="version 1 of classic queues was removed in 4.0, and the broker does not start with this setting",
    fix="Remove the setting.",
    edit=edits.remove_queue_version,
    example=Example(
        before=rabbitmq_conf("classic_queue.default_version = 1"),
        after=rabbitmq_conf("classic_queue.default_version = 2"),
        series="4.0",
    ),
)
def find_removed_queue_version(context: Context) -> Iterator[Place]:
    series = context.stack.series
    if series is None or not releases.CLASSIC_QUEUES_V1_REMOVED.is_in(series.name):
        return
    setting = context.settings.values.get("classic_queue.default_version")
    if setting and _to_integer(setting.value) == 1:
        yield Place.at_setting(setting)


def _get_number(match: Match, key: str) -> int:
    """Return the broker's setting, or 0 if it is not set to a whole number."""
    return _to_integer(match.context.settings.get_value(key) or "") or 0


def _get_size(match: Match, key: str) -> int | None:
    """Return the bytes that the matched line sets, or None if it does not set this key to a size."""
    setting = match.context.settings.values.get(key)
    return parse_size(setting.value) if setting and setting.line == match.number else None


def _parse_key(line: str) -> str:
    return line.partition("=")[0].strip()


def _parse_value(line: str) -> str:
    return line.partition("=")[2].strip()


def _to_integer(text: str) -> int | None:
    return int(text) if text.isdecimal() else None


def _parse_number(line: str) -> int | None:
    """Return the value in ``KEY = VALUE``, or None if it is not a whole number."""
    return _to_integer(_parse_value(line))
