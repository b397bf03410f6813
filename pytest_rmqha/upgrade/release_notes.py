"""Selects the breaking changes that lie on an upgrade's path and can concern the deployment.

A change is left out only if the files rule it out. It counts as tested only if its step ran to the end.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Collection, Iterator, Sequence

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import BrokerSoftware
from pytest_rmqha.formats.config_file import ConfigFile, find_file
from pytest_rmqha.formats.rabbitmq.plugins import read_enabled_plugins
from pytest_rmqha.importers.collected import read_collected
from pytest_rmqha.importers.common.cluster_state import has_stock_brokers
from pytest_rmqha.model import releases
from pytest_rmqha.model.releases.breaking_changes import AMQP_1_0, BREAKING_CHANGES, BreakingChange, RehearsalCheck
from pytest_rmqha.model.releases.upgrade_steps import StepKind, UpgradeStep, select_broker_steps
from pytest_rmqha.results.upgrade_findings import ReleaseNote

RELEASE_NOTES = "https://github.com/rabbitmq/rabbitmq-server/blob/main/release-notes/{version}.md"
BUNDLED_PLUGIN = re.compile(
    r"rabbitmq_(management(_agent)?|prometheus|(shovel|federation|stream)(_management)?|(web_)?(mqtt|stomp)|amqp1_0"
    r"|auth_backend_(cache|http|ldap|oauth2)|auth_mechanism_ssl|(consistent_hash|event)_exchange|top|tracing)"
)
"""Matches the common plugins that ship with RabbitMQ, such as ``rabbitmq_shovel``."""
FIRST_PATCH = 0
LATEST_PATCH = sys.maxsize


def list_release_notes(
    deployed: Configuration, corrected: Configuration, steps: Sequence[UpgradeStep], completed: Collection[UpgradeStep]
) -> tuple[ReleaseNote, ...]:
    """Return the changes for the report. ``corrected`` has the files of ``--new-config``, or else the deployed ones."""
    origin = _find_origin(deployed, steps)
    usage = _Usage(deployed, corrected, origin)

    notes = []
    for change in BREAKING_CHANGES:
        arrival = _find_arrival(change, origin, steps)
        if arrival is None or not usage.may_be_affected(change):
            continue
        version, step = arrival
        is_checked = step in completed and usage.can_be_checked(change)
        note = ReleaseNote(
            key=change.key,
            version=step.after.name if change.comes_with_khepri else version,
            text=change.text,
            source=change.source or RELEASE_NOTES.format(version=version),
            check=change.check if is_checked else None,
        )
        notes.append(note)
    return tuple(sorted(notes, key=lambda note: releases.parse_release(note.version)))


def list_changes_on_path(deployed: Configuration, steps: Sequence[UpgradeStep]) -> list[BreakingChange]:
    """Return the changes that the steps bring, whether or not they concern the deployment."""
    origin = _find_origin(deployed, steps)
    return [change for change in BREAKING_CHANGES if _find_arrival(change, origin, steps)]


def _find_origin(deployed: Configuration, steps: Sequence[UpgradeStep]) -> str:
    """Return the version from which the upgrade starts, with its patch release if the deployment states one."""
    start = steps[0].before
    stated_version = deployed.deployment.version
    return stated_version if stated_version.startswith(f"{start.name}.") else start.version


def _find_arrival(change: BreakingChange, origin: str, steps: Sequence[UpgradeStep]) -> tuple[str, UpgradeStep] | None:
    """Return the release that announces a change and the step that brings it, or None if it is not on the path."""
    if change.comes_with_khepri:
        migrations = [step for step in steps if step.kind is StepKind.KHEPRI]
        return (change.version, migrations[0]) if migrations else None

    first_patch = 1 if origin == "4.0" else FIRST_PATCH  # that series began with 4.0.1
    oldest = _complete_version(origin, first_patch)
    # Of a repeated change, the last arrival counts, so that it is tested only if all of them were.
    for version in reversed((change.version, *change.repeated_in)):
        for step in select_broker_steps(steps):
            newest = _complete_version(step.after.version, LATEST_PATCH)
            if oldest < releases.parse_release(version) <= newest:
                return version, step
    return None


def _complete_version(version: str, default_patch: int) -> tuple[int, ...]:
    numbers = releases.parse_release(version)
    return numbers if len(numbers) > 2 else (*numbers, default_patch)


class _Usage:
    """What a deployment's files mention, and on which subjects they are complete."""

    def __init__(self, deployed: Configuration, corrected: Configuration, origin: str) -> None:
        self._deployed = deployed
        self._origin = origin
        self._knows_plugins = _states_plugins(deployed) and _states_plugins(corrected)
        self._may_add_plugins = _may_add_plugins(deployed) or _may_add_plugins(corrected)
        self._is_collected = deployed.own is not None and read_collected(deployed.own) is not None
        self._conf_texts: set[str] = set()
        self._other_texts: set[str] = set()
        self._add_texts(deployed)
        self._add_texts(corrected)

    def may_be_affected(self, change: BreakingChange) -> bool:
        if change.needs_packages:
            return not self._deployed.deployment.software.is_image
        if change.needs_community_plugins:
            return not self._knows_plugins or self._may_add_plugins
        if change.plugin == AMQP_1_0 and releases.BUILT_IN_AMQP_1_0.is_in(self._origin):
            return True
        if change.plugin:
            return not self._knows_plugins or self._mentions(change.plugin)
        if change.queue_type:  # only the servers' own export has the queues that applications declare
            return not self._is_collected or self._mentions(change.queue_type)
        return not change.setting or self._mentions(change.setting)

    def can_be_checked(self, change: BreakingChange) -> bool:
        """Return whether the copy had the deployment's real input for the change's check, and no assumed one."""
        deployment = self._deployed.deployment
        match change.check:
            case RehearsalCheck.FILES:  # elsewhere than in rabbitmq.conf, a broker ignores an unknown key
                return not _search(change.setting, self._other_texts)
            case RehearsalCheck.FEATURE_FLAGS:
                return self._is_collected and bool(deployment.feature_flags)
            case RehearsalCheck.STORE:
                return bool(deployment.store)
            case RehearsalCheck.POLICIES | RehearsalCheck.DECLARATIONS | RehearsalCheck.DELIVERY_LIMITS:
                has_own_definitions = any(_is_own(file, self._deployed) for file in self._deployed.definitions)
                return has_own_definitions and not deployment.skipped_setup
        return False

    def _mentions(self, pattern: str) -> bool:
        return _search(pattern, self._conf_texts | self._other_texts)

    def _add_texts(self, files: Configuration) -> None:
        self._other_texts.update(file.text for file in files.definitions)
        self._other_texts.update(_list_container_texts(files))
        for broker_files in files.brokers.values():
            for file in broker_files:
                text = file.bare_text
                if file.target.endswith(".conf") and not file.target.endswith("-env.conf"):
                    self._conf_texts.add(text)
                else:
                    self._other_texts.add(text)


