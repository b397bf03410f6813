"""Resolves the environment variables of a broker's container, as the kubelet does."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.masking.words import SUBSTITUTE
from pytest_rmqha.importers.kubernetes.pod.workload import BrokerWorkload
from pytest_rmqha.importers.kubernetes.resources.references import CONFIG_MAP, SECRET, References
from pytest_rmqha.importers.kubernetes.resources.values import Value

MAX_LENGTH = 131_072
"""Linux starts no program with a longer variable."""
_REFERENCE = re.compile(r"\$\$|\$\((?P<name>[^()]+)\)")
"""Matches ``$(POD_NAME)``, and the ``$$`` that stands for one dollar sign."""
_CONFIDENTIAL_NAME = re.compile(r"PASS|SECRET|COOKIE|TOKEN|KEY", re.IGNORECASE)


def read_variables(workload: BrokerWorkload, pod_name: str, address: str, references: References) -> dict[str, str]:
    fields = {
        "metadata.name": pod_name,
        "metadata.namespace": workload.namespace,
        "metadata.labels['apps.kubernetes.io/pod-index']": pod_name.rpartition("-")[2],
        "status.podIP": address,
    }
    variables: dict[str, str] = {}
    for source in workload.container["envFrom"].items:
        variables |= _read_all_keys(source, references)
    if workload.is_operated:
        variables["MY_POD_NAME"] = pod_name
    for name, value in workload.variables.items():
        variables[name] = _expand(value, variables)

    for entry in workload.container["env"].items:
        name = entry["name"].require_text()
        if entry["valueFrom"]:
            text = _read_source(name, entry["valueFrom"], fields, references)
        else:
            text = _expand(entry["value"].text, variables)
        if text is not None and len(text) > MAX_LENGTH:
            raise entry["name"].reject(f"a variable of at most {MAX_LENGTH} characters", "shorten it")
        if text is not None:
            variables[name] = text
    return variables


def read_common_variables(workload: BrokerWorkload, container: Value, references: References) -> dict[str, str]:
    """Return the variables of any container that have the same value in every pod."""
    of_container = replace(workload, container=container, variables={})
    first = read_variables(of_container, "pod-0", "address-0", references)
    second = read_variables(of_container, "pod-1", "address-1", references)
    return {name: value for name, value in first.items() if second[name] == value}


def _expand(text: str, variables: Mapping[str, str]) -> str:
    """Replace references to earlier variables. Any other reference stays as it is."""

    def substitute(reference: re.Match[str]) -> str:
        return variables.get(reference["name"], reference[0]) if reference["name"] else "$"

    return _REFERENCE.sub(substitute, text)


def _read_all_keys(source: Value, references: References) -> dict[str, str]:
    kind, reference = (SECRET, source["secretRef"]) if source["secretRef"] else (CONFIG_MAP, source["configMapRef"])
    items = references.find(kind, reference["name"])
    if items is None:
        if kind == SECRET:
            name = reference["name"].text
            references.notes.assume(f"The Secret {name} is not in the folder, so the copy lacks its variables.")
        elif not reference["optional"].is_true:
            raise references.explain_missing(kind, reference["name"])
        return {}
    variables = {source["prefix"].text + key: item.text for key, item in items.items()}
    learn(text for name, text in variables.items() if _CONFIDENTIAL_NAME.search(name))
    return variables


def _read_source(name: str, source: Value, fields: Mapping[str, str], references: References) -> str | None:
    """Return the value that ``valueFrom`` leads to, or None if the variable stays unset."""
    if source["secretKeyRef"]:
        return _read_key(name, SECRET, source["secretKeyRef"], references)
    if source["configMapKeyRef"]:
        return _read_key(name, CONFIG_MAP, source["configMapKeyRef"], references)
    path = source["fieldRef"]["fieldPath"].text
    if path not in fields:
        references.notes.substitute(f"{name} is not set, because only Kubernetes knows its value.")
    return fields.get(path)


def _read_key(name: str, kind: str, reference: Value, references: References) -> str | None:
    items = references.find(kind, reference["name"])
    key = reference["key"].require_text()
    if items and key in items:
        if _CONFIDENTIAL_NAME.search(name):
            learn([items[key].text])
        return items[key].text
    if reference["optional"].is_true:
        return None
    if items is not None:
        remedy = reference["key"].advise_spelling(items, references.manifests.folder)
        raise reference["key"].reject(f"a key of the {kind} {reference['name'].text}, or the pod cannot start", remedy)
    if kind == CONFIG_MAP:
        raise references.explain_missing(kind, reference["name"])
    references.note_substituted_secret(reference["name"])
    # A password is masked wherever it appears, so no other variable may have its value.
    return SUBSTITUTE if _CONFIDENTIAL_NAME.search(name) else "rmqha-user"
