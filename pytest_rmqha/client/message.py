"""The body of a test message: ``stream:number:microseconds:load:`` and padding.

Colons in the stream's name are escaped as ``%3A``, so that a queue called ``orders:eu`` is not mistaken for another stream.
"""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple


class ParsedMessage(NamedTuple):
    """``load`` identifies the workload, because each numbers its messages from 0. ``at`` is the monotonic send time in µs."""

    stream: str
    number: int
    load: str = ""
    at: int = 0


FOREIGN = ParsedMessage("", -1)


def build_header(stream: str) -> bytes:
    """Return the prefix that all messages of a stream share, so that it is computed only once."""
    return stream.replace("%", "%25").replace(":", "%3A").encode() + b":"


def body(header: bytes, number: int, at: float, size: int, load: bytes = b"") -> bytes:
    """Return a body padded to at least ``size`` bytes. ``at`` is in monotonic seconds."""
    return (b"%s%d:%d:%s:" % (header, number, int(at * 1e6), load)).ljust(size, b".")


def parse(body: bytes) -> ParsedMessage:
    """Parse a body. Return ``FOREIGN`` instead of raising if it is not a test message."""
    parts = body.split(b":", 4)
    if len(parts) < 4 or not parts[1].isdigit() or not parts[2].isdigit():
        return FOREIGN
    try:
        load = parts[3].decode() if len(parts) > 4 else ""
        return ParsedMessage(_stream_of(parts[0]), int(parts[1]), load, int(parts[2]))
    except UnicodeDecodeError:
        return FOREIGN


@lru_cache(maxsize=64)
def _stream_of(header: bytes) -> str:
    return header.decode().replace("%3A", ":").replace("%25", "%")
