"""Chooses the one resource whose brokers are tested."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.base.advice import Advice, Draft, advise, verify_command
from pytest_rmqha.deployment.kubernetes.resources import Manifests, Resource
from pytest_rmqha.deployment.kubernetes.workload import WORKLOAD_KINDS, runs_brokers
from pytest_rmqha.deployment.overrides import FILE_NAME, Overrides, StatedRole
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.notes import format_list

MAX_ALTERNATIVES = 8
CONTAINER_PREFIX = "container/"
"""Marks a name under ``roles`` as that of a container whose command is to be skipped."""
_SIGN_OF_BROKER = r"""RabbitmqCluster|image["']?:\s*\S*rabbit"""
"""Matches ``image: rabbitmq:4.1``, but not the ``RABBITMQ_HOST`` of an application, whose file then stays unread."""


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
        raise UserInputError(f"roles in {overrides.locate('roles')}", "only ignore", "a broker", "remove one of them")
    raise explain_choice(remaining, folder)


def explain_choice(clusters: Sequence[Resource], folder: Path) -> UserInputError:
    got = f"several clusters ({format_list([_describe(cluster, folder) for cluster in clusters], MAX_ALTERNATIVES)})"
    return UserInputError(f"deployment {folder}", got, "one", advise_on_clusters(clusters, folder))


def advise_on_clusters(clusters: Sequence[Resource], folder: Path) -> list[Advice]:
    """Return the way to select each cluster, the largest first."""
    advice = []
    for cluster in sorted(clusters, key=count_stated_replicas, reverse=True)[:MAX_ALTERNATIVES]:
        when = f"to test {_describe(cluster, folder)}"
        others = [other for other in clusters if other is not cluster]
        neighbours = [other for other in others if other.path == cluster.path]
        command = verify_command(_find_own_place(cluster, others, folder))
        if neighbours:
            is_ambiguous = any(other.name == cluster.name for other in neighbours)
            roles = {cluster.qualified_name if is_ambiguous else cluster.name: StatedRole.BROKER.value}
            draft = Draft({"roles": roles}, str(cluster.path.parent.relative_to(folder) / FILE_NAME))
            advice.append(advise(draft, command, when=when))
        else:
            advice.append(advise(command, when=when))
    return advice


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
    return list(dict.fromkeys([cluster.name, cluster.qualified_name]))


def count_stated_replicas(cluster: Resource) -> int:
    """Return the number of brokers, or 0 if the value is not a number."""
    try:
        return cluster.spec["replicas"].read_integer(default=1)
    except UserInputError:
        return 0


def _describe(cluster: Resource, folder: Path) -> str:
    return f"{cluster.kind} {cluster.qualified_name} in {cluster.path.relative_to(folder)}"
