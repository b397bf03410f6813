"""The secrets of a compose project, known before anybody reads its files: a message about them may quote a line."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from pytest_rmqha.config.compose.env_files import env_files
from pytest_rmqha.masking.known import learn
from pytest_rmqha.masking.words import stated_under


def learn_project(file: Path) -> None:
    """What the compose file and its env files state. Who reads them says what is wrong with them."""
    for path in (file, *env_files(file, os.environ, Path.cwd())):
        with contextlib.suppress(OSError):
            learn(stated_under(path.read_text(encoding="utf-8", errors="replace").splitlines()))
