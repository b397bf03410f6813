"""The process that ``rmqha verify`` becomes: it runs pytest, and takes its exit code from the written result.

pytest exits with 0 whenever it has met no failure, also if an option, a variable or a plugin has kept it from testing
anything. So 0 needs evidence here: the finished manifest on disk, or a plan, a list or help that the user asked for.
pytest runs in the main thread of this process, so it still owns the signals and the terminal. The rest of
the package is imported only afterwards, so that the plugin loads it as in any other session. Only a plan, which runs
no test, calls ``main`` in the process of the command.
"""

from __future__ import annotations

import contextlib
import os
import sys
import traceback
from collections.abc import Generator, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from pytest_rmqha.results.model import Manifest

JSON = "--json"
LISTING_OPTIONS = frozenset({"--rmq-plan", "--collect-only", "--collectonly", "--co"})
HELP_OPTIONS = {"--markers": "markers", "--fixtures": "showfixtures", "--fixtures-per-test": "show_fixtures_per_test"}
"""pytest's options that print help, each with the name under which pytest stores it."""
NOTHING_TESTED = (
    "rmqha: nothing was tested, so the exit code is 5. An option, possibly in PYTEST_ADDOPTS or an @FILE, kept pytest "
    "from running the scenarios. Remove it, or type --plan or --collect-only to list them."
)


