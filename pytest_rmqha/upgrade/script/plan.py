"""What upgrade.sh does for one deployment: its actions, and the functions that the site must supply."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.releases.upgrade_steps import StepKind, UpgradeStep
from pytest_rmqha.rollout.steps import BROKERS, DEFINITIONS, PROXIES, RolloutStep, plan_steps
from pytest_rmqha.stack.features import FeatureFlag
from pytest_rmqha.upgrade.corrections import Corrections
from pytest_rmqha.upgrade.sources import Sources

# The functions of the script to which the rehearsal reacts.
BACK_UP = "back_up"
CONFIRM = "confirm_point_of_no_return"
REPLACE_QUEUES = "replace_queues"
UPDATE_DEFINITIONS = "update_definitions"
UPDATE_PROXIES = "update_proxies"
ENABLE_FLAGS = "enable_stable_flags"
UPGRADE_BROKER = "upgrade_broker"
COPY_FILES = "copy_files"
MIGRATE = "migrate_to_khepri"
REFUSE_REPLACEMENT = "refuse_replacement"

HOST_FUNCTIONS = ("run_on_host", "stop_broker", "back_up_broker", "install_broker", "start_broker")
CHECK_FUNCTIONS = ("check_host", "check_version", "check_installation", "check_return")
OPERATOR_FUNCTIONS = ("ask", "before_action", "print_last_advice")
CLIENT_FUNCTIONS = ("pause_clients", "resume_clients", REFUSE_REPLACEMENT)
DELAY_PLUGIN = "rabbitmq_delayed_message_exchange"
NOT_IN_VARIABLE_NAME = re.compile(r"[^0-9A-Za-z]")  # the dot of 4.2


@dataclass(frozen=True)
class Installation:
    """The exact versions and the files with which a step is rehearsed."""

    rabbitmq: str
    erlang: str
    files: Configuration


@dataclass(frozen=True)
class ScriptAction:
    """A call of one of the script's functions."""

    description: str
    function: str
    arguments: tuple[str, ...] = ()
    runs_once: bool = False
    """Whether the script must remember that it is done, because the cluster does not show that."""


