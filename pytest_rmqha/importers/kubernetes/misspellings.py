"""Refuses a resource that is meant for RabbitMQ, but that Kubernetes would not recognise. It would be overlooked."""

from __future__ import annotations

import difflib
from collections.abc import Collection
from pathlib import Path

import yaml

from pytest_rmqha.base.text.advice import Correction, advise
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.kubernetes.pod.workload import (
    OPERATOR_GROUP,
    OPERATOR_KIND,
    STATEFUL_SET,
    WORKLOAD_KINDS,
    find_broker_container,
)
from pytest_rmqha.importers.kubernetes.resources.resources import Manifests, Resource
from pytest_rmqha.importers.kubernetes.resources.values import Value

MIN_SIMILARITY = 0.8
OPERATOR_API = f"{OPERATOR_GROUP}/v1beta1"
WORKLOAD_API = "apps/v1"
_CLUSTER_REFERENCE = "rabbitmqClusterReference"


def reject_misspelt_clusters(manifests: Manifests, file: Path | None = None) -> None:
    """Raise UserInputError for a resource that would run brokers, but for its kind, apiVersion or metadata."""
    for resource in manifests.list_documents(mentioning="(?i)rabbit", paths=[file] if file else None):
        if kind := _find_intended_workload(resource):
            api = OPERATOR_API if kind == OPERATOR_KIND else WORKLOAD_API
            _require_header(resource, kind, api)


def reject_misspelt_topology(manifests: Manifests, kinds: Collection[str]) -> None:
    """Raise UserInputError for a queue, a policy or the like that would be left out for its kind or apiVersion."""
    for resource in manifests.list_documents(mentioning=_CLUSTER_REFERENCE):
        if not _is_mapping(resource.spec) or not resource.spec[_CLUSTER_REFERENCE]:
            continue
        if not resource.body["kind"]:
            raise resource.body["kind"].reject(f"one of {', '.join(kinds)}", "add it")
        if kind := _find_similar(_read_word(resource.body["kind"]), kinds):
            _require_header(resource, kind, OPERATOR_API)


def _find_intended_workload(resource: Resource) -> str:
    """Return the kind that the resource must have to run its brokers, or "" if it has another purpose."""
    stated_kind = _read_word(resource.body["kind"])
    similar_kind = _find_similar(stated_kind, WORKLOAD_KINDS)
    if similar_kind == OPERATOR_KIND:
        return OPERATOR_KIND
    if (stated_kind and not similar_kind) or not _is_mapping(resource.spec):
        return ""
    if _has_broker_container(resource):
        return similar_kind or STATEFUL_SET

    has_operator_api = _read_word(resource.body["apiVersion"]).startswith(OPERATOR_GROUP)
    has_broker_image = "rabbit" in _read_word(resource.spec["image"])
    is_cluster = (has_operator_api or has_broker_image) and not resource.spec[_CLUSTER_REFERENCE]
    return OPERATOR_KIND if is_cluster and not stated_kind else ""


def _has_broker_container(resource: Resource) -> bool:
    try:
        return find_broker_container(resource) is not None
    except UserInputError:  # it has the shape of something else
        return False


def _require_header(resource: Resource, kind: str, api: str) -> None:
    """Raise UserInputError for the first key that keeps the resource from being read as this kind."""
    body = resource.body
    group = _read_word(body["apiVersion"]).partition("/")[0]
    is_other_operators = api == OPERATOR_API and "." in group and not _find_similar(group, [OPERATOR_GROUP])
    if is_other_operators:
        return

    if _read_word(body["kind"]) != kind:
        raise _explain(resource, "kind", kind)
    has_wrong_group = api == OPERATOR_API and not _read_word(body["apiVersion"]).startswith(f"{OPERATOR_GROUP}/")
    if not group or has_wrong_group:
        raise _explain(resource, "apiVersion", api)
    if not _is_mapping(body["metadata"]):
        raise body["metadata"].reject("a mapping with a name", "add it, or correct its key")


def _explain(resource: Resource, key: str, expected: str) -> UserInputError:
    """Return the error for a wrong value, a misspelt key or a missing one."""
    value = resource.body[key]
    file = str(resource.path.relative_to(resource.folder))
    if word := _read_word(value):
        line = value.file.lines[value.line - 1]
        is_replaceable = line.count(word) == 1
        correction = [advise(Correction(file, value.line, word, expected))]
        return value.reject(expected, correction if is_replaceable else f"write {expected}")

    misspelt_key = "" if value.is_written else _find_similar(key, resource.body.entries, cutoff=0.7)
    if misspelt_key:
        line_number = resource.body[misspelt_key].line
        return value.reject(expected, [advise(Correction(file, line_number, misspelt_key, key))])
    return value.reject(expected, f"write '{key}: {expected}' at the top level of the resource")


def _find_similar(word: str, known: Collection[str], cutoff: float = MIN_SIMILARITY) -> str:
    """Return the known word that is closest in any letter case, or ""."""
    by_lower_case = {name.lower(): name for name in known}
    close = difflib.get_close_matches(word.lower(), by_lower_case, n=1, cutoff=cutoff)
    return by_lower_case[close[0]] if close else ""


def _read_word(value: Value) -> str:
    return value.text if isinstance(value.node, yaml.ScalarNode) else ""


def _is_mapping(value: Value) -> bool:
    return isinstance(value.node, yaml.MappingNode)
