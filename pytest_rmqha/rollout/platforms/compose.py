"""The commands for a Compose project.

A run's copy merges keepalived into its proxy, and replaces mounts and some images. The commands concern the user's own
services, so they are derived from the project's files and not from that copy.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence
from enum import IntEnum
from functools import cached_property
from pathlib import Path

from pytest_rmqha.base.text.advice import quote_word
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import ImageFile
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.common.listing import list_near_top
from pytest_rmqha.importers.compose.candidate import Candidate, list_candidates
from pytest_rmqha.importers.compose.images.own_image import find_local_dockerfile
from pytest_rmqha.importers.compose.members.mounts import is_within
from pytest_rmqha.importers.compose.members.proxies import find_sidecars
from pytest_rmqha.importers.compose.roles import is_keepalived
from pytest_rmqha.importers.compose.selection.files import STANDARD_NAMES, add_override_file, read_project
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import HAPROXY
from pytest_rmqha.rollout.platforms.protocol import (
    DRAIN,
    IMPORT_FROM_INPUT,
    KEEPALIVED,
    Instructions,
    MemberChange,
    get_source,
    quote_relative,
)

PLACE = "on the Docker host"
BY_HAND = "Recreate this one container by hand, where it runs, and wait until it serves again."
RELOAD_SIGNALS = {HAPROXY: "USR2", KEEPALIVED: "HUP"}


class Remedy(IntEnum):
    """What makes a container use a changed file. Each also does what the earlier ones do."""

    NOTHING = 0
    RELOAD = 1
    RESTART = 2
    RECREATE = 3


class ComposePlatform:
    def __init__(self, configuration: Configuration) -> None:
        self._configuration = configuration
        self._root = configuration.deployment.folder
        self._files = configuration.deployment.project_files
        self._separated = configuration.deployment.separated_members
        self.working_folder = self._files[0].parent  # the files may use $PWD

    def import_definitions(self, files: Sequence[ConfigFile]) -> Instructions:
        if not self._separated.isdisjoint(self._configuration.brokers):
            names = format_list([self._quote(file.origin) for file in files])
            return _leave_to_operator(f"In one broker's container, import {names} with rabbitmqctl import_definitions.")
        brokers = [self._get_service(name) for name in self._configuration.brokers]
        run = self._format_exec(brokers[0])
        commands = [f"{run} {IMPORT_FROM_INPUT} < {self._quote(file.origin)}" for file in files]

        sources = {file.origin.resolve() for file in files}
        with_old_image = []
        for broker in brokers:
            if any(isinstance(file, ImageFile) and file.origin.resolve() in sources for file in broker.files):
                with_old_image.append(broker)
        commands += self._format_builds(with_old_image)
        notes = (
            ["Until you recreate a broker, it loads the old definitions when it restarts."] if with_old_image else []
        )
        return Instructions(commands=tuple(commands), place=PLACE, notes=tuple(notes))

    def change_proxy(self, change: MemberChange) -> Instructions:
        if change.member in self._separated:
            return self.start(change)
        remedies = {}
        for service, programs in self._list_containers(change.member):
            if change.readers and not set(programs).intersection(change.readers):
                continue
            remedy = self._choose_remedy(service, change)
            can_reload = bool(change.readers) and _reloads_on_signal(service, programs)
            remedies[service.name] = Remedy.RESTART if remedy is Remedy.RELOAD and not can_reload else remedy

        strongest = max(remedies.values(), default=Remedy.NOTHING)
        if strongest is Remedy.NOTHING:  # the file is in another container than the program that seems to read it
            return self.start(change)

        commands = self._format_restarts(remedies)
        restarted = self._add_guests(remedies)
        for service, programs in self._list_containers(change.member):
            if restarted.get(service.name) is Remedy.RELOAD:
                signal = f"{self._compose} kill -s {RELOAD_SIGNALS[programs[0]]} {quote_word(service.name)}"
                commands.insert(0 if programs[0] == HAPROXY else len(commands), signal)

        return Instructions(
            commands=tuple(commands),
            place=PLACE,
            reloads=change.readers if strongest is Remedy.RELOAD else (),
            recreates=strongest is Remedy.RECREATE,
        )

    def change_broker(self, change: MemberChange) -> Instructions:
        if change.member in self._separated:
            drain = " && ".join(DRAIN)
            return _leave_to_operator(f"Run '{drain}' in its container. {BY_HAND}", recreates=True)
        broker = self._get_service(change.member)
        remedy = max(self._choose_remedy(broker, change), Remedy.RESTART)
        run = self._format_exec(broker)
        commands = self._format_restarts({broker.name: remedy}, once_built=[f"{run} {command}" for command in DRAIN])
        commands.append(f"until {run} rabbitmqctl await_startup; do sleep 5; done")  # it fails until the node is up

        notes = []
        if remedy is Remedy.RECREATE and "hostname" not in broker.body:
            notes.append(f"{broker.name} has no 'hostname:', so its new container may start as a new, empty node.")
        return Instructions(
            commands=tuple(commands), place=PLACE, notes=tuple(notes), recreates=remedy is Remedy.RECREATE
        )

    def start(self, change: MemberChange) -> Instructions:
        if change.member in self._separated:
            return _leave_to_operator(BY_HAND, recreates=True)
        remedies = {}
        for service, _ in self._list_containers(change.member):
            remedies[service.name] = max(self._choose_remedy(service, change), Remedy.RESTART)
        commands = self._format_restarts(remedies)
        return Instructions(commands=tuple(commands), place=PLACE, recreates=Remedy.RECREATE in remedies.values())

    @cached_property
    def _services(self) -> dict[str, Candidate]:
        return {service.name: service for service in list_candidates(read_project(self._files, strict=False))}

    def _get_service(self, name: str) -> Candidate:
        if name not in self._services:
            got = f"no service {name}"
            raise UserInputError(f"Compose file {self._files[0]}", got, "the services that it had", "run this again")
        return self._services[name]

    def _list_containers(self, member: str) -> list[tuple[Candidate, tuple[str, ...]]]:
        """Return the services that make up a member, each with those of HAProxy and keepalived that it may run."""
        main = self._get_service(member)
        if member in self._configuration.brokers:
            return [(main, ())]
        if sidecars := find_sidecars(main, list(self._services.values())):
            return [(main, (HAPROXY,)), *((sidecar, (KEEPALIVED,)) for sidecar in sidecars)]
        return [(main, (HAPROXY, KEEPALIVED) if is_keepalived(main) else (HAPROXY,))]

    def _choose_remedy(self, service: Candidate, change: MemberChange) -> Remedy:
        """Return what makes the service's container see the change."""
        sources = {get_source(file).resolve() for file in change.files}
        known_sources: set[Path] = set()
        for container, _ in self._list_containers(change.member):
            known_sources.update(file.origin.resolve() for file in container.files)
        # A file of unknown source comes from a variable, or from an image that is built by hand.
        if change.needs_new_container or not sources <= known_sources:
            return Remedy.RECREATE

        remedies = [_choose_for_file(service, file) for file in service.files if file.origin.resolve() in sources]
        for path in change.removed:
            remedies.append(Remedy.RELOAD if _is_in_mounted_folder(service, path) else Remedy.RECREATE)
        return max(remedies, default=Remedy.NOTHING)

    def _add_guests(self, remedies: dict[str, Remedy]) -> dict[str, Remedy]:
        """Add the services that use the network of a restarted one, after it. They would be left in its old network."""
        guests = {}
        for name, remedy in remedies.items():
            if remedy >= Remedy.RESTART:
                for guest in self._list_guests(self._services[name]):
                    guests[guest] = max(remedy, remedies.get(guest, remedy))
        return {name: remedy for name, remedy in remedies.items() if name not in guests} | guests

    def _list_guests(self, owner: Candidate) -> list[str]:
        modes = [f"service:{owner.name}", f"container:{owner.body.get('container_name')}"]
        return [name for name, service in self._services.items() if service.body.get("network_mode") in modes]

    def _format_restarts(self, remedies: dict[str, Remedy], once_built: Sequence[str] = ()) -> list[str]:
        """Return the builds, and then the restarts, so that a failed build leaves the running containers alone."""
        recreated = [self._services[name] for name, remedy in remedies.items() if remedy is Remedy.RECREATE]
        commands = [*self._format_builds(recreated), *once_built]
        for name, remedy in self._add_guests(remedies).items():
            if remedy is Remedy.RECREATE:
                commands.append(f"{self._compose} up -d --no-deps --force-recreate {quote_word(name)}")
            elif remedy is Remedy.RESTART:
                commands.append(f"{self._compose} restart --no-deps {quote_word(name)}")
        return commands

    def _format_builds(self, services: Sequence[Candidate]) -> list[str]:
        commands: list[str] = []
        for service in services:
            commands += self._format_build(service)
        return list(dict.fromkeys(commands))

    def _format_build(self, service: Candidate) -> Iterator[str]:
        """Yield the command that builds a service's image, if the deployment has its Dockerfile."""
        image = service.body.get("image")
        with_same_image = [other for other in self._services.values() if image and other.body.get("image") == image]
        builders = [builder for builder in (service, *with_same_image) if "build" in builder.body]
        if builders:
            yield f"{self._compose} build {quote_word(builders[0].name)}"
        elif dockerfile := find_local_dockerfile(service, list(list_near_top(self._root))):
            yield f"docker build -t {quote_word(service.image)} {self._quote(dockerfile.parent)}"

    def _format_exec(self, service: Candidate) -> str:
        return f"{self._compose} exec -T {quote_word(service.name)}"

    @cached_property
    def _compose(self) -> str:
        """Return ``docker compose``, with the project's files unless it finds just those by itself."""
        present = [self.working_folder / name for name in STANDARD_NAMES if (self.working_folder / name).is_file()]
        if present and add_override_file(present[0]) == self._files:
            return "docker compose"
        return " ".join(["docker compose", *(f"-f {self._quote(file)}" for file in self._files)])

    def _quote(self, path: Path) -> str:
        return quote_relative(path, self.working_folder, self._root)


