"""Reads the block ``auth_hmac``, with which keepalived signs its advertisements from 2.4 on.

The rules follow vrrp_check_packet and vrrp_complete_instance in keepalived's vrrp.c.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.formats.keepalived.parser import Statement

BLOCK = "auth_hmac"
FIRST_VERSION = "2.4"
ENFORCE = "enforce"
RECEIVE_ONLY = "receive-only"


@dataclass(frozen=True, kw_only=True)
class Hmac:
    """The effective block of one instance."""

    line: SourceLine
    """That of ``active_key``, which has no secret."""
    keys: Mapping[int, str | None] = field(repr=False)
    """Each key in hexadecimal, by its id. It is None if it is in a file."""
    active_key: int
    mode: str

    @property
    def signs(self) -> bool:
        return self.mode != RECEIVE_ONLY


def read_hmac(statements: Iterable[Statement], instance: str, *, is_strict: bool = False) -> Hmac | None:
    """Return the instance's block, or None if it has none. keepalived disables one whose active key is not defined."""
    keys: dict[int, str | None] = {}
    settings = {}
    for statement in statements:
        is_in_block = statement.outer_name == instance and statement.inner_blocks == (BLOCK,)
        if not is_in_block:
            continue
        if statement.keyword == "key" and statement.argument.isdecimal() and len(statement.words) > 2:
            keys.setdefault(int(statement.argument), _decode(statement.words[2]))
        else:
            settings[statement.keyword] = statement

    active = settings.get("active_key")
    if active is None or not active.argument.isdecimal() or int(active.argument) not in keys:
        return None
    mode = settings["mode"].argument if "mode" in settings and not is_strict else ENFORCE
    return Hmac(line=active.line, keys=keys, active_key=int(active.argument), mode=mode)


def _decode(key: str) -> str | None:
    if key.startswith("file:") or "$" in key:
        return None
    return key.removeprefix("hex:").lower() if key.startswith("hex:") else key.encode(errors="replace").hex()


def explain_rejection(sender: Hmac | None, receiver: Hmac | None) -> str:
    """Return why the receiver drops the sender's advertisements, or "" unless the files show that it does."""
    if sender is None or not sender.signs:
        return "they are not signed" if receiver is not None and receiver.mode == ENFORCE else ""
    if receiver is None:
        return f"they are signed, and it has no usable {BLOCK}"
    if sender.active_key not in receiver.keys:
        return f"it lacks their signing key, number {sender.active_key}"
    keys = {sender.keys[sender.active_key], receiver.keys[sender.active_key]}
    return f"their signing key, number {sender.active_key}, is not its own" if len(keys - {None}) > 1 else ""


def list_block_lines(lines: Iterable[SourceLine]) -> Iterator[SourceLine]:
    """Yield the lines of each such block, from its heading to its closing brace."""
    is_in_block = False
    for line in lines:
        is_in_block = is_in_block or line.text.lstrip().startswith(BLOCK)
        if is_in_block:
            yield line
            is_in_block = "}" not in line.text.split()
