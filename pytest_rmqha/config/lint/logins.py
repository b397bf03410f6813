"""Whether a broker lets anybody in whom it knows itself: the run's own clients are such users, with passwords. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_rmqha.config.rabbitmq.broker_settings import Setting, settings_of
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import UserInputError

INTERNAL = ("internal", "rabbit_auth_backend_internal")
CACHE = ("cache", "rabbit_auth_backend_cache")


def refuse_without_passwords(files: Sequence[ConfigFile]) -> None:
    """UserInputError where every login is somebody else's to decide (LDAP, HTTP, OAuth), or takes a certificate."""
    values = settings_of(files).values
    backends = [one for key, one in values.items() if key.startswith("auth_backends.")]
    cached = [one.value in INTERNAL for key, one in values.items() if key.endswith(".cached_backend")]
    known = (*INTERNAL, *(CACHE if all(cached) else ()))
    if backends and not any(all(name in known for name in names) for names in _backends(backends).values()):
        expected = "'internal' among them: clients of the run are users of the broker itself"
        _refuse(backends[0], "and no backend is the internal one", expected, "add auth_backends.9 = internal")
    mechanisms = [one for key, one in values.items() if key.startswith("auth_mechanisms.")]
    if mechanisms and not any(one.value == "PLAIN" for one in mechanisms):
        expected = "PLAIN among them: clients of the run have a password and no certificate"
        _refuse(mechanisms[0], "and none is PLAIN", expected, "add auth_mechanisms.9 = PLAIN")


def _backends(settings: Sequence[Setting]) -> Mapping[str, list[str]]:
    """Who is asked in each turn: one for everything, or one for the password and another one for permissions."""
    found: dict[str, list[str]] = {}
    for setting in settings:
        turn = setting.key.split(".")[1]
        names = setting.value.split(":")  # of Erlang terms: {authn, authz}
        found.setdefault(turn, [] if turn.isdecimal() else [turn]).extend(names)
    return found


def _refuse(setting: Setting, and_: str, expected: str, remedy: str) -> None:
    found = f"{setting.key} = {setting.value}, {and_}"
    raise UserInputError(f"logins in {setting.file.where(setting.line)}", found, expected, f"{remedy} for this run")
