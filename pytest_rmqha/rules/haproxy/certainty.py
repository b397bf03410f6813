"""The conditions under which a suspect line is expected to break a promise, for the ``when`` of a ``Prediction``.

A rule's search errs towards reporting, because it explains a failure that has happened. A prediction has no failure to
rest on, so these conditions err towards silence.
"""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.formats.haproxy.binds import read_binds
from pytest_rmqha.formats.haproxy.checks.timers import CheckTimers, read_check_timers
from pytest_rmqha.formats.haproxy.inheritance import select_effective_lines
from pytest_rmqha.formats.haproxy.parser import Section, get_word, mentions_port, parse_duration
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, is_ipv4
from pytest_rmqha.model.objectives import BROKER_FREEZE, BROKER_KILL, USUAL_BROKERS, Objectives
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import WHOLE_FILE, Match
from pytest_rmqha.rules.keepalived.instance_inventory import TrackedCheck, take_inventory

_OTHER_SIGNS_OF_HEALTH = ("agent-check", "observe", "track", "healthcheck", "check-ssl", "ssl")
"""The options by which HAProxy may learn more about a server than its section's check shows."""
_REACTIONS_OF_IPVS = ("notify_down", "quorum_down")
"""What keepalived runs when a real server fails, often to stop itself."""
_AMQP_HEADER = "414d515000000901"


def list_client_backends(context: Context) -> list[Section]:
    """Return the sections in which HAProxy spreads the test clients over the brokers."""
    if context.stack.vip_amqp_port is None:
        return []
    backends = []
    for section in context.client_sections:
        addresses = [[server.address] for server in section.servers]
        if len(addresses) > 1 and mentions_port(addresses, context.stack.amqp_ports) and not section.is_disabled:
            backends.append(section)
    return backends


def concerns_client_backend(match: Match) -> bool:
    """Return whether the setting applies to such a section, or is missing where there is one."""
    backends = list_client_backends(match.context)
    if not backends or match.number == WHOLE_FILE:
        return bool(backends)
    return any(line.number == match.number for line in select_effective_lines(backends, match.context.sections))


def leaves_failed_broker_to_check(match: Match) -> bool:
    """Return whether a majority outlives one broker, and HAProxy's own check is all that can take that one out."""
    return len(match.context.stack.brokers) >= USUAL_BROKERS and relies_on_own_check(match)


def relies_on_own_check(match: Match) -> bool:
    if not concerns_client_backend(match):
        return False
    for section in list_client_backends(match.context):
        options = {option for server in section.servers for option in server.options}
        if section.find_last("option", "external-check") or not options.isdisjoint(_OTHER_SIGNS_OF_HEALTH):
            return False
    return True


def list_check_timers(context: Context) -> list[CheckTimers]:
    """Return the timers of every server, or nothing if one checks faster after a failure, or has a variable."""
    backends = list_client_backends(context)
    for section in backends:
        timeout = section.find_last("timeout", "check")
        for server in section.servers:
            stated = [server.value_of("inter"), server.value_of("fall"), get_word(timeout.words, 2) if timeout else ""]
            is_readable = all(parse_duration(value) for value in stated if value)
            if not server.is_checked or not is_readable or server.value_of("fastinter"):
                return []
    return list(read_check_timers(backends).values())


def list_freeze_detection_times(context: Context) -> list[float]:
    """Return the seconds until each server is DOWN if its broker freezes just as a check begins."""
    return [timers.fall * timers.timeout + (timers.fall - 1) * timers.interval for timers in list_check_timers(context)]


def notices_frozen_broker_late(match: Match) -> bool:
    """Return whether the limit is reached whichever broker is frozen, and even if a check begins at once."""
    shortest = min(list_freeze_detection_times(match.context), default=0)
    return shortest >= Objectives()(BROKER_FREEZE, "noticed") and leaves_failed_broker_to_check(match)


