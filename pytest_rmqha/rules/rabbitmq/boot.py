"""Diagnosis rules for a broker that restarts without waiting for its peers, or without its data."""

from __future__ import annotations

import math

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    Example,
    changed_setting,
    text_file,
)
from pytest_rmqha.rules.engine.rule import (
    START_SCRIPTS,
    Certainty,
    Match,
    rule,
)
from pytest_rmqha.rules.engine.values import measure_too_low
from pytest_rmqha.rules.rabbitmq import edits
from pytest_rmqha.rules.rabbitmq.certainty import (
    forces_each_boot,
    is_mnesia_cluster,
    may_force_boot,
    may_run_at_each_start,
    runs_at_each_start,
)
from pytest_rmqha.rules.rabbitmq.lines import (
    parse_key,
    parse_number,
    to_integer,
)

TABLE_LOADING_DEFAULTS = {"mnesia_table_loading_retry_limit": 10, "mnesia_table_loading_retry_timeout": 30_000}
BRIEF_TABLE_WAIT = 5_000
"""Milliseconds. With this wait, a run has seen a cold start fail."""


def _waits_briefly(match: Match) -> bool:
    total_wait = _compute_table_wait(match.context)
    return is_mnesia_cluster(match) and total_wait is not None and total_wait <= BRIEF_TABLE_WAIT


@rule(
    id="rabbitmq.short-table-wait",
    title="A booting broker gives up on its peers too soon",
    pattern=r"\s*mnesia_table_loading_retry_(limit|timeout)\b",
    symptoms=[Symptom.CLUSTER_FORMATION],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: _waits_briefly, Certainty.RISK: is_mnesia_cluster},
    depends_on="how far apart the brokers start",
    message="shortens the time that a booting broker waits for its peers",
    fix="Let the retry limit times the retry timeout be at least 300 seconds.",
    edit=edits.restore_table_wait,
    values=measure_too_low,
    example=changed_setting("mnesia_table_loading_retry_limit", before=1, after=10),
)
def gives_up_early(line: str, context: Context) -> bool:
    """Return whether the line lowers its setting, and the other setting does not make up for it."""
    own_value = parse_number(line)
    total_wait = _compute_table_wait(context)
    if own_value is None or total_wait is None:
        return True

    own_default = TABLE_LOADING_DEFAULTS.get(parse_key(line))
    is_lowered = own_default is None or own_value < own_default
    default_wait = math.prod(TABLE_LOADING_DEFAULTS.values())
    return is_lowered and total_wait < default_wait


def _compute_table_wait(context: Context) -> int | None:
    """Return the retry limit times the retry timeout, in milliseconds, or None if either is not a number."""
    factors = []
    for key, default in TABLE_LOADING_DEFAULTS.items():
        setting = context.settings.values.get(key)
        factor = to_integer(setting.value) if setting else default
        if factor is None:
            return None
        factors.append(factor)
    return math.prod(factors)


FORCE_BOOT = "rabbitmq.force-boot"
FORCED_BOOT_SYMPTOMS = (Symptom.CLUSTER_FORMATION, Symptom.LOSS, Symptom.FAILOVER_LOSS)
BOOTS_ALONE = "the broker boots without its peers, so their newer data is lost"
_REMOVE_RESET = "Remove the reset, with its stop_app, join_cluster and start_app."

rule(
    id=FORCE_BOOT,
    title="A forced boot can discard newer data",
    harm=Severity.LOSS,
    files=["rabbitmq-env.conf", START_SCRIPTS],
    pattern=r".*\bforce_(boot|load)\b",
    rank=1,
    symptoms=FORCED_BOOT_SYMPTOMS,
    claims={Certainty.DEFECT: forces_each_boot, Certainty.RISK: may_force_boot},
    depends_on="whether the script reaches this line at a restart",
    message=BOOTS_ALONE,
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
    harm=Severity.LOSS,
    files=[START_SCRIPTS],
    pattern=r"(?=.*\brabbitmqctl\b).*\b(force_)?reset\b",  # rabbitmqctl -n rabbit@mq2 reset
    symptoms=[
        Symptom.CLUSTER_FORMATION,
        Symptom.LOSS,
        Symptom.REPLICAS,
        Symptom.SYNCHRONISED,
        Symptom.LOST_DECLARATIONS,
        Symptom.FAILOVER_LOSS,
    ],
    claims={Certainty.DEFECT: runs_at_each_start, Certainty.RISK: may_run_at_each_start},
    depends_on="whether the script reaches this line at a restart",
    message="a reset at each start deletes the broker's messages and its replicas of quorum queues",
    fix=f"{_REMOVE_RESET} {remedies.LIST_NODES} {remedies.JOINING_ERASES}",
    fix_variants={remedies.ERLANG_TERMS: f"{_REMOVE_RESET} {remedies.LIST_NODES_IN_TERMS} {remedies.JOINING_ERASES}"},
    example=Example(
        before=text_file("start.sh", "for step in stop_app reset start_app; do rabbitmqctl $step; done"),
        after=text_file("start.sh", "exec rabbitmq-server", "# rabbitmqctl reset"),
    ),
)
