"""Finds what an edit needs that the copy supplies, and that the user's own stack may lack. No run can notice that."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import StandIn
from pytest_rmqha.edits.check_power import BalancerCheck
from pytest_rmqha.edits.reach import read_balancer_contexts
from pytest_rmqha.formats.config_file import ConfigFile, find_file
from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.formats.haproxy.parser import find_option_value
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import describe_unread
from pytest_rmqha.rules.keepalived.tracked_checks import SENDS_A_REQUEST, asks_monitor_page, list_checks


def refuse_reliance_on_stand_ins(before: Configuration, after: Configuration) -> None:
    """Raise NotEditable if the edited files need something of the copy that the former ones did not."""
    old_contexts = read_balancer_contexts(before)
    for balancer, new in read_balancer_contexts(after).items():
        old = old_contexts[balancer]
        if _list_management_checks(new) - _list_management_checks(old):
            _require_management_plugin(after)

        lacks_curl = StandIn.CURL in after.deployment.services[balancer].stand_ins
        if lacks_curl and _runs_curl(new) and not _runs_curl(old):
            raise NotEditable(f"the check needs curl, which no Dockerfile installs for the keepalived of {balancer}")

        adds_request = _asks_monitor_page(new) and not _asks_monitor_page(old)
        if adds_request and before.deployment.isolated_haproxy_file:
            raise NotEditable(
                f"{before.deployment.isolated_haproxy_file} starts HAProxy in a container with its own network, where "
                "the new check may not reach it. Publish a port with a monitor-uri, and let the check request that"
            )

        has_own_haproxy = any(after.is_own(file) for file in new.files if file.name.endswith(".cfg"))
        is_reference = after.deployment.uses_reference_files and not has_own_haproxy
        if is_reference and adds_request:
            raise NotEditable("the check would ask a page of the reference's haproxy.cfg. Add yours to the folder")


def list_doubts(before: Configuration, after: Configuration, empowered: Sequence[BalancerCheck]) -> Iterator[str]:
    """Yield the reasons why an edit that is right for the copy may be wrong for the user's stack."""
    yield from _list_check_doubts(empowered, after)

    for broker, unread in before.deployment.unread_settings.items():
        if unread and _read_values(before, broker) != _read_values(after, broker):
            yield f"it may conflict with settings in {describe_unread(unread)}"

    # Only one policy applies to a queue, so a new one can take away a TTL or a dead-letter exchange.
    if before.deployment.skipped_setup and _count_policies(after) > _count_policies(before):
        yield f"it may override policies of {format_list(before.deployment.skipped_setup)}, which the copy does not run"


def _read_values(files: Configuration, broker: str) -> dict[str, str]:
    return {key: setting.value for key, setting in read_settings(files.members[broker]).values.items()}


def _count_policies(files: Configuration) -> int:
    return sum(len(read_definitions(file).get("policies", [])) for file in files.definitions)


def _list_check_doubts(empowered: Sequence[BalancerCheck], files: Configuration) -> Iterator[str]:
    """Yield a doubt for each check that may pass in the copy and fail on the user's balancer."""
    contexts = read_balancer_contexts(files)
    for check in empowered:
        if StandIn.BALANCER_IMAGE in files.deployment.services[check.balancer].stand_ins:
            yield f"it rests on the check {check.name}, which the copy runs in another image than yours"
        if not files.deployment.uses_reference_files:
            continue
        for file in _list_needed_files(check.name, contexts[check.balancer]):
            if not files.is_own(file):
                yield f"it rests on the check {check.name}, which the copy runs with the reference's {file.name}"


def _list_needed_files(name: str, context: Context) -> Iterator[ConfigFile]:
    """Yield the scripts of a check, and haproxy.cfg if the check sends a request."""
    for check in list_checks(context):
        if check.name != name:
            continue
        yield from check.scripts
        if any(SENDS_A_REQUEST.search(line) for line in check.lines):
            yield from (file for file in context.files if file.name == "haproxy.cfg")


def _list_management_checks(context: Context) -> set[tuple[str, str]]:
    """Return the section and address of each AMQP server whose health check connects to the management port."""
    management_ports = {str(port) for port in context.stack.management_ports}
    servers = set()
    for section in context.sections:
        steps = [*section.find_all("tcp-check", "connect"), *section.find_all("http-check", "connect")]
        step_ports = {find_option_value(step.words, "port") for step in steps}
        for server in section.servers:
            if server.is_checked and not management_ports.isdisjoint({server.value_of("port"), *step_ports}):
                servers.add((section.name, server.address))
    return servers


def _require_management_plugin(files: Configuration) -> None:
    if brokers := [broker for broker in files.brokers if _may_lack_management_plugin(broker, files)]:
        raise NotEditable(
            f"the check needs the management API, which your files do not enable on {', '.join(brokers)}. "
            "Give each an enabled_plugins file that lists rabbitmq_management, and run rmqha fix again"
        )


def _may_lack_management_plugin(broker: str, files: Configuration) -> bool:
    if StandIn.MANAGEMENT_PLUGIN in files.deployment.services[broker].stand_ins:
        return True
    plugins = find_file(files.members[broker], "enabled_plugins")
    return plugins is not None and not files.is_own(plugins)


def _runs_curl(context: Context) -> bool:
    return any("curl" in " ".join(check.lines) for check in list_checks(context) if check.tracked_by)


def _asks_monitor_page(context: Context) -> bool:
    return any(asks_monitor_page(check, context) for check in list_checks(context) if check.tracked_by)
