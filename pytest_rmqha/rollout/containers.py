"""Carries out the steps between the deployed files and the tested ones on a running stack."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.images.member_images import build_members
from pytest_rmqha.backends.containers.members import adaptation, member_files, project
from pytest_rmqha.backends.containers.members.member_files import adapt_files
from pytest_rmqha.backends.containers.members.member_setup import read_owner
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.backends.containers.startup.definitions import import_file
from pytest_rmqha.base.clock import now
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.release import Release, list_obstacles
from pytest_rmqha.errors import DefinitionsRejected, NoVerdict, StackNotUp, UnsupportedSetting, UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.rollout.steps import BROKERS, RolloutStep
from pytest_rmqha.stack.state import State


@dataclass
class Installer:
    """Takes the members of a stack from the ``deployed`` release towards the ``tested`` one, or back."""

    stack: Parts
    deployed: Release
    tested: Release

    def import_definitions(self, release: Release) -> str:
        """Import the release's definitions, and return what the broker rejected, if anything.

        They are also copied to the brokers, which may load them at their next boot.
        """
        stack = self.stack
        configuration = release.configuration
        self._copy_definitions(configuration, configuration.brokers)
        api = stack.cluster.any_answering().api
        try:
            for file in configuration.definitions:
                import_file(api, file, stack.timeline, configuration.find_leftovers(file, stack.series.name))
        except (DefinitionsRejected, UnsupportedSetting) as error:
            return str(error.locations[0])
        self.admit_harness()
        return ""

    def admit_harness(self) -> None:
        api = self.stack.cluster.any_answering().api
        for vhost in api.get("vhosts", 30):
            api.put_permissions(vhost["name"], ADMIN)

    def install(self, step: RolloutStep) -> None:
        """Put the step's files on the running member. Its programs read them when they reload or start."""
        stack = self.stack
        self._replace_files(step.member, step.files, step.removed)
        if step.reloads:  # a member that restarts gets them with its start
            member_files.supply_named_files(stack, stack.topology.member(step.member), stack.config_files[step.member])

    def prepare_start(self, step: RolloutStep, release: Release, *, is_installed: bool = True) -> None:
        """Complete the change of a stopped member: a new container if the step needs one, and the files it lacks."""
        stack = self.stack
        configuration = release.configuration
        stack.topology = configuration.topology
        stack.configuration = configuration
        stack.config_files = {**stack.config_files, step.member: configuration.members[step.member]}
        if step.recreates:
            stack.composition.configuration = configuration
            if configuration.deployment.compose_file is None:
                stack.composition.source = project.render_services(configuration.deployment.services)
            stack.composition.service_images = dict(release.built_images)
            stack.logs.keep(step.member)
            stack.project.replace(step.member)
            stack.engine.forget()
        if step.recreates or step.phase == BROKERS or not is_installed:
            adaptation.equip_clients(stack)
            member_files.copy_files(stack, only=[step.member])

    def _copy_definitions(self, configuration: Configuration, brokers: Iterable[str]) -> None:
        targets = {file.target for file in configuration.definitions}
        for broker in brokers:
            self._replace_files(broker, [file for file in configuration.brokers[broker] if file.target in targets], ())

    def _replace_files(self, member: str, files: Sequence[ConfigFile], removed: Sequence[str]) -> None:
        stack = self.stack
        if removed:
            stack.engine.must(member, "rm", "-f", "--", *removed, user="root")
        targets = {file.target for file in files}
        kept = [file for file in stack.config_files[member] if file.target not in {*removed, *targets}]
        all_files = [*kept, *files]
        if files:
            owner = read_owner(stack.engine, member)
            copies = [file for file in adapt_files(stack, member, all_files) if file.target in targets]
            stack.engine.put(member, [FileToPut(file.target, file.content, file.mode, *owner) for file in copies])
        stack.config_files = {**stack.config_files, member: all_files}


@dataclass
class Rollout(Installer):
    """A stack that runs the ``deployed`` release. The two states are those after a fresh boot of each release."""

    deployed_state: State
    tested_state: State
    booted_at: float = 0.0


def start_rollout(stack: Stack, deployed: Configuration) -> Rollout:
    """Rebuild the stack from the deployed files. Raise NoVerdict if the change cannot be rolled out to them."""
    _refuse_obstacles(deployed, stack.tested.configuration)
    assert stack.tested_state is not None
    booted_at = now()
    try:
        release = Release(deployed, build_members(deployed, stack.images))
        stack.rebuild(release=release)
    except (StackNotUp, UnsupportedSetting, UserInputError) as error:
        raise NoVerdict(f"the rollout was not tested, because the deployed files do not come up: {error}") from error

    # An address that only one of the two releases manages has no holder for a part of the rollout.
    shared_vips = tuple(vip for vip in stack.other_vips if vip.address in stack.tested.configuration.other_vips)
    stack.steady = replace(stack.steady, other_vips=shared_vips)
    return Rollout(
        stack=stack,
        deployed=release,
        tested=stack.tested,
        deployed_state=stack.read_state(),
        tested_state=stack.tested_state,
        booted_at=booted_at,
    )


def _refuse_obstacles(deployed: Configuration, tested: Configuration) -> None:
    """Raise NoVerdict if a running stack cannot follow the change."""
    obstacles = list_obstacles(deployed, tested)
    if obstacles:
        raise NoVerdict(
            "the rollout was not tested, because this change cannot be applied to a running test stack: it changes "
            f"{'; '.join(obstacles)}. Verify it without --rmq-rollout, and a new RabbitMQ version with --rmq-upgrade-to"
        )
