"""Checks that a broker accepts internal users with passwords, as the test clients require."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_rmqha.config.rabbitmq.broker_settings import BrokerSetting, read_settings
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import UserInputError

INTERNAL = ("internal", "rabbit_auth_backend_internal")
CACHE = ("cache", "rabbit_auth_backend_cache")


def require_password_login(files: Sequence[ConfigFile]) -> None:
    """Raise UserInputError if every login needs an external backend (LDAP, HTTP, OAuth) or a certificate."""
    values = read_settings(files).values
    backends = [one for key, one in values.items() if key.startswith("auth_backends.")]
    cached = [one.value in INTERNAL for key, one in values.items() if key.endswith(".cached_backend")]
    known = (*INTERNAL, *(CACHE if all(cached) else ()))
    mechanisms = [one for key, one in values.items() if key.startswith("auth_mechanisms.")]
    lacks_plain = bool(mechanisms) and not any(one.value == "PLAIN" for one in mechanisms)
    if backends and not any(all(name in known for name in names) for names in _group_backends(backends).values()):
        expected = "the internal backend, because the test clients log in as internal users"
        remedy = "add auth_backends.9 = internal" + " and auth_mechanisms.9 = PLAIN" * lacks_plain
        _reject(backends[0], "and no internal backend", expected, remedy)
    if lacks_plain:
        expected = "the PLAIN mechanism, because the test clients log in with a password"
        _reject(mechanisms[0], "and no PLAIN mechanism", expected, "add auth_mechanisms.9 = PLAIN")


def _group_backends(settings: Sequence[BrokerSetting]) -> Mapping[str, list[str]]:
    """Return the backends at each position of the chain: one, or one each for authentication and authorisation."""
    found: dict[str, list[str]] = {}
    for setting in settings:
        position = setting.key.split(".")[1]
        names = setting.value.split(":")  # in Erlang terms: {authn, authz}
        found.setdefault(position, [] if position.isdecimal() else [position]).extend(names)
    return found


def _reject(setting: BrokerSetting, problem: str, expected: str, remedy: str) -> None:
    found = f"{setting.key} = {setting.value}, {problem}"
    raise UserInputError(f"logins in {setting.file.where(setting.line)}", found, expected, f"{remedy} for this run")
