"""Compares the brokers of a Compose project with what its files say about the cluster."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.base.text.advice import (
    advise,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.common.discovery import HostReference
from pytest_rmqha.importers.compose.candidate import Candidate, join_names, join_text
from pytest_rmqha.importers.compose.network.peers import is_called, list_peers
from pytest_rmqha.importers.compose.roles import read_stated_role
from pytest_rmqha.importers.overrides import Overrides, StatedRole, draft_roles

_LINKED_TRAIT = "a place among the peers or a proxy's servers"

_JOINS = re.compile(r"join_cluster|cluster_nodes|cluster_formation\.(?:dns|classic_config)")
"""Matches ``join_cluster`` or a setting that forms a cluster, even where its peers cannot be read."""


def reject_doubtful_brokers(
    brokers: Sequence[Candidate], references: Sequence[HostReference], overrides: Overrides, *, is_joined_by_run: bool
) -> None:
    """Raise UserInputError for a service that has RabbitMQ's image, but may not be part of the cluster.

    A project may have such a service only to run rabbitmqctl in it. Taken for a broker, it would turn a cluster of two
    into one of three, which keeps its majority after a failure. The user must therefore state the role of a service
    that no file links to the cluster, and that lacks something that several other brokers have.

    ``references`` are the brokers' peers and the proxies' servers. ``is_joined_by_run`` means that no broker joins the
    others by itself.
    """
    if not is_joined_by_run and any(_joins_unknown_peers(broker) for broker in brokers):
        return

    linked = [broker for broker in brokers if _is_linked(broker, references, overrides)]
    if is_joined_by_run:  # no file needs to name the brokers then, so their definitions are compared too
        linked = _select_identical(brokers, models=linked)
        brokers_by_trait = {_LINKED_TRAIT: linked, **_group_by_compose_traits(brokers)}
    else:
        brokers_by_trait = {_LINKED_TRAIT: linked}

    unlinked = [broker for broker in brokers if broker not in linked]
    doubtful = [broker for broker in unlinked if not read_stated_role(broker, overrides.roles)]
    for trait, with_trait in brokers_by_trait.items():
        without_trait = [broker.name for broker in doubtful if broker not in with_trait]
        if without_trait and len(with_trait) > 1:
            raise _explain_missing_trait(without_trait, trait, with_trait)


def _select_identical(brokers: Sequence[Candidate], models: Sequence[Candidate]) -> list[Candidate]:
    """Return the brokers that are defined exactly like one of the models, including the models."""
    definitions = [model.body for model in models]
    return [broker for broker in brokers if broker.body in definitions]


def _group_by_compose_traits(brokers: Sequence[Candidate]) -> dict[str, list[Candidate]]:
    """Return the brokers that have each trait of a typical broker, by the trait's description in an error."""
    return {
        "a published port": [broker for broker in brokers if broker.body.get("ports")],
        "a mount": [broker for broker in brokers if broker.targets],
        "the management image": [broker for broker in brokers if "management" in broker.image],
    }


def _explain_missing_trait(names: Sequence[str], trait: str, with_trait: Sequence[Candidate]) -> UserInputError:
    got = f"RabbitMQ that nothing joins to the cluster, and that lacks {trait}, unlike {join_names(with_trait)}"
    alternatives = [
        advise(draft_roles(names, StatedRole.IGNORE), when="if it is only a tool"),
        advise(draft_roles(names, StatedRole.BROKER), when="for a member of the cluster"),
    ]
    return UserInputError(f"role of {', '.join(names)}", got, "a stated role", alternatives)


def _is_linked(broker: Candidate, references: Sequence[HostReference], overrides: Overrides) -> bool:
    """Return whether the broker names a peer, or is named by a peer or a proxy."""
    if list_peers(broker):
        return True
    addresses = [host.address for name, host in overrides.hosts.items() if host.address and name in broker.names]
    names = broker.names + addresses
    return any(is_called(reference.host, names) for reference in references)


def _joins_unknown_peers(broker: Candidate) -> bool:
    """Return whether the broker joins a cluster whose members its files do not show, so that any service may be one."""
    if list_peers(broker):
        return False
    return bool(_JOINS.search(broker.scripts) or _JOINS.search(join_text(broker.files)))
