"""The body of a test message: ``stream:number:microseconds:load:``, padding, and a checksum of both.

Colons in the stream's name are escaped as ``%3A``, so that a queue called ``orders:eu`` is not mistaken for another
stream.
"""

from __future__ import annotations

import zlib
from functools import lru_cache
from typing import NamedTuple


class ParsedMessage(NamedTuple):
    """The fields of a message's body.

    ``load`` identifies the workload, because each numbers its messages from 0. ``at`` is the monotonic send time in µs.
    """

    stream: str
    number: int
    load: str = ""
    at: int = 0


FOREIGN = ParsedMessage("", -1)
CHECKSUM_SIZE = 8  # hexadecimal digits of CRC-32


def build_header(stream: str) -> bytes:
    """Return the prefix that all messages of a stream share, so that it is computed only once."""
    return stream.replace("%", "%25").replace(":", "%3A").encode() + b":"


def body(header: bytes, number: int, at: float, size: int, load: bytes = b"") -> bytes:
    """Return a body padded to at least ``size`` bytes. ``at`` is in monotonic seconds."""
    fields = b"%s%d:%d:%s:" % (header, number, int(at * 1e6), load)
    content = fields.ljust(size - CHECKSUM_SIZE, b".")
    return content + _compute_checksum(content)


def is_intact(body: bytes) -> bool:
    """Return whether a body still matches its checksum. One that was cut short or extended does not."""
    return body[-CHECKSUM_SIZE:] == _compute_checksum(body[:-CHECKSUM_SIZE])


def _compute_checksum(content: bytes) -> bytes:
    return b"%08x" % zlib.crc32(content)


def parse(body: bytes) -> ParsedMessage:
    """Parse a body. Return ``FOREIGN`` instead of raising if it is not a test message."""
    parts = body.split(b":", 4)
    if len(parts) == 5:
        stream, number, sent_at, load, _padding = parts
    elif len(parts) == 4:
        stream, number, sent_at, _padding = parts
        load = b""
    else:
        return FOREIGN

    if not number.isdigit() or not sent_at.isdigit():
        return FOREIGN
    try:
        return ParsedMessage(_decode_stream_name(stream), int(number), load.decode(), int(sent_at))
    except UnicodeDecodeError:
        return FOREIGN


@lru_cache(maxsize=64)
def _decode_stream_name(header: bytes) -> str:
    return header.decode().replace("%3A", ":").replace("%25", "%")
