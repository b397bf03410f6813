"""Extracts the secrets from configuration files, so that they can be masked in any output."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import lru_cache
from pathlib import Path, PurePosixPath

from pytest_rmqha.base.masking.words import find_secrets, find_secrets_in_data
from pytest_rmqha.config.keepalived.parser import read
from pytest_rmqha.config.rabbitmq.erlang_settings import parse_erlang_settings
from pytest_rmqha.config.rabbitmq.erlang_terms import ErlangSyntaxError
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.references import VALUE_IN_A_FILE, resolve_path

_KEY_BODY = re.compile(r"-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----(.*?)-----END", re.DOTALL)
"""Matches a private key in PEM format. The group is the text between its first and last line."""
_BETWEEN_ENTRIES = re.compile(r'(?<=\}), ?(?=\{"\w)')
"""Matches the comma in ``},{"name"``, which cannot be within a string of JSON."""


def extract_secrets(files: Iterable[ConfigFile]) -> frozenset[str]:
    """Return the secrets outside comments, the lines of private keys, and the content of files that hold a secret."""
    distinct_files = set(files)
    secrets = set()
    secret_paths = set()
    for file in distinct_files:
        for secret in _extract_from_file(replace(file, origin=Path())):  # copies of a file are scanned once
            secrets.add(secret)
            if reference := VALUE_IN_A_FILE.fullmatch(secret):  # default_pass = $(</run/secrets/password)
                secret_paths.add(resolve_path(file, reference[1]))

    secrets.update(file.text.strip() for file in distinct_files if file.target in secret_paths)
    return frozenset(secrets)


@lru_cache(maxsize=256)
def _extract_from_file(file: ConfigFile) -> frozenset[str]:
    return frozenset(secret for secret in _scan_file(file) if secret)


def _scan_file(file: ConfigFile) -> Iterator[str]:
    lines = [line for line in file.lines if not line.lstrip().startswith(("#", "%", "!"))]
    text = "\n".join(lines)
    suffix = PurePosixPath(file.name).suffix
    if suffix == ".json":  # a whole export can be on one line
        lines = _BETWEEN_ENTRIES.sub("\n", text).split("\n")
    for line in lines:
        yield from _scan_line(line)
    for body in _KEY_BODY.findall(text):
        yield from (line.strip() for line in body.splitlines())
    if file.name == ".erlang.cookie":
        yield text.strip()

    if suffix == ".config":
        yield from _scan_erlang_terms(file)
    if suffix == ".json":  # also the values with escapes decoded
        with contextlib.suppress(ValueError, RecursionError):
            yield from find_secrets_in_data(json.loads(text))
    else:
        for expanded in read([file]).lines:  # keepalived's auth_pass $SECRET: the value is in a parameter
            yield from find_secrets(expanded.text)


@lru_cache(maxsize=100_000)  # an export repeats its lines, and an edit leaves most of them as they are
def _scan_line(line: str) -> tuple[str, ...]:
    return tuple(find_secrets(line))


def _scan_erlang_terms(file: ConfigFile) -> Iterator[str]:
    single_line = " ".join(line.strip() for _, line in file.bare_lines)  # a term may continue on the next line
    yield from find_secrets(single_line)
    with contextlib.suppress(ErlangSyntaxError):
        for _, settings in parse_erlang_settings(file.text):
            for setting in settings:
                yield from find_secrets(f"{setting.key} = {setting.value}")
