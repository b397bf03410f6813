"""Collects what a change takes from the clients of the deployed files."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.rules.changes.connections.access_rules import find_refused_clients
from pytest_rmqha.rules.changes.connections.broker_limits import find_cut_broker_limits
from pytest_rmqha.rules.changes.connections.listener_files import find_replaced_broker_files, find_replaced_proxy_files
from pytest_rmqha.rules.changes.connections.logins import find_lost_logins
from pytest_rmqha.rules.changes.connections.other_ports import find_closed_other_ports
from pytest_rmqha.rules.changes.connections.ports import (
    find_closed_listeners,
    find_closed_proxy_ports,
    find_lost_addresses,
    find_unpublished_ports,
)
from pytest_rmqha.rules.changes.connections.proxy_limits import find_cut_node_limits, find_cut_proxy_limits
from pytest_rmqha.rules.changes.connections.proxy_protocol import find_switched_proxy_protocol
from pytest_rmqha.rules.changes.connections.resources import find_cut_resources
from pytest_rmqha.rules.changes.definitions.comparison import compare_definitions
from pytest_rmqha.rules.changes.definitions.consumers import find_new_consumers
from pytest_rmqha.rules.changes.definitions.default_types import find_weaker_node_defaults
from pytest_rmqha.rules.changes.definitions.plugins import find_disabled_plugins
from pytest_rmqha.rules.changes.definitions.shovel_loops import find_shovel_loops
from pytest_rmqha.rules.changes.revision import Revision

Comparison = Callable[[Revision, Revision], Iterable[Loss]]
"""Takes the deployed files and the changed ones."""

COMPARISONS: tuple[Comparison, ...] = (
    compare_definitions,
    find_disabled_plugins,
    find_new_consumers,
    find_shovel_loops,
    find_weaker_node_defaults,
    find_lost_addresses,
    find_closed_proxy_ports,
    find_unpublished_ports,
    find_closed_listeners,
    find_switched_proxy_protocol,
    find_replaced_proxy_files,
    find_replaced_broker_files,
    find_refused_clients,
    find_lost_logins,
    find_cut_proxy_limits,
    find_cut_node_limits,
    find_cut_broker_limits,
    find_cut_resources,
    find_closed_other_ports,
)


def list_losses(deployed: Revision, tested: Revision) -> list[Loss]:
    """Return the first loss of each subject, with secrets masked."""
    losses: dict[str, Loss] = {}
    for compare in COMPARISONS:
        for loss in compare(deployed, tested):
            sentence = loss.text[0].upper() + loss.text[1:]
            losses.setdefault(loss.subject, mask_loss(replace(loss, text=sentence)))
    return list(losses.values())


def mask_loss(loss: Loss) -> Loss:
    """Return the loss without secrets, and with the subject that its confirmation will have."""
    subject = " ".join(escape(clean(loss.subject)).split())  # as the reader of an agreement spaces it
    return replace(loss, subject=subject, text=clean(loss.text), example=clean(loss.example))
