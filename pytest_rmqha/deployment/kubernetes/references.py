"""Finds the ConfigMaps and Secrets to which a pod refers."""

from __future__ import annotations

import shlex
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.config.editing.derived import DerivedFile
from pytest_rmqha.deployment.kubernetes.embedded import decode_base64, extract_file
from pytest_rmqha.deployment.kubernetes.resources import Manifests, Resource, find_nearest
from pytest_rmqha.deployment.kubernetes.values import Value
from pytest_rmqha.deployment.notes import Notes
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.notes import format_list

CONFIG_MAP = "ConfigMap"
SECRET = "Secret"  # noqa: S105 (it is a kind of resource)
SUBSTITUTE = "rmqha-substitute"
"""The value of a key whose Secret is not in the folder."""


class Item(NamedTuple):
    """The value of one key of a ConfigMap or a Secret."""

    value: Value
    is_base64: bool

    @property
    def text(self) -> str:
        return decode_base64(self.value).decode(errors="replace") if self.is_base64 else self.value.text

    def extract(self, target: str, mode: int = 0o644) -> DerivedFile:
        return extract_file(self.value, target, is_base64=self.is_base64, mode=mode)


@dataclass
class References:
    """Resolves the references of the resource ``owner``, and records the files that they lead to."""

    manifests: Manifests
    owner: Resource
    notes: Notes
    used_paths: set[Path] = field(default_factory=set)

    def find(self, kind: str, name: Value) -> dict[str, Item] | None:
        """Return the keys of a ConfigMap or a Secret, or None if it is not in the folder."""
        candidates = self.manifests.find([kind], mentioning=name.require_text())
        namesakes = [other for other in candidates if other.name == name.text and other.may_be_in(self.owner.namespace)]
        nearest = find_nearest(namesakes, self.owner.path)
        if not nearest:
            return None
        if len(nearest) > 1:
            got = format_list([resource.body.position for resource in nearest])
            remedy = "name a folder with only the resources that you apply together"
            raise UserInputError(f"{kind} {name.text} of {self.owner}", got, "one such resource", remedy)

        body = nearest[0].body
        self.used_paths.add(nearest[0].path)
        items = {key: Item(value, is_base64=kind == SECRET) for key, value in body["data"].entries.items()}
        items |= {key: Item(value, is_base64=True) for key, value in body["binaryData"].entries.items()}
        items |= {key: Item(value, is_base64=False) for key, value in body["stringData"].entries.items()}
        return items

    def note_substituted_secret(self, name: Value) -> None:
        self.notes.substitute(f"The Secret {name.text} is not in the folder, so the copy has substitutes for it.")

    def explain_missing(self, kind: str, name: Value) -> UserInputError:
        """Return the error for a resource without which the brokers would have other settings."""
        command = ["kubectl", "get", kind.lower(), name.text, "--output=yaml"]
        if self.owner.namespace:
            command.append(f"--namespace={self.owner.namespace}")
        file = self.owner.path.parent / f"{kind.lower()}-{name.text}.yaml".replace("/", "-")
        remedy = f"add it, or name a folder that holds it too. To save it from your cluster, run: {shlex.join(command)}"
        remedy += f" > {shlex.quote(str(file))}"
        expected = f"a {kind} in {self.manifests.folder}, because it holds settings of the brokers"
        return UserInputError(f"{kind} in {name.position}", name.text, expected, remedy)
