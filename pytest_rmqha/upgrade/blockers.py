"""Predicts from the files alone what will stop an upgrade, so that its plan can say so.

Only what is certain is named. The rehearsal finds more, because it asks the brokers.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.site_settings import find_settings, locate_line
from pytest_rmqha.deployment.deployment import BrokerSoftware
from pytest_rmqha.formats.definitions.definitions import find_entry_line, is_mirroring_policy, iter_policies
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.model.releases import KHEPRI
from pytest_rmqha.model.releases.breaking_changes import BreakingChange, RehearsalCheck
from pytest_rmqha.model.releases.series import KHEPRI_FLAG
from pytest_rmqha.model.releases.upgrade_steps import UpgradeStep
from pytest_rmqha.results.upgrade_findings import UpgradeBlocker
from pytest_rmqha.upgrade.release_notes import list_changes_on_path
from pytest_rmqha.upgrade.script.hazards import predict_hazards
from pytest_rmqha.upgrade.sources import Sources

SCRIPT_REFUSES = "script_refuses_replacement"
"""The id of a blocker that is no breaking change, but a queue that upgrade.sh cannot replace safely."""
UNREADABLE_STORE = "RabbitMQ 4 cannot read the experimental Khepri store of 3.13"
TRANSIENT_QUEUES = "transient_nonexcl_queues"
ALIVENESS_PATH = "api/aliveness-test"

BUILD_SECOND_CLUSTER = "Build a second cluster of the new version, and move the definitions and messages to it."
REMOVE_SETTING = "Remove or replace the setting."
MIGRATE = "Move the queues to quorum queues. Then remove the ha-* keys, and the policy if it has no others."
MAKE_DURABLE = "Declare the queue as durable or exclusive, in the applications too."
REPLACE_CHECK = "Request /api/health/checks/virtual-hosts instead, and then delete the queue aliveness-test."


def predict_blockers(
    deployed: Configuration, corrected: Configuration, steps: Sequence[UpgradeStep], software: BrokerSoftware
) -> list[UpgradeBlocker]:
    """Return each blocker once.

    ``corrected`` has the files of ``--new-config``, or else the deployed ones. ``software`` is how the target is
    installed.
    """
    changes = {change.key: change for change in list_changes_on_path(deployed, steps)}
    old = Sources(deployed)
    new = Sources(corrected)

    blockers = [UpgradeBlocker(SCRIPT_REFUSES, hazard.location, hazard.text) for hazard in predict_hazards(old, new)]
    for change in changes.values():
        if change.check is RehearsalCheck.FILES:
            blockers += _find_refused_settings(change, corrected)
        elif change.check is RehearsalCheck.POLICIES:
            blockers += _find_mirroring_policies(change, corrected)
        elif change.check is RehearsalCheck.STORE and _runs_on_khepri(deployed):
            blockers.append(
                UpgradeBlocker(change.key, old.locate_cluster_state(KHEPRI, BUILD_SECOND_CLUSTER), UNREADABLE_STORE)
            )
        elif change.key == "transient_queues" and not _may_permit_transient_queues(corrected, software):
            blockers += _find_transient_queues(change, new, checks_declare_queue="aliveness_test" in changes)
    return list(dict.fromkeys(blockers))


def _find_refused_settings(change: BreakingChange, files: Configuration) -> Iterator[UpgradeBlocker]:
    for setting in find_settings(files.brokers, rf".*(?:{change.setting}).*"):
        is_validated = setting.file.name.endswith(".conf") and not setting.file.name.endswith("-env.conf")
        if is_validated and re.fullmatch(change.refused_value, setting.value):
            message = f"RabbitMQ {change.version} and later do not start with this setting of {setting.key}"
            yield UpgradeBlocker(change.key, locate_line(setting.file, setting.line, fix=REMOVE_SETTING), message)


def _find_mirroring_policies(change: BreakingChange, files: Configuration) -> Iterator[UpgradeBlocker]:
    for file in files.definitions:
        for section, entry, policy in iter_policies(file):
            if is_mirroring_policy(policy):
                line = find_entry_line(file, section, entry, "ha-mode")
                message = (
                    f"RabbitMQ 4 has no mirrored queues, so those of the policy {policy.get('name')} would keep "
                    "one replica"
                )
                yield UpgradeBlocker(change.key, locate(file, line, "ha-mode", why="", fix=MIGRATE), message)


def _runs_on_khepri(files: Configuration) -> bool:
    return files.deployment.store == KHEPRI or files.deployment.feature_flags.get(KHEPRI_FLAG, False)


def _may_permit_transient_queues(files: Configuration, software: BrokerSoftware) -> bool:
    """Return whether Debian's build or a line of the files may permit them. Erlang terms are not evaluated."""
    if software is BrokerSoftware.DEBIAN_PACKAGE:
        return True
    for broker_files in files.brokers.values():
        settings = read_settings(broker_files)
        if settings.get_value(f"deprecated_features.permit.{TRANSIENT_QUEUES}") == "false":
            continue
        if any(TRANSIENT_QUEUES in file.bare_text for file in settings.files):
            return True
    return False


def _find_transient_queues(
    change: BreakingChange, sources: Sources, *, checks_declare_queue: bool
) -> Iterator[UpgradeBlocker]:
    """Yield the transient queues. ``checks_declare_queue`` is whether the aliveness check still declares one."""
    consequence = f"and RabbitMQ {change.version} and later do not start while such a queue exists"
    descriptions = list(sources.transient_queues)
    for description, definition in sources.definitions.items():
        if definition.section == "queues" and definition.entry.get("durable") is False:
            descriptions.append(description)
    for description in descriptions:
        location = sources.locate_object(description, MAKE_DURABLE, key="durable")
        yield UpgradeBlocker(change.key, location, f"{description} is transient, {consequence}")

    check = sources.find_mention(ALIVENESS_PATH, REPLACE_CHECK)
    if check and checks_declare_queue:
        yield UpgradeBlocker(change.key, check, f"this health check declares a transient queue, {consequence}")
