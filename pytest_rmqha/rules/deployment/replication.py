"""Rules for the replication that a deployment's scripts and defaults give to the queues of its applications."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.formats.definitions.definitions import (
    CLASSIC,
    find_entry_line,
    get_default_type,
    is_mirroring_policy,
    iter_policies,
)
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.queues.effective import uses_brokers_default_type
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.definitions.mirroring import is_instruction, keeps_one_copy
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.deployment_examples import (
    MIRROR_ALL,
    compose_project,
)
from pytest_rmqha.rules.engine.examples import Example, text_file
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule
from pytest_rmqha.rules.engine.whole_deployment import (
    BROKERS,
    locate_brokers,
    make_place,
    once_per_deployment,
)

_REPLICATED_TYPE = re.compile(r"queue[-_]type\W+(?:quorum|stream)")
"""Matches ``--default-queue-type quorum`` and ``queue_type=quorum``."""
_POLICY_END = re.compile(r"ha-mode[^{}]{0,200}\}")
"""Matches ``ha-mode": "all"}``, which shows that the definition does not continue on another line."""
_NAME_PREFIX = re.compile(r"(?<![^\s\"'=])\^\w[^\s\"']*")
"""Matches a policy's pattern that requires a prefix, such as ``^ha-``, but not ``^(?!amq)``."""
_QUORUM_VHOST = "rabbitmqctl add_vhost shop --default-queue-type quorum"


def _has_mirrors(context: Context) -> bool:
    series = context.stack.series
    return series is None or Series(series.name).has_mirrors


def _list_mirroring_commands(files: Configuration) -> list[SourceLine]:
    return [line for line in files.deployment.setup_commands if "ha-mode" in line.text]


def _has_replicating_default(files: Configuration, context: Context) -> bool:
    """Return whether the settings or the definitions replicate some queue that is declared without a type."""
    stack = context.stack
    default_types = []
    if uses_brokers_default_type(stack.definitions.release):
        default_types = [broker.get_value("default_queue_type") for broker in stack.brokers]
    for vhost in stack.definitions.list_entries("vhosts"):
        default_types.append(get_default_type(vhost) or vhost.get("default_queue_type"))
    if any(default_type not in CLASSIC for default_type in default_types):
        return True
    if not _has_mirrors(context):
        return False

    for file in files.definitions:
        for _, _, policy in iter_policies(file):
            if is_mirroring_policy(policy) and policy["definition"].get("ha-params") != 1:
                return True
    return any(setting.key.endswith(".ha_mode") for setting in context.settings.with_prefix("default_policies."))


@finder_rule(
    id="deployment.no-replication",
    title="Queues are not replicated by default",
    harm=Severity.LOSS,
    claims={Certainty.RISK: always},
    message="a queue that an application declares without a type has one copy, however many brokers there are",
    fix=(
        'Move to new queues with "x-queue-type": "quorum", because the broker refuses another type for an existing '
        "queue, and name an export of the definitions under 'definitions:' in rmqha.yaml. Delete an old queue only "
        "when its publishers have moved and its consumers have emptied it."
    ),
    example=Example(before=compose_project(), after=compose_project() | text_file("setup.sh", _QUORUM_VHOST)),
)
@once_per_deployment
def find_no_replication(files: Configuration, context: Context) -> Iterator[Place]:
    """Other rules judge declared queues, and a single broker."""
    if len(files.brokers) < 2 or files.queue_count or _has_replicating_default(files, context):
        return
    commands = [line for line in files.deployment.setup_commands if _REPLICATED_TYPE.search(line.text)]
    if _has_mirrors(context):
        commands += [line for line in _list_mirroring_commands(files) if not keeps_one_copy(line)]
    if not all(is_instruction(line) for line in commands):
        return

    consequence = "a queue that an application declares without a type has one copy, which fails with its broker"
    if commands:
        detail = f"only these instructions replicate queues; unless someone follows them, {consequence}"
        yield make_place(commands[0], BROKERS, detail)
    else:
        detail = f"no policy or default queue type replicates queues, so {consequence}"
        yield make_place(locate_brokers(files), BROKERS, detail, unread=files.unread_definitions)


