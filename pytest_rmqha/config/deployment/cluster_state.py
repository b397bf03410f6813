"""Gives a deployment the state that no configuration file shows: its feature flags and its metadata store."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from pytest_rmqha.config.deployment.overrides import Overrides
from pytest_rmqha.config.source.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.series import KHEPRI, KHEPRI_FLAG, Series, find_series

KHEPRI_PREVIEW = "3.13"
"""The series that can run on Khepri, although ``--rmq-store`` does not offer it there."""


def apply_stated_state(deployment: Deployment, overrides: Overrides) -> Deployment:
    """Return the deployment with the flags and the store of ``rmqha.yaml``, which win over the collected ones."""
    refuse_impossible_store(overrides, deployment.version)
    flags = {**deployment.feature_flags, **overrides.feature_flags}
    store = overrides.stated_store or deployment.store
    substitutions = (*deployment.substitutions, *describe_disabled_flags(flags))
    deployment = replace(deployment, feature_flags=flags, store=store, substitutions=substitutions)
    return align_khepri_flag(deployment, deployment.version)


def align_khepri_flag(deployment: Deployment, version: str) -> Deployment:
    """Return the deployment with ``khepri_db`` among its flags only if nothing else selects Khepri in this version.

    From 4.0 on, the run selects the store, and the flag would overrule ``--rmq-store``.
    """
    flags = dict(deployment.feature_flags)
    flags.pop(KHEPRI_FLAG, None)
    if deployment.store == KHEPRI and find_series(version) == KHEPRI_PREVIEW:
        flags[KHEPRI_FLAG] = True
    return replace(deployment, feature_flags=flags)


def refuse_impossible_store(overrides: Overrides, version: str) -> None:
    """Raise UserInputError if ``rmqha.yaml`` states a store that this version cannot have."""
    store = overrides.stated_store
    name = find_series(version)
    if not store or name is None or name == KHEPRI_PREVIEW:
        return
    series = Series(name)
    if store in series.stores:
        return
    key = ("store",) if overrides.store else ("feature_flags", KHEPRI_FLAG)
    raise UserInputError(
        f"{key[-1]} in {overrides.locate(*key)}",
        f"{store} with RabbitMQ {version}",
        f"{series.store}, the only metadata store of that series",
        "remove the key, or correct the version",
    )


def describe_disabled_flags(flags: Mapping[str, bool]) -> list[str]:
    """Return the substitution, if any, of a run whose copy enables every stable flag."""
    disabled = [name for name, is_enabled in flags.items() if not is_enabled and name != KHEPRI_FLAG]
    if not disabled:
        return []
    return [f"The copy enables feature flags that the servers have not: {', '.join(disabled)}."]
