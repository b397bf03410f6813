"""Reads ``servers.yaml``, in which ``rmqha collect`` records how to reach each host and what it found there."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Any, Literal, get_args, get_origin

import yaml
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, ValidationError

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.yaml_reader import YamlReader, describe_node, get_line, is_null, list_entries

FILE_NAME = "servers.yaml"
MAX_MIB = 2**50
REMEDY = "correct it, or write a new folder with rmqha collect"
MAX_PROBLEMS_SHOWN = 3

HEADER = re.compile(r"(?im)^[ \t]*#[ \t]*Written by rmqha collect")  # "# Written by rmqha collect"
NOT_EMPTY = re.compile(".+")  # mq1
KEY_AT_LINE_START = re.compile(r"(?m)^([ \t]*)(\w+):")  # "    ssh:"
WORD = re.compile(r"([\w\[][\w.@:,/\[\]-]*)?")  # ops@gate:22,[::1]
ABSOLUTE_PATH = re.compile(r"(/[^\0\n]*)?")  # /etc/ssh/lab.conf
LITERAL_PATH = re.compile(r'~?/[^\0\n"\\%$]*')  # ~/.ssh/lab_hosts, without anything that OpenSSH would expand
OPTION_VALUE = re.compile(r"[\w+^][\w.@:,+-]*")  # +ssh-rsa,ssh-ed25519

Place = tuple[str | int, ...]
"""The keys and list indexes that lead to a value, such as ``("hosts", "mq1", "known_hosts", 0)``."""

OptionName = Literal[
    "AddressFamily",
    "BindAddress",
    "BindInterface",
    "Ciphers",
    "GSSAPIAuthentication",
    "HostKeyAlgorithms",
    "HostKeyAlias",
    "HostName",
    "IdentitiesOnly",
    "KexAlgorithms",
    "MACs",
    "PubkeyAcceptedAlgorithms",
    "PubkeyAcceptedKeyTypes",
]
"""The options of OpenSSH that a record may set. None names a program or a file, or relaxes host key checking."""


def _require_match(pattern: re.Pattern[str], expected: str) -> AfterValidator:
    def check(value: str) -> str:
        if not pattern.fullmatch(value):
            raise ValueError(f"Input should be {expected}")
        return value

    return AfterValidator(check)


def _require_json_object(text: str) -> str:
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        value = None
    if not isinstance(value, dict):
        raise ValueError("Input should be a JSON object in quotes")
    return text


# OpenSSH passes these through a shell for ProxyCommand and ProxyJump.
Word = Annotated[str, _require_match(WORD, "a name without spaces, shell characters or a leading hyphen")]
NonEmptyWord = Annotated[Word, _require_match(NOT_EMPTY, "a host's name or address")]
AbsolutePath = Annotated[str, _require_match(ABSOLUTE_PATH, "an absolute path")]
LiteralPath = Annotated[str, _require_match(LITERAL_PATH, "an absolute path without quotes or variables")]
OptionValue = Annotated[str, _require_match(OPTION_VALUE, "a value without spaces or shell characters")]


class _Record(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", defer_build=True, coerce_numbers_to_str=True)


class SshAccess(_Record):
    """How to reach a host. What is empty is left to ``ssh_config``.

    The host's own ``ssh_config`` applies unless the command line or the record names one for all hosts.
    """

    ssh: NonEmptyWord
    user: Word = ""
    port: int | None = Field(None, gt=0, lt=65536)
    identity: str = ""
    further_identities: list[str] = []
    jump: Word = ""
    ssh_config: AbsolutePath = ""
    known_hosts: list[LiteralPath] = []
    options: dict[OptionName, OptionValue] = {}


class CollectedHost(SshAccess):
    """How to reach a host, and what was found there. ``versions`` is keyed by program."""

    address: str
    system: str = ""
    versions: dict[str, str] = {}
    data_mib: int | None = Field(None, ge=0, lt=MAX_MIB)
    """The size of the broker's data."""
    free_mib: int | None = Field(None, ge=0, lt=MAX_MIB)
    """The free space on the disk that holds it."""


