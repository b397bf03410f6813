"""The entry point of the pytest plugin: its options, markers and fixtures.

pytest loads this module in every project, so it imports almost nothing. ``session/activation`` loads the rest on
demand.
"""

from __future__ import annotations

import contextlib
from collections.abc import Generator
from importlib import import_module
from typing import Any

import pytest

from pytest_rmqha.session import activation, hookspecs
from pytest_rmqha.settings.options import OPTIONS

pytest_plugins = ("pytest_rmqha.session.fixtures",)


def __getattr__(name: str) -> Any:
    """Provide the names of ``session.hooks``, such as ``read_settings``, without importing it in advance."""
    if name.startswith("_") or name in ("pytestmark", "pytest_plugins"):
        raise AttributeError(name)
    return getattr(import_module(activation.HOOKS), name)


def pytest_addhooks(pluginmanager: pytest.PytestPluginManager) -> None:
    pluginmanager.add_hookspecs(hookspecs)
    activation.skip_assertion_rewriting(pluginmanager)


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("rmqha", "RabbitMQ high availability (pytest -v --help lists every option)")
    for option in OPTIONS:
        default = f", default {option.default}" if option.default else ""
        text = f"{option.help} (environment {option.environment}, ini {option.ini}{default})"
        if option.is_flag:
            group.addoption(option.option, dest=option.ini, action="store_const", const="1", default=None, help=text)
        else:
            group.addoption(option.option, dest=option.ini, metavar=option.metavar, default=None, help=text)
        parser.addini(option.ini, option.help, default="")


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    if activation.has_orders(config):
        with activation.importing("pytest_rmqha.session.parallel.worker"):
            from pytest_rmqha.session.parallel import worker

        worker.register(config)


@pytest.hookimpl(optionalhook=True, tryfirst=True)
def pytest_xdist_auto_num_workers(config: pytest.Config) -> int | None:
    config.stash[activation.IS_AUTO] = True
    return activation.choose_workers(config) if activation.is_requested(config) else None


def pytest_configure(config: pytest.Config) -> None:
    is_requested = activation.is_requested(config)
    lines = list(activation.MARKERS)  # the names alone need no import
    if is_requested or config.getoption("markers", False):
        from pytest_rmqha.session.markers import MARKERS, describe_marker

        lines = [describe_marker(name) for name in MARKERS]
    for line in lines:
        config.addinivalue_line("markers", line)
    if is_requested:
        activation.activate(config)
    elif config.getoption("help", False) and config.known_args_namespace.verbose <= 0:
        from pytest_rmqha.session import short_help

        short_help.shorten(config)
    elif config.getoption("tx", None) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(activation.Standby(config), "rmqha-standby")


@pytest.hookimpl(tryfirst=True)
def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Activate the plugin before a scenario is parametrised, which may depend on the settings."""
    with contextlib.suppress(pytest.UsageError):  # raised again after collection, where it ends the session
        activation.activate_for(metafunc.config, [metafunc.definition])


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None, None, None]:
    collected = list(items)
    activation.activate_for(config, items)
    yield
    if activation.activate_for(config, items):  # another plugin may have added a marker
        from pytest_rmqha.session.collection import collecting

        collecting.refuse_deployment_paths(config, collected)
        collecting.settle(config, items)
        collecting.note_ordinary_tests(config, filter(activation.uses_plugin, items))
    config.stash[activation.ITEMS] = items


def pytest_deselected(items: list[pytest.Item]) -> None:
    if items and activation.activate_for(items[0].config, items):
        from pytest_rmqha.session.collection import collecting

        collecting.note_not_chosen(items)


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    """Make our messages fit for the output of a pytest-xdist worker, even if the activation has failed."""
    output = getattr(session.config, "workeroutput", {})
    keys = [key for key in ("usage_error", "shouldstop", "shouldfail") if output.get(key)]
    if keys:
        from pytest_rmqha.base.plain_text import to_plain

        output.update({key: to_plain(output[key]) for key in keys})