@finder_rule(
    id="deployment.script-mirrors-in-vain",
    title="A script relies on mirroring, which RabbitMQ 4 lacks",
    harm=Severity.LOSS,
    claims={Certainty.RISK: always},
    message="RabbitMQ 4 has no mirrored queues, so a classic queue that relies on this policy has one copy",
    fix=f"Use quorum queues, and remove the ha-* keys from the command. {remedies.REDECLARE}",
    example=Example(
        before=compose_project() | text_file("setup.sh", MIRROR_ALL),
        after=compose_project() | text_file("setup.sh", _QUORUM_VHOST),
        series="4.2",
    ),
)
@once_per_deployment
def find_removed_mirroring(files: Configuration, context: Context) -> Iterator[Place]:
    if _has_mirrors(context):
        return
    detail = "RabbitMQ 4 has no ha-mode, so any classic queue that relies on this policy has one copy"
    for line in _list_mirroring_commands(files):
        if not is_instruction(line) or "set_policy" in line.text:
            yield make_place(line, f"policy in {line.file.name}", detail)


@finder_rule(
    id="deployment.script-manual-sync",
    title="A script sets a policy whose mirrors do not catch up",
    harm=Severity.LOSS,
    claims={Certainty.RISK: always},
    message="by default, a mirror that returns does not get the messages that are already in its queue",
    fix=f'Add "ha-sync-mode": "automatic" to the policy. {remedies.SET_MIRRORING_POLICY}',
    example=Example(
        before=compose_project() | text_file("setup.sh", """rabbitmqctl set_policy ha '.*' '{"ha-mode": "all"}'"""),
        after=compose_project() | text_file("setup.sh", MIRROR_ALL),
    ),
)
@once_per_deployment
def find_manual_synchronisation(files: Configuration, context: Context) -> Iterator[Place]:
    if not _has_mirrors(context):
        return
    detail = (
        "this policy synchronises mirrors only by hand; if a queue has a backlog, a restarted mirror lacks it, "
        "and the next failover loses it"
    )
    for line in _list_mirroring_commands(files):
        is_whole_policy = "{" in line.text and _POLICY_END.search(line.text)
        is_manual = "ha-sync-mode" not in line.text or "manual" in line.text
        if is_whole_policy and is_manual:
            yield make_place(line, f"policy in {line.file.name}", detail)


def _list_mirroring_policies(files: Configuration) -> list[SourceLine]:
    """Return each command that mirrors queues, and the pattern of each such policy in the definitions."""
    lines = _list_mirroring_commands(files)
    for file in files.definitions:
        for section, entry, policy in iter_policies(file):
            if is_mirroring_policy(policy):
                number = find_entry_line(file, section, entry, "pattern")
                lines.append(SourceLine(file, number, str(policy.get("pattern"))))
    return lines


@finder_rule(
    id="deployment.narrow-mirroring",
    title="The mirroring policy may miss queues",
    harm=Severity.LOSS,
    claims={Certainty.RISK: always},
    message="a classic queue whose name matches no mirroring policy has one copy",
    fix=(
        "Widen the pattern, or name an export of the definitions under 'definitions:' in rmqha.yaml, so that your "
        f"queues are checked. {remedies.SET_POLICY}"
    ),
    example=Example(
        before=compose_project() | text_file("setup.sh", MIRROR_ALL.replace(".*", "^ha-")),
        after=compose_project() | text_file("setup.sh", MIRROR_ALL),
    ),
)
@once_per_deployment
def find_narrow_mirroring(files: Configuration, context: Context) -> Iterator[Place]:
    if len(files.brokers) < 2 or files.queue_count or not _has_mirrors(context):
        return
    policies = _list_mirroring_policies(files)
    patterns = []
    for policy in policies:
        prefix = _NAME_PREFIX.search(policy.text)
        if prefix is None:
            return
        patterns.append(prefix[0])
    if patterns:
        listed = format_list(sorted(set(patterns)))
        detail = f"only queues that match {listed} are mirrored, so a classic queue with another name has one copy"
        yield make_place(policies[0], BROKERS, detail)
