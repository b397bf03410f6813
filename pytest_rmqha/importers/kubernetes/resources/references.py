"""Finds the ConfigMaps and Secrets to which a pod refers."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.base.text.advice import Command, advise, join_words, quote_path
from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BROKER_TARGETS
from pytest_rmqha.formats.editing.derived import DerivedFile
from pytest_rmqha.importers.kubernetes.resources.embedded import decode_base64, extract_file
from pytest_rmqha.importers.kubernetes.resources.resources import Manifests, Resource, find_nearest
from pytest_rmqha.importers.kubernetes.resources.values import Value
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.model.findings.notes import format_list

CONFIG_MAP = "ConfigMap"
SECRET = "Secret"  # noqa: S105 (it is a kind of resource)


class Item(NamedTuple):
    """The value of one key of a ConfigMap or a Secret."""

    value: Value
    is_base64: bool

    @property
    def text(self) -> str:
        return decode_text(decode_base64(self.value)) if self.is_base64 else self.value.text

    def extract(self, target: str, mode: int = 0o644) -> DerivedFile:
        return extract_file(self.value, target, is_base64=self.is_base64, mode=mode)


def require_one(namesakes: Sequence[Resource]) -> None:
    """Raise UserInputError if several files define one resource, as they do for several environments."""
    if len(namesakes) > 1:
        got = format_list([resource.body.position for resource in namesakes])
        remedy = "copy the resources that you apply together into a folder of their own, and name that folder"
        raise UserInputError(str(namesakes[0]), got, "one such resource", remedy)


@dataclass(frozen=True)
class References:
    """Resolves the references of the resource ``owner``."""

    manifests: Manifests
    owner: Resource
    notes: Notes

    def find(self, kind: str, name: Value) -> dict[str, Item] | None:
        """Return the keys of a ConfigMap or a Secret, or None if it is not in the folder."""
        candidates = self.manifests.find([kind], mentioning=re.escape(name.require_text()))
        namesakes = [other for other in candidates if other.name == name.text and other.may_be_in(self.owner.namespace)]
        nearest = find_nearest(namesakes, self.owner.path)
        if not nearest or nearest[0].body["sops"]:  # only its owner can decrypt it
            return None
        require_one(nearest)

        body = nearest[0].body
        items = {key: Item(value, is_base64=kind == SECRET) for key, value in body["data"].entries.items()}
        items |= {key: Item(value, is_base64=True) for key, value in body["binaryData"].entries.items()}
        items |= {key: Item(value, is_base64=False) for key, value in body["stringData"].entries.items()}
        return items

    def note_substituted_secret(self, name: Value) -> None:
        self.notes.substitute(
            f"The Secret {name.text} is not readable in the folder, so the copy has substitutes for it."
        )

    def explain_missing(self, kind: str, name: Value, keys: Collection[str] = ()) -> UserInputError:
        """Return the error for a resource without which the brokers would have other settings.

        ``keys`` are those that the pod needs, as far as they are known.
        """
        file = quote_path(self.owner.path.parent / f"{kind.lower()}-{name.text}.yaml".replace("/", "-"))
        options = ["--output=yaml"]
        if self.owner.namespace:
            options.append(f"--namespace={self.owner.namespace}")

        advice = []
        sources = self._find_loose_files(keys)
        if sources and not name.text.startswith("-"):  # 'kubectl create' accepts no name after '--'
            create = ["create", "configmap"] if kind == CONFIG_MAP else ["create", "secret", "generic"]
            from_files = " ".join(f"--from-file={quote_path(path)}" for path in sources)
            command = join_words(["kubectl", *create, name.text, "--dry-run=client", *options])
            source_names = format_list([path.name for path in sources])
            when = f"if it is made from {source_names}"
            advice.append(advise(Command(f"{command} {from_files} > {file}"), when=when))
        command = join_words(["kubectl", "get", kind.lower(), *options, "--", name.text])
        advice.append(advise(Command(f"{command} > {file}"), when="to save it from your cluster"))
        expected = f"a {kind} in {self.manifests.folder}, because it holds settings of the brokers"
        return UserInputError(f"{kind} in {name.position}", name.text, expected, advice)

    def _find_loose_files(self, keys: Collection[str]) -> list[Path]:
        """Return the files near the resource that have the names of these keys, or else of a broker's main files."""
        files: dict[str, Path] = {}
        for path in self.manifests.paths:
            if path.name in (keys or BROKER_TARGETS) and path.is_relative_to(self.owner.path.parent):
                files.setdefault(path.name, path)
        return list(files.values()) if files.keys() >= set(keys) else []
