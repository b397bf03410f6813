"""The model of ``rmqha.yaml``. Its validators need the deployment's ``folder`` as context."""

# ruff: noqa: RUF012 - pydantic copies a mutable default
from __future__ import annotations

import difflib
import os.path
import re
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, PlainValidator, ValidationInfo

from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.yaml_models import Mistake, Section, find_closest
from pytest_rmqha.importers.common.listing import is_file
from pytest_rmqha.importers.overrides import (
    BUILDS,
    DEBIAN,
    HAPROXY_VERSION,
    INTERFACE,
    HostOverride,
    Overrides,
    StatedRole,
)
from pytest_rmqha.model.releases import STORES
from pytest_rmqha.model.releases.feature_flags import KNOWN_FLAGS, is_known_flag
from pytest_rmqha.model.releases.series import normalise_version

MAX_PORT = 65535
FLAG_STATES = {
    **dict.fromkeys(("true", "enabled", "yes", "on"), True),
    **dict.fromkeys(("false", "disabled", "no", "off"), False),
}
SYNONYMS = {"balancer": "proxy", "ubuntu": DEBIAN}
MIN_SIMILARITY = 0.6
"""A correction is an edit that advice may try, so it needs a closer match than a hint does."""
MIN_FLAG_SIMILARITY = 0.85

_PRINTED_HAPROXY_VERSION = re.compile(
    rf"(?:HA-?Proxy version |v)?(?P<version>{HAPROXY_VERSION.pattern}(?:[-+~][\w.+~-]+)?)(?: +\d{{4}}/\d\d/\d\d.*)?",
    re.ASCII | re.IGNORECASE,
)
"""Matches ``v2.8``, and ``HAProxy version 2.8.5-1ubuntu3 2024/04/01 - https://haproxy.org/`` or its version alone."""
_FLAG_NAME = re.compile(r"[a-z][a-z0-9_.]*")
"""Matches ``stream_filtering`` or ``rabbitmq_4.0.0``."""
_PORT = re.compile(r"[0-9]{1,5}")
"""Matches ``5672``, without the signs and underscores that ``int`` would accept."""


def _parsed_by(parse: Callable[[str], object], expected: str) -> PlainValidator:
    """Return a validator whose result is that of ``parse``, which returns something false for an invalid text."""

    def read(value: object) -> object:
        result = parse(value) if isinstance(value, str) else None
        if not result:
            raise Mistake(expected)
        return result

    return PlainValidator(read)


def _accepted_by(accepts: Callable[[str], object], expected: str) -> PlainValidator:
    """Return a validator that leaves a valid text as it is."""
    return _parsed_by(lambda text: str(text) if accepts(text) else None, expected)


def _one_of(choices: Collection[str], expected: str) -> PlainValidator:
    """Return a validator of a choice, which may be written in any case or as a synonym."""

    def read(value: object) -> str:
        if not isinstance(value, str):
            raise Mistake(expected)
        choice = SYNONYMS.get(value.lower(), value.lower())
        if choice not in choices:
            raise Mistake(expected, intended=find_closest(value, choices, MIN_SIMILARITY))
        return choice

    return PlainValidator(read)


def _read_path(value: object, info: ValidationInfo[Any]) -> str:
    folder = info.context["folder"].resolve()
    if isinstance(value, str) and value.isprintable():
        real_path = Path(os.path.realpath(folder / value))
        if is_file(real_path) and real_path.is_relative_to(folder):
            return str(value)
    raise Mistake(f"the relative path of a file in {folder}")


def _read_as_list(value: object) -> object:
    return value if isinstance(value, list) else [value]


def _check_flag_name(name: str) -> str:
    if not _FLAG_NAME.fullmatch(name):
        remedy = "write each flag of 'rabbitmqctl list_feature_flags' as NAME: STATE, with a space after the colon"
        raise Mistake("a name such as stream_filtering or rabbitmq_4.0.0", remedy, what="feature flag")
    if intended_name := _find_intended_flag(name):
        expected = "a name that 'rabbitmqctl list_feature_flags' prints"
        raise Mistake(expected, what="feature flag", intended=intended_name)
    return name


def _find_intended_flag(name: str) -> str:
    """Return the known flag of which this is a misspelling, or "". Any other name may be that of a plugin's flag."""
    if is_known_flag(name) or any(character.isdecimal() for character in name):  # a newer release counts on
        return ""
    completions = [flag for flag in KNOWN_FLAGS if flag.startswith(f"{name}_")]
    close_flags = difflib.get_close_matches(name, list(KNOWN_FLAGS), n=1, cutoff=MIN_FLAG_SIMILARITY)
    return next(iter(close_flags or completions), "")


def _find_haproxy_version(text: str) -> str:
    """Return the version with its package's revision, which tells the distribution, or "" if the text is none."""
    printed = _PRINTED_HAPROXY_VERSION.fullmatch(text.strip())
    return printed["version"] if printed else ""


def _parse_port(text: str) -> int | None:
    return int(text) if _PORT.fullmatch(text) and 1 <= int(text) <= MAX_PORT else None


FilePath = Annotated[str, PlainValidator(_read_path)]
Role = Annotated[str, _one_of([role.value for role in StatedRole], "broker, proxy or ignore")]
FlagName = Annotated[str, AfterValidator(_check_flag_name)]
FlagState = Annotated[str, _one_of(FLAG_STATES, "true, false, enabled or disabled")]
Version = Annotated[str, _parsed_by(normalise_version, "a RabbitMQ version such as 3.13 or 4.1.2")]
HaproxyVersion = Annotated[
    str, _parsed_by(_find_haproxy_version, "an HAProxy version such as 2.8 or 2.8.14, as 'haproxy -v' prints it")
]


class _Settings(Section):
    skips_empty_keys = True
    min_similarity = MIN_SIMILARITY
    unknown_key_remedy = "remove it, or correct its indentation"


class HostEntry(_Settings):
    address: Annotated[str, _accepted_by(is_ipv4, "an IPv4 address")] = ""
    interface: Annotated[str, _accepted_by(INTERFACE.fullmatch, "a name such as ens192")] = ""


class OverridesFile(_Settings):
    version: Version = ""
    compose: Annotated[list[FilePath], BeforeValidator(_read_as_list)] = []
    roles: dict[str, Role] = {}
    hosts: dict[str, HostEntry] = {}
    definitions: FilePath = ""
    vip: Annotated[str, _accepted_by(is_ipv4, "an IPv4 address without a prefix length")] = ""
    entry_port: Annotated[int | None, _parsed_by(_parse_port, f"a port from 1 to {MAX_PORT}")] = None
    build: Annotated[str, _one_of(BUILDS, " or ".join(BUILDS))] = ""
    feature_flags: dict[FlagName, FlagState] = {}
    store: Annotated[str, _one_of(STORES, " or ".join(STORES))] = ""
    haproxy_version: HaproxyVersion = ""

    def to_overrides(self, lines: Mapping[tuple[str, ...], int]) -> Overrides:
        return Overrides(
            version=self.version,
            compose=tuple(self.compose),
            roles=self.roles,
            hosts={name: HostOverride(host.address, host.interface) for name, host in self.hosts.items()},
            definitions=self.definitions,
            vip=self.vip,
            entry_port=self.entry_port,
            lines=lines,
            build=self.build,
            feature_flags={name: FLAG_STATES[state] for name, state in self.feature_flags.items()},
            store=self.store,
            haproxy_version=self.haproxy_version,
        )
