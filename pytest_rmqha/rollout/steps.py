"""Plans the steps that take a running stack from one configuration to another. Only what differs is touched."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import ImageFile, Service
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.checks.logins import MEMBER_USER, find_login
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec
from pytest_rmqha.rollout.platforms.compose import ComposePlatform
from pytest_rmqha.rollout.platforms.kubernetes import KubernetesPlatform
from pytest_rmqha.rollout.platforms.protocol import KEEPALIVED, Instructions, MemberChange, Platform
from pytest_rmqha.rollout.platforms.servers import SystemdPlatform


class RolloutPhase(IntEnum):
    """The phases of a rollout, in order. A rollback takes them in reverse."""

    DEFINITIONS = 0
    PROXIES = 1
    BROKERS = 2


DEFINITIONS = RolloutPhase.DEFINITIONS
PROXIES = RolloutPhase.PROXIES
BROKERS = RolloutPhase.BROKERS

CREATE_MEMBER_USER = (
    f"First create the user {MEMBER_USER}, or every broker goes out of service (see 'Health checks' in the manual)."
)
REVISE_CHANGE = "Correct or revert this change. If it is right, apply it in a maintenance window instead of under load."


@dataclass(frozen=True)
class RolloutStep:
    """One step of a rollout."""

    phase: RolloutPhase
    member: str
    """Empty for an import of definitions."""
    commands: tuple[str, ...]
    """The commands with which an operator takes this step."""
    files: tuple[ConfigFile, ...] = ()
    """The files to copy."""
    removed: tuple[str, ...] = ()
    """The paths to delete."""
    reloads: tuple[str, ...] = ()
    """The programs to reload afterwards. Without any, the member is restarted."""
    recreates: bool = False
    """Whether the restart needs a new container."""
    locations: tuple[Location, ...] = ()
    """The first changed line of each file."""
    place: str = ""
    """Where the commands run, such as "on the Docker host"."""
    notes: tuple[str, ...] = ()
    """Sentences about what the commands need, or leave undone."""

    def __str__(self) -> str:
        if self.phase == DEFINITIONS:
            return "import the definitions"
        if self.reloads:
            programs = " and ".join(self.reloads).replace(HAPROXY, "HAProxy")
            return f"reload {programs} on {self.member}"

        action = "recreate" if self.recreates else "restart"
        if self.phase == BROKERS:
            action = f"drain and {action}"
        return f"{action} {self.member}"


def choose_platform(configuration: Configuration) -> Platform:
    """Return the platform on which the user runs this deployment."""
    if configuration.deployment.project_files:
        return ComposePlatform(configuration)
    if configuration.topology.orchestrator:
        return KubernetesPlatform(configuration)
    return SystemdPlatform(configuration)


def plan_steps(old: Configuration, new: Configuration) -> list[RolloutStep]:
    """Return the import, then a step for each proxy and broker that changes.

    The import comes first, because a proxy's health check may log in as a user that it creates.
    """
    platform = choose_platform(new)
    steps = [_plan_import(old, new, platform)]
    steps += [_plan_proxy(old, new, proxy, platform) for proxy in new.topology.balancers]
    steps += [_plan_broker(old, new, broker.service, platform) for broker in new.topology.brokers]
    return [step for step in steps if step is not None]


def plan_start(step: RolloutStep, configuration: Configuration) -> RolloutStep:
    """Adapt a step to a member that has exited: it cannot reload, and only a new container loses the removed files."""
    step = replace(step, recreates=step.recreates or bool(step.removed))
    return _add_instructions(step, choose_platform(configuration).start(_describe_change(step)))


def plan_replacement(old: Configuration, new: Configuration, broker: str) -> RolloutStep:
    """Return the step that gives a broker a new container, whether or not its files change."""
    step = _plan_changes(old, new, broker, BROKERS) or RolloutStep(phase=BROKERS, member=broker, commands=())
    return replace(step, recreates=True)


def _plan_import(old: Configuration, new: Configuration, platform: Platform) -> RolloutStep | None:
    files = new.definitions
    old_contents = [file.content for file in old.definitions]
    if [file.content for file in files] == old_contents:
        return None
    locations = tuple(_locate_changes(old.definitions, files))
    step = RolloutStep(phase=DEFINITIONS, member="", commands=(), files=tuple(files), locations=locations)
    changed = [file for file in files if file.content not in old_contents]
    return _add_instructions(step, platform.import_definitions(changed)) if changed else step


def _plan_changes(old: Configuration, new: Configuration, member: str, phase: RolloutPhase) -> RolloutStep | None:
    """Return a step with the member's changes but no commands yet, or None if nothing changes.

    Definitions do not count, because they are imported.
    """
    imported = {file.target for file in (*old.definitions, *new.definitions)}
    before = {file.target: file for file in old.members[member] if file.target not in imported}
    after = {file.target: file for file in new.members[member] if file.target not in imported}

    changed = tuple(file for path, file in after.items() if _has_changed(before.get(path), file))
    removed = tuple(sorted(path for path in before.keys() - after.keys() if not path.endswith("/")))  # folders stay
    old_container = _describe_container(old.deployment.services[member])
    recreates = old_container != _describe_container(new.deployment.services[member])
    if not (changed or removed or recreates):
        return None
    return RolloutStep(
        phase=phase,
        member=member,
        commands=(),
        files=changed,
        removed=removed,
        recreates=recreates,
        locations=tuple(_locate_changes(before.values(), changed)),
    )


def _has_changed(old: ConfigFile | None, new: ConfigFile) -> bool:
    return old is None or old.content != new.content or old.mode != new.mode


def _describe_container(service: Service) -> dict[str, object]:
    """Return the properties of a service that only a new container can change."""
    properties: dict[str, object] = {
        "settings": service.settings,
        "restart": service.restart,
        "image files": {file.target: file.content for file in service.files if isinstance(file, ImageFile)},
    }
    if service.build:
        properties["dockerfile"] = service.build.dockerfile
        properties["build arguments"] = service.build.arguments
        properties["build target"] = service.build.target
    return properties


def _plan_broker(old: Configuration, new: Configuration, member: str, platform: Platform) -> RolloutStep | None:
    step = _plan_changes(old, new, member, BROKERS)
    if step is None:
        return None
    return _add_instructions(step, platform.change_broker(_describe_change(step)))


def _plan_proxy(old: Configuration, new: Configuration, proxy: BalancerSpec, platform: Platform) -> RolloutStep | None:
    """Return a reload if that applies every change to the proxy on its platform, and otherwise a restart."""
    step = _plan_changes(old, new, proxy.service, PROXIES)
    if step is None:
        return None
    readers: tuple[str, ...] = ()
    if proxy.program == HAPROXY:
        readers = _find_programs_to_reload(step, [*old.members[proxy.service], *new.members[proxy.service]])
    step = _add_instructions(step, platform.change_proxy(_describe_change(step, readers)))
    if needs_member_user(old, new):
        step = replace(step, notes=(CREATE_MEMBER_USER, *step.notes))
    return step


def needs_member_user(old: Configuration, new: Configuration) -> bool:
    """Return whether the health check has a new login, whose user must exist before HAProxy loads it."""
    old_login = find_login(old.balancers.values(), MEMBER_USER)
    return find_login(new.balancers.values(), MEMBER_USER) not in (None, old_login)


def _describe_change(step: RolloutStep, readers: tuple[str, ...] = ()) -> MemberChange:
    return MemberChange(
        member=step.member,
        files=step.files,
        removed=step.removed,
        needs_new_container=step.recreates,
        readers=readers,
    )


def _add_instructions(step: RolloutStep, instructions: Instructions) -> RolloutStep:
    """Return the step as the commands take it, so that a run rehearses a restart wherever they need one."""
    return replace(
        step,
        commands=instructions.commands,
        place=instructions.place,
        notes=instructions.notes,
        reloads=instructions.reloads,
        recreates=instructions.recreates,
    )


def _find_programs_to_reload(step: RolloutStep, files: Sequence[ConfigFile]) -> tuple[str, ...]:
    """Return the programs whose reload applies the whole step, or none if any part of it needs a restart."""
    if step.recreates:
        return ()
    changed_paths = [file.target for file in step.files]
    programs: set[str] = set()
    for path in (*changed_paths, *step.removed):
        readers = _find_readers(path, files)
        if not readers:
            return ()
        programs |= readers
    return tuple(sorted(programs))


def _find_readers(path: str, files: Sequence[ConfigFile]) -> set[str]:
    """Return the programs that read a file when they reload.

    A program reads the files in its own folder and those that they name, such as a certificate in haproxy.cfg.
    """
    paths = [path]
    for file in files:
        if path in file.bare_text:
            paths.append(file.target)

    readers = set()
    for program in (HAPROXY, KEEPALIVED):
        if any(f"/etc/{program}/" in candidate for candidate in paths):
            readers.add(program)
    return readers


def _locate_changes(old: Iterable[ConfigFile], new: Iterable[ConfigFile]) -> Iterator[Location]:
    """Yield the first changed line of each new file."""
    lines_by_path = {file.target or file.name: file.lines for file in old}
    for file in new:
        old_lines = lines_by_path.get(file.target or file.name, [])
        for index, line in enumerate(file.lines):
            if index >= len(old_lines) or line != old_lines[index]:
                text = "the first line that this step changes"  # the line itself may be a secret
                source, number = file.place(index + 1)
                yield Location(str(source.origin), number, text, fix=REVISE_CHANGE)
                break
