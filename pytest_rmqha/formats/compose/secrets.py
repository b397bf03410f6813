"""Registers a Compose project's secrets before its files are parsed, because a parse error may quote a line."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.masking.words import find_secrets_in_data
from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.formats.compose.env_files import find_env_files
from pytest_rmqha.formats.compose.syntax import MAX_BYTES


def register_project_secrets(file: Path) -> None:
    """Register the secrets in the Compose file and its env files. Read errors are reported later, by the parser."""
    for path in (file, *find_env_files(file, os.environ, Path.cwd())):
        with contextlib.suppress(OSError):
            if path == file and path.stat().st_size > MAX_BYTES:  # it is refused without being quoted
                continue
            text = decode_text(path.read_bytes())
            learn(find_secrets_in_data(text.splitlines()))
