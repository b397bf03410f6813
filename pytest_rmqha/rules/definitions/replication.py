"""Advises how to replicate a queue, by its type, its settings and the release series."""

from __future__ import annotations

from collections.abc import Iterable

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.declared_queues import get_name
from pytest_rmqha.formats.definitions.definitions import Entry, get_queue_type, read_definitions
from pytest_rmqha.model import releases
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.remedies import REDECLARE, SET_MIRRORING_POLICY

MIRRORING = '"ha-mode": "all" and "ha-sync-mode": "automatic"'
CLASSIC_ARGUMENTS = ("x-max-priority", "x-queue-mode", "x-queue-version", "x-queue-master-locator")
"""Quorum queues reject or ignore these."""
ADD_REPLICA = {"quorum": "rabbitmq-queues add_member", "stream": "rabbitmq-streams add_replica"}
CLASSIC_QUEUE = "definitions.classic-queue"
UNMIRRORED_QUEUE = "definitions.unmirrored-queue"
IGNORED_TYPE = "definitions.ignored-type"
REPLICATED_QUEUE_TYPES = ("quorum", "stream")
STATE_TYPE = f'Add "x-queue-type" with the value of "type" to the arguments of the queue. {REDECLARE}'


def find_ignored_type(entry: Entry) -> str:
    """Return the replicated type that a queue's definition has only in ``type``, which an import does not read."""
    is_ignored = entry.get("type") in REPLICATED_QUEUE_TYPES and not get_queue_type(entry)
    return str(entry["type"]) if is_ignored else ""


def has_ignored_type(queue: Queue, files: Iterable[ConfigFile]) -> bool:
    """Return whether this is a classic queue that its definition means to be of a replicated type."""
    entries = (entry for file in files for entry in read_definitions(file).get("queues", ()))
    own_entries = (entry for entry in entries if get_name(entry) == (queue.vhost, queue.name))
    return queue.type == "classic" and any(map(find_ignored_type, own_entries))


def find_replication_rule(queue: Queue, series: Series) -> str:
    """Return the id of the rule whose remedy replicates the queue, or "" if its type or its policy already does."""
    if queue.type != "classic":
        return ""
    if not Series(series.name).has_mirrors:
        return CLASSIC_QUEUE
    return "" if "ha-mode" in queue.effective_policy else UNMIRRORED_QUEUE


def advise_replication(queue: Queue, series: Series) -> str:
    """Return what to do about a queue that lacks replicas, lost its leader or lost messages."""
    required = queue.replicas_required(brokers=3)
    if queue.type not in ADD_REPLICA:
        return _advise_classic(queue, Series(series.name), required)
    if len(queue.replicas.members) < required:
        return (
            f"Give the queue {required} replicas: declare it after all brokers have joined, without a smaller initial "
            f"size. For an existing queue, run '{ADD_REPLICA[queue.type]} -p VHOST QUEUE NODE' for each new replica."
        )
    return "The queue has enough replicas. Search the brokers' logs in the run's evidence folder for its name."


def _advise_classic(queue: Queue, series: Series, required: int) -> str:
    if not series.has_mirrors:
        return f"RabbitMQ {series.name} does not replicate classic queues. {_advise_quorum(queue, series)}"
    needs_classic = "x-max-priority" in queue.arguments
    if len(queue.replicas.in_sync) >= required:
        migrate = _advise_quorum(queue, series)
        if needs_classic:
            migrate = f"Upgrade to RabbitMQ 4.0 or later, whose quorum queues have priorities, and use one. {REDECLARE}"
        return f"A mirrored queue can lose messages or its leader in a failover. {migrate}"
    if queue.policy:
        mirror = f"Set {MIRRORING} in the policy {queue.policy}, which applies to the queue."
    else:
        mirror = f"Mirror the queue with a policy in its vhost that has {MIRRORING}."
    if needs_classic:
        return f"{mirror} {SET_MIRRORING_POLICY} Quorum queues have no priorities before RabbitMQ 4.0."
    alternative = 'Or declare it with "x-queue-type": "quorum", which RabbitMQ 4 also replicates.'
    return f"{mirror} {SET_MIRRORING_POLICY} {alternative} {REDECLARE}"


def list_classic_settings(queue: Queue) -> list[str]:
    """Return the settings that the queue must lose in order to become a quorum queue."""
    settings = [name for name in CLASSIC_ARGUMENTS if name in queue.arguments]
    if queue.auto_delete:
        settings.append("auto_delete")
    return settings


def _advise_quorum(queue: Queue, series: Series) -> str:
    unsupported = list_classic_settings(queue)
    without = f", and without {', '.join(unsupported)}" if unsupported else ""
    sentences = [f'Declare the queue with "x-queue-type": "quorum"{without}.']
    if "x-max-priority" in queue.arguments:
        is_strict = releases.STRICT_PRIORITIES.is_in(series.name)
        levels = "the priorities 0 to 31" if is_strict else "two priorities: normal (0 to 4) and high"
        sentences.append(f"A quorum queue always has {levels}.")
    if queue.setting("overflow") == "reject-publish-dlx":
        sentences.append("Replace reject-publish-dlx with reject-publish.")
    return " ".join([*sentences, REDECLARE])
