"""Loads the rest of the plugin as soon as a session uses it. Until then, nothing is imported, read or printed.

An option or the shipped suites activate the plugin at once, and a scenario does so when it is collected. A plain test
does so only when it is set up, so one that is skipped or deselected costs nothing. Ini keys, hooks and variables only
say how to test, and activate nothing. Other projects use the prefix ``RMQ_`` too.

A session is a *run of scenarios* if it is an ``rmqha`` command, names the shipped suites, or has selected a scenario.
There, a missing engine or an invalid input ends the session with a usage error, and SIGINT and SIGTERM are handled
throughout.

Any other session is the user's. There, such a problem is an error of each test that needs the stack, and the signals
are handled while the stack starts, is leased or is removed. While the stack is up, other tests still have our handler
in place of SIGTERM's default action, which would leave the stack behind. A plain test's own fixtures are set up before
the plugin's, whatever their scope, so that one which skips the test starts no stack.
"""

from __future__ import annotations

import contextlib
import gc
import os
import sys
from collections.abc import Generator, Iterator, Sequence
from importlib import import_module
from typing import Any

import pytest

from pytest_rmqha.plugin import hookspecs, pytest_internals
from pytest_rmqha.plugin.parallel import ORDERS, STANDBY
from pytest_rmqha.plugin.unavailable import MARKER, StackUnavailable
from pytest_rmqha.plugin.usage import (
    BY_RUNNING_TEST,
    FIXTURES_MODULE,
    ITEMS,
    has_scenario_marker,
    is_own_session,
    is_plain_user,
    keep_environment,
    uses_plugin,
)
from pytest_rmqha.settings.options import OPTIONS

HOOKS = "pytest_rmqha.plugin.hooks"
MASKING_PLUGIN = "pytest_rmqha.plugin.output.masked_reports"
IS_AUTO: pytest.StashKey[bool] = pytest.StashKey()
"""Set by ``-n auto``."""


def has_orders(config: pytest.Config) -> bool:
    """Return whether the session is a worker to which this plugin's controller has assigned a shard."""
    return ORDERS in getattr(config, "workerinput", {})


def is_requested(config: pytest.Config) -> bool:
    """Return whether the plugin must be active before collection."""
    if has_orders(config) or is_own_session(config) or _has_option(config):
        return True
    has_named_workers = config.getoption("tx", None) and not config.getoption("numprocesses", None)
    return bool(has_named_workers) and is_configured(config)  # the plugin starts remote workers itself


def is_configured(config: pytest.Config) -> bool:
    """Return whether the project has one of the plugin's ini keys or hooks."""
    return any(config.getini(option.ini) for option in OPTIONS) or _implements_hook(config)


def is_active(config: pytest.Config) -> bool:
    return config.pluginmanager.hasplugin(HOOKS)


def _has_option(config: pytest.Config) -> bool:
    return any(config.getoption(option.ini, None) is not None for option in OPTIONS)


def _implements_hook(config: pytest.Config) -> bool:
    names = [name for name in vars(hookspecs) if name.startswith("pytest_")]
    return any(getattr(config.hook, name).get_hookimpls() for name in names)


def mark_plain_users(items: Sequence[pytest.Item]) -> None:
    for item in filter(is_plain_user, items):
        item.add_marker(MARKER)


def is_needed_after_collection(config: pytest.Config, selected: Sequence[pytest.Item]) -> bool:
    """Return whether there is a scenario to run, or a plain test that may have to be planned instead of run."""
    if any(map(has_scenario_marker, selected)):
        return True
    may_be_plan = os.environ.get("RMQ_PLAN") or config.getini("rmq_plan")
    if not may_be_plan:
        return False
    return any(uses_plugin(item) and not pytest_internals.is_skipped_by_marker(item) for item in selected)


