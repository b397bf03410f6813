"""The commands for Kubernetes resources. A controller replaces the pods, so one set of commands covers all brokers."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import cached_property
from pathlib import Path

from pytest_rmqha.base.text.advice import quote_word
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.editing.derived import DerivedFile
from pytest_rmqha.importers.kubernetes.pod.cluster_operator import DROP_INS, FILE_FIELDS
from pytest_rmqha.importers.kubernetes.pod.workload import OPERATOR_KIND
from pytest_rmqha.importers.kubernetes.resources.resources import YAML_SUFFIXES, Manifests, Resource
from pytest_rmqha.rollout.platforms.protocol import (
    IMPORT_FROM_INPUT,
    Instructions,
    MemberChange,
    get_source,
    quote_relative,
)

PLACE = "where kubectl reaches the cluster"
WORKLOAD_KINDS = (OPERATOR_KIND, "StatefulSet", "Deployment")
OPERATOR_FILES = (f"{DROP_INS}/90-userDefinedConfiguration.conf", *FILE_FIELDS.values())
RENDERED_NOTE = "If Helm or Kustomize has rendered these resources, change their source and deploy that instead."


class KubernetesPlatform:
    def __init__(self, configuration: Configuration) -> None:
        self._configuration = configuration
        self._first_pod = configuration.topology.brokers[0].service
        self.working_folder = configuration.deployment.folder

    def import_definitions(self, files: Sequence[ConfigFile]) -> Instructions:
        imported = self._configuration.imported
        if any(file is not imported for file in files):  # the brokers load these when they start
            return self._replace_pods(files)
        if isinstance(imported, DerivedFile):  # the topology operator watches its resources
            return Instructions(
                commands=self._format_applies(_list_sources(files)), place=PLACE, notes=(RENDERED_NOTE,)
            )

        # The pods of a Deployment have random names.
        target = self._controller if self._workload.kind == "Deployment" else quote_word(self._first_pod)
        run = f"{self._kubectl} exec -i {target} --"
        commands = tuple(f"{run} {IMPORT_FROM_INPUT} < {self._quote(file.origin)}" for file in files)
        return Instructions(commands=commands, place=PLACE)

    def change_proxy(self, change: MemberChange) -> Instructions:
        raise AssertionError(f"{change.member} is a proxy, but none is imported from Kubernetes resources")

    def change_broker(self, change: MemberChange) -> Instructions:
        if change.member == self._first_pod:
            return self.start(change)
        return Instructions(commands=(), place=PLACE, recreates=change.needs_new_container)

    def start(self, change: MemberChange) -> Instructions:
        return self._replace_pods(change.files, has_new_template=change.needs_new_container)

    def _replace_pods(self, files: Sequence[ConfigFile], *, has_new_template: bool = False) -> Instructions:
        """Apply the resources, and restart the pods. A changed ConfigMap or Secret does not restart them by itself."""
        sources = _list_sources(files)
        resource_files = [path for path in sources if path.suffix in YAML_SUFFIXES]
        if has_new_template or not sources:
            resource_files.append(self._workload.path)

        notes = [RENDERED_NOTE]
        for path in sources:
            if path not in resource_files:
                notes.append(f"First put the new {self._quote(path)} where the pods get it from, such as their image.")

        commands = list(self._format_applies(resource_files))
        if self._workload.kind == OPERATOR_KIND and all(map(_is_written_by_operator, files)):
            notes.append("The operator then restarts the pods, one at a time.")
        else:
            commands.append(f"{self._kubectl} rollout restart {self._controller}")
            commands.append(f"{self._kubectl} rollout status {self._controller}")
        return Instructions(commands=tuple(commands), place=PLACE, notes=tuple(notes), recreates=has_new_template)

    def _format_applies(self, paths: Sequence[Path]) -> tuple[str, ...]:
        return tuple(f"kubectl apply -f {self._quote(path)}" for path in dict.fromkeys(paths))

    @cached_property
    def _workload(self) -> Resource:
        path = self._configuration.deployment.main_file
        name = self._configuration.topology.name
        assert path is not None
        for resource in Manifests(self.working_folder).find(WORKLOAD_KINDS, re.escape(name), [path]):
            if resource.name == name:
                return resource
        raise UserInputError(str(path), f"no resource {name}", "the resources that it had", "run this again")

    @property
    def _controller(self) -> str:
        if self._workload.kind == OPERATOR_KIND:
            return quote_word(f"statefulset/{self._workload.name}-server")
        return quote_word(f"{self._workload.kind.lower()}/{self._workload.name}")

    @property
    def _kubectl(self) -> str:
        namespace = self._workload.namespace
        return f"kubectl --namespace {quote_word(namespace)}" if namespace else "kubectl"

    def _quote(self, path: Path) -> str:
        return quote_relative(path, self.working_folder, self.working_folder)


def _is_written_by_operator(file: ConfigFile) -> bool:
    return file.is_generated or file.target in OPERATOR_FILES


def _list_sources(files: Sequence[ConfigFile]) -> list[Path]:
    """Return the user's files from which these were read or assembled."""
    paths = []
    for file in files:
        if isinstance(file, DerivedFile):
            paths += [source.origin for source, _ in file.source_lines]
        elif not file.is_generated or get_source(file) != file.origin:
            paths.append(get_source(file))
    return list(dict.fromkeys(paths))
