"""Lists what a copy makes up, and without which the real stack would serve nobody.

No fault can show that such a thing is missing. So a run is undecided until the files or the agreement settle it.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import StandIn
from pytest_rmqha.formats.config_file import ConfigFile, find_file
from pytest_rmqha.formats.haproxy.checks.logins import CHECK_USER_TAGS, WRITING_LOGIN_VARIABLE
from pytest_rmqha.formats.haproxy.removed_keywords import (
    ADDRESS_IN_HEADING_SINCE,
    find_headings_with_address,
    find_removed_keywords,
)
from pytest_rmqha.importers.common.generated import MANAGEMENT_PLUGIN, PLUGINS_FILE
from pytest_rmqha.importers.compose.images.broker_image import is_official
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, Effect, choose_effect, locate_need
from pytest_rmqha.model.haproxy_series import NEWEST_PACKAGED
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.topology import BalancerSpec
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.haproxy.check_needs import (
    find_export_of_users,
    list_declared_users,
    list_management_checks,
    list_other_logins,
    list_supplied_logins,
    read_haproxies,
)
from pytest_rmqha.settings.image_spec import find_haproxy_series

_HARM = "Without it, the check takes every broker out of service"
_STATE_VERSION = "State haproxy_version in rmqha.yaml, as 'haproxy -v' prints it on the balancers."
_UPDATE_SYNTAX = "Change the line as the plan says, because a configuration folder cannot state haproxy_version."


def list_inventions(files: Configuration, image: str) -> list[Difference]:
    """Return them for a copy whose balancers run this image."""
    inventions = []
    for balancer, context in read_haproxies(files):
        inventions += [*_list_users(files, context), *_list_plugins(files, context)]
        if find_haproxy_series(image):  # any other image neither gets the variable, nor has its syntax translated
            inventions += [*_list_variables(balancer, context), *_list_versions(balancer, context)]
    if files.deployment.uses_reference_files:
        inventions = [_move_to_reference_hosts(invention) for invention in inventions]
    return list(dict.fromkeys(inventions))


def _move_to_reference_hosts(invention: Difference) -> Difference:
    """No real host can lack what the reference supplies. Old syntax is in the user's file, so it still decides."""
    if invention.kind is DifferenceKind.VERSION:
        return replace(invention, remedy=_UPDATE_SYNTAX)
    return replace(invention, effect=Effect.NAMED)


def locate_assumption(assumption: Difference, file: ConfigFile, line: int) -> Difference:
    source, number = file.place(line)
    return replace(assumption, location=locate_need(source.shown_path, number), path=str(source.origin))


def _locate(assumption: Difference, balancer: Context, line: int) -> Difference:
    assert balancer.haproxy is not None
    return locate_assumption(assumption, balancer.haproxy, line)


def _list_users(files: Configuration, balancer: Context) -> Iterator[Difference]:
    """Yield the users that no file declares. If an export shows that one is missing, a rule reports that instead."""
    if find_export_of_users(balancer.stack):
        return
    for login in list_supplied_logins(balancer):
        if login.user not in list_declared_users(balancer.stack):
            yield _locate(_assume_user(files, login.user, CHECK_USER_TAGS[login.user]), balancer, login.line)
    for other_login, line in list_other_logins(balancer):
        yield _locate(_assume_user(files, other_login.user, "management|monitoring|policymaker"), balancer, line)


def _assume_user(files: Configuration, user: str, tags: str) -> Difference:
    pattern = shlex.quote(f"^{user}\\s.*({tags}|administrator)")
    return Difference(
        kind=DifferenceKind.USER,
        subject=user,
        host=files.topology.brokers[0].service,
        text=f"no file declares the health check's user {user}, so the run creates it. {_HARM}",
        effect=Effect.UNDECIDED,
        command=f"rabbitmqctl -q list_users | grep -E {pattern}",
        precondition="as root",
    )


def _list_variables(spec: BalancerSpec, balancer: Context) -> Iterator[Difference]:
    for login in list_supplied_logins(balancer):
        if login.lacks_variable:
            name = WRITING_LOGIN_VARIABLE
            assumption = Difference(
                kind=DifferenceKind.VARIABLE,
                subject=name,
                host=spec.own_name,
                text=f"no file sets {name}, so the run makes up the health check's login. {_HARM}",
                effect=Effect.UNDECIDED,
                command=f"grep -cz ^{name}= /proc/$(pgrep -o -x haproxy)/environ",
                precondition="as root",
            )
            yield _locate(assumption, balancer, login.line)


def _list_plugins(files: Configuration, balancer: Context) -> Iterator[Difference]:
    """Yield the management plugin of each broker that only the copy gives it, if a health check asks its API.

    On servers it is only named: a folder without ``enabled_plugins`` shows nothing, and a rule judges one with it.
    """
    section = next(list_management_checks(balancer), None)
    if section is None:
        return
    for broker in files.topology.brokers:
        if _is_given_management(files, broker.service):
            assumption = Difference(
                kind=DifferenceKind.PLUGIN,
                subject=MANAGEMENT_PLUGIN,
                host=broker.service,
                text=f"the health check needs the plugin {MANAGEMENT_PLUGIN}, which the run enables. {_HARM}",
                effect=choose_effect(is_essential=broker.service in files.deployment.containers, is_invented=True),
                command=f"rabbitmq-plugins is_enabled {MANAGEMENT_PLUGIN}",
                precondition="as root",
            )
            yield _locate(assumption, balancer, section.lines[0].number)


def _is_given_management(files: Configuration, broker: str) -> bool:
    service = files.deployment.services[broker]
    if StandIn.MANAGEMENT_PLUGIN in service.stand_ins and is_official(service.image):
        return True
    plugins = find_file(service.files, PLUGINS_FILE)
    return plugins is not None and plugins.is_generated


def _list_versions(spec: BalancerSpec, balancer: Context) -> Iterator[Difference]:
    """Yield the version of an HAProxy whose file needs an old one. A stated version decides whether it starts."""
    if spec.haproxy_version:
        return
    removals = [(old.removal.since, old.line.number) for old in find_removed_keywords(balancer.sections)]
    removals += [(ADDRESS_IN_HEADING_SINCE, line.number) for line in find_headings_with_address(balancer.sections)]
    if not removals:
        return
    since, line = min(removals, key=lambda removal: parse_version(removal[0]))
    if parse_version(since) <= parse_version(NEWEST_PACKAGED):
        assumption = Difference(
            kind=DifferenceKind.VERSION,
            subject="HAProxy",
            host=spec.own_name,
            text=f"the run assumes an HAProxy before {since}, because a later one does not start with this line",
            effect=Effect.UNDECIDED,
            remedy=_STATE_VERSION,
        )
        yield _locate(assumption, balancer, line)