@dataclass(frozen=True)
class ScriptPlan:
    """The upgrade of a cluster that runs ``original_version`` with these ``flags`` and the ``deployed`` files."""

    steps: Sequence[UpgradeStep]
    installations: Mapping[UpgradeStep, Installation]
    deployed: Configuration
    tested: Configuration
    corrections: Corrections
    original_version: str
    flags: Sequence[FeatureFlag]
    mirroring: Sequence[tuple[str, str, str]]
    """The kind, vhost and name of each mirroring policy and each mirrored queue."""

    @property
    def is_compose_project(self) -> bool:
        """Whether one Compose project has a service for each broker."""
        deployment = self.deployed.deployment
        return bool(deployment.project_files) and deployment.separated_members.isdisjoint(self.deployed.brokers)

    @property
    def site_settings(self) -> list[str]:
        """The settings that only the shipped site functions need, and that the operator must fill in."""
        if self.is_compose_project:
            return ["PROJECT_DIR", *(name_setting("IMAGE", step) for step in self.installations)]
        return ["BACKUP_DIR", "INSTALL_WITH"]

    @property
    def rehearsed_versions(self) -> dict[str, str]:
        """The value of each setting that states a version."""
        versions = {}
        for step, installation in self.installations.items():
            versions[name_setting("RABBITMQ", step)] = installation.rabbitmq
            versions[name_setting("ERLANG", step)] = installation.erlang
        return versions

    @property
    def site_functions(self) -> tuple[str, ...]:
        client_functions = CLIENT_FUNCTIONS if self.corrections.replacements else ()
        return (*HOST_FUNCTIONS, *CHECK_FUNCTIONS, *OPERATOR_FUNCTIONS, *client_functions, *self.list_open_tasks())

    def list_open_tasks(self) -> dict[str, list[str]]:
        """Return each function that the operator must write, with what it has to do.

        The script never copies a file itself, because the tested one may have substitutes for the site's secrets.
        """
        changes = plan_steps(self.deployed, self.tested)
        tasks = {
            UPDATE_DEFINITIONS: [f"set {description}" for description in self.corrections.left_to_operator],
            UPDATE_PROXIES: [f"{_list_files(change)}, then {change}" for change in changes if change.phase == PROXIES],
            COPY_FILES: list(self._describe_broker_files()),
        }
        if any(change.phase == DEFINITIONS for change in changes):
            loaded_at_boot = [file for file in self.tested.definitions if file is not self.tested.imported]
            tasks[UPDATE_DEFINITIONS] += [f"replace {file.target} on every broker" for file in loaded_at_boot]
        return {function: lines for function, lines in tasks.items() if lines}

    def _describe_broker_files(self) -> Iterator[str]:
        previous = self.deployed
        for step, installation in self.installations.items():
            for change in plan_steps(previous, installation.files):
                if change.phase == BROKERS:
                    yield f"on {change.member}, for {step.after.version}: {_list_files(change)}"
            previous = installation.files

    def list_actions(self, step: UpgradeStep) -> list[ScriptAction]:
        if step.kind is StepKind.PREPARE:
            actions = list(self._prepare())
        elif step.kind is StepKind.BROKERS:
            actions = list(self._upgrade_brokers(step))
        else:
            actions = list(self._migrate())
        if step == self.steps[-1]:
            actions.append(ScriptAction("rebalance the leaders of quorum queues", "rebalance"))
        return actions

    def _prepare(self) -> Iterator[ScriptAction]:
        corrections = self.corrections
        open_tasks = self.list_open_tasks()
        yield ScriptAction("export the definitions", "export_definitions")
        if corrections.replacements:
            yield ScriptAction("enable the shovel plugin", "enable_shovel_plugin", runs_once=True)
        for broker in self.deployed.brokers:
            yield ScriptAction(f"stop, back up and start {broker}", BACK_UP, (broker,))
        yield ScriptAction("ask whether to pass the point of no return", CONFIRM)
        if corrections.replacements:
            queues = format_count(len(corrections.replacements), "queue")
            yield ScriptAction(f"replace {queues} while the clients pause", REPLACE_QUEUES, runs_once=True)
        elif corrections.imports or corrections.removed_parameters:
            yield ScriptAction("correct the definitions", "import_definitions", runs_once=True)
        if UPDATE_DEFINITIONS in open_tasks and not corrections.replacements:  # or else before the clients resume
            yield ScriptAction("update the remaining definitions", UPDATE_DEFINITIONS, runs_once=True)
        if UPDATE_PROXIES in open_tasks:
            yield ScriptAction("roll out the files of the proxies", UPDATE_PROXIES, runs_once=True)
        yield ScriptAction("enable any stable feature flags that are disabled", ENABLE_FLAGS)

    def _upgrade_brokers(self, step: UpgradeStep) -> Iterator[ScriptAction]:
        release = step.after.version
        if step.ends_mirroring:
            yield ScriptAction("check that nothing is mirrored", "require_no_mirroring", (release,))
        if _ends_transient_queues(step):
            yield ScriptAction("look for transient queues", "confirm_transient_queues", (release,))
        if self._needs_restart_before(step):
            for broker in self.deployed.brokers:
                yield ScriptAction(f"restart {broker} for its AMQP 1.0 clients", BACK_UP, (broker, "restart"))
        for broker in self.deployed.brokers:
            yield ScriptAction(f"upgrade {broker} to {release}", UPGRADE_BROKER, (broker, release))
        yield ScriptAction("enable the new stable feature flags", ENABLE_FLAGS)

    def _migrate(self) -> Iterator[ScriptAction]:
        if self._migrates_with_delay_plugin:
            yield ScriptAction("wait until no message is delayed", "wait_for_delayed_messages")
        yield ScriptAction("migrate the metadata to Khepri", MIGRATE)
        if self._migrates_with_delay_plugin:
            for broker in self.deployed.brokers:
                yield ScriptAction(f"restart {broker} for its delayed messages", BACK_UP, (broker, "delay-restart"))

    @property
    def _migrates_with_delay_plugin(self) -> bool:
        """Whether the migration deletes the plugin's Mnesia tables, which only a restart creates again."""
        migrates = any(step.kind is StepKind.KHEPRI for step in self.steps)
        return migrates and any(Sources(files).find_setting(DELAY_PLUGIN, "") for files in (self.deployed, self.tested))

    def list_early_questions(self) -> list[tuple[str, ...]]:
        """Return the calls that ask about later steps before the point of no return."""
        calls: list[tuple[str, ...]] = []
        if self._migrates_with_delay_plugin:
            calls.append(("ask_about_delayed_messages",))
        for step in filter(_ends_transient_queues, self.installations):
            calls.append(("ask_about_transient_queues", step.after.version))
        return calls

    def _needs_restart_before(self, step: UpgradeStep) -> bool:
        removal = releases.AMQP_1_0_PROXY_REMOVED
        is_concerned = removal.is_missing_from(step.before.name) and removal.is_in(step.after.name)
        starts_with_proxy = releases.BUILT_IN_AMQP_1_0.is_missing_from(self.steps[0].before.name)
        return is_concerned and starts_with_proxy and bool(Sources(self.deployed).find_setting("rabbitmq_amqp1_0", ""))

    def count_backups(self) -> int:
        """Count the copies that the script makes of each broker's data."""
        actions = [action for step in self.steps for action in self.list_actions(step)]
        restarts = [action for action in actions if action.function in (BACK_UP, UPGRADE_BROKER)]
        return len(restarts) // len(self.deployed.brokers)


def _ends_transient_queues(step: UpgradeStep) -> bool:
    refusal = releases.TRANSIENT_QUEUES_REFUSED
    return refusal.is_missing_from(step.before.name) and refusal.is_in(step.after.name)


def name_setting(prefix: str, step: UpgradeStep) -> str:
    """Return a name such as ``ERLANG_4_2``."""
    return f"{prefix}_{NOT_IN_VARIABLE_NAME.sub('_', step.after.version)}"


def _list_files(change: RolloutStep) -> str:
    parts = [f"replace {file.target}" for file in change.files]
    parts += [f"delete {path}" for path in change.removed]
    if change.recreates:
        parts.append("change the settings of its service")
    return ", ".join(parts)
