"""Explains why an upgraded broker does not boot, and removes the cause from the copy where it can."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.upgrade.control import get_upgrade
from pytest_rmqha.upgrade.rehearsal.application import WatchedApplication
from pytest_rmqha.upgrade.rehearsal.declarations import MAKE_DURABLE, TRANSIENT_QUEUES, locate_transient_queue
from pytest_rmqha.upgrade.rehearsal.record import StepRecord
from pytest_rmqha.upgrade.sources import Sources

BOOT_REPORT = re.compile(r"^BOOT FAILED\n=+\n(?P<report>.+?)\n\n", re.MULTILINE | re.DOTALL)
"""Matches the underlined heading on a broker's standard error, and the paragraph below it."""
FEATURE_IN_USE = "failed_to_deny_deprecated_features"


def find_boot_error(log: Sequence[str]) -> str | None:
    """Return the error of the last failed boot as one line, if there is one."""
    reports = BOOT_REPORT.findall("\n".join(log))
    return truncate(" ".join(reports[-1].split())) if reports else None


def remove_cause(stage: Stage, record: StepRecord, node: Node, application: WatchedApplication) -> bool:
    """Record the finding, and leave the broker stopped and ready for another start.

    Return False if its log has no failed boot. Raise InvariantNotUpheld if the copy cannot work around the cause.
    """
    control = get_upgrade(stage)
    summary = f"RabbitMQ {record.step.after.version} does not start"
    boot_error = find_boot_error(node.read_log(stage.started))

    if boot_error and FEATURE_IN_USE in boot_error and TRANSIENT_QUEUES in boot_error:
        text = f"{summary} while the cluster has a transient queue that is not exclusive ({FEATURE_IN_USE})"
        locations = _remove_transient_queues(stage, record, node, application)
    elif rejected := control.omit_rejected_definitions(node):
        text = f"{summary}, because it rejects the definitions that it loads"
        locations = [rejected]
    elif boot_error:
        raise InvariantNotUpheld(f"{summary} on {node}: {boot_error}")
    else:
        return False

    if not locations:
        return False
    record.findings += [UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, text, location) for location in locations]
    control.reinstall(record.step, node)
    return True


def _remove_transient_queues(
    stage: Stage, record: StepRecord, node: Node, application: WatchedApplication
) -> list[Location]:
    """Delete these queues, stop the application that would declare them again, and return where they come from."""
    api = stage.cluster.any_answering(excluded=(node,)).api
    queues = [Queue.from_api(entry) for entry in api.queues() if not entry["durable"] and not entry["exclusive"]]
    application.stop(record)

    sources = Sources(get_upgrade(stage).tested.configuration)
    locations = []
    for queue in queues:
        api.delete_queue(queue.vhost, queue.name)
        if queue.vhost == application.vhost:
            locations.append(application.locate(f"queue {queue.name}", MAKE_DURABLE))
        else:
            locations.append(locate_transient_queue(str(queue), queue.name, sources))
    return locations
