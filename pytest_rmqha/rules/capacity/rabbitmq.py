"""Reads RabbitMQ's limits on connections: those of a node, and those of the virtual hosts and users."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from pytest_rmqha.base.user_patterns import match_name
from pytest_rmqha.formats.config_file import ConfigFile, Export
from pytest_rmqha.formats.definitions.definitions import Entry, find_entry_line, read_definitions
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings
from pytest_rmqha.rules.capacity.limits import UNLIMITED, Chain, Limit, LimitLine, Pool, count_clients

MAX_CONNECTIONS = "max-connections"
DEFAULT_LIMITS = "default_limits.vhosts."
NOTHING = ("", "^$")
"""The patterns of a permission that grant no access."""


def read_node_limit(settings: BrokerSettings) -> Limit:
    """Return the limit of one broker. Both settings count the connections of each listener separately.

    ``max_connections`` is the name of ``connection_max`` since 4.2.7 and 4.3.1 (rabbit.schema). Ranch divides its
    limit among the connection supervisors, so their number does not multiply it (tcp_listener_sup.erl).
    """
    values = settings.values
    node_limit = values.get("max_connections") or values.get("connection_max")
    return Chain((_read_setting(node_limit), _read_setting(values.get("ranch_connection_max"))))


def _read_setting(setting: BrokerSetting | None) -> Limit:
    if setting is None or setting.value == "infinity":
        return UNLIMITED
    is_erlang_term = setting.key == "max_connections" and not setting.file.name.endswith(".conf")
    key = "connection_max" if is_erlang_term else setting.key
    if not setting.value.isdecimal():
        return LimitLine(file=setting.file, line=setting.line, text=key, value=None, doubt="its value is not known")
    return LimitLine(file=setting.file, line=setting.line, text=f"{key} = {setting.value}", value=int(setting.value))


class AccountLimits:
    """The limits of the virtual hosts and users in the definitions. They apply to the whole cluster.

    The files do not say which client uses which of them. They therefore limit the stack only if all have a limit.
    Nearly every export has an unlimited operator, who must not hide the limits of the applications.
    """

    def __init__(self, files: Sequence[ConfigFile], brokers: Sequence[BrokerSettings]) -> None:
        self._sections = {file: read_definitions(file) for file in files}
        self._brokers = brokers
        self._permissions = [entry for _, entry in self._iter_entries("permissions") if _grants_access(entry)]
        self._operators = {str(user.get("name")) for _, user in self._iter_entries("users") if _is_operator(user)}
        self.by_vhost = self._read_vhosts()
        self.by_user = self._read_users()

    def combine(self) -> Limit:
        """Return the limit on all clients together."""
        return Chain((_add_up(self._select_application_vhosts()), _add_up(self._select_application_users())))

    def _iter_entries(self, section: str) -> Iterator[tuple[ConfigFile, Entry]]:
        for file, sections in self._sections.items():
            for entry in sections.get(section, ()):
                yield file, entry

    def _read_vhosts(self) -> dict[str, Limit]:
        """Return the limit of each virtual host that is in use.

        An export repeats the limits in its entries of ``vhosts``, but a broker imports only the parameter.
        """
        limits: dict[str, Limit] = {}
        for file, vhost in self._iter_entries("vhosts"):
            name = str(vhost.get("name"))
            # A default applies when a vhost is created, so an export has it as a parameter if it did.
            limits[name] = UNLIMITED if isinstance(file, Export) else self._read_default(name)
        for file, parameter in self._iter_entries("parameters"):
            if parameter.get("component") == "vhost-limits":
                limits[str(parameter.get("vhost"))] = _read_entry(file, "parameters", parameter, "value")

        if not self._permissions:  # the users are added later, and may use any of them
            return limits
        used = {str(permission.get("vhost")) for permission in self._permissions}
        used.update(str(queue.get("vhost")) for _, queue in self._iter_entries("queues"))
        return {name: limits.get(name, UNLIMITED) for name in sorted(used)}

    def _read_default(self, vhost: str) -> Limit:
        """Return the default limit of a new virtual host. Any of the brokers may create it, so the highest counts."""
        limits = [_find_default_limit(broker, vhost) for broker in self._brokers]
        return max(limits, key=count_clients, default=UNLIMITED)

    def _read_users(self) -> dict[str, Limit]:
        """Return the limit of each user who can publish or consume."""
        limits: dict[str, Limit] = {str(permission.get("user")): UNLIMITED for permission in self._permissions}
        for file, user in self._iter_entries("users"):
            name = str(user.get("name"))
            if name in limits:
                limits[name] = _read_entry(file, "users", user, "limits")
        return limits

    def _select_application_vhosts(self) -> Mapping[str, Limit]:
        """Leave out the virtual hosts that have no queues and only operators' permissions, if another one remains."""
        unused = {str(permission.get("vhost")) for permission in self._permissions}
        unused -= {str(queue.get("vhost")) for _, queue in self._iter_entries("queues")}
        for permission in self._permissions:
            if str(permission.get("user")) not in self._operators:
                unused.discard(str(permission.get("vhost")))
        remaining = {name: limit for name, limit in self.by_vhost.items() if name not in unused}
        return remaining or self.by_vhost

    def _select_application_users(self) -> Mapping[str, Limit]:
        """Return nothing if the applications' users come from elsewhere, such as LDAP or a later command."""
        for broker in self._brokers:
            if any("internal" not in backend.value for backend in broker.with_prefix("auth_backends")):
                return {}
        return {name: limit for name, limit in self.by_user.items() if name not in self._operators}


def _grants_access(permission: Entry) -> bool:
    return permission.get("read") not in NOTHING or permission.get("write") not in NOTHING


def _is_operator(user: Entry) -> bool:
    tags = str(user.get("tags"))  # a list, or a text with commas in older exports
    return "monitoring" in tags or "administrator" in tags


def _read_entry(file: ConfigFile, section: str, entry: Entry, key: str) -> Limit:
    """Return the limit in the object under ``key``. A negative one sets none, and 0 admits no client."""
    limits = entry.get(key)
    value = limits.get(MAX_CONNECTIONS) if isinstance(limits, dict) else None
    if not isinstance(value, int) or value < 0:
        return UNLIMITED
    line = find_entry_line(file, section, entry, MAX_CONNECTIONS)
    return LimitLine(file=file, line=line, text=f'"{MAX_CONNECTIONS}": {value}', value=value)


def _find_default_limit(settings: BrokerSettings, vhost: str) -> Limit:
    """Return the highest limit among the groups of ``default_limits`` that match. The broker applies one of them."""
    groups = dict.fromkeys(setting.key.rpartition(".")[0] for setting in settings.with_prefix(DEFAULT_LIMITS))
    limits = []
    for group in groups:
        if match_name(settings.get_value(f"{group}.pattern") or "", vhost):
            limits.append(_read_setting(settings.values.get(f"{group}.max_connections")))
    return max(limits, key=count_clients, default=UNLIMITED)


def _add_up(limits: Mapping[str, Limit]) -> Limit:
    return Pool(tuple(limits.values()), is_even=False)