class TransientQueue(_Record):
    """A queue that comes and goes with its clients, and is not exclusive. JSON keeps the types of its arguments."""

    vhost: str
    name: str
    durable: bool = False
    auto_delete: bool = False
    arguments: Annotated[str, AfterValidator(_require_json_object)] = "{}"

    @property
    def entry(self) -> dict[str, Any]:
        """The queue as a definitions file would state it."""
        return {**self.model_dump(), "arguments": json.loads(self.arguments)}


class Collected(_Record):
    """The content of ``servers.yaml``. ``substitutes`` has a sentence for each thing that stayed on the servers."""

    cluster: str
    members: list[str] = []
    ssh_config: AbsolutePath = ""
    hosts: dict[str, CollectedHost] = Field(min_length=1)
    store: Literal["", "mnesia", "khepri"] = ""
    feature_flags: dict[str, bool] = {}
    deprecated_features: list[str] = []
    transient_queues: list[TransientQueue] = []
    substitutes: list[str] = []


def describe_invalid(error: ValidationError) -> str:
    """Describe the first few problems of a record in one line."""
    problems = error.errors()[:MAX_PROBLEMS_SHOWN]
    return "; ".join(f"{_format_place(problem['loc'])}: {_get_message(problem)}" for problem in problems)


def _get_message(problem: Mapping[str, Any]) -> str:
    return str(problem["msg"]).removeprefix("Value error, ")


def read_collected(folder: Path) -> Collected | None:
    """Return the folder's record, or None if the folder was not collected.

    A file of the same name may also be the user's own, such as an inventory.
    """
    path = folder / FILE_NAME
    return _RecordReader(str(path)).read(path) if path.is_file() else None


def read_transient_queues(folder: Path) -> list[tuple[int, TransientQueue]]:
    """Return the queues that the folder's record lists, each after the number of the line that has its name."""
    path = folder / FILE_NAME
    reader = _RecordReader(str(path))
    record = reader.read(path) if path.is_file() else None
    queues = record.transient_queues if record else []
    return [(reader.find_line(("transient_queues", index, "name")), queue) for index, queue in enumerate(queues)]


def require_collected(folder: Path) -> Collected:
    """Return the record of a folder whose hosts are about to be contacted."""
    path = folder / FILE_NAME
    reader = _RecordReader(str(path))
    record = reader.read(path) if path.is_file() else None
    if record is None:
        got = f"no {FILE_NAME} that lists a cluster and its hosts"
        raise UserInputError(str(folder), got, "a collected folder", "write one with: rmqha collect HOST... --into DIR")

    for place, trusted_file in _list_trusted_files(record):
        if Path(trusted_file).expanduser().resolve().is_relative_to(folder.resolve()):
            what = f"{path}:{reader.find_line(place)}: {_format_place(place)}"
            expected = (
                "a file outside the folder, because it decides which commands run or which hosts are trusted, "
                "and the folder may come from someone else"
            )
            raise UserInputError(what, trusted_file, expected, "read it, and move it")
    return record


def _list_trusted_files(record: Collected) -> Iterator[tuple[Place, str]]:
    if record.ssh_config:
        yield ("ssh_config",), record.ssh_config
    for name, host in record.hosts.items():
        if host.ssh_config:
            yield ("hosts", name, "ssh_config"), host.ssh_config
        for index, path in enumerate(host.known_hosts):
            yield ("hosts", name, "known_hosts", index), path


def _format_place(place: Place) -> str:
    return ".".join(map(str, place)) or "the top level"


