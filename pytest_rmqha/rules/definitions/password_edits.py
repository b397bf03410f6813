"""Provides the passwords of drafted decisions."""

from __future__ import annotations

import secrets
from functools import cache

from pytest_rmqha.base.masking.known import learn


@cache
def draft_password(user: str) -> str:  # noqa: ARG001 - the key of the cache, so that every host gets the same one
    """Return a random password for a draft. A placeholder could reach production."""
    password = secrets.token_hex(16)
    learn([password])
    return password
