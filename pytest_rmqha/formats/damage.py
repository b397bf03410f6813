"""Recognises what a failed download or checkout leaves in the place of a file."""

from __future__ import annotations

import re
from typing import NamedTuple

START_BYTES = 2000
"""The start of a file that is enough to tell."""


class Damage(NamedTuple):
    """What is there instead of a file's content, and how to get that."""

    found: str
    remedy: str


_FETCH_AGAIN = "fetch it again, and check the address and the login"
EMPTY = Damage("an empty file", "copy or export it again, and check that the command succeeds")
LFS_POINTER = Damage("a Git LFS pointer", "run git lfs pull")
_DAMAGE_BY_START = {
    re.compile(r"version https://git-lfs\.github\.com/spec/"): LFS_POINTER,
    re.compile(r"\$ANSIBLE_VAULT;|\0GITCRYPT\0"): Damage("an encrypted file", "decrypt it in a copy of the folder"),
    re.compile(r"<(?:!doctype html|html|head)\b", re.IGNORECASE): Damage("an HTML page", _FETCH_AGAIN),
    re.compile(
        r'\{\s*"(?:error|message)"\s*:\s*"[^{}]*\}\Z'  # {"error":"not_authorized","reason":"Login failed"}
        r"|HTTP/[\d.]+ [45]\d\d\b"  # as from curl -i
        r"|(?:[45]\d\d:? )?(?:Unauthorized|Forbidden|Not Found)\.?\Z"
    ): Damage("the answer to a failed HTTP request", _FETCH_AGAIN),
}


def find_damage(text: str) -> Damage | None:
    """Return what the text is, if it cannot be a file of settings or of definitions, or a script."""
    start = text[:START_BYTES].strip()
    if not text.strip():
        return EMPTY
    for pattern, damage in _DAMAGE_BY_START.items():
        if pattern.match(start):
            return damage
    return None
