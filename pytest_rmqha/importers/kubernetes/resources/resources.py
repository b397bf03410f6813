"""Finds the Kubernetes resources in a folder. A file is parsed only once something in it is looked for."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache
from pathlib import Path

import yaml

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, read_file
from pytest_rmqha.formats.limits import MAX_SETTINGS_MEGABYTES, MEGABYTE
from pytest_rmqha.formats.yaml_reader import ExcessiveYaml, YamlReader, get_line
from pytest_rmqha.importers.common.listing import read_head, search_folder
from pytest_rmqha.importers.kubernetes.resources.values import Value, walk_mappings

YAML_SUFFIXES = (".yaml", ".yml")
CHART_FILE = "Chart.yaml"
RENDERED_FOLDER = "rmqha-rendered"
"""Where the advice renders a chart. It is read only if it is named, because the chart may have changed since."""
_SECRET_KIND = re.compile(r"kind\W+Secret\b")
_RESOURCE_KEY = re.compile(r"""\b(?:apiVersion|kind|spec)["']?\s*:""")
"""Matches ``kind:``. A resource keeps one of these keys even if the others are misspelt."""
_TEMPLATE_ACTION = re.compile(r"^[^#\n]*(?:\{\{|\{%)", re.MULTILINE)
"""Matches ``{{ .Values.size }}`` or ``{% if tls %}`` outside a comment."""


@dataclass(frozen=True)
class Resource:
    """An object with an ``apiVersion`` and a ``kind``."""

    body: Value
    folder: Path
    """The deployment's folder."""

    @property
    def kind(self) -> str:
        return self.body["kind"].text

    @property
    def group(self) -> str:
        """The API group, such as ``rabbitmq.com``. That of the core resources is empty."""
        return self.body["apiVersion"].text.rpartition("/")[0]

    @property
    def name(self) -> str:
        return self.body["metadata"]["name"].text

    @property
    def namespace(self) -> str:
        return self.body["metadata"]["namespace"].text

    @property
    def qualified_name(self) -> str:
        return f"{self.namespace}/{self.name}" if self.namespace else self.name

    @property
    def spec(self) -> Value:
        return self.body["spec"]

    @property
    def path(self) -> Path:
        return self.body.file.origin

    def may_be_in(self, namespace: str) -> bool:
        """Return False only if both namespaces are stated and differ. Otherwise kubectl supplies one."""
        return not self.namespace or not namespace or self.namespace == namespace

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


class _ManifestReader(YamlReader):
    def read_roots(self, text: str) -> list[yaml.Node]:
        outcome = self._parse_once(text)
        if isinstance(outcome, UserInputError):
            raise outcome
        return outcome

    @lru_cache(maxsize=8)  # noqa: B019 - a reader is only a name
    def _parse_once(self, text: str) -> list[yaml.Node] | UserInputError:
        """Several searches read each file, and a large one takes as long to refuse as to accept."""
        try:
            return self.parse_documents(text)
        except UserInputError as error:
            return error

    def read(self, file: ConfigFile, folder: Path, *, may_be_template: bool) -> Iterator[Resource]:
        """Yield the resources at any depth, because a List or a playbook wraps them."""
        roots = self.read_roots(file.text)
        resources = []

        def list_wrapped(mapping: yaml.MappingNode) -> list[yaml.Node]:
            return [] if _is_resource(Value(file, mapping, 0)) else _list_values(mapping)

        for node in walk_mappings(roots, list_wrapped):
            body = Value(file, node, get_line(node))
            if _is_resource(body):
                resources.append(Resource(body, folder))
        if may_be_template:
            self._reject_placeholders(resources)
        yield from resources

    def _reject_placeholders(self, resources: Sequence[Resource]) -> None:
        """Raise UserInputError for an unquoted ``{{ name }}``, which YAML takes for a mapping with a mapping as key."""
        roots = [resource.body.node for resource in resources if resource.body.node is not None]
        for node in walk_mappings(roots, _list_values):
            if any(isinstance(key, yaml.MappingNode) for key, _ in node.value):
                raise self.make_error(get_line(node), "value", "a placeholder", "a value", "render the template")


def _list_values(mapping: yaml.MappingNode) -> list[yaml.Node]:
    return [value for _, value in mapping.value]


def _list_items(mapping: yaml.MappingNode) -> list[yaml.Node]:
    return [value for key, value in mapping.value if key.value == "items"]


