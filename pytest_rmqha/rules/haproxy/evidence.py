"""The conditions under which the plan states a suspect line of haproxy.cfg as a defect or as a risk."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS, Bind, read_binds
from pytest_rmqha.formats.haproxy.parser import (
    DEFAULT_AMQP_PORTS,
    BackendServer,
    Section,
    find_unused_backends,
    get_word,
    split_words,
)
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.model.objectives import BROKER_FREEZE, Objectives
from pytest_rmqha.rules.engine.rule import Match
from pytest_rmqha.rules.haproxy import certainty

_ERLANG_PORTS = frozenset({"4369", "25672"})
"""The ports of epmd and of the distribution, which are open on every broker."""


def _list_sections(match: Match) -> Iterator[Section]:
    """Yield the enabled proxies in use that have the line, or inherit it."""
    unused = set(find_unused_backends(match.context.sections))
    for section in match.context.sections:
        if section.kind == "defaults" or section.is_disabled or section in unused:
            continue
        if any(line.number == match.number for line in section.find_all()):
            yield section


def _find_server(match: Match) -> BackendServer | None:
    return next((server for server in match.context.amqp_servers if server.line == match.number), None)


def is_in_use(match: Match) -> bool:
    return any(_list_sections(match))


def serves_amqp(match: Match) -> bool:
    return match.context.stack.vip_amqp_port is not None


def concerns_clients(match: Match) -> bool:
    return serves_amqp(match) and is_in_use(match)


def contradicts_broker_settings(match: Match) -> bool:
    """Return whether the line concerns the clients, and the folder has the settings of every broker."""
    return has_broker_settings(match) and is_in_use(match)


def has_broker_settings(match: Match) -> bool:
    """Return whether the stack serves AMQP, and the folder has the settings of every broker."""
    if any(get_member(files).unread_settings for files in match.context.stack.members):
        return False
    for broker in match.context.stack.brokers:
        if all(file.is_generated for file in broker.files):
            return False
    return serves_amqp(match)


def may_use_closed_port(match: Match) -> bool:
    server = _find_server(match)
    words = server.options if server else split_words(match.text)
    return certainty.concerns_client_backend(match) and _ERLANG_PORTS.isdisjoint(words)


def forwards_to_closed_port(match: Match) -> bool:
    """Return whether clients go to that port of a broker. A port that is only checked may be an agent's."""
    server = _find_server(match)
    if server is None or server.value_of("port") or not may_use_closed_port(match):
        return False
    is_broker = server.address.rpartition(":")[0] in match.context.stack.broker_hosts
    return is_broker and contradicts_broker_settings(match)


def leaves_amqp_server_unchecked(match: Match) -> bool:
    """Return whether clients are sent to a dead broker although the section has another."""
    suffixes = tuple(f":{port}" for port in match.context.stack.amqp_ports)
    is_amqp = get_word(split_words(match.text), 2).endswith(suffixes)
    return is_amqp and any(len(section.servers) > 1 for section in _list_sections(match))


def concerns_checked_servers(match: Match) -> bool:
    has_check = any(server.is_checked for server in match.context.amqp_servers)
    return has_check and certainty.concerns_client_backend(match)


def is_only_sign_of_health(match: Match) -> bool:
    return concerns_checked_servers(match) and certainty.relies_on_own_check(match)


def notices_some_broker_late(match: Match) -> bool:
    """Return whether the limit is reached for at least one broker, if that is frozen."""
    longest = max(certainty.list_freeze_detection_times(match.context), default=0)
    return longest >= Objectives()(BROKER_FREEZE, "noticed") and certainty.relies_on_own_check(match)


def rejects_everyone(match: Match) -> bool:
    """Return whether the rejection has no condition, and no rule of its stage accepts anyone before it."""
    _, stage, _, *condition = split_words(match.text)
    for section in _list_sections(match):
        if any(accept.number < match.number for accept in section.find_all("tcp-request", stage, "accept")):
            return False
    return not condition and concerns_clients(match)


def admits_everyone(match: Match) -> bool:
    return any(not section.find_last("tcp-request") for section in _list_sections(match))


def _list_vip_binds(match: Match) -> list[Bind]:
    """Return the binds that may forward a VIP's clients. A name or a variable may stand for a VIP."""
    context = match.context
    hosts = set(WILDCARD_HOSTS).union(*(instance.vips for instance in context.instances))
    binds = [bind for bind in read_binds(context.files, context.member.environment) if bind.servers]
    return [bind for bind in binds if bind.host in hosts or not is_ipv4(bind.host)]


def keeps_amqp_off_the_vip(match: Match) -> bool:
    """Return whether the line binds AMQP, and no VIP of this balancer leads to AMQP on any port."""
    context = match.context
    ports = {*DEFAULT_AMQP_PORTS, *context.stack.amqp_ports}
    if not any(instance.vips for instance in context.instances) or context.keepalived.unparsed:
        return False
    if any(bind.forwards_to(ports) for bind in _list_vip_binds(match)):
        return False
    binds = read_binds(context.files, context.member.environment)
    return any(bind.line == match.number and bind.forwards_to(ports) for bind in binds)


def leaves_vip_without_service(match: Match) -> bool:
    return keeps_amqp_off_the_vip(match) and not _list_vip_binds(match)
