"""The pytest plugin of ``rmqha verify``: its exit codes, messages, short paths and command for repeating the run."""

from __future__ import annotations

import contextlib
import os
import re
import warnings
from collections.abc import Generator, Sequence
from pathlib import Path
from types import ModuleType

import pytest

from pytest_rmqha.base.outputs import OutputKind, require_writable
from pytest_rmqha.cli.command_line import unwrap_arguments
from pytest_rmqha.cli.output.spelling import print_remark, spell_options
from pytest_rmqha.errors import ConsentRequired, UserInputError
from pytest_rmqha.plugin import pytest_internals
from pytest_rmqha.plugin.collection.uncollected import list_collection_errors
from pytest_rmqha.plugin.stash import (
    ACCEPTED,
    ASSESSMENT,
    ENGINE,
    RUN,
    SETTINGS,
    find_junit_report,
    get_verbosity,
    is_dry_run,
)
from pytest_rmqha.report.allure import files as allure_files
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, WRONG_USE, get_exit_code_without_run
from pytest_rmqha.scenarios.catalogue import SHIPPED_MODULE

JUNIT_REPORT = OutputKind(
    "JUnit report of rmqha",
    rb'\A<\?xml[^>]*>(?:<testsuites[^>]*>)?<testsuite (?:name="rmqha"|[^>]* tests="0"|.*classname="%b)'
    % SHIPPED_MODULE.encode(),
)
"""It has the name from our ini file, no test at all, or the shipped scenarios."""
ALLURE_TO_CLEAN: pytest.StashKey[Path] = pytest.StashKey()
"""The results of the previous run, which are removed only once the servers have accepted this one."""
IS_PREVIEW: pytest.StashKey[bool] = pytest.StashKey()
"""Set for servers without ``--confirm``, where the session only prints what a run would do."""

pytest_plugins = ("pytest_rmqha.cli.output.console",)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> Generator[None, int, int]:
    """Print the preview of a run on servers as output, and a refusal in the words of the command."""
    try:
        return (yield)
    except pytest.UsageError as error:
        if isinstance(error.__cause__, ConsentRequired):
            print(spell_options(str(error)))
        else:
            for message in error.args:
                print_remark(str(message), config.getoption("rmqha_command"))
        return WRONG_USE


@pytest.hookimpl(specname="pytest_cmdline_main", tryfirst=True)
def pytest_prepare_reports(config: pytest.Config) -> None:
    """Check the places of the reports before JUnit and Allure use them. Allure would empty its whole folder."""
    option = config.option
    must_clean = config.getoption("clean_alluredir", False) and not option.collectonly
    option.clean_alluredir = False
    if hasattr(config, "workerinput"):
        return

    is_on_servers = bool(config.getoption("rmq_servers", None) or os.environ.get("RMQ_SERVERS"))
    only_lists = option.collectonly or config.getoption("rmq_plan") or os.environ.get("RMQ_PLAN")
    if is_on_servers and not config.getoption("rmq_confirm") and not only_lists:
        config.stash[IS_PREVIEW] = True
        option.allure_report_dir = None
        return

    allure_dir = config.getoption("allure_report_dir", None)
    results = Path(allure_dir).absolute() if allure_dir else None
    try:
        _require_places(find_junit_report(config), results)
    except UserInputError as error:
        raise pytest.UsageError(str(error)) from error
    if results and is_on_servers:
        _protect_allure_folder(config, results)
        if must_clean:
            config.stash[ALLURE_TO_CLEAN] = results
    elif results and must_clean:
        allure_files.remove_own(results)


def _require_places(junit: Path | None, results: Path | None) -> None:
    if junit and not junit.is_char_device() and not junit.is_fifo():  # such as /dev/null or /dev/stdout
        JUNIT_REPORT.require_place(junit, "--junitxml")
    if results:
        require_writable(results, "--alluredir")


@pytest.hookimpl(specname="pytest_configure")
def pytest_label_allure_results(config: pytest.Config) -> None:
    if config.getoption("allure_report_dir", None):
        from pytest_rmqha.report.allure.allure import label_results  # slow to import, and not needed for a plan

        config.add_cleanup(label_results(config.getoption("rmqha_command")))


