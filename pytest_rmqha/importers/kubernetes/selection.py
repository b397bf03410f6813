"""Chooses the one resource whose brokers are tested."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.base.text.advice import Advice, Draft, advise, verify_command
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.kubernetes.pod.own_image import list_broker_dockerfiles
from pytest_rmqha.importers.kubernetes.pod.pods import advise_copying_from_pods
from pytest_rmqha.importers.kubernetes.pod.workload import (
    OPERATOR_KIND,
    WORKLOAD_KINDS,
    find_broker_container,
    may_be_own_image,
    read_plain_workload,
    runs_brokers,
)
from pytest_rmqha.importers.kubernetes.resources.resources import Manifests, Resource
from pytest_rmqha.importers.overrides import FILE_NAME, Overrides, StatedRole, draft_roles
from pytest_rmqha.model.findings.notes import format_list

MAX_ALTERNATIVES = 8
CONTAINER_PREFIX = "container/"
"""Marks a name under ``roles`` as that of a container whose command is to be skipped."""
_DEVELOPMENT_NAME = re.compile(r"(?<![a-z])(?:dev|development|local|minikube|test|stag(?:e|ing))(?![a-z])")
"""Matches in ``overlays/staging/brokers.yaml``."""
_SIGN_OF_BROKER = r"""RabbitmqCluster|image["']?:\s*\S{0,255}rabbit|containerPort:\s*(?:4369|[12]5672)\b"""
"""Matches ``image: rabbitmq:4.1`` or a broker's port, but not the ``RABBITMQ_HOST`` of an application."""


def find_clusters(manifests: Manifests, file: Path | None = None) -> list[Resource]:
    """Return the resources that run brokers, in the folder or in one of its files."""
    candidates = manifests.find(WORKLOAD_KINDS, mentioning=_SIGN_OF_BROKER, paths=[file] if file else None)
    return [resource for resource in candidates if runs_brokers(resource)]


def choose_cluster(clusters: Sequence[Resource], overrides: Overrides, folder: Path) -> Resource:
    """Return the only cluster, or the one that ``roles`` singles out. Raise UserInputError if several remain."""
    names = [name for cluster in clusters for name in list_names(cluster)]
    for name, role in overrides.roles.items():
        is_container = name.startswith(CONTAINER_PREFIX) and role == StatedRole.IGNORE
        if not is_container and (name not in names or role == StatedRole.PROXY):
            expected = f"broker or ignore for one of {format_list(names, MAX_ALTERNATIVES)}"
            raise UserInputError(f"role in {overrides.locate('roles', name)}", f"{name}: {role}", expected, "remove it")

    chosen_names = set(overrides.list_names(StatedRole.BROKER) or names)
    ignored_names = set(overrides.list_names(StatedRole.IGNORE))
    remaining = []
    for cluster in clusters:
        if chosen_names.intersection(list_names(cluster)) and ignored_names.isdisjoint(list_names(cluster)):
            remaining.append(cluster)
    if len(remaining) == 1:
        return remaining[0]
    if not remaining:
        raise UserInputError(
            f"roles in {overrides.locate('roles')}",
            "roles that leave no cluster",
            "one cluster to test",
            "remove an ignore",
        )
    raise explain_choice(remaining, folder)


def explain_choice(clusters: Sequence[Resource], folder: Path) -> UserInputError:
    groups = _group_single_brokers(clusters)
    descriptions = format_list([_describe_group(group, folder) for group in groups], MAX_ALTERNATIVES)
    if len(groups) == 1:
        got = f"a cluster with a resource for each broker ({descriptions})"
        expected = "one StatefulSet or RabbitmqCluster"
    else:
        got = f"several clusters ({descriptions})"
        expected = "one cluster"
    return UserInputError(f"deployment {folder}", got, expected, advise_on_clusters(clusters, folder))


def _group_single_brokers(clusters: Sequence[Resource]) -> list[list[Resource]]:
    """Return the resources of each cluster. Single brokers whose names differ only in a number form one."""
    groups: dict[object, list[Resource]] = {}
    for cluster in clusters:
        key: object = id(cluster)
        name_without_number = re.sub(r"\d+", "", cluster.name)
        if (
            cluster.kind != OPERATOR_KIND
            and count_stated_replicas(cluster) == 1
            and name_without_number != cluster.name
        ):
            key = (cluster.kind, cluster.namespace, name_without_number)
        groups.setdefault(key, []).append(cluster)
    return list(groups.values())


def _describe_group(group: Sequence[Resource], folder: Path) -> str:
    if len(group) == 1:
        return _describe(group[0], folder)
    return f"the {len(group)} {group[0].kind}s {group[0].name} to {group[-1].name}"


def advise_on_clusters(clusters: Sequence[Resource], folder: Path) -> list[Advice]:
    """Return the way to select each cluster, the largest first."""
    groups = _group_single_brokers(clusters)
    whole_clusters = [group[0] for group in groups if len(group) == 1]
    advice = []
    for cluster in sorted(whole_clusters, key=_rank_cluster)[:MAX_ALTERNATIVES]:
        when = f"to test {_describe(cluster, folder)}"
        others = [other for other in clusters if other is not cluster]
        neighbours = [other for other in others if other.path == cluster.path]
        command = verify_command(_find_own_place(cluster, others, folder))
        if not neighbours and _needs_whole_folder(cluster):
            draft = draft_roles([str(cluster.path.relative_to(folder))], StatedRole.BROKER)
            advice.append(advise(draft, verify_command(folder), when=when))
        elif neighbours:
            is_ambiguous = any(other.name == cluster.name for other in neighbours)
            roles = {cluster.qualified_name if is_ambiguous else cluster.name: StatedRole.BROKER.value}
            draft = Draft({"roles": roles}, str(cluster.path.parent.relative_to(folder) / FILE_NAME))
            advice.append(advise(draft, command, when=when))
        else:
            advice.append(advise(command, when=when))
    for group in groups:
        if len(group) > 1:
            when = f"to test the files of {_describe_group(group, folder)}"
            advice.append(advise_copying_from_pods([read_plain_workload(member) for member in group], when=when))
    return advice


def _rank_cluster(cluster: Resource) -> tuple[int, bool]:
    """Sort the largest first, and of equal ones those that are not for development."""
    is_for_development = _DEVELOPMENT_NAME.search(str(cluster.path.relative_to(cluster.folder))) is not None
    return -count_stated_replicas(cluster), is_for_development


def _needs_whole_folder(cluster: Resource) -> bool:
    """Return whether the cluster's image may come from a Dockerfile, which its own sub-folder would leave out."""
    container = None if cluster.kind == OPERATOR_KIND else find_broker_container(cluster)
    if container is None or not may_be_own_image(container["image"].text):
        return False
    return bool(list_broker_dockerfiles(Manifests(cluster.folder)))


def _find_own_place(cluster: Resource, others: Sequence[Resource], folder: Path) -> Path:
    """Return the largest sub-folder without another cluster, so that it includes the queues, or else the file."""
    place = cluster.path
    for parent in cluster.path.parents:
        if parent == folder or any(other.path.is_relative_to(parent) for other in others):
            break
        place = parent
    return place


def list_names(cluster: Resource) -> list[str]:
    """Return the names by which ``roles`` can refer to a cluster."""
    return list(dict.fromkeys([cluster.name, cluster.qualified_name, str(cluster.path.relative_to(cluster.folder))]))


def count_stated_replicas(cluster: Resource) -> int:
    """Return the number of brokers, or 0 if the value is not a number."""
    try:
        return cluster.spec["replicas"].read_integer(default=1)
    except UserInputError:
        return 0


def _describe(cluster: Resource, folder: Path) -> str:
    return f"{cluster.kind} {cluster.qualified_name} in {cluster.path.relative_to(folder)}"
