"""The entry point of the pytest plugin: its options, markers and fixtures.

pytest loads this module in every project, so it imports almost nothing. ``plugin/activation`` loads the rest on
demand.
"""

from __future__ import annotations

import contextlib
from collections.abc import Generator, Sequence

import pytest

from pytest_rmqha.plugin import activation, hookspecs, pytest_internals, unavailable, usage
from pytest_rmqha.settings.options import OPTIONS

pytest_plugins = ("pytest_rmqha.plugin.fixtures",)


def pytest_addhooks(pluginmanager: pytest.PytestPluginManager) -> None:
    pluginmanager.add_hookspecs(hookspecs)
    # pytest rewrites the whole package of a plugin, which takes seconds in every session that finds no cached result.
    # No verdict here comes from an assert statement.
    pytest_internals.skip_assertion_rewriting(pluginmanager, "pytest_rmqha")


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("rmqha", "RabbitMQ high availability (pytest -v --help lists every option)")
    for option in OPTIONS:
        default = f", default {option.default}" if option.default else ""
        text = f"{option.help} (environment {option.environment}, ini {option.ini}{default})"
        if option.is_flag:
            group.addoption(option.option, dest=option.ini, action="store_const", const="1", default=None, help=text)
        else:  # every value is kept, so that a second one can be refused
            group.addoption(option.option, dest=option.ini, action="append", metavar=option.metavar, help=text)
        parser.addini(option.ini, option.help, default="")


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    if activation.has_orders(config):
        with activation.importing(config, "pytest_rmqha.plugin.parallel.worker"):
            from pytest_rmqha.plugin.parallel import worker

        worker.register(config)


@pytest.hookimpl(optionalhook=True, tryfirst=True)
def pytest_xdist_auto_num_workers(config: pytest.Config) -> int | None:
    config.stash[activation.IS_AUTO] = True
    return activation.choose_workers(config) if activation.is_requested(config) else None


def pytest_configure(config: pytest.Config) -> None:
    is_requested = activation.is_requested(config)
    lines = list(usage.MARKERS)  # the names alone need no import
    if is_requested or config.getoption("markers", False):
        from pytest_rmqha.plugin.markers import MARKERS, describe_marker

        lines = [describe_marker(name) for name in MARKERS]
    for line in [*lines, unavailable.MARKER_HELP]:
        config.addinivalue_line("markers", line)
    if is_requested:
        activation.activate(config)
    elif _wants_short_help(config):
        from pytest_rmqha.plugin import short_help

        short_help.shorten(config)
    elif config.getoption("tx", None) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(activation.Standby(config), "rmqha-standby")


def _wants_short_help(config: pytest.Config) -> bool:
    if not config.getoption("help", False):
        return False
    return config.known_args_namespace.verbose <= 0 and not activation.is_configured(config)


@pytest.hookimpl(tryfirst=True)
def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Activate the plugin before a scenario is parametrised, which may depend on the settings."""
    _activate_for_scenarios(metafunc.config, [metafunc.definition])


def _activate_for_scenarios(config: pytest.Config, items: Sequence[pytest.Item]) -> None:
    if any(map(usage.has_scenario_marker, items)):
        with contextlib.suppress(pytest.UsageError):  # raised again after collection, if a scenario is selected
            activation.activate(config, is_late=True)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None, None, None]:
    collected = list(items)
    _activate_for_scenarios(config, items)
    activation.mark_plain_users(items)
    yield
    try:
        _settle_selection(config, collected, items)
    except pytest.UsageError:
        if hasattr(config, "workerinput"):
            items.clear()  # pytest-xdist would crash on sending them to this worker, which is about to end
        raise


def _settle_selection(config: pytest.Config, collected: Sequence[pytest.Item], items: list[pytest.Item]) -> None:
    """Activate the plugin if the selected ``items`` need it, and raise UsageError if they cannot run."""
    is_needed = activation.is_needed_after_collection(config, items)  # another plugin may have added a marker
    if is_needed:
        activation.activate(config, is_late=True)
    if activation.is_active(config):
        from pytest_rmqha.plugin.collection import collecting

        if not is_needed and not activation.is_requested(config):
            collecting.cancel_plan(config)
        collecting.refuse_deployment_paths(config, collected)
        collecting.settle(config, items)
    activation.end_collection(config, items)


def pytest_deselected(items: list[pytest.Item]) -> None:
    if not items:
        return
    _activate_for_scenarios(items[0].config, items)
    if activation.is_active(items[0].config):
        from pytest_rmqha.plugin.collection import collecting

        collecting.note_not_chosen(items)


def pytest_runtest_setup(item: pytest.Item) -> None:
    """pytest calls this after the markers and conftest.py files that may skip the test, and before its fixtures."""
    if usage.is_plain_user(item):
        activation.prepare_plain_test(item)


@pytest.hookimpl(tryfirst=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest) -> None:
    """Activate the plugin for any of its fixtures, also if the project overrides those that it depends on."""
    if fixturedef.func.__module__ == usage.FIXTURES_MODULE:
        with contextlib.suppress(unavailable.StackUnavailable):  # the fixture that reads the settings raises it again
            activation.activate(request.config, is_late=True)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    if call.excinfo is not None and isinstance(call.excinfo.value, unavailable.StackUnavailable):
        call.excinfo.value.advise_for(item)


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    """Make our messages fit for the output of a pytest-xdist worker, even if the activation has failed."""
    output = getattr(session.config, "workeroutput", {})
    keys = [key for key in ("usage_error", "shouldstop", "shouldfail") if output.get(key)]
    if keys:
        from pytest_rmqha.base.text.plain_text import to_plain

        output.update({key: to_plain(output[key]) for key in keys})
