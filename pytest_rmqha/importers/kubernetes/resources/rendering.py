"""Refuses Helm charts and kustomizations, with the commands that render them into resources."""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import yaml

from pytest_rmqha.base.text.advice import Advice, Command, advise, quote_path, verify_command
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.yaml_reader import list_entries, parse_nodes
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.kubernetes.resources.releases import HelmRelease
from pytest_rmqha.importers.kubernetes.resources.resources import CHART_FILE, RENDERED_FOLDER, YAML_SUFFIXES, Manifests
from pytest_rmqha.model.findings.notes import format_list

MAX_ALTERNATIVES = 8
KUSTOMIZATION_FILES = ("kustomization.yaml", "kustomization.yml", "Kustomization")
DEPENDENCY_FILES = (CHART_FILE, "requirements.yaml")
INCLUDING_KEYS = ("resources", "bases", "components")
KEYS_WITHOUT_EFFECT = ("apiVersion", "kind", "metadata", "namespace", "labels", "commonLabels", "commonAnnotations")
"""These change nothing that a run tests."""
_BROKER_TEMPLATE = re.compile(r"kind:\s*[\"']?(?:RabbitmqCluster|StatefulSet|Deployment)\b")
_MENTIONS_BROKER_IMAGE = re.compile(
    r"RabbitmqCluster|(?:image|repository|name):\s*[\"']?(?:\S*/)?rabbitmq(?:[:@\"'\s]|$)"
)
"""Matches ``repository: rabbitmq`` in a chart's values, or ``image: rabbitmq:4.1`` in a template."""
_BROKER_DEPENDENCY = re.compile(r"name:\s*[\"']?rabbitmq(?:-ha)?[\"']?\s*$", re.MULTILINE)
"""Matches ``- name: rabbitmq`` among a chart's dependencies."""
_ARCHIVE_SUFFIX = re.compile(r"-v?\d+\.\d+.*\.tgz$")
"""Matches ``-12.0.1.tgz``."""


def reject_kustomized(manifests: Manifests, paths: Sequence[Path]) -> None:
    """Raise UserInputError if a kustomization changes the resources in these files before they are applied."""
    kustomizations = {path.parent: _read_mapping(path) for path in manifests.paths if path.name in KUSTOMIZATION_FILES}
    included = {folder: set(_list_included(folder, kustomizations)) for folder in kustomizations}
    nested = set().union(*included.values())

    roots = []
    advice = []
    for folder, parts in included.items():
        has_brokers = not parts.isdisjoint(paths) or _has_patch(folder, kustomizations[folder], paths)
        layers = [kustomizations[part] for part in (folder, *parts) if part in kustomizations]
        if folder not in nested and has_brokers and any(_has_effect(layer) for layer in layers):
            command = f"kubectl kustomize {quote_path(folder)}"
            if any("helmCharts" in layer for layer in layers):
                command += " --enable-helm"
            roots.append(folder)
            advice.append(_advise_rendering(manifests, folder, command))
    if roots:
        raise _explain(manifests, "a kustomization", roots, advice)


def _read_mapping(path: Path) -> dict[str, yaml.Node]:
    try:
        root = parse_nodes(read_head(path))
    except yaml.YAMLError:
        return {}
    return {key.value: value for key, value in list_entries(root)}


def _has_effect(kustomization: dict[str, yaml.Node]) -> bool:
    return not kustomization.keys() <= {*KEYS_WITHOUT_EFFECT, "resources", "bases"}


def _has_patch(folder: Path, kustomization: dict[str, yaml.Node], paths: Sequence[Path]) -> bool:
    """Return whether one of the files is a patch for a base that is not in the folder."""
    patches = [yaml.serialize(node) for key, node in kustomization.items() if key.startswith("patches")]
    return any(path.parent == folder and path.name in text for path in paths for text in patches)


def _list_included(root: Path, kustomizations: dict[Path, dict[str, yaml.Node]]) -> Iterator[Path]:
    """Yield the files and folders that a kustomization includes, directly or through others."""
    waiting = [root]
    visited = {root}
    while waiting:
        folder = waiting.pop()
        for key in INCLUDING_KEYS:
            entries = kustomizations.get(folder, {}).get(key)
            for entry in entries.value if isinstance(entries, yaml.SequenceNode) else ():
                path = Path(os.path.normpath(folder / str(entry.value)))
                if path not in visited:
                    visited.add(path)
                    waiting.append(path)
                    yield path


