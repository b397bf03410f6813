"""Infers how the brokers of a Compose project form a cluster, and where they get their Erlang cookie.

Both are often arranged by shell scripts, which are searched for typical words rather than interpreted. Each guess is
recorded as a note for the user.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_rmqha.base.text.advice import (
    Advice,
    advise,
)
from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import MemberFiles, find_file
from pytest_rmqha.formats.rabbitmq.broker_environment import BROKER_HOME
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.importers.common.discovery import format_node_list, reject_external_discovery
from pytest_rmqha.importers.compose.candidate import Candidate, join_names, join_text
from pytest_rmqha.importers.compose.container_settings import BITNAMI
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.images.broker_image import (
    is_official,
)
from pytest_rmqha.importers.compose.members.mounts import COOKIE_FILE
from pytest_rmqha.importers.compose.network.overlay import Overlay
from pytest_rmqha.importers.compose.network.peers import is_any_called, is_called, list_peers
from pytest_rmqha.importers.compose.selection.files import UNSET
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.model.topology import BY_DISCOVERY, BY_OPERATOR, BY_SCRIPT

_DISCOVERY_KEY = re.compile(r"classic_config\.nodes|cluster_nodes|cluster_formation\.dns")
"""Matches ``cluster_formation.classic_config.nodes.1`` and the other settings by which a broker finds its peers."""
_DISCOVERY_IN_SCRIPT = re.compile("classic_config|cluster_nodes")
"""Matches ``classic_config`` in a script or a build step, which then presumably writes such settings."""
_COOKIE_MENTION = re.compile(r"erlang[._-]cookie", re.IGNORECASE)
"""Matches ``RABBITMQ_ERLANG_COOKIE`` or ``.erlang.cookie``, a sign that the project expects to be given a cookie."""
_COOKIE_VALUE = re.compile(r"-setcookie\s+[^\s-]|\.erlang\.cookie|COOKIE=\S")
"""Matches ``-setcookie abc``, ``> .erlang.cookie`` or ``COOKIE=abc``, by which a broker gets its cookie."""


def find_join_method(context: ImportContext, brokers: Sequence[Candidate], services: Mapping[str, Service]) -> str:
    """Return how the cluster forms. Raise UserInputError if that takes a service that the run does not have."""
    notes = context.notes
    setting_keys: list[str] = []
    for broker in brokers:
        files = MemberFiles(services[broker.name].files, environment=broker.environment)
        reject_external_discovery(files, _advise_node_list(context, brokers))
        setting_keys.extend(read_settings(files).values)

    if any(_DISCOVERY_KEY.search(key) for key in setting_keys):
        return BY_DISCOVERY
    if any("join_cluster" in broker.start_script for broker in brokers):
        return BY_SCRIPT
    if len(brokers) == 1:  # there is nothing to join
        return BY_DISCOVERY
    if any(_DISCOVERY_IN_SCRIPT.search(broker.scripts) for broker in brokers):
        return BY_DISCOVERY
    if any(_joins_by_variables(broker) for broker in brokers):
        notes.assume("The brokers' image forms the cluster from its variables.")
        return BY_SCRIPT
    if any(broker.replaced_image and list_peers(broker) for broker in brokers):
        _reject_several_seeds(brokers)
        notes.substitute("The run joins the brokers with join_cluster, in place of the scripts of their image.")
        for broker in brokers:
            if _asks_for_ram_node(broker):  # with RAM nodes, the power cuts would not be tested
                notes.substitute("it is a disc node, although its variables ask for a RAM node.", broker.name)
        return BY_OPERATOR
    notes.assume(
        "No file of the copy joins the brokers, so the run joins them as disc nodes, with join_cluster. "
        "If they are not meant to be one cluster, the result does not apply to them."
    )
    return BY_OPERATOR


def _asks_for_ram_node(broker: Candidate) -> bool:
    variables = broker.environment
    return variables.get("RABBITMQ_NODE_TYPE") == "queue-ram" or variables.get("RAM_NODE", "").lower() in ("true", "1")


def _reject_several_seeds(brokers: Sequence[Candidate]) -> None:
    """Raise UserInputError if the brokers join separate clusters, which the run would merge."""
    joined_hosts = []
    joining_brokers = []
    for broker in brokers:
        other_hosts = [peer.host for peer in list_peers(broker) if not is_called(peer.host, broker.names)]
        if other_hosts:
            joined_hosts += other_hosts
            joining_brokers.append(broker)
    joined_brokers = [broker for broker in brokers if is_any_called(joined_hosts, broker.names)]
    seeds = [broker for broker in joined_brokers if broker not in joining_brokers]
    if len(seeds) > 1:
        remedy = "give the brokers of all clusters but one the role ignore in rmqha.yaml"
        raise UserInputError("brokers", f"separate clusters around {join_names(seeds)}", "one cluster", remedy)


def _advise_node_list(context: ImportContext, brokers: Sequence[Candidate]) -> Advice:
    """Return how to replace the peer discovery by a list of the brokers, in a file that RabbitMQ reads last."""
    nodes = []
    for broker in brokers:
        node = broker.environment.get("RABBITMQ_NODENAME", "rabbit")
        if "@" not in node:
            node += f"@{broker.hostname}"
        nodes.append(node)
    overlay = Overlay(context, "peers")
    overlay.mount_new_file(brokers, "rmqha.peers.conf", format_node_list(nodes), "/etc/rabbitmq/conf.d/zz-peers.conf")
    return advise(*overlay.list_steps(), when="to list the nodes with classic_config for the test")


def _joins_by_variables(broker: Candidate) -> bool:
    """Return whether a third-party image, whose start script cannot be read, gets a variable such as CLUSTER_WITH."""
    if is_official(broker.image) or broker.stage:
        return False
    return any("CLUSTER" in variable or "JOIN" in variable for variable in broker.environment)


def needs_cookie(brokers: Sequence[Candidate], services: Mapping[str, Service], joined_by: str, notes: Notes) -> bool:
    """Return whether the brokers state no cookie, but evidently get a common one from outside the project."""
    if len(brokers) == 1 or any(_states_cookie(broker, services[broker.name]) for broker in brokers):
        return False

    replaced_images = [broker.replaced_image for broker in brokers if broker.replaced_image]
    if replaced_images:
        if not all(BITNAMI.search(image) for image in replaced_images):  # its translation has made such a note
            notes.assume("The brokers' old image supplies a common Erlang cookie; without it, no join succeeds.")
        return True

    project = brokers[0].project
    expects_external_cookie = _mentions_cookie(project) or _have_external_home(brokers)
    if expects_external_cookie or joined_by == BY_OPERATOR:  # an operator who joins brokers also copies the cookie
        notes.assume("The Erlang cookie is supplied from outside the project, so the run generates one.")
        return True
    if all(is_official(broker.image) for broker in brokers):
        notes.assume(
            "No service states an Erlang cookie, so each broker makes its own, and they may not form a cluster."
        )
    return False


def _states_cookie(broker: Candidate, service: Service) -> bool:
    """Return whether a variable, a file, a script or a build step gives the broker its Erlang cookie."""
    variable_values = [value for variable, value in broker.environment.items() if "COOKIE" in variable]
    if any(variable_values):
        return True
    if any("cookie" in file.name and file.content.strip() for file in service.files):
        return True
    # A script such as "echo $COOKIE > .erlang.cookie" supplies nothing if its variable is empty.
    has_empty_variable = bool(variable_values)
    if COOKIE_FILE in broker.start_script and not has_empty_variable:
        return True

    texts = [*broker.environment.values(), broker.build_steps]
    if env_conf := find_file(service.files, "rabbitmq-env.conf"):
        texts.append(join_text([env_conf]))
    return _COOKIE_VALUE.search("\n".join(texts)) is not None


def _mentions_cookie(project: Mapping[str, Any]) -> bool:
    """Return whether an unset variable, or any part of these keys of any service, refers to the Erlang cookie."""
    texts = list(project[UNSET])
    for body in project["services"].values():
        for key in ("environment", "volumes", "configs", "secrets", "command", "entrypoint"):
            texts.append(str(body.get(key)))
    return any(_COOKIE_MENTION.search(text) for text in texts)


def _have_external_home(brokers: Sequence[Candidate]) -> bool:
    """Return whether the folder that holds the cookie is on the host, or is a volume that brokers share."""
    homes = []
    for broker in brokers:
        homes += [mount for mount in broker.mounts if mount["target"] == BROKER_HOME]
    sources = [mount["source"] for mount in homes if mount.get("source")]
    is_shared = len(set(sources)) < len(sources)
    return is_shared or any(mount.get("type") == "bind" for mount in homes)
