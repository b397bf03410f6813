"""Finds the installations of a public Helm chart for RabbitMQ, and a ``helm template`` command for each.

The command follows from Terraform or from a file of values. A script is only recognised, and the user fills it in.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.base.text.advice import format_path, join_words
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.kubernetes.resources.resources import YAML_SUFFIXES, Manifests

BITNAMI_CHART = "oci://registry-1.docker.io/bitnamicharts/rabbitmq"
DEFAULT_NAME = "rabbitmq"
_BROKER_CHART = re.compile(r"(?:oci://\S+/|[\w-]+/)?rabbitmq(?:-ha)?")
"""Matches ``bitnami/rabbitmq``, but neither a local folder nor the operator's chart."""
_CONFIDENTIAL_KEY = re.compile(r"password|cookie|token$|pwd?$", re.IGNORECASE)
"""Matches ``auth.password``. The chart generates such a value, and the message must not show it."""
_CONTINUATION = re.compile(r"(?:\\|[ \t]`)[ \t]*\r?\n")
"""Matches the backslash, or PowerShell's backtick, at the end of a line."""
_INSTALL_COMMAND = re.compile(r"^[^#`\n]*\bhelm +(?:install|upgrade) (.*)", re.MULTILINE)
"""Captures the arguments of ``helm install``, unless it is in a comment or quoted in a sentence."""
_ASSIGNED_VALUE = re.compile(r"""^[\w \t]+[:?]?=[ \t]*["']?(?:\$\{\w+:?-)?([^\s"'}]+)""", re.MULTILINE)
"""Captures the chart in ``CHART=bitnami/rabbitmq`` or ``CHART=${1:-bitnami/rabbitmq}``."""
_QUOTING = re.compile(r"""["'${}();]""")
"""Matches what surrounds the name in ``"${REPOSITORY}/rabbitmq"``."""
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
    hint: str = ""
    """What the user must fill in."""

    @property
    def command(self) -> str:
        return join_words(["helm", "template", self.name, self.chart, *self.arguments])


def find_releases(manifests: Manifests) -> list[HelmRelease]:
    """Return the releases that commands or Terraform state, or else one for each file of values."""
    releases: list[HelmRelease] = []
    for path in manifests.paths:
        if path.suffix == ".tf":
            releases += _read_terraform(path, manifests)
        elif _installs_public_chart(path):
            release = HelmRelease(
                path=path,
                kind="a command that installs a public Helm chart",
                chart="CHART",
                arguments=["OPTIONS"],
                hint=" (with its chart, and its options for the repository, the version, the namespace and the values)",
            )
            releases.append(release)
    return releases or list(_read_values_files(manifests))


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


def _installs_public_chart(path: Path) -> bool:
    """Return whether a script, a makefile or a README installs a chart for RabbitMQ that is not in the folder."""
    if path.suffix not in ("", ".sh", ".bash", ".md", ".mk"):
        return False
    text = read_head(path)
    if "helm " not in text:
        return False
    arguments = " ".join(_INSTALL_COMMAND.findall(_CONTINUATION.sub(" ", text)))
    words = _QUOTING.sub("", arguments).split()
    if "$" in arguments:  # a variable may name the chart
        words += _ASSIGNED_VALUE.findall(text)
    charts = [word for word in words if "/" in word and _BROKER_CHART.fullmatch(word)]
    return any(not (path.parent / chart).exists() for chart in charts)


def _format_setting(key: str, value: str | None) -> list[str]:
    """Return the option for one value. An unknown value becomes a word in capitals."""
    if _CONFIDENTIAL_KEY.search(key) and value not in ("true", "false"):
        return []
    if value is None:
        value = re.sub(r"\W", "_", key).upper()
    return ["--set", f"{key}={value}"]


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
