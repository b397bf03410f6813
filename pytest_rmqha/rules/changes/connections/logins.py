"""Finds the ways to log in that a broker's settings no longer offer."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings, read_settings
from pytest_rmqha.formats.rabbitmq.logins import read_backends, read_local_users
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.rules.changes.connections.hosts import compare_brokers, quote_setting
from pytest_rmqha.rules.changes.revision import Revision

DEFAULT_MECHANISMS = ("PLAIN", "AMQPLAIN")
"""ANONYMOUS is left out. Unless it is configured, it logs in as guest, whose removal needs no confirmation."""
GUEST = "guest"

SettingsByName = Mapping[str, BrokerSetting | None]
"""None stands for RabbitMQ's default."""


def find_lost_logins(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    def compare(old: str, new: str) -> Iterator[Loss]:
        before = read_settings(deployed.files.members[old])
        after = read_settings(tested.files.members[new])
        yield from _compare_ways("mechanism", _read_mechanisms(before), _read_mechanisms(after))
        yield from _compare_ways("backend", read_backends(before), read_backends(after))
        yield from _compare_local_users(read_local_users(before), read_local_users(after))

    return compare_brokers(deployed, tested, compare)


def _compare_ways(kind: str, old: SettingsByName, new: SettingsByName) -> Iterator[Loss]:
    for name, setting in old.items():
        if name not in new:
            yield Loss(
                subject=f"logins with the {kind} {name}: removed",
                text=f"clients can no longer log in with the {kind} {name}",
                example=f"a client that cannot use {' or '.join(new) or 'another'} is refused",
                before=quote_setting(setting),
                after=quote_setting(next(iter(new.values()), None)),
            )


def _read_mechanisms(settings: BrokerSettings) -> SettingsByName:
    stated = {setting.value: setting for setting in settings.with_prefix("auth_mechanisms.")}
    if not stated:
        return dict.fromkeys(DEFAULT_MECHANISMS)
    if settings.get_value("anonymous_login_user") in (None, GUEST, "none"):
        stated.pop("ANONYMOUS", None)
    return stated


def _compare_local_users(old: Mapping[str, BrokerSetting], new: Mapping[str, BrokerSetting]) -> Iterator[Loss]:
    for user, setting in new.items():
        if user not in old and user != GUEST:
            yield Loss(
                subject=f"logins of the user {user} from other hosts: refused",
                text=f"the user {user} can log in only from the broker's own host",
                example=f"an application that connects as {user} over the network is refused",
                after=quote_setting(setting),
            )
