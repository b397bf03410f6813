"""Diagnosis rules for how the brokers notice a network partition, and recover from it."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.model.findings.known_failures import Race
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import RECOVERS
from pytest_rmqha.model.objectives import SHORT_TICK, TICK_TIME, USUAL_BROKERS
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    BASE_STACK,
    Example,
    changed_setting,
    rabbitmq_conf,
    text_file,
)
from pytest_rmqha.rules.engine.rule import (
    Certainty,
    Match,
    Place,
    Prediction,
    always,
    finder_rule,
    rule,
    suspect_unless,
)
from pytest_rmqha.rules.preflight.peers import (
    PAUSE_NODES_PREFIX,
    STRATEGY_KEY,
)
from pytest_rmqha.rules.rabbitmq import edits
from pytest_rmqha.rules.rabbitmq.certainty import (
    is_clustered,
)
from pytest_rmqha.rules.rabbitmq.lines import (
    get_number,
    parse_number,
    parse_value,
)

_STRATEGY = r"\s*cluster_partition_handling\b"  # cluster_partition_handling = autoheal


def _serves_on_both_sides(match: Match) -> bool:
    return match.context.settings.get_value(STRATEGY_KEY) in (None, "ignore", "autoheal") and is_clustered(match)


def _never_pauses(match: Match) -> bool:
    return _serves_on_both_sides(match) and len(match.context.stack.brokers) >= USUAL_BROKERS


@rule(
    id="rabbitmq.partition-strategy",
    title="A network partition loses messages",
    harm=Severity.LOSS,
    pattern=_STRATEGY,
    required=_STRATEGY,
    setting="cluster_partition_handling",
    needs="has_partition_strategies",
    symptoms=[Symptom.PARTITION, Symptom.WRONG_PAUSE],
    predicts=Prediction("P2", confirmed_on=("3.10",), when=_never_pauses),
    claims={Certainty.DEFECT: _serves_on_both_sides},
    message="only pause_minority with three or more brokers keeps just the majority serving",
    fix="Use pause_minority with at least three brokers.",
    fix_variants={
        remedies.STRATEGY_IN_VARIABLE: (
            "Set cluster_partition_handling to pause_minority in the brokers' configuration file, with at least three "
            "brokers. The environment variable has no effect."
        ),
    },
    edit=edits.pause_minority,
    # autoheal sometimes gives up, and can keep the messages of either side.
    races=(Race("P2", (RECOVERS,)), Race("P3", ("what_a_minority_confirms_survives",)), Race("P7", (RECOVERS,))),
    example=changed_setting(STRATEGY_KEY, before="autoheal", after="pause_minority"),
)
def mishandles_partitions(line: str, context: Context) -> bool:
    return parse_value(line) != "pause_minority" or len(context.stack.brokers) == 2  # of two brokers, both pause


@rule(
    id="rabbitmq.long-ticktime",
    title="The brokers are slow to notice a silent partition",
    pattern=r"\s*net_ticktime\s*=",
    symptoms=[Symptom.PARTITION, Symptom.SILENT_PEER],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: lambda match: is_clustered(match) and get_number(match, "net_ticktime") > TICK_TIME},
    depends_on="how long your clients can wait",
    message="a silent partition is detected after up to 1.25 times this many seconds",
    fix="Set net_ticktime to about 10 on every broker.",
    fix_variants={
        remedies.ERLANG_TERMS: "Set {net_ticktime, 10} in the list of kernel, and not of rabbit, on every broker.",
    },
    edit=edits.shorten_ticktime,
    example=changed_setting("net_ticktime", before=120, after=10),
)
def detects_partitions_late(line: str, _: Context) -> bool:
    seconds = parse_number(line)
    return seconds is None or seconds > SHORT_TICK


rule(
    id="rabbitmq.default-ticktime",
    part_of="rabbitmq.long-ticktime",
    required=r"\s*net_ticktime\b",
    setting="net_ticktime",
    rank=1,
    symptoms=[Symptom.PARTITION, Symptom.SILENT_PEER],
    harm=Severity.OUTAGE,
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
    harm=Severity.OUTAGE,
    message="a pausing broker waits this long for a mirrored queue that is stuck synchronising",
    fix="Lower classic_queue_shutdown_timeout to a few seconds.",
    edit=edits.shorten_queue_shutdown,
    example=Example(
        before=text_file("advanced.config", "[{rabbit, [{classic_queue_shutdown_timeout, 600000}]}]."),
        after=text_file("advanced.config", "[{rabbit, [{classic_queue_shutdown_timeout, 5000}]}]."),
    ),
)
def pauses_slowly(line: str, _: Context) -> bool:
    milliseconds = parse_number(line)
    return milliseconds is None or milliseconds > SHORT_TICK * 1000


rule(
    id="rabbitmq.lossy-partition-strategy",
    part_of="rabbitmq.partition-strategy",
    harm=Severity.LOSS,
    pattern=r"\s*cluster_partition_handling\s*=\s*(ignore|autoheal|pause_if_all_down)",
    required=_STRATEGY,
    setting="cluster_partition_handling",
    needs="has_mirrors",  # no other queue confirms messages on both sides
    rank=1,
    symptoms=[Symptom.LOSS],
    message="the messages on one side of a partition are discarded",
    edit=edits.pause_minority,
    example=changed_setting(STRATEGY_KEY, before="autoheal", after="pause_minority"),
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
    source="rabbitmq.com/docs/partitions",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: _lists_no_broker, Certainty.WARNING: always},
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
        yield Place.at_setting(setting, detail, at_most=suspect_unless(stack.knows_all_node_names))


rule(
    id="rabbitmq.partitions-ignored",
    part_of="rabbitmq.partition-strategy",
    harm=Severity.LOSS,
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
    harm=Severity.LOSS,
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
    harm=Severity.LOSS,
    pattern=rf"{_STRATEGY}\.pause_if_all_down\.recover\s*=\s*ignore\b",
    needs="has_partition_strategies",
    symptoms=[Symptom.HEALED],
    claims={Certainty.RISK: _uses_pause_list},
    depends_on="whether a partition can separate the listed nodes",
    message="brokers that did not pause stay split after a partition",
    fix="Use pause_minority, or set recover to autoheal, which discards the messages of one side.",
    fix_variants={
        remedies.ERLANG_TERMS: (
            "Use pause_minority, or {pause_if_all_down, [...], autoheal}, which discards the messages of one side."
        ),
    },
    edit=edits.pause_minority,
    example=changed_setting(f"{STRATEGY_KEY}.pause_if_all_down.recover", before="ignore", after="autoheal"),
)
rule(
    id="rabbitmq.no-partition-strategy",
    part_of="rabbitmq.partition-strategy",
    harm=Severity.LOSS,
    required=_STRATEGY,
    setting="cluster_partition_handling",
    needs="has_partition_strategies",
    symptoms=[Symptom.HEALED],
    message="by default the cluster stays split after a partition",
    edit=edits.pause_minority,
    example=Example(before=BASE_STACK, after=rabbitmq_conf("cluster_partition_handling = pause_minority")),
)
