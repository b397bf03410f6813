"""Extracts a file from a value of a resource, and writes an edit of that file back into the value."""

from __future__ import annotations

import base64
import difflib
from functools import partial
from pathlib import Path, PurePosixPath

import yaml

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.editing.changes import NotEditable, Splice, decode
from pytest_rmqha.formats.editing.derived import DerivedFile
from pytest_rmqha.formats.limits import refuse_excessive_definitions
from pytest_rmqha.formats.yaml_reader import get_line
from pytest_rmqha.importers.kubernetes.resources.values import Value
from pytest_rmqha.importers.kubernetes.resources.yaml_edits import INDENT, add_lines, require_own_node

LITERAL_STYLE = "|"
MIN_MASKED_LENGTH = 12
"""Shorter base64 holds a name or a port at most, and would mask ordinary words."""


def extract_file(value: Value, target: str, *, is_base64: bool = False, mode: int = 0o644) -> DerivedFile:
    """Return the file that the value holds. If the value is absent, the file is empty, and an edit adds the value."""
    content = decode_base64(value) if is_base64 else value.text.encode(errors="replace")
    refuse_excessive_definitions(Path(target), content)

    source_lines = [(value.file, value.line)]
    if _is_literal_block(value) and not is_base64:
        assert value.node is not None
        first_line = get_line(value.node) + 1
        source_lines += [(value.file, first_line + index) for index in range(len(content.splitlines()))]
    return DerivedFile(
        name=PurePosixPath(target).name,
        origin=value.file.origin,
        target=target,
        content=content,
        mode=mode,
        folder=value.file.folder,
        source_digests=(value.file.sha256, str(value.line)),
        source_lines=source_lines,
        write_back=partial(_write_base64 if is_base64 else _write_block, value),
    )


def decode_base64(value: Value) -> bytes:
    """Return the content of a Secret's ``data``. Its encoded form is masked from now on, because patches show it."""
    encoded = "".join(value.text.split())
    if len(encoded) >= MIN_MASKED_LENGTH:
        learn([encoded])
    try:
        return base64.b64decode(encoded, validate=True)
    except ValueError:
        remedy = "encode the value, or move it to stringData"
        raise UserInputError(
            f"{value.key} in {value.position}", "text that is not base64", "an encoded value", remedy
        ) from None


def _is_literal_block(value: Value) -> bool:
    """Return whether each line of the value is one line of the file."""
    return isinstance(value.node, yaml.ScalarNode) and value.node.style == LITERAL_STYLE


def _write_base64(value: Value, _content: bytes) -> list[Splice]:
    raise NotEditable(f"{value.key} in {value.file.shown_path}:{value.line} is encoded in base64")


def _write_block(value: Value, content: bytes) -> list[Splice]:
    new_lines = content.decode().splitlines()
    if not value.is_written:
        assert value.parent is not None
        return [add_lines(value.parent, [f"{value.key}: {LITERAL_STYLE}", *(INDENT + line for line in new_lines)])]
    if not _is_literal_block(value) or not value.text.strip():
        raise NotEditable(f"{value.key} in {value.file.shown_path}:{value.line} is not a block of text after '|'")
    require_own_node(value)
    return _replace_lines(value, value.text.splitlines(), new_lines)


def _replace_lines(value: Value, old_lines: list[str], new_lines: list[str]) -> list[Splice]:
    """Change only the lines of a literal block that differ."""
    assert value.node is not None
    source = decode(value.file.content)
    spans = source.lines[get_line(value.node) - 1 :]  # the line with the | first, and then those of the block
    index, sample = next((index, line) for index, line in enumerate(old_lines, 1) if line.strip())
    indent = " " * (spans[index].end - spans[index].start - len(sample))

    splices = []
    for operation, start, end, new_start, new_end in difflib.SequenceMatcher(None, old_lines, new_lines).get_opcodes():
        if operation != "equal":
            # Each line is taken together with the line break before it, as the last one may have none after it.
            text = "".join(f"\n{indent}{line}" if line else "\n" for line in new_lines[new_start:new_end])
            splices.append(Splice(value.file, spans[start].end, spans[end].end, text))
    return splices
