"""The ``UpgradeControl`` of containers: lets each version check the files, and replaces the brokers' containers."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass, field, replace

from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.docker.engine import as_tool_failure
from pytest_rmqha.backends.containers.images.next_version import BrokerVersion
from pytest_rmqha.backends.containers.members import member_files, project
from pytest_rmqha.backends.containers.members.member_setup import PreflightContainer
from pytest_rmqha.backends.containers.preflight.preflight import check_in_images
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.backends.containers.startup import listening
from pytest_rmqha.backends.containers.startup.missing_parts import record_missing_parts
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.release import Release
from pytest_rmqha.errors import HarnessError, NoVerdict
from pytest_rmqha.model.findings.finding import UNCHECKED, Finding, select_errors
from pytest_rmqha.model.releases.upgrade_steps import UpgradeStep
from pytest_rmqha.rollout.containers import Installer
from pytest_rmqha.rollout.steps import plan_replacement
from pytest_rmqha.settings.settings import Settings
from pytest_rmqha.stack.features import read_enabled
from pytest_rmqha.stack.node import Node
from pytest_rmqha.stack.state import omit_harness
from pytest_rmqha.upgrade.backup import RejectedEntry
from pytest_rmqha.upgrade.containers import restore
from pytest_rmqha.upgrade.containers.initial_flags import choose_flags, require_flags, require_stated_flags_exist
from pytest_rmqha.upgrade.control import FileCheck
from pytest_rmqha.upgrade.inspection.alert_rules import AlertRule, read_alert_rules
from pytest_rmqha.upgrade.omissions import omit_boot_definitions, omit_lines
from pytest_rmqha.upgrade.script.rendering import PRINT_VERSIONS

TWO_VERSIONS = re.compile(r"^(\d+\.\S+) (\d+\.\S+)$", re.MULTILINE)  # 4.2.5 27.3.4.1


@dataclass
class Upgrade(Installer):
    """One upgrade of a stack. ``versions`` is amended where a version rejects the user's files."""

    steps: tuple[UpgradeStep, ...]
    versions: dict[UpgradeStep, BrokerVersion]
    precedes_gate: bool
    alert_rules: tuple[AlertRule, ...] = ()
    _upgrades: Counter[str] = field(default_factory=Counter)
    """How many of the versions each broker has received."""

    def get_files(self, step: UpgradeStep) -> Configuration:
        return self.versions[step].files

    def get_image(self, step: UpgradeStep) -> str:
        return self.versions[step].image

    def read_versions(self, step: UpgradeStep) -> tuple[str, str]:
        image = self.get_image(step)
        container = PreflightContainer(
            client=endpoint.connect(timeout=60),
            member=replace(self.stack.topology.brokers[0], environment=()),
            image=image,
            labels=self.stack.engine.helper_labels,
            environment={},
        )
        with as_tool_failure(f"the versions in {image}"):
            output, _certificates = container.run(PRINT_VERSIONS, (), ())
        versions = TWO_VERSIONS.search(output)
        if versions is None:
            raise NoVerdict(f"{image} did not report its versions of RabbitMQ and Erlang: {truncate(output)}")
        return versions[1], versions[2]

    def check_files(self, step: UpgradeStep) -> FileCheck:
        self.versions[step], result = self._omit_rejected(self.versions[step])
        last_step = list(self.versions)[-1]
        has_new_files = self.tested.configuration.own != self.deployed.configuration.own
        if step == last_step or not has_new_files or not result.rejected or not result.can_continue:
            return result

        _, on_target = self._omit_rejected(self.versions[last_step])
        wrong_places = {error.place for error in on_target.rejected}
        rejected = tuple(error for error in result.rejected if error.place in wrong_places)
        premature = tuple(error for error in result.rejected if error.place not in wrong_places)
        return replace(result, rejected=rejected, premature=premature)

    def _omit_rejected(self, version: BrokerVersion) -> tuple[BrokerVersion, FileCheck]:
        """Check the files repeatedly: a broker reports unknown keys before it looks at any value."""
        rejected: list[Finding] = []
        while errors := self._find_errors(version):
            rejected += [error for error in errors if error not in rejected]
            amended = version.with_files(omit_lines(version.files, errors))
            if amended == version:
                return version, FileCheck(tuple(rejected), can_continue=False)
            version = amended
        return version, FileCheck(tuple(rejected), can_continue=True)

    def _find_errors(self, version: BrokerVersion) -> list[Finding]:
        images = {"broker": version.image, **version.release.built_images}
        labels = self.stack.engine.helper_labels
        findings = check_in_images(version.files.topology, images, version.files.members, labels, roles=["broker"])
        for finding in findings:
            if finding.severity == UNCHECKED:
                raise NoVerdict(f"{version.image} could not check the files: {finding}")
        return select_errors(findings)

    def install_next(self, broker: str) -> None:
        """Give a stopped broker the next version on the path."""
        remaining = list(self.versions.values())[self._upgrades[broker] :]
        if not remaining:
            raise HarnessError(f"{broker} has reached the version of --rmq-upgrade-to already")
        self._install(broker, remaining[0])
        self._upgrades[broker] += 1

    def _install(self, broker: str, version: BrokerVersion) -> None:
        """Replace the container. As in a package upgrade, the name, the host and the volumes stay the same."""
        stack = self.stack
        previous_owner = member_files.read_broker_ids(stack, broker)
        stack.images = {**stack.images, "broker": version.image}
        # This variable is meant for the first boot, and may name flags that the new version no longer has.
        variables = stack.composition.variables
        stack.composition.variables = {name: variables[name] for name in variables if name != project.FEATURE_FLAGS}

        image = version.release.built_images.get(broker, version.image)
        release = Release(version.files, {**stack.composition.service_images, broker: image})
        self.prepare_start(plan_replacement(stack.configuration, version.files, broker), release)

        owner = member_files.read_broker_ids(stack, broker)
        if owner != previous_owner:  # UIDs differ between images
            uid, gid = owner
            folders = sorted({project.DATA, stack.disks.folders.get(broker, project.DATA)})
            stack.engine.on_host_of(broker, "chown", "-R", f"{uid}:{gid}", *folders)

    def omit_rejected_definitions(self, node: Node) -> Location | None:
        location = listening.locate_rejected_definition(self.stack, node)
        if location is None:
            return None
        for step, version in self.versions.items():
            self.versions[step] = version.with_files(omit_boot_definitions(version.files))
        # The new broker has denied its removed features in the whole cluster, so an old one would fail to boot too.
        others = [other.service for other in self.stack.cluster.others(node)]
        self._copy_definitions(omit_boot_definitions(self.tested.configuration), others)
        return location

    def reinstall(self, step: UpgradeStep, node: Node) -> None:
        node.stop_service()
        self._install(node.service, self.versions[step])

    def restore_export(self, node: Node) -> list[RejectedEntry]:
        __tracebackhide__ = True  # definitions hold passwords
        export = node.api.definitions()
        if not export.get("vhosts"):  # the run's own vhost always exists
            raise NoVerdict(f"the export of {node} has no vhost, so its import would prove nothing. Read its log")
        return restore.restore_export(self.stack, node, omit_harness(export))

    def complete(self, step: UpgradeStep) -> None:
        self.stack.series = step.after
        if self.stack.configuration.own:
            record_missing_parts(self.stack)

    def adopt_target(self) -> None:
        stack = self.stack
        target = list(self.versions.values())[-1]
        stack.tested_version = target
        stack.adopt_release(target.release)
        stack.steady = replace(stack.steady, queue_count=target.files.queue_count)
        stack.is_upgraded = True


def start_upgrade(stack: Stack, settings: Settings) -> Upgrade:
    """Give the cluster the user's feature flags, and return the control of its upgrade."""
    _adopt_stated_flags(stack)
    path = stack.upgrade_path
    if path is None:
        raise HarnessError("--rmq-upgrade-to is not set; mark the scenario with rmq_requires('upgrade')")
    return Upgrade(
        stack=stack,
        deployed=stack.tested,
        tested=path.target.release,
        steps=path.steps,
        versions=dict(path.versions),
        precedes_gate=settings.upgrade_first,
        alert_rules=read_alert_rules(settings.alerts) if settings.alerts else (),
    )


def _adopt_stated_flags(stack: Stack) -> None:
    """Rebuild the cluster if it has other feature flags than the deployment states."""
    deployment = stack.configuration.deployment
    if not deployment.feature_flags:
        return
    require_stated_flags_exist(stack.nodes[0], deployment)
    flags = choose_flags(stack.nodes[0], deployment.feature_flags)
    if flags == read_enabled(stack.nodes[0]):
        return

    stack.initial_flags = flags
    try:
        stack.rebuild()
    finally:
        stack.initial_flags = None  # later scenarios get the usual cluster
    require_flags(stack.nodes[0], flags)
