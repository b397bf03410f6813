"""Reads the Dockerfile from which a pod's image is presumably built, because it may hold settings and the version."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from pytest_rmqha.formats.config_file import BROKER_TARGETS, ConfigFile
from pytest_rmqha.importers.common.generated import PLUGINS_FILE, make_file
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.common.versions import find_named_version
from pytest_rmqha.importers.compose.images.broker_image import is_official, read_version
from pytest_rmqha.importers.compose.images.dockerfile import BuildStage, list_image_files, read_dockerfile
from pytest_rmqha.importers.compose.members.mounts import Copier
from pytest_rmqha.importers.kubernetes.pod.commands import list_commands
from pytest_rmqha.importers.kubernetes.resources.resources import Manifests
from pytest_rmqha.importers.notes import Notes

_DOCKERFILE_NAME = re.compile(r"(?i)dockerfile(?:[-_.].*)?|.*\.dockerfile")
_INSTALLS_BROKER = re.compile(r"^\s*FROM\s+(?:\S*/)?rabbitmq\b(?!-)|^[^#\n]*rabbitmq-server", re.MULTILINE | re.I)
"""Matches ``FROM rabbitmq:4.1``, or a line that installs the package."""
_ENABLES_PLUGINS = re.compile(r"rabbitmq-plugins(?: --offline)? enable(?P<names>(?: (?:--offline|rabbitmq_\w+))+)")
_HARMLESS_COMMAND = re.compile(r"(?:chown|chmod|mkdir) [^<>|`]*")


@dataclass(frozen=True)
class OwnImage:
    """What a Dockerfile shows of the brokers' image."""

    dockerfile: str
    """Its path in the deployment's folder."""
    stage: BuildStage
    version: str
    files: tuple[ConfigFile, ...]

    @property
    def is_replaceable(self) -> bool:
        """Whether the official image with the same files, variables and plugins does the same."""
        stage = self.stage
        if not is_official(stage.build.base) or stage.entrypoint or stage.command:
            return False
        if any(step.pattern.endswith(".ez") for step in stage.copies) or "--from=" in stage.build.dockerfile:
            return False
        return all(_ENABLES_PLUGINS.fullmatch(line) or _HARMLESS_COMMAND.fullmatch(line) for line in self._commands)

    @property
    def variables(self) -> dict[str, str]:
        environment = self.stage.environment
        return {name: value for name, value in environment.items() if name.startswith("RABBITMQ_") and "$" not in value}

    def list_files(self) -> dict[PurePosixPath, ConfigFile]:
        """Return the files that the copy gets. An image that is not replaced needs only its settings to be known."""
        files = {PurePosixPath(file.target): file for file in self.files}
        if not self.is_replaceable:
            return {path: file for path, file in files.items() if path.is_relative_to("/etc/rabbitmq")}

        plugins: list[str] = []
        for line in self._commands:
            if command := _ENABLES_PLUGINS.fullmatch(line):
                plugins += command["names"].replace("--offline", "").split()
        if plugins:
            target = PurePosixPath(BROKER_TARGETS[PLUGINS_FILE])
            listed = re.findall(r"\w+", files[target].text) if target in files else ["rabbitmq_management"]
            files[target] = make_file(str(target), f"[{','.join(dict.fromkeys([*listed, *plugins]))}].\n")
        return files

    @property
    def _commands(self) -> list[str]:
        script = "\n".join(self.stage.run_commands)
        return [" ".join(words) for words in list_commands(["sh", "-c", script])]


def find_own_image(manifests: Manifests, notes: Notes) -> OwnImage | None:
    """Return the image of the only Dockerfile in the folder that installs RabbitMQ."""
    paths = list_broker_dockerfiles(manifests)
    if len(paths) != 1:
        return None
    path = paths[0]
    name = os.path.relpath(path, manifests.folder)
    stage = read_dockerfile(name, {"context": path.parent, "dockerfile": path.name}, manifests.folder)
    named = find_named_version({name: path})
    version = read_version(stage.build.base) or (named.version if named else "")

    # These are plain files, because the copy may run another image.
    files = [ConfigFile.copy_of(file) for file in list_image_files(stage, Copier(name, manifests.folder, notes))]
    return OwnImage(dockerfile=name, stage=stage, version=version, files=tuple(files))


def list_broker_dockerfiles(manifests: Manifests) -> list[Path]:
    dockerfiles = [path for path in manifests.paths if _DOCKERFILE_NAME.fullmatch(path.name)]
    return [path for path in dockerfiles if _INSTALLS_BROKER.search(read_head(path))]