@dataclass(frozen=True)
class _RecordReader(YamlReader):
    """Turns the nodes into the text, lists and mappings that the records declare. Pydantic then checks the values."""

    lines: dict[Place, int] = field(default_factory=dict)  # of each value, for errors
    visited: set[yaml.Node] = field(default_factory=set)  # a node is met twice only through a YAML alias
    max_bytes = 100_000

    def read(self, path: Path) -> Collected | None:
        """Return the record, or None if the file is evidently something else."""
        text = decode_text(self._read_head(path))
        has_header = HEADER.search(text) is not None
        try:
            root = self._parse_yaml(self._read_bytes(path))
        except UserInputError:
            is_damaged_record = has_header or _resembles_record(text)
            if is_damaged_record:
                raise
            return None

        is_record = has_header or _has_shape_of_record(root)
        return self._build_record(root) if is_record else None

    def _build_record(self, root: yaml.Node | None) -> Collected:
        values = {} if root is None else self._read_value(root, Collected, place=())
        try:
            return Collected.model_validate(values)
        except ValidationError as error:
            raise self._explain(error.errors()[0]) from None

    def find_line(self, place: Place) -> int:
        """Return the line of a value, or of the nearest mapping above one that is missing."""
        while place and place not in self.lines:
            place = place[:-1]
        return self.lines.get(place, 1)

    def _read_value(self, node: yaml.Node, kind: Any, place: Place) -> Any:
        """Read a node as the type annotation ``kind`` demands."""
        self.lines[place] = get_line(node)
        if node in self.visited:
            raise self._reject(place, "an alias of this line's value", "each value written out")
        self.visited.add(node)

        if get_origin(kind) is dict:
            _, value_kind = get_args(kind)
            return self._read_entries(node, value_kind, place)
        if get_origin(kind) is list:
            [item_kind] = get_args(kind)
            items = self._read_sequence(node, _format_place(place))
            return [self._read_value(item, item_kind, (*place, index)) for index, item in enumerate(items)]
        if isinstance(kind, type) and issubclass(kind, _Record):
            return self._read_fields(node, kind, place)

        if not isinstance(node, yaml.ScalarNode):
            raise self._reject(place, describe_node(node), "a single value")
        if get_origin(kind) is Literal and node.value:
            choices = [choice for choice in get_args(kind) if choice]
            return self._read_choice(node, choices, _format_place(place))
        return node.value

    def _read_fields(self, node: yaml.Node, record: type[_Record], place: Place) -> dict[str, Any]:
        values = {}
        for key, value in self._read_mapping(node, record.model_fields, _format_place(place)).items():
            if not is_null(value):
                values[key] = self._read_value(value, record.model_fields[key].annotation, (*place, key))
        return values

    def _read_entries(self, node: yaml.Node, kind: Any, place: Place) -> dict[str, Any]:
        """Read a mapping whose keys are names, such as those of the hosts."""
        if not isinstance(node, yaml.MappingNode):
            raise self._reject(place, describe_node(node), "a mapping")
        values = {}
        for key, value in node.value:
            what = f"key in {_format_place(place)}"
            if not isinstance(key, yaml.ScalarNode):
                raise self._reject_node(key, what, "a name", REMEDY)
            if key.value in values:
                raise self._make_error(
                    get_line(key), what, f"{key.value} twice", "no duplicates", "rename or remove one"
                )
            values[key.value] = self._read_value(value, kind, (*place, key.value))
        return values

    def _explain(self, problem: Mapping[str, Any]) -> UserInputError:
        """Turn one of Pydantic's problems into an error with a line number."""
        place = tuple(key for key in problem["loc"] if key != "[key]")  # Pydantic's marker for an invalid key
        if problem["type"] in ("missing", "too_short"):
            return self._reject(place, "nothing", "a value")
        # Of "Input should be a valid integer, unable to parse ...", keep only "a valid integer".
        expected = _get_message(problem).removeprefix("Input should be ").partition(", unable to")[0]
        return self._reject(place, repr(problem["input"]), expected)

    def _reject(self, place: Place, got: str, expected: str) -> UserInputError:
        return self._make_error(self.find_line(place), _format_place(place), got, expected, REMEDY)


def _has_shape_of_record(root: yaml.Node | None) -> bool:
    """Tell whether the top level has ``hosts`` and another key of a record, and a host has ``ssh`` and ``address``."""
    top_level = [(key.value.casefold(), value) for key, value in list_entries(root)]
    record_keys = {key for key, _ in top_level if key in Collected.model_fields}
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
