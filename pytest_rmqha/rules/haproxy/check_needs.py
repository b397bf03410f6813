"""Finds what HAProxy's health checks need, and a copy supplies whether or not the real stack has it.

No run can notice that such a thing is missing, although every broker would then be out of service.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.origin import find_boot_definitions
from pytest_rmqha.formats.config_file import AmendedFile, ConfigFile, find_file, get_member
from pytest_rmqha.formats.definitions.definitions import is_written_by_broker, read_definitions
from pytest_rmqha.formats.haproxy.checks.logins import (
    CHECK_USER_TAGS,
    MEMBER_USER,
    WRITING_LOGIN_VARIABLE,
    WRITING_USER,
    CheckLogin,
    list_check_directives,
    list_check_logins,
)
from pytest_rmqha.formats.haproxy.parser import Section, find_option_value, find_unused_backends, list_variable_uses
from pytest_rmqha.formats.rabbitmq.plugins import WITH_MANAGEMENT, read_enabled_plugins
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.stack_context import GUEST, StackContext, TopologyFacts


class SuppliedLogin(NamedTuple):
    """A login of a health check, for which a copy creates the user if no file does."""

    user: str
    line: int
    lacks_variable: bool
    """Whether the copy also makes up the password, because nothing sets the variable that holds the login."""


def list_supplied_logins(balancer: Context) -> Iterator[SuppliedLogin]:
    """Yield the logins of the manual's two checks, once for each section that has one."""
    for section in _list_checking_sections(balancer):
        users = {login.user for login in list_check_logins(section)}
        variable_line = _find_use_of_variable(section, balancer)
        if variable_line and (WRITING_USER in users or not users):
            yield SuppliedLogin(WRITING_USER, variable_line, lacks_variable=not users)
        if MEMBER_USER in users:
            yield SuppliedLogin(MEMBER_USER, _find_login_line(section), lacks_variable=False)


def list_other_logins(balancer: Context) -> Iterator[tuple[CheckLogin, int]]:
    """Yield the logins of any other check, with their lines, if the files leave open whether the user exists."""
    if find_export_of_users(balancer.stack):
        return
    known_users = {GUEST, *CHECK_USER_TAGS, *list_declared_users(balancer.stack)}
    for section in _list_checking_sections(balancer):
        for login in list_check_logins(section):
            if login.user not in known_users and not _is_added_at_start(login.user, balancer.stack):
                yield login, _find_login_line(section)


def _is_added_at_start(user: str, stack: StackContext) -> bool:
    """Return whether a broker's own start script may create the user, which it then does in the copy too."""
    files = stack.configuration
    if files is None or not files.deployment.allows_start_scripts:
        return False
    for name, broker_files in files.brokers.items():
        scripts = [file.text for file in broker_files if file.is_script]
        text = "\n".join([*scripts, str(files.deployment.services[name].settings)])
        if "add_user" in text and user in text:
            return True
    return False


def _list_checking_sections(balancer: Context) -> list[Section]:
    unused = find_unused_backends(balancer.sections)
    in_use = [section for section in balancer.sections if not section.is_disabled and section not in unused]
    return [section for section in in_use if any(server.is_checked for server in section.servers)]


def _find_use_of_variable(section: Section, balancer: Context) -> int | None:
    """Return the first line of the section's check that has the variable. Only the file's own text still shows it."""
    assert balancer.haproxy is not None
    for directive in list_check_directives(section):
        _, text = balancer.haproxy.bare_lines[directive.number - 1]
        if any(use.name == WRITING_LOGIN_VARIABLE for use in list_variable_uses(text)):
            return directive.number
    return None


def _find_login_line(section: Section) -> int:
    return next(
        directive.number for directive in list_check_directives(section) if "Basic" in " ".join(directive.words)
    )


def list_management_checks(balancer: Context) -> Iterator[Section]:
    """Yield the backends for AMQP whose health check connects to the management port."""
    amqp_sections = set(balancer.all_amqp_sections)
    management_ports = {str(port) for port in balancer.stack.management_ports}
    for section in _list_checking_sections(balancer):
        if section not in amqp_sections:
            continue
        ports = {server.value_of("port") for server in section.servers if server.is_checked}
        for directive in list_check_directives(section):
            ports.add(find_option_value(directive.words, "port"))
        if not management_ports.isdisjoint(ports):
            yield section


def list_servers_without_management(stack: StackContext) -> list[str]:
    """Return the brokers whose own ``enabled_plugins`` lacks the plugin. A container may enable it when it starts."""
    hosts = []
    for files in stack.members:
        plugins, _ = read_enabled_plugins(files) or (WITH_MANAGEMENT, "")
        is_amended = isinstance(find_file(files, "enabled_plugins"), AmendedFile)
        lacks_plugin = is_amended or plugins.isdisjoint({*WITH_MANAGEMENT, "ALL"})
        if lacks_plugin and stack.find_container(files) is None:
            hosts.append(get_member(files).host or "a broker")
    return hosts


def list_declared_users(stack: StackContext) -> set[str]:
    names = set(stack.boot_users)
    for file in _list_definitions(stack):
        names.update(str(user.get("name")) for user in read_definitions(file).get("users", ()))
    return names


def find_export_of_users(stack: StackContext) -> ConfigFile | None:
    """Return the export that shows all users of the running cluster.

    A file that a broker loads at boot, or that a set-up job imports, shows only how a new cluster begins.
    """
    if stack.configuration is not None and stack.configuration.deployment.is_imported_by_setup:
        return None
    loaded_at_boot = [file for member in stack.members for file in find_boot_definitions(member)]
    for file in _list_definitions(stack):
        if file not in loaded_at_boot and is_written_by_broker(file) and read_definitions(file).get("users"):
            return file
    return None


def _list_definitions(stack: StackContext) -> list[ConfigFile]:
    return stack.configuration.definitions if stack.configuration else list(stack.definitions.files)


def list_invented_logins(files: Configuration) -> list[CheckLogin]:
    """Return the logins of health checks, other than the manual's two, whose users the copy must create."""
    logins = [login for _, context in read_haproxies(files) for login, _ in list_other_logins(context)]
    return list(dict.fromkeys(logins))


def read_haproxies(files: Configuration) -> Iterator[tuple[BalancerSpec, Context]]:
    """Yield each balancer that runs HAProxy, with its parsed files."""
    stack = StackContext(list(files.members.values()), facts=TopologyFacts.of_topology(files.topology, files))
    for balancer in files.topology.balancers:
        context = Context(stack, files.members[balancer.service])
        if balancer.program == HAPROXY and context.haproxy is not None:
            yield balancer, context
