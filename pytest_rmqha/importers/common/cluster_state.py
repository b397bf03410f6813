"""Gives a deployment the state that no configuration file shows: its feature flags and its metadata store."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.importers.collected import read_collected
from pytest_rmqha.importers.compose.images.broker_image import is_official
from pytest_rmqha.importers.overrides import Overrides
from pytest_rmqha.importers.overrides_reader import read_overrides
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.difference import FEATURE_FLAGS, Difference, make_substitution
from pytest_rmqha.model.releases import KHEPRI
from pytest_rmqha.model.releases.feature_flags import KNOWN_FLAGS, is_known_flag
from pytest_rmqha.model.releases.series import KHEPRI_FLAG, Series, find_series, find_unknown_series

PLUGIN_ARCHIVE = ".ez"


def apply_stated_state(deployment: Deployment, overrides: Overrides) -> Deployment:
    """Return the deployment with the flags and the store of ``rmqha.yaml``, which win over the collected ones."""
    refuse_impossible_store(overrides, deployment.version)
    flags = {**deployment.feature_flags, **overrides.feature_flags}
    store = overrides.stated_store or deployment.store
    differences = (*deployment.differences, *describe_disabled_flags(flags))
    deployment = replace(
        deployment, feature_flags=flags, store=store, differences=differences, stated_version=overrides.version
    )
    return align_khepri_flag(deployment, deployment.version)


def align_khepri_flag(deployment: Deployment, version: str) -> Deployment:
    """Return the deployment with ``khepri_db`` among its flags only if nothing else selects Khepri in this version.

    From 4.0 on, the run selects the store, and the flag would overrule ``--rmq-store``.
    """
    flags = dict(deployment.feature_flags)
    flags.pop(KHEPRI_FLAG, None)
    if deployment.store == KHEPRI and find_series(version) == releases.KHEPRI_PREVIEW.first_series:
        flags[KHEPRI_FLAG] = True
    return replace(deployment, feature_flags=flags)


def refuse_impossible_store(overrides: Overrides, version: str) -> None:
    """Raise UserInputError if ``rmqha.yaml`` states a store that this version cannot have."""
    store = overrides.stated_store
    name = find_series(version)
    if not store or name is None or name == releases.KHEPRI_PREVIEW.first_series:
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


def has_stock_brokers(deployment: Deployment) -> bool:
    """Return whether the brokers are a known series with only its bundled plugins, so that all its flags are known."""
    image = dict(deployment.topology.images).get("broker")
    if find_unknown_series(deployment.version) or (image and not is_official(image)):
        return False
    for broker in deployment.topology.brokers:
        service = deployment.services[broker.service]
        if service.build or any(file.target.endswith(PLUGIN_ARCHIVE) for file in service.files):
            return False
    return True


def refuse_unknown_flags(deployment: Deployment, broker_flags: Collection[str] = ()) -> None:
    """Raise UserInputError for a flag in ``rmqha.yaml`` that neither RabbitMQ, the servers nor a running broker has."""
    if all(is_known_flag(name) for name in deployment.feature_flags):
        return
    overrides = read_overrides(deployment.folder)
    unlisted = [name for name in overrides.feature_flags if not is_known_flag(name)]
    record = read_collected(deployment.folder)
    observed = [*broker_flags, *(record.feature_flags if record else ())]
    for name in unlisted:
        if name not in observed:
            otherwise = "correct or remove it; if a plugin or a newer release adds it, name that image with --rmq-image"
            raise UserInputError(
                f"feature flag in {overrides.locate('feature_flags', name)}",
                name,
                "a name that 'rabbitmqctl list_feature_flags' prints",
                suggest(name, [*KNOWN_FLAGS, *observed], otherwise),
            )


def describe_disabled_flags(flags: Mapping[str, bool]) -> list[Difference]:
    """Return the substitution, if any, of a run whose copy enables every stable flag."""
    disabled = [name for name, is_enabled in flags.items() if not is_enabled and name != KHEPRI_FLAG]
    if not disabled:
        return []
    text = f"The copy enables feature flags that the servers have not: {', '.join(disabled)}."
    return [make_substitution(text, subject=FEATURE_FLAGS)]
