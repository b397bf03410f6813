"""Computes digests of secrets under a key that never leaves this machine, so that no reader can test a guess."""

from __future__ import annotations

import contextlib
import hmac
import os
import secrets
import tempfile
from functools import cache
from pathlib import Path

KEY_BYTES = 32


def get_state_folder() -> Path:
    return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state") / "rmqha"


def compute_keyed_digest(text: str) -> str:
    key = _load_key(get_state_folder() / "digest-key")
    return hmac.new(key, text.encode(errors="replace"), "sha256").hexdigest()


def identify_key() -> str:
    """Return a name of the key. Digests can be compared only if it is the same."""
    return compute_keyed_digest("")[:16]


@cache
def _load_key(file: Path) -> bytes:
    """Return the stored key, which is made on first use. Without a place for it, it lasts as long as the process."""
    key = secrets.token_bytes(KEY_BYTES)
    with contextlib.suppress(OSError):
        if not file.exists():
            file.parent.mkdir(parents=True, exist_ok=True)
            with tempfile.NamedTemporaryFile(dir=file.parent, buffering=0) as draft:
                draft.write(key)
                os.link(draft.name, file)  # it fails if another process was first
    with contextlib.suppress(OSError):
        key = file.read_bytes() or key
    return key