class _Observer:
    """A plugin that notes what pytest has done. It is passed as an object, so ``-p no:NAME`` does not remove it."""

    def __init__(self) -> None:
        self.config: pytest.Config | None = None
        self.refusal: pytest.UsageError | None = None
        self.has_listed_tests = False
        self.help_options: set[str] = set()
        self.missing_modules: dict[Path, str] = {}

    def pytest_addoption(self, parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
        """Keep the command's own ``-o cache_dir`` known after ``-p no:cacheprovider``, or pytest warns about it."""
        if pluginmanager.is_blocked("cacheprovider"):
            parser.addini("cache_dir", "has no effect without the cache")

    @pytest.hookimpl(wrapper=True)
    def pytest_cmdline_main(self) -> Generator[None, int, int]:
        try:
            return (yield)
        except pytest.UsageError as error:
            self.refusal = error
            raise

    def pytest_configure(self, config: pytest.Config) -> None:
        self.help_options = {option for option, name in HELP_OPTIONS.items() if config.getoption(name, False)}

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionstart(self, session: pytest.Session) -> None:
        self.config = session.config

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self.has_listed_tests = bool(session.items)

    @pytest.hookimpl(wrapper=True)
    def pytest_load_initial_conftests(self) -> Generator[None, None, None]:
        try:
            return (yield)
        except Exception as error:  # pytest does not export ConftestImportFailure, which has the path
            self._note_missing_module(getattr(error, "path", None) or Path.cwd(), error)
            raise

    def pytest_exception_interact(self, node: pytest.Item | pytest.Collector, call: pytest.CallInfo[object]) -> None:
        if call.when == "collect" and call.excinfo is not None:
            self._note_missing_module(node.path, call.excinfo.value)

    def _note_missing_module(self, importer: Path, error: BaseException) -> None:
        for cause in (error, error.__cause__):
            if isinstance(cause, ModuleNotFoundError) and cause.name:
                self.missing_modules[importer] = cause.name


def main(arguments: Sequence[str]) -> int:
    """Run pytest with these arguments, and return the exit code of the command."""
    observer = _Observer()
    if JSON not in arguments:
        return _run(arguments, observer)

    with _redirect_output_to_stderr():
        exit_code = _run([word for word in arguments if word != JSON], observer)
    try:
        _print_json(observer, exit_code)
    except Exception:  # Python would exit with 1, which means NOT SAFE
        traceback.print_exc()
        return pytest.ExitCode.INTERNAL_ERROR
    return exit_code


@contextlib.contextmanager
def _redirect_output_to_stderr() -> Iterator[None]:
    """Redirect the file descriptor, which the status line and child processes use too."""
    descriptor = sys.stdout.fileno()
    original = os.dup(descriptor)
    os.dup2(sys.stderr.fileno(), descriptor)
    try:
        yield
    finally:
        sys.stdout.flush()
        os.dup2(original, descriptor)
        os.close(original)


def _print_json(observer: _Observer, exit_code: int) -> None:
    from pytest_rmqha.cli.output.json_document import format_document

    config = observer.config
    result = _read_result(config) if config is not None else None
    print(format_document(config, result, exit_code, observer.refusal), flush=True)


def _run(arguments: Sequence[str], observer: _Observer) -> int:
    status = _run_pytest(arguments, observer)
    try:
        if observer.missing_modules:
            _explain_missing_modules(observer, arguments)
        return _choose_exit_code(observer, status, arguments)
    except Exception:  # Python would exit with 1, which means NOT SAFE
        traceback.print_exc()
        return pytest.ExitCode.INTERNAL_ERROR


def _explain_missing_modules(observer: _Observer, arguments: Sequence[str]) -> None:
    from pytest_rmqha.cli.pythonpath import explain_missing_modules

    for line in explain_missing_modules(observer.missing_modules, arguments):
        print(line, file=sys.stderr)


def _run_pytest(arguments: Sequence[str], observer: _Observer) -> int:
    """Return pytest's status, also if it ends with an exception. Python would exit with 1, which means NOT SAFE."""
    try:
        status = pytest.main(list(arguments), plugins=[observer])
        sys.stdout.flush()
    except KeyboardInterrupt:
        return pytest.ExitCode.INTERRUPTED
    except BrokenPipeError:  # as with "| head"; Python flushes the output once more at its exit
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return pytest.ExitCode.INTERNAL_ERROR
    except BaseException:  # includes the SystemExit of a plugin or a conftest.py
        traceback.print_exc()
        return pytest.ExitCode.INTERNAL_ERROR
    return int(status)


def _choose_exit_code(observer: _Observer, status: int, arguments: Sequence[str]) -> int:
    from pytest_rmqha.results.verdict import exit_code
    from pytest_rmqha.results.verdict.assessment import assess

    if observer.config is not None and (result := _read_result(observer.config)):
        is_finished = result.exit_status is not None
        return exit_code.get_exit_code_of_command(assess(result).exit_code, status, is_finished=is_finished)
    if status == pytest.ExitCode.OK:
        has_shown_typed_help = not observer.help_options.isdisjoint(arguments)
        if has_shown_typed_help or _has_shown_requested_list(observer, arguments):
            return exit_code.SAFE
        print(NOTHING_TESTED, file=sys.stderr)
    if status == exit_code.UNSAFE and observer.config is not None and _fails_without_manifest(observer.config):
        return exit_code.UNSAFE
    return exit_code.get_exit_code_without_run(status)


def _read_result(config: pytest.Config) -> Manifest | None:
    """Return the manifest that the session has written, if there is a readable one."""
    from pytest_rmqha.errors import UserInputError
    from pytest_rmqha.plugin.stash import RUN
    from pytest_rmqha.results.runs.manifest import read_manifest

    if RUN not in config.stash:
        return None
    try:
        return read_manifest(config.stash[RUN].folder, asked_by="the exit code")
    except UserInputError:
        return None


def _fails_without_manifest(config: pytest.Config) -> bool:
    """Return whether a plan has a new defect, or a resumed run holds a failure and left no test to run."""
    from pytest_rmqha.plugin.collection import resumed_run
    from pytest_rmqha.plugin.stash import get_forecast
    from pytest_rmqha.results.verdict.exit_code import UNSAFE

    forecast = get_forecast(config)
    return resumed_run.has_failed(config) or (forecast is not None and forecast.exit_code == UNSAFE)


def _has_shown_requested_list(observer: _Observer, arguments: Sequence[str]) -> bool:
    """Return whether the session has listed tests because the command line or ``RMQ_PLAN`` asked for that."""
    from pytest_rmqha.plugin.stash import SETTINGS, is_dry_run

    config = observer.config
    if config is None or SETTINGS not in config.stash or not observer.has_listed_tests:
        return False
    settings = config.stash[SETTINGS]
    is_typed = not LISTING_OPTIONS.isdisjoint(arguments)
    is_in_environment = settings.plan and "plan" in settings.set_by_environment
    return is_dry_run(config) and (is_typed or is_in_environment)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
