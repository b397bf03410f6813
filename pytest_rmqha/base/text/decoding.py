"""Turns the bytes of a user's file into text. All readers share this, so the same bytes always give the same text."""

from __future__ import annotations

import json


def decode_text(content: bytes, errors: str = "replace") -> str:
    """Return UTF-8, UTF-16 or UTF-32 content as text, without a byte order mark. ``errors`` is as for ``bytes.decode``.

    A comment in an older encoding, such as Latin-1 or Shift JIS, gets replacement characters and leaves the rest
    intact. Such encodings are not guessed: one stray byte would then change every other name in a UTF-8 file.
    """
    return content.decode(json.detect_encoding(content), errors)
