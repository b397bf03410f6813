"""Extracts the secrets and the opaque text from configuration files, so that they are masked in any output."""

from __future__ import annotations

import contextlib
import itertools
import json
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from pytest_rmqha.base.masking.harmless import Span, find_in_urls
from pytest_rmqha.base.masking.known import clean_log, learn, learn_opaque
from pytest_rmqha.base.masking.public import is_public, learn_names
from pytest_rmqha.base.masking.values import MIN_LENGTH
from pytest_rmqha.base.masking.words import MASKED, find_secrets, find_secrets_in_data, lacks_its_secret, redact
from pytest_rmqha.deployment.files import opaque
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.erlang.erlang_settings import parse_erlang_settings
from pytest_rmqha.formats.erlang.erlang_terms import ErlangSyntaxError
from pytest_rmqha.formats.keepalived.parser import read
from pytest_rmqha.formats.references import VALUE_IN_A_FILE, resolve_path

_KEY_BODY = re.compile(r"-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----(.*?)-----END", re.DOTALL)
"""Matches a private key in PEM format. The group is the text between its first and last line."""
_BETWEEN_ENTRIES = re.compile(r'(?<=\}), ?(?=\{"\w)')
"""Matches the comma in ``},{"name"``, which cannot be within a string of JSON."""
_TOKEN = re.compile(r"(?=[\w+-]*\d)(?=[\w+-]*[A-Za-z])[\w+-]{8,}|[A-Za-z]{16,}")
"""Matches what is unlikely to be a word of our own messages, such as ``T04x9Qe7Lp``."""
_WORD = re.compile(r"""[^\s"'{,]+""")
"""Matches a word without its quotes. A message may quote a line from any word on."""
_PIECE = re.compile(r"""[^\s"'`{}()<>,:;=]+""")
"""Matches a part of a line that a program may echo alone, such as both halves of ``admin:word``."""
_PLAIN_WORD = re.compile(r"[A-Za-z_-]+\W?")  # failover
_NAME_IN_STATEMENT = re.compile(
    r"""
    ^ [ \t]* (?: (?: frontend | backend | listen | server | upstream | userlist | resolvers | peers | acl | user
                  | vrrp_(?:instance|script|sync_group|track_\w+) | router_id | interface | stats [ \t]+ auth ) [ \t]+
              | (?: cluster_name | default_user | default_vhost ) [ \t]* = [ \t]* )
    ([\w./@-]+)
    """,
    re.VERBOSE | re.MULTILINE,
)
"""Captures the name in ``backend brokers`` and in ``cluster_name = shop``."""
_NAME_IN_JSON = re.compile(r'"(?:name|vhost|pattern|[\w-]*(?:routing.key|exchange|queue))"\s*:\s*"([^"]+)"')
"""Captures the name in ``"routing_key": "order.paid"``."""
_MAX_CONTEXT = 200  # characters before opaque text; a whole export can be on one line


class _OpaqueText(NamedTuple):
    phrases: dict[str, str]
    tokens: set[str]
    shown: str
    names: frozenset[str] = frozenset()


def register_secrets(files: Collection[ConfigFile], names: Collection[str] = ()) -> None:
    """Have the secrets and the opaque text of the files masked in all output.

    An opaque word that is among the ``names``, or that the files show elsewhere, is masked only where it is opaque.
    A secret stays readable only as a name: one of the ``names``, of a file, or of something that the files define.
    """
    distinct_files = {replace(file, origin=Path()) for file in files}
    learn(extract_secrets(distinct_files))

    found = [_find_opaque_text(file) for file in distinct_files]
    learn_names([*names, *(file.shown_path for file in files)])
    learn_names(name for text in found for name in text.names)
    shown = "\n".join([*names, *(text.shown for text in found)])
    for text in found:
        learn_opaque(text.phrases, (token for token in text.tokens if token not in shown))


