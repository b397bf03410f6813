"""Tells how a session or a test uses the plugin. pytest loads this module in every project, so it imports little."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import pytest

from pytest_rmqha.plugin import pytest_internals

FIXTURES_MODULE = "pytest_rmqha.plugin.fixtures"
VERIFY_PLUGIN = "pytest_rmqha.cli.verification"
MARKERS = (
    "rmq_scenario",
    "rmq_fresh_cluster",
    "rmq_requires",
    "rmq_slo",
    "rmq_allows_log",
    "rmq_variant",
    "rmq_profile",
    "rmq_safety_checks",
    "rmq_ordinary_clients",
    "rmq_on_servers",
    "rmq_vhost_like",
    "rmq_default_queue_type",
)
PLAIN_MARKERS = ("rmq_requires", "rmq_vhost_like", "rmq_default_queue_type")
"""The markers that need no ``rmq_scenario``."""
BY_RUNNING_TEST: pytest.StashKey[bool] = pytest.StashKey()
"""Set if the plugin was activated after collection."""
ITEMS: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()
"""Set once the tests have been collected without a usage error."""
_ENVIRONMENT: pytest.StashKey[Mapping[str, str]] = pytest.StashKey()


def is_own_session(config: pytest.Config) -> bool:
    """Return whether the command line shows that this is a run of scenarios, and not a session of the user's tests."""
    return config.pluginmanager.hasplugin(VERIFY_PLUGIN) or _names_shipped_suites(config)


def _names_shipped_suites(config: pytest.Config) -> bool:
    package = Path(__file__).resolve().parents[1]
    is_wheel = (package / "data").is_dir()
    suites = package / "data" / "suites" if is_wheel else package.parent / "suites"
    paths = (config.invocation_params.dir / word.partition("::")[0] for word in config.args)
    return any(path.resolve().is_relative_to(suites) for path in paths)


def has_scenario_marker(item: pytest.Item) -> bool:
    """Return whether the test has a marker that only a scenario may have."""
    return any(mark.name in MARKERS and mark.name not in PLAIN_MARKERS for mark in item.iter_markers())


def uses_plugin(item: pytest.Item) -> bool:
    """Return whether the test has a marker or a fixture of this plugin. A project's own ``rmq_x`` is neither."""
    has_marker = any(mark.name in MARKERS for mark in item.iter_markers())
    return has_marker or FIXTURES_MODULE in pytest_internals.list_fixture_modules(item)


def is_plain_user(item: pytest.Item) -> bool:
    """Return whether the test uses the plugin without being a scenario."""
    return uses_plugin(item) and not has_scenario_marker(item)


def keep_environment(config: pytest.Config) -> None:
    """Keep the variables for a later activation. By then, a test or its fixtures may have changed them."""
    config.stash[_ENVIRONMENT] = dict(os.environ)


def get_environment(config: pytest.Config) -> Mapping[str, str]:
    return config.stash.get(_ENVIRONMENT, os.environ)
