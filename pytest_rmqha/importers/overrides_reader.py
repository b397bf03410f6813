"""Reads a deployment's ``rmqha.yaml``."""

from __future__ import annotations

from pathlib import Path

import yaml

from pytest_rmqha.base.text.advice import (
    Command,
    advise,
    quote_path,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.yaml_reader import YamlReader, get_line, is_null, list_entries, normalise_key
from pytest_rmqha.importers.overrides import FILE_NAME, Overrides
from pytest_rmqha.model.releases.series import KHEPRI_FLAG

MISSPELT_FILE_NAMES = ("rmqha.yml", "rmqha.yaml.txt", ".rmqha.yaml", ".rmqha.yml", "RMQHA.yaml")
MAX_BYTES = 32_000


def read_overrides(folder: Path) -> Overrides:
    """Read the folder's ``rmqha.yaml``, if it has one. Raise UserInputError with all of its mistakes."""
    path = folder / FILE_NAME
    has_file = path.exists() or path.is_symlink()
    for misspelt in folder.glob("*"):  # on macOS, RMQHA.yaml exists wherever rmqha.yaml does
        if misspelt.name not in MISSPELT_FILE_NAMES:
            continue
        if has_file:
            remedy = f"move its keys into {FILE_NAME}, and remove it"
            raise UserInputError(f"file in {folder}", f"{misspelt.name} as well", f"only {FILE_NAME}", remedy)
        command = Command(f"mv {quote_path(misspelt)} {quote_path(path)}")
        raise UserInputError(f"file in {folder}", misspelt.name, FILE_NAME, [advise(command, when="to rename it")])
    return _read_file(path) if has_file else Overrides()


def _read_file(path: Path) -> Overrides:
    from pytest_rmqha.formats.yaml_models import YamlDocument
    from pytest_rmqha.importers.overrides_model import OverridesFile

    if not path.is_file() or path.stat().st_size > MAX_BYTES:
        got = f"{path.stat().st_size} bytes" if path.is_file() else "a folder or a broken link"
        raise UserInputError(str(path), got, f"a file of at most {MAX_BYTES} bytes", "draft a new one with rmqha init")

    reader = YamlReader(str(path), MAX_BYTES)
    root = reader.parse(reader.read_bytes(path))
    stated = YamlDocument(reader, root, editable_as=FILE_NAME).validate(OverridesFile, folder=path.parent)
    overrides = stated.to_overrides(_locate_keys(root))
    _refuse_contradictory_store(overrides)
    return overrides


def _locate_keys(node: yaml.Node | None, parent_path: tuple[str, ...] = ()) -> dict[tuple[str, ...], int]:
    """Return the line of each key by its path. An empty key is left out, unless it names a host or a service."""
    lines: dict[tuple[str, ...], int] = {}
    keys_are_names = len(parent_path) == 1
    for key, value in list_entries(node):
        has_value = not is_null(value) and bool(value.value)
        if has_value or keys_are_names:
            path = (*parent_path, key.value if keys_are_names else normalise_key(key.value))
            lines[path] = get_line(key)
            lines.update(_locate_keys(value, path))
    return lines


def _refuse_contradictory_store(overrides: Overrides) -> None:
    if not overrides.store or overrides.store == overrides.stated_store:
        return
    state = "enabled" if overrides.feature_flags[KHEPRI_FLAG] else "disabled"
    flag_place = overrides.locate("feature_flags", KHEPRI_FLAG)
    raise UserInputError(
        f"store in {overrides.locate('store')}",
        overrides.store,
        f"{overrides.stated_store}, because {KHEPRI_FLAG} is {state} in {flag_place}",
        "remove the one that is wrong",
    )
