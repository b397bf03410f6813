"""The model of ``servers.yaml``, in which ``rmqha collect`` records how to reach each host and what it found there."""

# ruff: noqa: RUF012 - pydantic copies a mutable default
from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BeforeValidator, ConfigDict, Field, ValidationError

from pytest_rmqha.formats.yaml_models import Mistake, Place, Section, read_choice

MAX_MIB = 2**50
MAX_PROBLEMS_SHOWN = 3

NOT_EMPTY = re.compile(".+")  # mq1
WORD = re.compile(r"([\w\[][\w.@:,/\[\]-]*)?")  # ops@gate:22,[::1]
ABSOLUTE_PATH = re.compile(r"(/[^\0\n]*)?")  # /etc/ssh/lab.conf
LITERAL_PATH = re.compile(r'~?/[^\0\n"\\%$]*')  # ~/.ssh/lab_hosts, without anything that OpenSSH would expand
OPTION_VALUE = re.compile(r"[\w+^][\w.@:,+-]*")  # +ssh-rsa,ssh-ed25519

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
            raise Mistake(expected)
        return value

    return AfterValidator(check)


def _require_json_object(text: str) -> str:
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        value = None
    if not isinstance(value, dict):
        raise Mistake("a JSON object in quotes")
    return text


def _read_store(value: object) -> str:
    return "" if value == "" else read_choice(value, ("mnesia", "khepri"))


# OpenSSH passes these through a shell for ProxyCommand and ProxyJump.
Word = Annotated[str, _require_match(WORD, "a name without spaces, shell characters or a leading hyphen")]
NonEmptyWord = Annotated[Word, _require_match(NOT_EMPTY, "a host's name or address")]
AbsolutePath = Annotated[str, _require_match(ABSOLUTE_PATH, "an absolute path")]
LiteralPath = Annotated[str, _require_match(LITERAL_PATH, "an absolute path without quotes or variables")]
OptionValue = Annotated[str, _require_match(OPTION_VALUE, "a value without spaces or shell characters")]


class _Record(Section):
    model_config = ConfigDict(coerce_numbers_to_str=True, hide_input_in_errors=True)
    skips_empty_keys = True


class SshAccess(_Record):
    """How to reach a host. What is empty is left to ``ssh_config``.

    The host's own ``ssh_config`` applies unless the command line or the record names one for all hosts.
    """

    ssh: NonEmptyWord = Field(description="the host's name or address for ssh")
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

    address: str = Field(description="the host's IP address")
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
    store: Annotated[Literal["", "mnesia", "khepri"], BeforeValidator(_read_store)] = ""
    feature_flags: dict[str, bool] = {}
    deprecated_features: list[str] = []
    transient_queues: list[TransientQueue] = []
    substitutes: list[str] = []


def describe_invalid(error: ValidationError) -> str:
    """Describe the first few problems of a record in one line."""
    problems = error.errors()[:MAX_PROBLEMS_SHOWN]
    return "; ".join(f"{_format_place(problem['loc'])}: {_get_message(problem)}" for problem in problems)


def _format_place(place: Place) -> str:
    return ".".join(map(str, place)) or "the top level"


def _get_message(problem: Mapping[str, Any]) -> str:
    return str(problem["msg"]).removeprefix("Value error, ")