def _leave_to_operator(task: str, *, recreates: bool = False) -> Instructions:
    return Instructions(commands=(f"# {task}",), place=PLACE, recreates=recreates)


def _choose_for_file(service: Candidate, file: ConfigFile) -> Remedy:
    if isinstance(file, ImageFile):
        return Remedy.RECREATE
    # The mount of a single file holds its inode, which Git and most editors replace. A restart mounts the new one.
    return Remedy.RELOAD if _is_in_mounted_folder(service, file.target) else Remedy.RESTART


def _is_in_mounted_folder(service: Candidate, path: str) -> bool:
    targets = [posixpath.normpath(mount["target"]) for mount in service.mounts if mount.get("type") == "bind"]
    return path not in targets and is_within(path, targets)


def _reloads_on_signal(service: Candidate, programs: Sequence[str]) -> bool:
    """Return whether the container's first process, which gets the signal, is a program that then reloads."""
    if len(programs) != 1:
        return False
    words = service.command_words
    first_word = Path(words[0]).name if words else ""
    if programs[0] == KEEPALIVED:
        return first_word == KEEPALIVED

    has_own_entrypoint = "entrypoint" in service.body or bool(service.stage and service.stage.entrypoint)
    if HAPROXY in service.program and not has_own_entrypoint:  # that of the image adds -W, for a master process
        return first_word in ("", HAPROXY) or words[0].startswith("-")
    return first_word == HAPROXY and any(word.startswith("-W") for word in words)