@pytest.hookimpl(specname="pytest_configure", tryfirst=True)
def pytest_ignore_warnings_of_unrelated_plugins(config: pytest.Config) -> None:
    """Ignore what an installed plugin warns of, unless it uses our hooks. The user's tests may need it, so it loads."""
    packages = set()
    related_packages = {"pytest_rmqha"}
    for plugin, _ in config.pluginmanager.list_plugin_distinfo():
        module = plugin.__name__ if isinstance(plugin, ModuleType) else plugin.__module__
        package = module.partition(".")[0]
        packages.add(package)
        hooks = config.pluginmanager.get_hookcallers(plugin) or []
        if any(hook.name.startswith("pytest_rmqha_") for hook in hooks):
            related_packages.add(package)

    for package in sorted(packages - related_packages):
        modules = rf"{re.escape(package)}(\.|$)"  # "pytest_asyncio.plugin"
        config.addinivalue_line("filterwarnings", f"ignore:::{modules}")
        warnings.filterwarnings("ignore", module=modules)  # for the plugins that pytest configures next


def _protect_allure_folder(config: pytest.Config, folder: Path) -> None:
    """Make what Allure creates private to this user."""
    new_folders = [path for path in (folder, *folder.parents) if not path.exists()]
    previous_umask = os.umask(0o077)  # Allure may create the reports folder before the plugin is configured
    config.add_cleanup(lambda: _clean_up(new_folders, previous_umask))


def _clean_up(new_folders: Sequence[Path], previous_umask: int) -> None:
    """Restore the umask, and remove the folders that Allure has created for a run that did not start."""
    os.umask(previous_umask)
    for folder in new_folders:
        with contextlib.suppress(OSError):
            folder.rmdir()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session: pytest.Session) -> None:
    """Remove the previous results of Allure, unless the run was refused."""
    config = session.config
    if ACCEPTED not in config.stash or is_dry_run(config):
        return
    if IS_PREVIEW in config.stash:  # no selected scenario needs the servers, so nothing has asked for consent
        del config.stash[ACCEPTED]
        got = "no --rmq-confirm, and only scenarios that inject no fault"
        remedy = "select other scenarios, or add --rmq-confirm to run these"
        raise pytest.UsageError(str(UserInputError("consent", got, "a run that can be previewed", remedy)))
    if folder := config.stash.get(ALLURE_TO_CLEAN, None):
        allure_files.remove_own(folder)


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    config.stash[RUN].rerun = _format_rerun_command(config)
    pytest_internals.print_paths_from_root(config)  # from the current directory, they would be ../site-packages/...


def _format_rerun_command(config: pytest.Config) -> str:
    """Return the ``rmqha`` command that repeats the run."""
    line = unwrap_arguments([str(argument) for argument in config.invocation_params.args])
    return config.stash[SETTINGS].rerun_command(line.list_typed_words(), line.command, seed_option="--seed")


@pytest.hookimpl(wrapper=True)
def pytest_report_header() -> Generator[None, list[str | list[str]], list[str | list[str]]]:
    """Omit the root directory and the ini file, which are inside the installed package."""
    results = yield
    lines = []
    for result in results:
        if isinstance(result, str):
            lines.append(result)
        else:
            lines += reversed(result)  # pytest prints the results in reverse, and each line becomes a result
    return [line for line in lines if not line.startswith(("rootdir:", "configfile:"))]


@pytest.hookimpl(wrapper=True)
def pytest_report_collectionfinish(config: pytest.Config) -> Generator[None, list[object], list[object]]:
    """Omit the engine, which the command printed before it prepared the images. A preview has its own summary."""
    if ENGINE in config.stash:
        del config.stash[ENGINE]
    lines = yield
    return [] if IS_PREVIEW in config.stash and get_verbosity(config) <= 0 else lines


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Make the paths in a traceback absolute if they lead out of the current directory."""
    report = yield
    for traceback, *_ in getattr(report.longrepr, "chain", ()):
        for entry in traceback.reprentries:
            location = getattr(entry, "reprfileloc", None)
            if location and location.path.startswith(os.pardir):
                location.path = str(Path(location.path).resolve())
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_sessionfinish(session: pytest.Session) -> Generator[None, None, None]:
    """Replace the exit code last, so that every other plugin sees pytest's."""
    try:
        yield
        session.exitstatus = _choose_exit_code(session.config, int(session.exitstatus))
    except BrokenPipeError:  # as with "| head"; the launcher ends quietly
        raise
    except Exception as error:  # unwritable evidence, for example, is neither a usage error nor an unsafe stack
        raise pytest.exit.Exception(str(error), returncode=NO_VERDICT) from error


def _choose_exit_code(config: pytest.Config, status: int) -> int:
    if is_dry_run(config):
        return status
    if ASSESSMENT in config.stash:
        return config.stash[ASSESSMENT].exit_code
    return NO_VERDICT if list_collection_errors(config) else get_exit_code_without_run(status)
