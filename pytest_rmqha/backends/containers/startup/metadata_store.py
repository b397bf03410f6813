"""Puts a new cluster on the selected metadata store, Mnesia or Khepri, where its release series offers both."""

from __future__ import annotations

from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import StackNotUp, ToolFailed, UserInputError
from pytest_rmqha.model.releases import KHEPRI, MNESIA
from pytest_rmqha.model.releases.series import KHEPRI_FLAG
from pytest_rmqha.stack.node import Node


def select_metadata_store(stack: Parts) -> None:
    """Put the formed cluster on the selected metadata store. Raise UserInputError if it ends up on the other one.

    RabbitMQ 4.0 and 4.1 start on Mnesia. Enabling the Khepri flag needs ``--experimental`` and all members running
    (enable_feature_flag_command.ex, v4.0.5).
    """
    series = stack.series
    if len(series.stores) == 1:  # this series offers no choice
        return
    needs_khepri_flag = series.store == KHEPRI and not series.store_is_by_default
    if needs_khepri_flag and _read_stores(stack) != {KHEPRI}:
        first = stack.nodes[0].service
        stack.engine.must(first, "rabbitmqctl", "enable_feature_flag", "--experimental", KHEPRI_FLAG)

    store = _await_common_store(stack)
    if store != series.store:
        origin = "the default of" if series.store_is_by_default else "as selected for"
        raise UserInputError(
            "metadata store of the brokers",
            f"{store} on the running brokers",
            f"{series.store}, {origin} RabbitMQ {series.name}",
            f"add --rmq-store={store}, or correct the feature flag {KHEPRI_FLAG} in the configuration or the image",
        )


def _await_common_store(stack: Parts) -> str:
    stores = await_match(
        lambda: _read_stores(stack),
        lambda used: len(used) == 1,
        what="all brokers to use one metadata store",
        within=seconds(60),
        error=StackNotUp,
        ignore=(ToolFailed,),
    )
    return stores.pop()


def _read_stores(stack: Parts) -> set[str]:
    return {_read_store(node) for node in stack.nodes}


def _read_store(node: Node) -> str:
    """Return a broker's metadata store. It counts as Mnesia until the migration is complete."""
    for flag in node.api.get("feature-flags"):
        if flag.get("name") == KHEPRI_FLAG and flag.get("state") == "enabled":
            return KHEPRI
    return MNESIA
