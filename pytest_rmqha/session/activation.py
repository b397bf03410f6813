"""Loads the rest of the plugin as soon as a session uses it. Until then, nothing is imported, read or printed.

A session uses the plugin if it has one of its options, ini keys, hooks, markers or fixtures, or names the shipped
suites. Environment variables do not count, because other projects use the prefix ``RMQ_`` too.
"""

from __future__ import annotations

import contextlib
import gc
import sys
from collections.abc import Generator, Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.session import hookspecs
from pytest_rmqha.session.parallel import ORDERS, STANDBY
from pytest_rmqha.settings.options import OPTIONS

HOOKS = "pytest_rmqha.session.hooks"
FIXTURES_MODULE = "pytest_rmqha.session.fixtures"
MASKING_PLUGIN = "pytest_rmqha.session.output.masked_reports"
VERIFY_PLUGIN = "pytest_rmqha.commands.verification"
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
IS_AUTO: pytest.StashKey[bool] = pytest.StashKey()
"""Set by ``-n auto``."""
ITEMS: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()
"""Set once the tests have been collected."""
_IS_USED: pytest.StashKey[bool] = pytest.StashKey()


def has_orders(config: pytest.Config) -> bool:
    """Return whether the session is a worker to which this plugin's controller has assigned a shard."""
    return ORDERS in getattr(config, "workerinput", {})


def is_requested(config: pytest.Config) -> bool:
    """Return whether it is known before collection that the session uses the plugin."""
    return (
        has_orders(config)
        or config.pluginmanager.hasplugin(VERIFY_PLUGIN)
        or _has_setting(config)
        or _implements_hook(config)
        or _names_shipped_suites(config)
    )


def _has_setting(config: pytest.Config) -> bool:
    return any(config.getoption(option.ini, None) is not None or config.getini(option.ini) for option in OPTIONS)


def _implements_hook(config: pytest.Config) -> bool:
    names = [name for name in vars(hookspecs) if name.startswith("pytest_")]
    return any(getattr(config.hook, name).get_hookimpls() for name in names)


def _names_shipped_suites(config: pytest.Config) -> bool:
    package = Path(__file__).resolve().parents[1]
    is_wheel = (package / "data").is_dir()
    suites = package / "data" / "suites" if is_wheel else package.parent / "suites"
    paths = (config.invocation_params.dir / word.partition("::")[0] for word in config.args)
    return any(path.resolve().is_relative_to(suites) for path in paths)


def activate_for(config: pytest.Config, items: Sequence[pytest.Item]) -> bool:
    """Activate the plugin if one of these tests uses it. Return whether it is active."""
    if _IS_USED in config.stash or any(map(uses_plugin, items)):
        activate(config, is_late=True)
    return _IS_USED in config.stash


def uses_plugin(item: pytest.Item) -> bool:
    """Return whether the test has a marker or a fixture of this plugin. A project's own ``rmq_x`` is neither."""
    if any(mark.name in MARKERS for mark in item.iter_markers()):
        return True
    fixture_info = getattr(item, "_fixtureinfo", None)
    for name, definitions in getattr(fixture_info, "name2fixturedefs", {}).items():
        if name.startswith("rmq_") and definitions[-1].func.__module__ == FIXTURES_MODULE:  # the last one is in effect
            return True
    return False


def activate(config: pytest.Config, *, is_late: bool = False) -> None:
    """Read the settings and register the hooks, once.

    ``is_late`` means that pytest has configured itself already, and a collected or running test needs the plugin.
    """
    manager = config.pluginmanager
    if manager.hasplugin(HOOKS):
        return
    config.stash[_IS_USED] = True
    manager.import_plugin(MASKING_PLUGIN)  # first, because an error in the settings may quote a secret
    with importing(HOOKS):
        from pytest_rmqha.session import beginning, hooks
        from pytest_rmqha.session.collection import collecting
        from pytest_rmqha.session.parallel import worker

    beginning.begin(config, is_late=is_late)
    manager.register(hooks, HOOKS)
    if is_late and STANDBY in getattr(config, "workerinput", {}):
        worker.join(config)
    if ITEMS in config.stash:  # a running test has requested a fixture
        collecting.settle(config, config.stash[ITEMS])


@contextlib.contextmanager
def importing(module: str) -> Iterator[None]:
    """Pause the garbage collector during the first import of a large module, and then exempt all that exists.

    Modules live as long as the process. Searching them for garbage, also at exit, is a large part of a short session.
    """
    if module in sys.modules or not gc.isenabled():
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def skip_assertion_rewriting(manager: pytest.PytestPluginManager) -> None:
    """Let Python import this package from its ordinary bytecode. Test files are still rewritten.

    pytest rewrites the whole package of a plugin, which takes seconds in every session that finds no cached result.
    It has no public way to decline, and no verdict here comes from an ``assert`` statement.
    """
    marked: set[str] = getattr(manager.rewrite_hook, "_must_rewrite", set())
    marked.difference_update([name for name in marked if name.partition(".")[0] == "pytest_rmqha"])


def choose_workers(config: pytest.Config) -> int | None:
    """Return the number of workers for ``-n auto``, or None to leave the choice to pytest-xdist."""
    from pytest_rmqha.errors import UserInputError
    from pytest_rmqha.session.beginning import read_settings
    from pytest_rmqha.session.parallel import sizing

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
        xdist: Any = self._config.pluginmanager.getplugin("dsession")
        # For an event named X in its queue, pytest-xdist calls its own method worker_X.
        xdist.worker_rmqha_request = self._take_over
        xdist.queue.put(("rmqha_request", {}))

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self, session: pytest.Session) -> Generator[None, object, object]:
        """Provide the context in which a controller that takes over supervises the rest of the loop."""
        self._session = session
        with self._cleanup:
            return (yield)

    def _take_over(self) -> None:
        if self._config.pluginmanager.hasplugin(HOOKS):
            return
        from pytest_rmqha.session.parallel import controller

        for channel in self._channels.values():  # releases the waiting workers after an error
            self._cleanup.callback(channel.close)
        activate(self._config, is_late=True)
        if IS_AUTO in self._config.stash:
            choose_workers(self._config)  # the workers exist already, but this also records how many stacks fit
        self._cleanup.enter_context(controller.take_over(self._session, self._specs, self._channels))