def refuses_clients_for_long(match: Match) -> bool:
    """Return whether any killed broker can stay UP, and so be chosen, for as long as clients may need to connect."""
    shortest = min((timers.slowest_detection for timers in list_check_timers(match.context)), default=0)
    servers = [server for section in list_client_backends(match.context) for server in section.servers]
    has_alternative = sum(not server.is_backup for server in servers) > 1
    is_late = shortest >= Objectives()(BROKER_KILL, "connecting")
    return is_late and has_alternative and leaves_failed_broker_to_check(match)


def misses_isolated_broker(match: Match) -> bool:
    """Return whether an isolated broker keeps listening, and the check asks at most for a greeting or a login."""
    series = match.context.stack.series
    if series is None or not series.metadata_needs_majority or not leaves_failed_broker_to_check(match):
        return False
    for _, line in match.context.haproxy_amqp_lines:
        is_greeting = line.lower().endswith(_AMQP_HEADER) or "/api/whoami" in line
        sends_more = line.startswith("tcp-check send") and not is_greeting
        if sends_more or "quorum" in line:  # a publish, or a health endpoint about the queues' leaders
            return False
    return True


def closes_client_port(match: Match) -> bool:
    """Return whether the line binds the test clients' port to an address other than the VIP."""
    context = match.context
    if context.stack.facts is None or not context.stack.facts.vip or not context.instances:
        return False
    for bind in read_binds(context.files, context.member.environment):
        if bind.line == match.number and bind.port == context.stack.vip_amqp_port and is_ipv4(bind.host):
            return bind.port not in context.vip_ports
    return False


def list_tested_instances(context: Context) -> list[VrrpInstance]:
    """Return the instances that share the tested VIP with another balancer."""
    vip = context.stack.facts.vip if context.stack.facts else ""
    return [instance for instance in context.instances if vip in instance.vips and context.find_partners(instance)]


def concerns_tested_vip(match: Match) -> bool:
    """Return whether the line is in an instance of the tested VIP, or the setting is missing where there is one."""
    instances = list_tested_instances(match.context)
    if match.number == WHOLE_FILE:
        return bool(instances) and not match.context.keepalived.unparsed
    for instance in instances:
        lines = [instance.line, *(setting.line for setting in instance.values.values())]
        if any(match.is_at(line) for line in lines):
            return True
    return False


def takes_vip_back(match: Match) -> bool:
    """Return whether this balancer preempts a partner. With equal priorities, none does."""
    for instance in list_tested_instances(match.context):
        partners = match.context.find_partners(instance)
        outranks = any(instance.priority > partner.instance.priority for partner in partners)
        if outranks and not instance.never_preempts:
            return concerns_tested_vip(match)
    return False


def list_tracked_checks(context: Context) -> Iterator[TrackedCheck]:
    for instance in list_tested_instances(context):
        yield from take_inventory(instance, context).checks


def has_ipvs_reaction(context: Context) -> bool:
    return any(statement.keyword in _REACTIONS_OF_IPVS for statement in context.keepalived.statements)


def keeps_vip_without_haproxy(match: Match) -> bool:
    """Return whether no check can release the VIP, or bring HAProxy back."""
    context = match.context
    inventories = [take_inventory(instance, context) for instance in list_tested_instances(context)]
    if not inventories or not context.haproxy or any(inventory.other_weights for inventory in inventories):
        return False
    if has_ipvs_reaction(context):
        return False
    return all(check.weight and check.only_observes for check in list_tracked_checks(context))


def keeps_vip_with_frozen_haproxy(match: Match) -> bool:
    """Return whether every check is known, and none of them waits for an answer."""
    checks = list(list_tracked_checks(match.context))
    if any(check.may_always_fail and not check.weight for check in checks):  # it may never get the VIP
        return False
    return bool(checks) and bool(match.context.haproxy) and not any(check.may_await_reply for check in checks)
