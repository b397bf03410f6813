"""Assembles the files of a broker's copy: those that its pod would have, and what replaces Kubernetes."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import PurePosixPath

from pytest_rmqha.base.text.advice import Draft, advise
from pytest_rmqha.deployment.origin import LOAD_KEYS
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BROKER_TARGETS, ConfigFile, MemberFiles, find_file_at
from pytest_rmqha.formats.rabbitmq.broker_environment import BROKER_HOME, get_variable
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.importers.common.generated import PLUGINS_FILE, make_file, make_plugins_file
from pytest_rmqha.importers.compose.members.mounts import COOKIE_FILE, is_within
from pytest_rmqha.importers.kubernetes.pod import bitnami
from pytest_rmqha.importers.kubernetes.pod.commands import CommandFollower, UnknownCommand
from pytest_rmqha.importers.kubernetes.pod.own_image import OwnImage
from pytest_rmqha.importers.kubernetes.pod.pods import advise_copying_from_pods
from pytest_rmqha.importers.kubernetes.pod.variables import read_common_variables
from pytest_rmqha.importers.kubernetes.pod.volumes import Volumes, list_mounts
from pytest_rmqha.importers.kubernetes.pod.workload import BrokerWorkload
from pytest_rmqha.importers.kubernetes.resources.references import SECRET, References
from pytest_rmqha.importers.kubernetes.resources.values import Value
from pytest_rmqha.importers.kubernetes.selection import CONTAINER_PREFIX
from pytest_rmqha.importers.overrides import StatedRole

SETTINGS_FOLDER = PurePosixPath("/etc/rabbitmq")
DROP_INS = SETTINGS_FOLDER / "conf.d"
PEERS_FILE = str(DROP_INS / "zz-rmqha-peers.conf")
"""It replaces peer discovery through Kubernetes. It is read last, and so takes effect."""
PATH_VARIABLES = {
    "rabbitmq.conf": "CONFIG_FILE",
    "advanced.config": "ADVANCED_CONFIG_FILE",
    PLUGINS_FILE: "ENABLED_PLUGINS_FILE",
}
"""The variable that can move each main file."""
COPY_FROM_PODS = "to test the files of the running pods"
_NAMES_SETTINGS = re.compile(r"rabbitmq(?:-env)?\.conf|advanced\.config|/conf\.d\b")
"""Matches in a command that evidently works on the settings."""


class PodFiles:
    """The files that every pod of a workload has when its broker starts."""

    def __init__(
        self,
        workload: BrokerWorkload,
        references: References,
        ignored_names: Collection[str],
        own_image: OwnImage | None,
    ) -> None:
        self.own_image = own_image
        self._ignored_names = ignored_names
        self._workload = workload
        self._references = references
        self._notes = references.notes
        self._volumes = Volumes(workload, references)
        self._mounts = list_mounts(workload.container)
        self._unknown_commands: list[tuple[Value, UnknownCommand]] = []
        self._volumes.add_image_files(own_image.list_files() if own_image else {})
        for container in (*workload.pod["initContainers"].items, workload.container):
            self._follow(container)

    @property
    def hidden_folders(self) -> tuple[str, ...]:
        """The folders of settings in which a volume hides the image's own files."""
        paths = [mount.path for mount in self._mounts if mount.path in (SETTINGS_FOLDER, DROP_INS)]
        return tuple(str(path) for path in paths[:1])

    def _follow(self, container: Value) -> None:
        shared_volumes = {mount.volume for mount in self._mounts} & {mount.volume for mount in list_mounts(container)}
        if not shared_volumes and container is not self._workload.container:
            return
        runs_own_entrypoint = (
            container is not self._workload.container and not container["command"] and not container["args"]
        )
        if runs_own_entrypoint:
            self._unknown_commands.append((container, UnknownCommand("the entrypoint of its image", "")))
            return
        read_variables = partial(read_common_variables, self._workload, container, self._references)
        if commands := CommandFollower(container, self._volumes, read_variables).follow():
            text = "\n".join(command.text for command in commands)
            self._unknown_commands.append((container, UnknownCommand(commands[0].name, text)))

    def list_files(self, variables: Mapping[str, str]) -> list[ConfigFile]:
        """Return the files of a broker with these variables. Raise UserInputError if its settings are unknown."""
        by_target = {file.target: file for file in self._workload.files}
        for path, file in self._list_visible(variables).items():
            if path.name != COOKIE_FILE:  # the run generates the cookie
                by_target[str(path)] = file

        main_paths = _find_main_paths(list(by_target.values()), variables)
        files = list(self._select_read_files(by_target, main_paths))
        settings = read_settings(MemberFiles(files, environment=variables))
        definitions = [settings.values[key].value for key in LOAD_KEYS if key in settings.values]
        needed_paths = [PurePosixPath(path) for path in (*main_paths.values(), *definitions)]
        self._check_commands(needed_paths)
        self._check_missing_secrets([path for path in needed_paths if str(path) not in by_target])
        return [*self._enable_management(files, main_paths[PLUGINS_FILE]), *self._list_folders(files)]

    def _list_visible(self, variables: Mapping[str, str]) -> dict[PurePosixPath, ConfigFile]:
        workload = self._workload
        files = self._volumes.list_visible(workload.container)
        if not workload.is_bitnami:
            return files
        if not bitnami.states_settings(files):
            self._check_missing_secrets([bitnami.MOUNTED_SETTINGS / "rabbitmq.conf"])
            raise UserInputError(
                f"image in {workload.container['image'].position}",
                "Bitnami's image, whose settings are only put together when the pod starts",
                f"all settings in a rabbitmq.conf at {bitnami.MOUNTED_SETTINGS}, as in Bitnami's chart",
                [advise_copying_from_pods([workload], when=COPY_FROM_PODS)],
            )
        self._notes.substitute(bitnami.SUBSTITUTION)
        return bitnami.translate_files(files, variables)

    def _select_read_files(
        self, files: Mapping[str, ConfigFile], main_paths: Mapping[str, str]
    ) -> Iterator[ConfigFile]:
        """Name each main file by what it is to the broker, because the parsers find it by that name."""
        names = {path: name for name, path in main_paths.items()}
        for target, file in files.items():
            if target in names:
                yield replace(file, name=names[target])
            elif file.name not in main_paths:
                yield file
            elif not any(file.content == files[path].content for path in names if path in files):
                self._notes.assume(f"The brokers do not read {target}, because they look for {main_paths[file.name]}.")

    def _check_commands(self, needed_paths: Sequence[PurePosixPath]) -> None:
        """Refuse a command with an unknown effect if it may write the broker's settings."""
        setting_volumes = set()
        for mount in self._mounts:
            holds_needed_path = any(path.is_relative_to(mount.path) for path in needed_paths)
            if (
                holds_needed_path
                or mount.path.is_relative_to(SETTINGS_FOLDER)
                or mount.path == bitnami.MOUNTED_SETTINGS
            ):
                setting_volumes.add(mount.volume)

        for container, command in self._unknown_commands:
            name = container["name"].text
            volumes = {mount.volume for mount in list_mounts(container)}
            may_write_settings = container is self._workload.container or not setting_volumes.isdisjoint(volumes)
            if may_write_settings and CONTAINER_PREFIX + name not in self._ignored_names:
                raise self._explain_command(container, command)
            self._notes.substitute(
                f"The container {name} does not run {command.name}, so the copy lacks whatever that writes."
            )

    def _explain_command(self, container: Value, command: UnknownCommand) -> UserInputError:
        """Return the error for a command. The user is not invited to skip one that evidently writes settings."""
        name = container["name"].text
        texts = [command.text]
        if self.own_image:
            texts += [file.text for file in self.own_image.files if file.name in command.text]
        alternatives = [advise_copying_from_pods([self._workload], when=COPY_FROM_PODS)]
        if not any(_NAMES_SETTINGS.search(text) for text in texts):
            draft = Draft({"roles": {CONTAINER_PREFIX + name: StatedRole.IGNORE.value}})
            alternatives.insert(0, advise(draft, when=f"if {command.name} changes none of the brokers' settings"))
        what = f"command of the container {name} in {(container['command'] or container['args']).position}"
        expected = "commands that only copy files, because the settings that others produce are unknown"
        return UserInputError(what, command.name, expected, alternatives)

    def _check_missing_secrets(self, absent_paths: Sequence[PurePosixPath]) -> None:
        """Refuse a missing Secret that may hold settings or definitions. Others hold passwords and certificates."""
        for volume, name in self._volumes.missing_secrets.items():
            for mount in self._mounts:
                if mount.volume == volume and _may_hold_settings(mount.path, absent_paths):
                    raise self._references.explain_missing(SECRET, name)
            self._references.note_substituted_secret(name)

    def _enable_management(self, files: list[ConfigFile], target: str) -> list[ConfigFile]:
        original = find_file_at(files, target)
        has_images_list = target == BROKER_TARGETS[PLUGINS_FILE] and str(SETTINGS_FOLDER) not in self.hidden_folders
        generated = None if original is None and has_images_list else make_plugins_file(target, original)
        if generated is None:
            return files
        self._notes.substitute("The management plugin is enabled; the tests need it.")
        return [*(file for file in files if file is not original), generated]

    def _list_folders(self, files: Sequence[ConfigFile]) -> Iterator[ConfigFile]:
        """Yield a writable folder for each further volume, such as one for data or logs."""
        for mount in self._mounts:
            volume = self._workload.find_volume(mount.volume)
            is_read_only = volume is not None and any(volume[key] for key in ("configMap", "secret", "projected"))
            is_in_image = is_within(mount.path, [BROKER_HOME, SETTINGS_FOLDER])
            if not is_read_only and not is_in_image and find_file_at(files, str(mount.path)) is None:
                yield make_file(f"{mount.path}/", "", 0o777)


def _may_hold_settings(mount_path: PurePosixPath, absent_paths: Sequence[PurePosixPath]) -> bool:
    if mount_path.is_relative_to(DROP_INS):
        return "default_user" not in mount_path.name.replace("-", "_")  # as in 11-default_user.conf
    return any(path.is_relative_to(mount_path) or mount_path.is_relative_to(path) for path in absent_paths)


def _find_main_paths(files: Sequence[ConfigFile], variables: Mapping[str, str]) -> dict[str, str]:
    """Return the path from which the broker reads each main file."""
    paths = {}
    for name, variable in PATH_VARIABLES.items():
        path = get_variable(variable, files, variables).value or BROKER_TARGETS[name]
        suffix = PurePosixPath(name).suffix
        if variable == "CONFIG_FILE" and path.endswith(".config"):
            paths["rabbitmq.config"] = path
        else:
            paths[name] = path if path.endswith(suffix) else path + suffix  # RabbitMQ adds a missing suffix
    return paths
