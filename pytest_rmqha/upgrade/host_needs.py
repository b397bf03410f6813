"""Works out what the brokers' real hosts need for an upgrade. The copy cannot show it: it has images and new disks."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import BrokerSoftware
from pytest_rmqha.deployment.facts.data_folders import find_data_mount
from pytest_rmqha.importers.collected import read_collected
from pytest_rmqha.model.releases import RELEASES, parse_release
from pytest_rmqha.model.releases.upgrade_steps import UpgradeStep, select_broker_steps
from pytest_rmqha.model.topology import BrokerSpec
from pytest_rmqha.results.upgrade_findings import BrokerHost, ErlangRange, HostNeeds, RequiredPatch


def find_host_needs(files: Configuration, steps: Sequence[UpgradeStep]) -> HostNeeds:
    """Return the needs of the hosts on which these files are deployed."""
    upgrades = select_broker_steps(steps)
    hosts = tuple(_describe_host(files, broker) for broker in files.topology.brokers)
    return HostNeeds(
        runs_images=files.deployment.software.is_image,
        hosts=hosts,
        erlang_ranges=tuple(_find_erlang_range(step) for step in upgrades),
        required_patches=tuple(_list_required_patches(upgrades, hosts)),
        backup_count=1 + len(upgrades),  # the first is from before the point of no return
        runs_pods=files.deployment.orchestration is not None,
    )


def _describe_host(files: Configuration, broker: BrokerSpec) -> BrokerHost:
    name = broker.service
    host = BrokerHost(name, rabbitmq=files.deployment.version)
    if files.deployment.orchestration is not None:
        return host
    if files.deployment.software is BrokerSoftware.IMAGE:
        mount = find_data_mount(files, name)
        return replace(host, data_folder=str(mount.folder), storage=mount.storage)

    record = read_collected(files.own) if files.own else None
    if record is None or name not in record.hosts:
        return host
    collected = record.hosts[name]
    return BrokerHost(
        name=name,
        rabbitmq=collected.versions.get("rabbitmq", ""),
        erlang=collected.versions.get("erlang", ""),
        data_mib=collected.data_mib,
        free_mib=collected.free_mib,
    )


def _find_erlang_range(step: UpgradeStep) -> ErlangRange:
    release = RELEASES.get(step.after.name)
    if release is None:
        return ErlangRange(step.after.name)
    return ErlangRange(step.after.name, release.minimum_erlang, release.newest_erlang)


def _list_required_patches(upgrades: Sequence[UpgradeStep], hosts: Sequence[BrokerHost]) -> Iterator[RequiredPatch]:
    """Yield the patch releases that the path needs, unless every broker is known to have reached them."""
    oldest_release = min(parse_release(host.rabbitmq) for host in hosts)
    for step in upgrades:
        release = RELEASES.get(step.before.name)
        if release is None or step.before.name == step.after.name:
            continue
        if oldest_release < parse_release(release.minimum_patch):
            yield RequiredPatch(release.minimum_patch, next_series=step.after.name)
