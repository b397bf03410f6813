"""Every use of a private part of pytest or pytest-xdist. Neither has a public way to do what these functions do.

pytest loads this module in every project, so it imports nothing else of the package. ``make test-oldest`` runs the
tests that reach these functions with the oldest pytest that the package allows.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable, Collection
from typing import Any, NoReturn

import pytest

XDIST_SESSION = "dsession"
"""The name of the plugin with which pytest-xdist drives its workers."""


def list_fixture_modules(item: pytest.Item) -> set[str]:
    """Return the modules that define the fixtures of a test. An overridden fixture does not count."""
    fixture_info = getattr(item, "_fixtureinfo", None)
    definitions_by_name = getattr(fixture_info, "name2fixturedefs", {})
    return {definitions[-1].func.__module__ for definitions in definitions_by_name.values()}


def is_skipped_by_marker(item: pytest.Item) -> bool:
    """Return whether ``skip`` or ``skipif`` applies to the test."""
    from _pytest.skipping import evaluate_skip_marks

    try:
        return evaluate_skip_marks(item) is not None
    except (Exception, pytest.fail.Exception):  # pytest reports the invalid condition when it sets the test up
        return False


def skip_running_test(reason: str) -> NoReturn:
    """Skip the test, and have pytest report the test's line and not the caller's."""
    raise pytest.skip.Exception(reason, _use_item_location=True)


def tear_down_fixtures(item: pytest.Function) -> None:
    """Tear down the fixtures of a running test. Those of wider scopes stay."""
    item.session._setupstate.teardown_exact(item.parent)  # type: ignore[arg-type]


def set_up_fixtures_again(item: pytest.Function) -> None:
    """Give a test new fixtures after ``tear_down_fixtures``."""
    item._initrequest()
    item.session._setupstate.setup(item)


def skip_assertion_rewriting(manager: pytest.PytestPluginManager, package: str) -> None:
    """Let Python import a plugin's package from its ordinary bytecode. Test files are still rewritten."""
    marked: set[str] = getattr(manager.rewrite_hook, "_must_rewrite", set())
    marked.difference_update([name for name in marked if name.partition(".")[0] == package])


def hide_from_help(config: pytest.Config, *, destinations: Collection[str], ini_keys: Collection[str]) -> None:
    """Hide options and ini keys that have been added already.

    ``help=SUPPRESS`` would have to be chosen before the command line is parsed, and does not apply to ini keys.
    """
    parser = config._parser
    for action in parser.optparser._actions:
        if action.dest in destinations:
            action.help = argparse.SUPPRESS
    for key in ini_keys:
        parser._inidict.pop(key, None)
    names: list[str] = getattr(parser, "_ininames", [])  # pytest 8 has this list as well
    names[:] = [name for name in names if name in parser._inidict]


def list_long_options(parser: pytest.Parser) -> list[str]:
    """Return the long options of pytest and of the plugins that it has loaded."""
    names = []
    for group in (parser._anonymous, *parser._groups):
        for option in group.options:
            names += [name for name in option.names() if name.startswith("--")]
    return names


def hide_interrupt_report(reporter: Any) -> None:
    """Keep the terminal reporter from printing why the session was interrupted."""
    reporter._report_keyboardinterrupt = lambda: None


def print_paths_from_root(config: pytest.Config) -> None:
    """Make pytest print the paths of tests relative to its root, and not to the current directory."""
    config.cwd_relative_nodeid = lambda nodeid: nodeid  # type: ignore[method-assign]
    if reporter := config.pluginmanager.get_plugin("terminalreporter"):
        reporter.startpath = config.rootpath


def _get_xdist_session(config: pytest.Config) -> Any:
    return config.pluginmanager.get_plugin(XDIST_SESSION)


def call_in_xdist_loop(config: pytest.Config, function: Callable[[], None]) -> None:
    """Have the main thread of pytest-xdist's controller call the function. Any thread may ask for that."""
    xdist = _get_xdist_session(config)
    # For an event named X in its queue, pytest-xdist calls its own method worker_X.
    xdist.worker_rmqha_request = function
    xdist.queue.put(("rmqha_request", {}))


def replace_xdist_scheduler(config: pytest.Config, make_scheduler: Callable[[list[Any]], object]) -> None:
    """Replace the scheduler that pytest-xdist has chosen. ``make_scheduler`` receives the workers that it has."""
    xdist = _get_xdist_session(config)
    xdist.sched = make_scheduler(xdist.sched.nodes)


def disable_xdist_restarts(config: pytest.Config) -> None:
    """Keep pytest-xdist from replacing dead workers. It has read ``--max-worker-restart`` already."""
    _get_xdist_session(config)._max_worker_restart = 0


def disable_xdist_output(config: pytest.Config) -> None:
    """Keep pytest-xdist from printing the status of its workers."""
    _get_xdist_session(config).terminal = None
    if reporter := config.pluginmanager.get_plugin("terminaldistreporter"):
        config.pluginmanager.unregister(reporter)


def disable_xdist_maxfail(config: pytest.Config) -> None:
    """Keep pytest-xdist from counting failures, if it has read ``--maxfail`` already."""
    xdist = _get_xdist_session(config)
    if xdist is not None:
        xdist.maxfail = 0


def disable_xdist_rsync(config: pytest.Config) -> None:
    """Leave pytest-xdist nothing to copy to remote workers."""
    _get_xdist_session(config).nodemanager.roots = []
