"""Computes the digests that a run stores. They leave out all masked text, so that nobody can test a guess of it."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from pathlib import Path

from pytest_rmqha.base.masking.harmless import Span, is_harmless
from pytest_rmqha.base.masking.public import is_public
from pytest_rmqha.base.masking.values import Values
from pytest_rmqha.base.masking.words import MASKED, find_secrets_in_data
from pytest_rmqha.deployment.files.folder import compute_digests
from pytest_rmqha.deployment.files.opaque import choose_syntax, find_in_text, mask_line, replace_spans
from pytest_rmqha.deployment.files.passwords import extract_secrets
from pytest_rmqha.formats.config_file import ConfigFile

FREE_TEXT_KEYS = frozenset({"environment", "command", "entrypoint", "test", "labels", "options", "args", "content"})
"""The keys of a Compose service beneath which any text can stand."""
SOURCE_SUFFIXES = (".py", ".js", ".mjs", ".ts", ".java", ".kt", ".go", ".rb", ".php", ".cs", ".rs", ".lua")
_STRING = re.compile(r"""(["'`])(?P<text>(?:\\.|(?!\1)[^\\])*+)\1?""")
"""Matches a string literal, such as ``"text"``."""


def compute_masked_digests(files: Iterable[ConfigFile]) -> dict[str, str]:
    """Return the digests of a member's files, under the names that ``compute_digests`` gives them."""
    all_files = list(files)
    secrets = extract_secrets(all_files)
    masked_digests = {file.sha256: _hash_masked(replace(file, origin=Path()), secrets) for file in all_files}
    return {name: masked_digests[digest] for name, digest in compute_digests(all_files).items()}


@lru_cache(maxsize=64)  # members usually have the same files
def _hash_masked(file: ConfigFile, secrets: frozenset[str]) -> str:
    """Return the SHA-256 of the masked text. Of a comment, which can hold an old password, only the place counts."""
    if file.text.strip() in secrets:
        return hashlib.sha256(MASKED.encode()).hexdigest()
    syntax = _find_in_source if file.name.endswith(SOURCE_SUFFIXES) else choose_syntax(file)
    lines = []
    for (_, bare_line), line in zip(file.bare_lines, file.lines, strict=True):
        comment = "" if bare_line == line else "#"
        lines.append(f"{mask_line(bare_line, syntax)}{comment}\n")
    text = Values(secrets).masked("".join(lines))
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()


def compute_source_digest(source: bytes) -> str:
    """Return the SHA-256 of Python code, without its comments and the strings that may be secrets."""
    lines = []
    for line in source.decode(errors="replace").splitlines():
        code = replace_spans(line, _find_in_source(line))
        lines.append("".join(code.partition("#")[:2]))
    return hashlib.sha256("\n".join(lines).encode(errors="replace")).hexdigest()


def _find_in_source(line: str) -> Iterator[Span]:
    """Yield the strings of a program. Its code counts, so that other machines notice a changed application."""
    for string in _STRING.finditer(line):
        if not is_harmless(string["text"]):
            yield string.span("text")


def mask_settings(settings: object) -> object:
    """Return the settings of Compose services without their secrets and opaque text."""
    return _mask_tree(settings, frozenset(find_secrets_in_data(settings)), is_free_text=False)


def _mask_tree(value: object, secrets: frozenset[str], *, is_free_text: bool) -> object:
    if isinstance(value, Mapping):
        return {
            key: _mask_tree(child, secrets, is_free_text=is_free_text or key in FREE_TEXT_KEYS)
            for key, child in value.items()
        }
    if isinstance(value, list | tuple):
        return [_mask_tree(child, secrets, is_free_text=is_free_text) for child in value]
    if not isinstance(value, str | int):
        return value
    if str(value) in secrets and (is_free_text or not is_public(str(value), as_whole_word=True)):
        return MASKED
    if is_free_text:
        return mask_line(str(value), find_in_text)
    return value