def end_collection(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep what a later activation needs."""
    config.stash[ITEMS] = items
    keep_environment(config)


def prepare_plain_test(item: pytest.Item) -> None:
    """Apply the markers of a plain test, and let its other fixtures, which may skip it, precede those of the plugin.

    pytest sets up wider scopes first, so it would start the stack before it calls a fixture of the test's own scope.
    """
    if isinstance(item, pytest.Function):
        fixtures = vars(sys.modules[FIXTURES_MODULE])
        ours = [name for name in item.fixturenames if name.startswith("rmq_") and name in fixtures]
        others = [name for name in item.fixturenames if name not in ours]
        item.fixturenames = others + ours

    if any(mark.name.startswith("rmq_") for mark in item.iter_markers()):
        activate(item.config, is_late=True)
        from pytest_rmqha.plugin import plain_tests

        plain_tests.apply_markers(item)


def activate(config: pytest.Config, *, is_late: bool = False) -> None:
    """Read the settings and register the hooks, once.

    ``is_late`` means that pytest has configured itself already, and a collected or running test needs the plugin. An
    invalid setting ends the session, or only the test if that is running.
    """
    if is_active(config):
        return
    if ITEMS not in config.stash:
        _load(config, is_late=is_late)
        return

    try:
        _load(config, is_late=True)
    except pytest.UsageError as error:
        raise StackUnavailable(str(error)) from None
    from pytest_rmqha.plugin import plain_tests

    config.stash[BY_RUNNING_TEST] = True
    items = config.stash[ITEMS]
    plain_tests.begin(config, items)


def _load(config: pytest.Config, *, is_late: bool) -> None:
    manager = config.pluginmanager
    manager.import_plugin(MASKING_PLUGIN)  # first, because an error in the settings may quote a secret
    with importing(config, HOOKS):
        from pytest_rmqha import features
        from pytest_rmqha.plugin import hooks
        from pytest_rmqha.plugin.lifecycle import beginning
        from pytest_rmqha.plugin.parallel import worker
        from pytest_rmqha.plugin.stash import SETTINGS

    beginning.begin(config, is_late=is_late)
    manager.register(hooks, HOOKS)
    for name in features.list_plugins(config.stash[SETTINGS]):
        manager.register(import_module(name), name)
    if is_late and STANDBY in getattr(config, "workerinput", {}):
        worker.join(config)


@contextlib.contextmanager
def importing(config: pytest.Config, module: str) -> Iterator[None]:
    """Pause the garbage collector during the first import of a large module, and then exempt all that exists.

    Modules live as long as the process. Searching them for garbage, also at exit, is a large part of a short session.
    In a session of the user's tests, the collector is left alone.
    """
    if module in sys.modules or not gc.isenabled() or not is_own_session(config):
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def choose_workers(config: pytest.Config) -> int | None:
    """Return the number of workers for ``-n auto``, or None to leave the choice to pytest-xdist."""
    from pytest_rmqha.errors import UserInputError
    from pytest_rmqha.plugin.lifecycle.beginning import read_settings
    from pytest_rmqha.plugin.parallel import sizing

    if hasattr(config, "workerinput"):
        return None
    try:
        return sizing.choose_workers(config, read_settings(config))
    except UserInputError:  # activation reports it
        return None


class Standby:
    """Stands in for the controller of a parallel session, which collects no tests, until a worker uses the plugin.

    1. Each worker gets a channel when it starts.
    2. A worker that collects a test of this plugin asks for a shard on its channel, and waits (``worker.join``).
    3. The first such request activates the plugin here too, and the real controller answers all workers.
    """

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._cleanup = contextlib.ExitStack()
        self._channels: dict[Any, Any] = {}
        self._specs: Sequence[Any] = ()

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_setupnodes(self, specs: Sequence[Any]) -> None:
        self._specs = specs

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: Any) -> None:
        channel = node.gateway.newchannel()
        node.workerinput[STANDBY] = channel
        self._channels[node] = channel
        channel.setcallback(self._queue_request)

    def _queue_request(self, _message: object) -> None:
        """Pass a worker's request from execnet's thread to the main one, as an event of pytest-xdist."""
        pytest_internals.call_in_xdist_loop(self._config, self._take_over)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self, session: pytest.Session) -> Generator[None, object, object]:
        """Provide the context in which a controller that takes over supervises the rest of the loop."""
        self._session = session
        with self._cleanup:
            return (yield)

    def _take_over(self) -> None:
        if is_active(self._config):
            return
        from pytest_rmqha.plugin.parallel import controller

        for channel in self._channels.values():  # releases the waiting workers after an error
            self._cleanup.callback(channel.close)
        activate(self._config, is_late=True)
        if IS_AUTO in self._config.stash:
            choose_workers(self._config)  # the workers exist already, but this also records how many stacks fit
        self._cleanup.enter_context(controller.take_over(self._session, self._specs, self._channels))
