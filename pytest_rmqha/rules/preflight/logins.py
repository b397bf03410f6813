"""Checks that a broker accepts internal users with passwords, as the test clients require."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings, read_settings

INTERNAL = ("internal", "rabbit_auth_backend_internal")
CACHE = ("cache", "rabbit_auth_backend_cache")


def require_password_login(files: Sequence[ConfigFile]) -> None:
    """Raise UserInputError if every login needs an external backend (LDAP, HTTP, OAuth) or a certificate."""
    settings = read_settings(files)
    backends = settings.with_prefix("auth_backends.")
    mechanisms = settings.with_prefix("auth_mechanisms.")
    lacks_plain = bool(mechanisms) and not any(mechanism.value == "PLAIN" for mechanism in mechanisms)

    if backends and not _accepts_internal_users(backends, settings):
        expected = "the internal backend, because the test clients log in as internal users"
        remedy = "add auth_backends.9 = internal"
        if lacks_plain:
            remedy += " and auth_mechanisms.9 = PLAIN"
        _reject(backends[0], "and no internal backend", expected, remedy)
    if lacks_plain:
        expected = "the PLAIN mechanism, because the test clients log in with a password"
        _reject(mechanisms[0], "and no PLAIN mechanism", expected, "add auth_mechanisms.9 = PLAIN")


def _accepts_internal_users(backends: Sequence[BrokerSetting], settings: BrokerSettings) -> bool:
    """Return whether some position in the chain uses only the internal backend, directly or through the cache."""
    internal_names = set(INTERNAL)
    cached_backends = [setting.value for key, setting in settings.values.items() if key.endswith(".cached_backend")]
    if all(backend in INTERNAL for backend in cached_backends):
        internal_names.update(CACHE)
    return any(internal_names.issuperset(names) for names in _group_backends(backends).values())


def _group_backends(settings: Sequence[BrokerSetting]) -> Mapping[str, list[str]]:
    """Return the backends at each position of the chain: one, or one each for authentication and authorisation."""
    by_position: dict[str, list[str]] = {}
    for setting in settings:
        position = setting.key.split(".")[1]
        names = by_position.setdefault(position, [])
        # The Erlang pair {authn, authz} arrives as "auth_backends.AUTHN = AUTHZ" or "auth_backends.1 = AUTHN:AUTHZ".
        if not position.isdecimal():
            names.append(position)
        names.extend(setting.value.split(":"))
    return by_position


def _reject(setting: BrokerSetting, problem: str, expected: str, remedy: str) -> None:
    got = f"{setting.key} = {setting.value}, {problem}"
    raise UserInputError(f"logins in {setting.file.where(setting.line)}", got, expected, f"{remedy} for this run")
