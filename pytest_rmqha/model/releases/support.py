"""Describes the end of a release series' support, and what is assumed about an unknown or unstated series."""

from __future__ import annotations

from datetime import date

from pytest_rmqha.model.releases import RELEASES
from pytest_rmqha.model.releases.series import Series, find_series


def describe_ended_support(series: str, today: date) -> str:
    """Return when the support of a known series ended, or an empty string if it has not."""
    last_day = RELEASES[series].end_of_support
    source = RELEASES[series].support_source
    if today <= last_day:
        return ""
    return f"support for RabbitMQ {series}, including commercial support, ended on {last_day} ({source})"


def describe_assumed_series(series: str) -> str:
    """Return the warning for a run of the user's files on the default series."""
    return f"your brokers run RabbitMQ {series}, the default. Results differ by series: state yours with --rmq-version"


def describe_assumed_store(store: str) -> str:
    """Return the warning for a series with two metadata stores. An upgrade keeps the one that a cluster has."""
    return (
        f"your brokers keep their metadata in {store}, as a new cluster of this series does. They use khepri if "
        "'rabbitmqctl list_feature_flags' shows khepri_db as enabled, and otherwise mnesia. "
        "State yours with --rmq-store"
    )


def describe_asked_patch(asked: str, running: str = "") -> str:
    """Return the warning that a patch release selects only its series. ``running`` is the real one, if it is known."""
    if running:
        fact = f"the brokers ran {running}"
    else:
        fact = "that selects only its series, so the brokers may run another patch release"
    advice = f"To test exactly {asked}, name an image such as rabbitmq:{asked}-management"
    return f"RabbitMQ {asked} was asked for, but {fact}. {advice}"


def describe_assumed_expectations(series: Series) -> str:
    """Return the expectations that an unknown series takes over from the newest known one."""
    expectations = [f"the metadata store is {series.store.capitalize()}"]
    if not series.has_mirrors:
        expectations.append("classic queues are not mirrored")
    if not series.has_partition_strategies:
        expectations.append("cluster_partition_handling has no effect")
    if not series.allows_transient_queues:
        expectations.append("transient queues must be exclusive")
    if series.delivery_limit:
        expectations.append(f"quorum queues have a delivery limit of {series.delivery_limit}")
    if series.waits_for_disconnected:
        expectations.append("they wait consumer_disconnected_timeout for the consumers of a lost node")
    known_series = find_series(series.name)
    heading = f"RabbitMQ {series.name} is not a known series, so it is judged by the expectations for {known_series}"
    return f"{heading}: {'; '.join(expectations)}"


def describe_assumed_upgrade(before: str, after: Series) -> str:
    """Return what is assumed about a rolling upgrade to an unknown series."""
    return (
        f"one rolling upgrade leads from RabbitMQ {before} to {after.name}. Confirm that in its release notes, and "
        f"read its breaking changes there, because this report lacks them. {describe_assumed_expectations(after)}"
    )
