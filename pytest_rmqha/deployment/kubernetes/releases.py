"""Finds the installations of a public Helm chart for RabbitMQ, and the ``helm template`` command that equals each."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.base.advice import format_path, join_words
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.deployment.kubernetes.resources import YAML_SUFFIXES, Manifests
from pytest_rmqha.deployment.listing import read_head
from pytest_rmqha.deployment.scripts import is_literal, list_commands

BITNAMI_CHART = "oci://registry-1.docker.io/bitnamicharts/rabbitmq"
KNOWN_REPOSITORIES = {"bitnami": "https://charts.bitnami.com/bitnami", "stable": "https://charts.helm.sh/stable"}
DEFAULT_NAME = "rabbitmq"
_BROKER_CHART = re.compile(r"(?:oci://\S+/|[\w-]+/)?rabbitmq(?:-ha)?")
"""Matches ``bitnami/rabbitmq``, but neither a local folder nor the operator's chart."""
_CONFIDENTIAL_KEY = re.compile(r"password|cookie|token$|pwd?$", re.IGNORECASE)
"""Matches ``auth.password``. The chart generates such a value, and the message must not show it."""
_VALUE_OPTIONS = ("--set", "--set-string")
_KEPT_OPTIONS = {"--version": "--version", "--repo": "--repo", "-n": "--namespace", "--namespace": "--namespace"}
_TERRAFORM_RELEASE = re.compile(r'^resource\s+"helm_release"\s+"[^"]*"\s*\{$(.*?)^\}', re.MULTILINE | re.DOTALL)
_TERRAFORM_SETTING = re.compile(r'\bname\s*=\s*"([^"]+)"[\s,]+value\s*=\s*("[^"\n]*"|[^\s,}]+)')
"""Matches the content of ``set { name = "replicaCount" value = 3 }``."""
_TERRAFORM_LITERAL = re.compile(r'"[^"$]*"|\d+|true|false')
_TERRAFORM_FILE = re.compile(r'\bfile\(\s*"(?:\$\{path\.module\}/)?([^"$]+)"')
"""Captures the name in ``file("${path.module}/values.yaml")``."""
_BITNAMI_VALUES = re.compile(
    r"^(?:clustering|loadDefinition|extraConfiguration|extraPlugins|memoryHighWatermark):"
    r"|^[ \t]+(?:erlangCookie|existingErlangSecret):|repository:\s*\S{0,255}bitnami\w*/rabbitmq\b",
    re.MULTILINE,
)
"""Matches the keys that are typical of the values of Bitnami's chart."""


@dataclass(frozen=True)
class HelmRelease:
    """An installation of a chart. ``arguments`` follow the chart's name in a command."""

    path: Path
    kind: str
    chart: str
    name: str = DEFAULT_NAME
    arguments: list[str] = field(default_factory=list)

    @property
    def command(self) -> str:
        return join_words(["helm", "template", self.name, self.chart, *self.arguments])


def find_releases(manifests: Manifests) -> list[HelmRelease]:
    """Return the releases that commands or Terraform state, or else one for each file of values."""
    releases: dict[str, HelmRelease] = {}
    for path in manifests.paths:
        reader = _read_terraform if path.suffix == ".tf" else _read_commands
        for release in reader(path, manifests):
            releases.setdefault(release.command, release)
    return list(releases.values()) or list(_read_values_files(manifests))


def _read_values_files(manifests: Manifests) -> Iterator[HelmRelease]:
    for path in manifests.paths:
        is_in_chart = any(chart in path.parents for chart in manifests.charts)
        if path.suffix not in YAML_SUFFIXES or is_in_chart:
            continue
        text = read_head(path)
        if _BITNAMI_VALUES.search(text) and re.search(r"^replicaCount:", text, re.MULTILINE):
            yield HelmRelease(
                path, "values for Bitnami's Helm chart", BITNAMI_CHART, arguments=["--values", format_path(path)]
            )


def _read_commands(path: Path, manifests: Manifests) -> Iterator[HelmRelease]:
    if path.suffix not in ("", ".sh", ".bash", ".md", ".mk") or "helm " not in read_head(path):
        return
    repositories = dict(KNOWN_REPOSITORIES)
    for words in list_commands(path):
        match words:
            case ["helm", "repo", "add", alias, url, *_]:
                repositories[alias] = url
            case ["helm", "install" | "upgrade", *rest]:
                charts = [word for word in rest if "/" in word and _BROKER_CHART.fullmatch(word)]
                if not charts or (path.parent / charts[0]).exists():
                    continue
                chart = charts[0]
                arguments = list(_select_arguments(rest, path, manifests.folder))
                alias, _, name = chart.partition("/")
                if alias in repositories:
                    chart = name
                    if "--repo" not in arguments:
                        arguments += ["--repo", repositories[alias]]
                yield HelmRelease(path, "a command that installs a public Helm chart", chart, arguments=arguments)