def _is_resource(body: Value) -> bool:
    has_type = all(isinstance(body[key].node, yaml.ScalarNode) for key in ("apiVersion", "kind"))
    return has_type and isinstance(body["metadata"].node, yaml.MappingNode) and not body["kind"].text.endswith("List")


class Manifests:
    """The YAML files of a folder that may hold resources, except those of Helm charts."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.templates: list[Path] = []
        """The files that were looked into, but must be rendered before they can be read."""
        self._resources: dict[Path, list[Resource]] = {}

    @cached_property
    def paths(self) -> list[Path]:
        """All files of the folder, without links that lead out of it."""
        paths, _ = search_folder(self.folder)
        inside = [path for path in paths if Path(os.path.realpath(path)).is_relative_to(self.folder)]
        return [path for path in inside if RENDERED_FOLDER not in path.relative_to(self.folder).parts]

    @cached_property
    def charts(self) -> list[Path]:
        return [path.parent for path in self.paths if path.name == CHART_FILE]

    @cached_property
    def _yaml_paths(self) -> list[Path]:
        chart_folders = {chart / name for chart in self.charts for name in ("templates", "charts", "values.yaml")}
        paths = [path for path in self.paths if path.suffix.lower() in YAML_SUFFIXES]
        return [path for path in paths if chart_folders.isdisjoint([path, *path.parents])]

    @cached_property
    def _files(self) -> dict[Path, str]:
        """The text of each file with resources."""
        return {path: read_file(path, target="").text for path in self._yaml_paths if "apiVersion" in read_head(path)}

    def list_documents(self, mentioning: str, paths: Sequence[Path] | None = None) -> Iterator[Resource]:
        """Yield what may be meant as a resource, even without a kind or an apiVersion, from the files that match.

        A file that cannot be read is passed over, because it may belong to any other program.
        """
        for path in self._yaml_paths:
            if (paths is not None and path not in paths) or not _RESOURCE_KEY.search(read_head(path)):
                continue
            try:
                file = read_file(path, target="", folder=self.folder)
                if len(file.content) > MAX_SETTINGS_MEGABYTES * MEGABYTE or not re.search(mentioning, file.text):
                    continue
                roots = _ManifestReader(str(path)).read_roots(file.text)
            except UserInputError:
                continue
            for node in walk_mappings(roots, _list_items):
                yield Resource(Value(file, node, get_line(node)), self.folder)

    def find(self, kinds: Collection[str], mentioning: str, paths: Sequence[Path] | None = None) -> list[Resource]:
        """Return the resources of these kinds, from the files in which this regular expression matches."""
        has_kind = re.compile(rf"""\bkind["']?\s*:\s*["']?(?:{"|".join(kinds)})\b""")
        resources = []
        for path in self._files if paths is None else paths:
            text = self._files.get(path, "")
            if has_kind.search(text) and re.search(mentioning, text):
                resources += [resource for resource in self._read(path) if resource.kind in kinds]
        return resources

    def _read(self, path: Path) -> list[Resource]:
        if path not in self._resources:
            self._resources[path] = self._parse(path)
        return self._resources[path]

    def _parse(self, path: Path) -> list[Resource]:
        file = read_file(path, target="", folder=self.folder)
        if len(file.content) > MAX_SETTINGS_MEGABYTES * MEGABYTE:
            got = f"{len(file.content) / MEGABYTE:.1f} MB"
            remedy = "move the resources of RabbitMQ into a folder of their own, and name that folder"
            raise UserInputError(f"manifest {path}", got, f"at most {MAX_SETTINGS_MEGABYTES} MB", remedy)
        may_be_template = _TEMPLATE_ACTION.search(file.text) is not None
        try:
            return list(_ManifestReader(str(path)).read(file, self.folder, may_be_template=may_be_template))
        except UserInputError as error:
            if isinstance(error, ExcessiveYaml):
                raise
            if may_be_template:
                self.templates.append(path)
                return []
            if _SECRET_KIND.search(file.text):  # the reader quotes the line
                raise UserInputError(error.what, "a syntax error", "valid YAML", "correct the syntax") from None
            raise


def find_nearest(resources: Sequence[Resource], origin: Path) -> list[Resource]:
    """Return the resources whose files are nearest to a file. Copies for other environments lie further away."""

    def measure_nearness(resource: Resource) -> tuple[int, int]:
        common_depth = len(Path(os.path.commonpath([resource.path, origin])).parts)
        return common_depth, -len(resource.path.parts)

    best = max((measure_nearness(resource) for resource in resources), default=None)
    return [resource for resource in resources if measure_nearness(resource) == best]
