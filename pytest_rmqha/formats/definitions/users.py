"""Reads a user's entry in the definitions: its password and its tags."""

from __future__ import annotations

import base64
import hashlib

from pytest_rmqha.formats.definitions.definitions import Entry

SALT_LENGTH = 4
ALGORITHMS = ("md5", "sha256", "sha512")
DEFAULT_ALGORITHM = "sha256"


def get_tags(user: Entry) -> set[str]:
    """Return the tags, which are a list, or one string with commas."""
    value = user.get("tags")
    tags = value if isinstance(value, list) else str(value or "").split(",")
    return {str(tag).strip() for tag in tags} - {""}


def get_algorithm(user: Entry) -> str:
    return str(user.get("hashing_algorithm") or DEFAULT_ALGORITHM).removeprefix("rabbit_password_hashing_")


def get_salt(user: Entry) -> str:
    """Return the salt of a well-formed hash in hexadecimal digits, or "". It says nothing about the password."""
    algorithm = get_algorithm(user)
    if "password" in user or algorithm not in ALGORITHMS:
        return ""
    try:
        stored = base64.b64decode(str(user.get("password_hash") or ""), validate=True)
    except ValueError:
        return ""
    is_hash = len(stored) == SALT_LENGTH + hashlib.new(algorithm).digest_size
    return stored[:SALT_LENGTH].hex() if is_hash else ""


def has_password(live: Entry, stated: Entry) -> bool:
    """Return whether the hash of ``live`` is that of the password which a file states, as a hash or in clear text."""
    if "password" not in stated:
        return (stated.get("password_hash") or "") == (live.get("password_hash") or "")

    # RabbitMQ stores the salt, followed by the hash of the salt and the password.
    try:
        stored = base64.b64decode(str(live.get("password_hash") or ""))
    except ValueError:
        return False
    algorithm = get_algorithm(live)
    if algorithm not in ALGORITHMS:
        return False
    salt = stored[:SALT_LENGTH]
    password = str(stated["password"]).encode(errors="surrogatepass")
    return stored == salt + hashlib.new(algorithm, salt + password).digest()