def mask_complaint(complaint: str, file: ConfigFile, number: int) -> str:
    """Mask what a program says about a line. It may echo any word that a quote of the line would hide.

    In a damaged line, no keyword announces the secret, so the word need not be known as one.
    """
    if 0 < number <= len(file.lines):
        line = file.lines[number - 1]
        shown = opaque.mask_line(line, opaque.choose_syntax(file))
        for word in sorted(set(_PIECE.findall(line)).difference(_PIECE.findall(shown)), key=len, reverse=True):
            # A word of ours may be one of the program's own sentence too, unless it is in quotes.
            is_ordinary = len(word) < MIN_LENGTH or is_public(word, as_whole_word=True)
            before, after = (r"(?<=['\"`(:])", r"(?=['\"`)])") if is_ordinary else (r"(?<!\w)", r"(?!\w)")
            complaint = re.sub(before + re.escape(word) + after, MASKED, complaint)
    return clean_log(complaint)


@lru_cache(maxsize=256)
def _find_opaque_text(file: ConfigFile) -> _OpaqueText:
    syntax = opaque.choose_syntax(file)
    if syntax in (opaque.find_in_text, opaque.find_in_yaml):  # no rule quotes such a file
        return _OpaqueText({}, set(), "")
    lines = [line for _, line in file.bare_lines]
    if syntax is opaque.find_in_json:
        lines = _BETWEEN_ENTRIES.sub("\n", file.text).split("\n")
    elif syntax is opaque.find_in_setting:
        lines += [expanded.text for expanded in read([file]).lines]
        lines += [" ".join(line.split()) for line in lines]

    phrases: dict[str, str] = {}
    tokens = set()
    shown = []
    for line in dict.fromkeys(lines):
        redacted = redact(line) if _scan_line(line) else line
        spans = opaque.find_spans(redacted, syntax)
        phrases.update(_list_phrases(redacted, spans))
        # Other strings of definitions may be names that a run must print, such as that of the cluster.
        for start, end in find_in_urls(redacted) if syntax is opaque.find_in_json else spans:
            tokens.update(_TOKEN.findall(redacted, start, end))
        shown.append(opaque.replace_spans(redacted, spans))
    shown_text = "\n".join(shown)
    return _OpaqueText(phrases, tokens, shown_text, frozenset(_list_names(shown_text, syntax)))


def _list_names(masked_text: str, syntax: opaque.Syntax) -> list[str]:
    if syntax is opaque.find_in_json:
        return _NAME_IN_JSON.findall(masked_text)
    return _NAME_IN_STATEMENT.findall(masked_text) if syntax is opaque.find_in_setting else []


def _list_phrases(line: str, spans: Sequence[Span]) -> Iterator[tuple[str, str]]:
    """Yield each piece of opaque text with enough of the line before it, as it is written and masked."""
    for start, end in spans:
        for phrase_start in _find_phrase_starts(line, (start, end), spans):
            phrase = line[phrase_start:end]
            within = [
                (first - phrase_start, last - phrase_start) for first, last in spans if phrase_start < first < end
            ]
            yield phrase, opaque.replace_spans(phrase, within)


def _find_phrase_starts(line: str, span: Span, spans: Sequence[Span]) -> list[int]:
    """Return where a quote of this span may begin. Two plain words, such as "is now", could be in any sentence."""
    start, end = span
    readable = []
    for word in _WORD.finditer(line, max(0, start - _MAX_CONTEXT), start):
        is_opaque = any(first <= word.start() < last for first, last in spans)
        if not is_opaque and any(character.isalpha() for character in word[0]):
            readable.append(word)
    if not _PLAIN_WORD.fullmatch(line, start, end):
        return [word.start() for word in readable[-1:]]
    return [word.start() for word in readable if word is readable[0] or "/" in word[0]]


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
    if suffix in (".conf", ".cfg"):
        yield from _find_wrapped_secrets(lines)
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


def _find_wrapped_secrets(lines: Sequence[str]) -> Iterator[str]:
    """Yield each word that a line break has parted from its keyword. It stands where a keyword would."""
    for line, next_line in itertools.pairwise(lines):
        if len(next_line.split()) == 1 and lacks_its_secret(line):
            yield next_line.strip().strip("\"'")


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
