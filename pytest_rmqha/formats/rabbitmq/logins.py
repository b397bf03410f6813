"""Reads how a broker lets clients log in: the backends that it asks, and the users that must be on its own host."""

from __future__ import annotations

from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings

INTERNAL = "internal"
BACKEND_PREFIX = "rabbit_auth_backend_"
BACKEND_ALIASES = {"oauth": "oauth2"}


def read_backends(settings: BrokerSettings) -> dict[str, BrokerSetting | None]:
    """Return the backends that authenticate, with the one behind a cache in place of that. The default has no line."""
    cached = [setting.value for key, setting in settings.values.items() if ".cached_backend" in key]
    backends: dict[str, BrokerSetting | None] = {}
    for setting in settings.with_prefix("auth_backends."):
        if setting.key.endswith(".authz"):
            continue
        # The Erlang pair {authn, authz} arrives as "auth_backends.AUTHN = AUTHZ" or "auth_backends.1 = AUTHN:AUTHZ".
        position = setting.key.split(".")[1]
        name = _name_backend(setting.value if position.isdecimal() else position)
        if name == "cache":
            name = _name_backend(cached[0]) if cached else INTERNAL
        backends.setdefault(name, setting)
    return backends or {INTERNAL: None}


def list_external_backends(settings: BrokerSettings) -> list[str]:
    """Return the backends, such as ``ldap``, that can know users which the broker does not store."""
    return [name for name in read_backends(settings) if name not in (INTERNAL, "internal_loopback")]


def _name_backend(value: str) -> str:
    name = value.partition(":")[0].removeprefix(BACKEND_PREFIX)
    return BACKEND_ALIASES.get(name, name)


def read_local_users(settings: BrokerSettings) -> dict[str, BrokerSetting]:
    """Return the users that may log in only from the broker's own host."""
    if settings.get_value("loopback_users") == "none":
        return {}
    users = {}
    for setting in settings.with_prefix("loopback_users."):
        name = setting.key.partition(".")[2].replace("\\.", ".")
        if setting.value == "true":
            users[name] = setting
        elif setting.value != "false":  # an item of an Erlang list
            users[setting.value] = setting
    return users
