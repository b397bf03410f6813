"""Reads ``servers.yaml``, and tells the record of ``rmqha collect`` from a user's own file of that name."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import yaml

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.yaml_reader import YamlReader, list_entries

if TYPE_CHECKING:
    from pytest_rmqha.formats.yaml_models import Place, YamlDocument
    from pytest_rmqha.importers.collected_model import Collected, TransientQueue

FILE_NAME = "servers.yaml"
MAX_BYTES = 100_000
REMEDY = "correct it, or write a new folder with rmqha collect"

HEADER = re.compile(r"(?im)^[ \t]*#[ \t]*Written by rmqha collect")  # "# Written by rmqha collect"
KEY_AT_LINE_START = re.compile(r"(?m)^([ \t]*)(\w+):")  # "    ssh:"


class _RecordFile(NamedTuple):
    record: Collected
    document: YamlDocument


def read_collected(folder: Path) -> Collected | None:
    """Return the folder's record, or None if the folder was not collected.

    A file of the same name may also be the user's own, such as an inventory.
    """
    file = _read_file(folder / FILE_NAME)
    return file.record if file else None


def read_transient_queues(folder: Path) -> list[tuple[int, TransientQueue]]:
    """Return the queues that the folder's record lists, each after the number of the line that has its name."""
    file = _read_file(folder / FILE_NAME)
    if file is None:
        return []
    queues = enumerate(file.record.transient_queues)
    return [(file.document.find_line(("transient_queues", index, "name")), queue) for index, queue in queues]


def require_collected(folder: Path) -> Collected:
    """Return the record of a folder whose hosts are about to be contacted."""
    path = folder / FILE_NAME
    file = _read_file(path)
    if file is None:
        got = f"no {FILE_NAME} that lists a cluster and its hosts"
        raise UserInputError(str(folder), got, "a collected folder", "write one with: rmqha collect HOST... --into DIR")

    for place, trusted_file in _list_trusted_files(file.record):
        if Path(trusted_file).expanduser().resolve().is_relative_to(folder.resolve()):
            keys = ".".join(map(str, place))
            what = f"{path}:{file.document.find_line(place)}: {keys}"
            expected = (
                "a file outside the folder, because it decides which commands run or which hosts are trusted, "
                "and the folder may come from someone else"
            )
            raise UserInputError(what, trusted_file, expected, "read it, and move it")
    return file.record


def _list_trusted_files(record: Collected) -> Iterator[tuple[Place, str]]:
    if record.ssh_config:
        yield ("ssh_config",), record.ssh_config
    for name, host in record.hosts.items():
        if host.ssh_config:
            yield ("hosts", name, "ssh_config"), host.ssh_config
        for index, path in enumerate(host.known_hosts):
            yield ("hosts", name, "known_hosts", index), path


def _read_file(path: Path) -> _RecordFile | None:
    """Return the record, or None if there is no file or it is evidently something else."""
    if not path.is_file():
        return None
    from pytest_rmqha.formats.yaml_models import YamlDocument
    from pytest_rmqha.importers.collected_model import Collected

    reader = YamlReader(str(path), MAX_BYTES)
    text = decode_text(reader.read_head(path))
    has_header = HEADER.search(text) is not None
    try:
        root = reader.parse(reader.read_bytes(path))
    except UserInputError:
        is_damaged_record = has_header or _resembles_record(text)
        if is_damaged_record:
            raise
        return None

    if not has_header and not _has_shape_of_record(root, Collected.model_fields):
        return None
    document = YamlDocument(reader, root, remedy=REMEDY)
    return _RecordFile(document.validate(Collected), document)


def _has_shape_of_record(root: yaml.Node | None, known_keys: Collection[str]) -> bool:
    """Tell whether the top level has ``hosts`` and another key of a record, and a host has ``ssh`` and ``address``."""
    top_level = [(key.value.casefold(), value) for key, value in list_entries(root)]
    record_keys = {key for key, _ in top_level if key in known_keys}
    has_other_key = any(key != "hosts" for key in record_keys)
    if not has_other_key:
        return False
    return any(_has_collected_host(value) for key, value in top_level if key == "hosts")


def _has_collected_host(hosts: yaml.Node) -> bool:
    for _, host in list_entries(hosts):
        keys = {key.value.casefold() for key, _ in list_entries(host)}
        if "ssh" in keys and "address" in keys:
            return True
    return False


def _resembles_record(text: str) -> bool:
    """Tell whether a text that cannot be parsed has the keys of a record."""
    keys = KEY_AT_LINE_START.findall(text)
    top_level = {key for indentation, key in keys if not indentation}
    nested = {key for indentation, key in keys if indentation}
    return {"cluster", "hosts"} <= top_level and {"ssh", "address"} <= nested
