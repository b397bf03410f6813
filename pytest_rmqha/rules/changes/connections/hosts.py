"""Pairs the members before and after a change, and joins the losses that several of them share."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec
from pytest_rmqha.rules.changes.revision import Revision, quote_line

Member = BrokerSpec | BalancerSpec
MemberComparison = Callable[[str, str], Iterable[Loss]]
"""Takes the service of a deployed member and that of its successor. A loss's text continues "On mq1, "."""


class Pairing(NamedTuple):
    """The services of the members of one role."""

    successors: dict[str, str]
    """By deployed service."""
    added: list[str]
    removed: list[str]


def pair_members(old: Sequence[Member], new: Sequence[Member]) -> Pairing:
    """Pair them by name, then by address, and the rest in their order, because a host may be renamed or moved."""
    successors = {member.service: member.service for member in old if member.service in _list_services(new)}
    unpaired = {member.service: member.address for member in new if member.service not in successors}
    for member in old:
        heirs = [service for service, address in unpaired.items() if address == member.address]
        if heirs and member.service not in successors:
            successors[member.service] = heirs[0]
            del unpaired[heirs[0]]

    removed = [service for service in _list_services(old) if service not in successors]
    added = list(unpaired)
    while removed and added:
        successors[removed.pop(0)] = added.pop(0)
    return Pairing(successors, added, removed)


def _list_services(members: Sequence[Member]) -> list[str]:
    return [member.service for member in members]


def compare_brokers(
    deployed: Revision, tested: Revision, compare: MemberComparison, *, with_added: bool = True
) -> Iterator[Loss]:
    """Yield the losses on the brokers. With ``with_added``, a new one is held to the terms of the first old one."""
    old = deployed.files.topology.brokers
    new = tested.files.topology.brokers
    names = {broker.service: broker.service for broker in new}
    return _join_losses(_list_pairs(old, new, with_added=with_added), compare, names, "every broker")


def compare_proxies(deployed: Revision, tested: Revision, compare: MemberComparison) -> Iterator[Loss]:
    """Yield the losses on the proxies. A new one gets today's clients only if it can take a VIP."""
    old = deployed.files.topology.balancers
    new = tested.files.topology.balancers
    names = {proxy.service: proxy.own_name for proxy in new}
    pairs = _list_pairs(old, new, with_added=bool(tested.files.topology.vip))
    return _join_losses(pairs, compare, names, "every balancer")


def _list_pairs(old: Sequence[Member], new: Sequence[Member], *, with_added: bool) -> list[tuple[str, str]]:
    pairing = pair_members(old, new)
    pairs = list(pairing.successors.items())
    if with_added and old:
        pairs += [(old[0].service, service) for service in pairing.added]
    return pairs


def _join_losses(
    pairs: Sequence[tuple[str, str]], compare: MemberComparison, names: dict[str, str], everywhere: str
) -> Iterator[Loss]:
    """Yield one loss for all members that have it, with the lines of the first."""
    losses: dict[str, Loss] = {}
    hosts_by_subject: dict[str, set[str]] = {}
    for old, new in pairs:
        for loss in compare(old, new):
            losses.setdefault(loss.subject, loss)
            hosts_by_subject.setdefault(loss.subject, set()).add(names[new])

    for subject, loss in losses.items():
        hosts = hosts_by_subject[subject]
        place = everywhere if hosts == set(names.values()) else ", ".join(sorted(hosts))
        yield replace(loss, subject=f"{subject}, on {place}", text=f"On {place}, {loss.text}")


def quote_setting(setting: BrokerSetting | None) -> QuotedLine | None:
    return quote_line(setting.file, setting.line, f"{setting.key} = {setting.value}") if setting else None
