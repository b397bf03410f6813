"""The edit of the size that the brokers give a new quorum queue."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.site_settings import QUORUM_SIZE_KEY
from pytest_rmqha.formats.editing.broker_settings import set_settings
from pytest_rmqha.formats.editing.changes import Change
from pytest_rmqha.model.releases.series import QUORUM_MEMBERS
from pytest_rmqha.rules.engine.rule import Match, edit


@edit(
    "Give each new quorum queue three members.",
    question=(
        "Do the brokers have room for more replicas? An existing queue keeps its size until you run "
        "'rabbitmq-queues grow NODE all' for each broker that has no replica of it."
    ),
)
def raise_quorum_size(match: Match, _: Configuration) -> Iterator[Change]:
    yield from set_settings(match.context.settings, {QUORUM_SIZE_KEY: QUORUM_MEMBERS})