def _search(pattern: str, texts: Collection[str]) -> bool:
    return any(re.search(pattern, text) for text in texts)


def _list_container_texts(files: Configuration) -> Iterator[str]:
    """Yield the brokers' commands, variables and Dockerfiles, which can enable plugins and pass settings too."""
    for broker in files.topology.brokers:
        service = files.deployment.services[broker.service]
        yield str(service.settings)
        yield str(broker.environment)
        if service.build:
            yield service.build.dockerfile


def _states_plugins(files: Configuration) -> bool:
    """Return whether the files name every plugin, apart from those that the official image enables."""
    deployment = files.deployment
    is_official_image = deployment.software is BrokerSoftware.IMAGE and has_stock_brokers(deployment)
    for broker_files in files.brokers.values():
        plugins, _place = read_enabled_plugins(broker_files) or (set(), "")
        file = find_file(broker_files, "enabled_plugins")
        has_own_list = file is not None and _is_own(file, files)
        if "ALL" in plugins or not (has_own_list or is_official_image):
            return False
    return not deployment.skipped_setup


def _may_add_plugins(files: Configuration) -> bool:
    """Return whether a broker may have a plugin that does not ship with RabbitMQ."""
    for broker_files in files.brokers.values():
        plugins, _place = read_enabled_plugins(broker_files) or (set(), "")
        if not all(BUNDLED_PLUGIN.fullmatch(plugin) for plugin in plugins):
            return True
    return not has_stock_brokers(files.deployment)


def _is_own(file: ConfigFile, files: Configuration) -> bool:
    """Return whether a file is the deployment's, and not one with which the run has filled a gap."""
    return file.origin.is_relative_to(files.deployment.folder)