def _select_arguments(words: Sequence[str], script: Path, folder: Path) -> Iterator[str]:
    """Yield the options that decide what is rendered."""
    for word, next_word in zip(words, [*words[1:], ""], strict=True):
        option, has_value, value = word.partition("=")
        if not has_value:
            value = next_word
        if option in ("-f", "--values"):
            yield from ("--values", _locate(value, script, folder))
        elif option == "--set-file":
            key, _, name = value.partition("=")
            yield from (option, f"{key}={_locate(name, script, folder)}")
        elif option in ("--set-json", "--set-literal"):
            key, _, text = value.partition("=")
            yield from _format_setting(key, text if is_literal(text) and clean(text) == text else None, option)
        elif option in _VALUE_OPTIONS:
            for setting in re.split(r",(?=[\w.]+=)", value):
                key, _, text = setting.partition("=")
                yield from _format_setting(key, text if is_literal(text) else None, option)
        elif option in _KEPT_OPTIONS and is_literal(value):
            yield from (_KEPT_OPTIONS[option], value)


def _locate(name: str, script: Path, folder: Path) -> str:
    """Return the path of a file that a script names. The script runs in its own folder, or else at the top."""
    if not is_literal(name):
        return "VALUES_FILE"
    beside_script = script.parent / name
    return format_path(beside_script if beside_script.exists() else folder / name)


def _format_setting(key: str, value: str | None, option: str = "--set") -> list[str]:
    """Return the option for one value. An unknown value becomes a word in capitals."""
    if _CONFIDENTIAL_KEY.search(key) and value not in ("true", "false"):
        return []
    if value is None:
        value = re.sub(r"\W", "_", key).upper()
    return [option, f"{key}={value}"]


def _read_terraform(path: Path, manifests: Manifests) -> Iterator[HelmRelease]:
    for block in _TERRAFORM_RELEASE.findall(read_head(path)):
        chart = _read_attribute(block, "chart", manifests)
        if not chart or not _BROKER_CHART.fullmatch(chart):
            continue
        arguments = []
        repository = _read_attribute(block, "repository", manifests)
        if repository and repository.startswith("oci://"):
            chart = f"{repository.rstrip('/')}/{chart}"
        elif repository and "://" in repository:
            arguments += ["--repo", repository]
        elif repository:  # the name from "helm repo add", which --repo does not accept
            chart = f"{repository}/{chart.rpartition('/')[2]}"
        if version := _read_attribute(block, "version", manifests):
            arguments += ["--version", version]

        if re.search(r"^\s*values\s*=", block, re.MULTILINE):
            files = [format_path(path.parent / name) for name in _TERRAFORM_FILE.findall(block)]
            for file in files or ["VALUES_FILE"]:
                arguments += ["--values", file]
        for key, expression in _TERRAFORM_SETTING.findall(block):
            arguments += _format_setting(key, _evaluate(expression, manifests))
        yield HelmRelease(path, "Terraform's helm_release of a public chart", chart, arguments=arguments)


def _read_attribute(block: str, name: str, manifests: Manifests) -> str | None:
    attribute = re.search(rf"^\s*{name}\s*=\s*(\S+)", block, re.MULTILINE)
    return _evaluate(attribute[1], manifests) if attribute else None


def _evaluate(expression: str, manifests: Manifests) -> str | None:
    """Return a literal, or the value of a variable to which all files give the same one."""
    expressions = [expression]
    if variable := re.fullmatch(r"var\.(\w+)", expression):
        assignment = rf"^\s*{variable[1]}\s*=\s*(.*\S)"
        default = rf'variable\s+"{variable[1]}"\s*\{{[^}}]*?\bdefault\s*=\s*(.*\S)'
        expressions = []
        for path in manifests.paths:
            if path.suffix in (".tf", ".tfvars"):
                expressions += re.findall(assignment, read_head(path), re.MULTILINE)
                expressions += re.findall(default, read_head(path))
    distinct = set(expressions) - {expression} if variable else set(expressions)
    literal = _TERRAFORM_LITERAL.fullmatch(distinct.pop()) if len(distinct) == 1 else None
    if literal is None:
        return None
    return literal[0].strip('"')
