"""Brokers with only external authentication are refused in advance, with the line."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BROKER_TARGETS, ConfigFile
from pytest_rmqha.rules.preflight.logins import require_password_login


def broker(text: str, name: str = "rabbitmq.conf") -> list[ConfigFile]:
    return [ConfigFile(name, Path("/mine") / name, BROKER_TARGETS[name], text.encode(), 0o644)]


@pytest.mark.parametrize(
    "text",
    [
        "",
        "auth_backends.1 = ldap\nauth_backends.2 = internal\n",
        "auth_backends.1 = rabbit_auth_backend_internal\n",
        "auth_backends.1.authn = internal\nauth_backends.1.authz = internal\n",
        "auth_backends.1 = cache\nauth_cache.cached_backend = internal\n",
        "auth_mechanisms.1 = EXTERNAL\nauth_mechanisms.2 = PLAIN\n",
    ],
)
def test_brokers_with_internal_authentication_are_accepted(text: str) -> None:
    require_password_login(broker(text))


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("# ours\nauth_backends.1 = ldap\n", r"rabbitmq\.conf:2: got auth_backends\.1 = ldap, and no internal backend"),
        (
            "auth_backends.1.authn = ldap\nauth_backends.1.authz = internal\n",
            r"rabbitmq\.conf:1: .*no internal backend",
        ),
        ("auth_backends.1 = cache\nauth_cache.cached_backend = http\n", r"rabbitmq\.conf:1: .*no internal backend"),
        ("auth_mechanisms.1 = EXTERNAL\n", r"rabbitmq\.conf:1: .*no PLAIN mechanism"),
    ],
)
def test_brokers_without_internal_authentication_are_refused(text: str, line: str) -> None:
    with pytest.raises(UserInputError, match=line):
        require_password_login(broker(text))


@pytest.mark.parametrize(
    ("backends", "is_taken"),
    [
        ("[rabbit_auth_backend_internal]", True),
        ("[rabbit_auth_backend_ldap]", False),
        ("[{rabbit_auth_backend_ldap, rabbit_auth_backend_internal}]", False),
        ("[{rabbit_auth_backend_ldap, rabbit_auth_backend_internal}, rabbit_auth_backend_internal]", True),
    ],
)
def test_auth_backends_are_read_from_erlang_terms_too(backends: str, is_taken: bool) -> None:
    files = broker(f"[{{rabbit, [{{auth_backends, {backends}}}]}}].", "advanced.config")
    if is_taken:
        require_password_login(files)
    else:
        with pytest.raises(UserInputError, match="no internal backend"):
            require_password_login(files)