def find_broker_charts(manifests: Manifests) -> list[Path]:
    """Return the charts that may run brokers, without their subcharts."""
    charts = []
    for chart in manifests.charts:
        if not any(other in chart.parents for other in manifests.charts):
            texts = [
                read_head(path) for path in manifests.paths if chart in path.parents and path.suffix in YAML_SUFFIXES
            ]
            has_workload = any(_BROKER_TEMPLATE.search(text) for text in texts)
            names_broker = any(_MENTIONS_BROKER_IMAGE.search(text) for text in texts)
            if (has_workload and names_broker) or _depends_on_broker(chart):
                charts.append(chart)
    return charts


def _depends_on_broker(chart: Path) -> bool:
    for name in DEPENDENCY_FILES:
        _, _, dependencies = read_head(chart / name).partition("dependencies:")
        if _BROKER_DEPENDENCY.search(dependencies):
            return True
    return False


def _lacks_dependency(chart: Path) -> bool:
    """Return whether a dependency is missing from ``charts/``, where it is a folder or ``NAME-VERSION.tgz``."""
    present = {_ARCHIVE_SUFFIX.sub("", path.name) for path in chart.glob("charts/*")}
    return not present.issuperset(_list_dependency_names(chart))


def _list_dependency_names(chart: Path) -> Iterator[str]:
    for file in DEPENDENCY_FILES:
        dependencies = _read_mapping(chart / file).get("dependencies")
        for entry in dependencies.value if isinstance(dependencies, yaml.SequenceNode) else ():
            yield from (str(value.value) for key, value in list_entries(entry) if key.value == "name")


def explain_charts(manifests: Manifests, charts: Sequence[Path]) -> UserInputError:
    advice = []
    for chart in charts:
        command = f"helm template rabbitmq {quote_path(chart)}"
        if _lacks_dependency(chart):
            # "helm template --dependency-update" would ignore Chart.lock, and print its progress among the resources.
            command = f"helm dependency build {quote_path(chart)} && {command}"
        advice.append(_advise_rendering(manifests, chart, command, " (add your own release name and --values)"))
    return _explain(manifests, "a Helm chart", charts, advice)


def explain_releases(manifests: Manifests, releases: Sequence[HelmRelease]) -> UserInputError:
    releases_by_command = defaultdict(list)
    for release in releases:
        releases_by_command[release.command].append(release)

    advice = []
    for command, equal_releases in releases_by_command.items():
        first = equal_releases[0]
        names = dict.fromkeys(release.path.relative_to(manifests.folder) for release in equal_releases)
        when = f"to test the release in {format_list(list(names), MAX_ALTERNATIVES)}{first.hint}"
        advice.append(replace(_advise_rendering(manifests, first.path, command), when=when))
    paths = list(dict.fromkeys(release.path for release in releases))
    return _explain(manifests, releases[0].kind, paths, advice)


def explain_templates(manifests: Manifests) -> UserInputError:
    """Return the error for resources with placeholders, which only the user's own tool can fill in."""
    rendered = quote_path(manifests.folder / RENDERED_FOLDER)
    sources = " ".join(quote_path(path) for path in manifests.templates)
    render = Command(f"mkdir -p {rendered} && YOUR_RENDERING_COMMAND {sources} > {rendered}/resources.yaml")
    when = "to fill in the placeholders as your deployment does"
    advice = advise(render, verify_command(manifests.folder / RENDERED_FOLDER), when=when)
    return _explain(manifests, "templates of Kubernetes resources", manifests.templates, [advice])


def _advise_rendering(manifests: Manifests, source: Path, command: str, hint: str = "") -> Advice:
    name = source.relative_to(manifests.folder)
    folder = manifests.folder / RENDERED_FOLDER
    render = Command(f"mkdir -p {quote_path(folder)} && {command} > {quote_path(folder / 'resources.yaml')}")
    subject = "it" if source == manifests.folder else name
    return advise(render, verify_command(folder), when=f"to test {subject}{hint}")


def _explain(manifests: Manifests, kind: str, folders: Sequence[Path], advice: Sequence[Advice]) -> UserInputError:
    names = format_list([folder.relative_to(manifests.folder) for folder in folders], MAX_ALTERNATIVES)
    expected = "the resources as they are applied"
    return UserInputError(f"deployment {manifests.folder}", f"{kind} ({names})", expected, advice[:MAX_ALTERNATIVES])
