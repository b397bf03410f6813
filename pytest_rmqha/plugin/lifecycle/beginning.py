"""Begins a session: reads and checks its settings, and names its run. Only a run of scenarios takes charge of it."""

from __future__ import annotations

import secrets
import time
from datetime import UTC, datetime

import pytest

from pytest_rmqha.backends.choice import is_disposable
from pytest_rmqha.base.waiting import scale_budgets
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP, CleanStop
from pytest_rmqha.plugin.lifecycle.new_failures import take_over_maxfail
from pytest_rmqha.plugin.lifecycle.signals import keep_signals
from pytest_rmqha.plugin.output import live
from pytest_rmqha.plugin.parallel import controller
from pytest_rmqha.plugin.stash import (
    IN_CHARGE,
    NOT_CHOSEN,
    RUN,
    SETTINGS,
    is_dry_run,
)
from pytest_rmqha.plugin.usage import get_environment, is_own_session
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs import resume
from pytest_rmqha.results.runs.records import Run
from pytest_rmqha.settings.command_line import combine_values, find_values, list_added_words
from pytest_rmqha.settings.options import OPTIONS, Option
from pytest_rmqha.settings.settings import CONSENT, Settings, resolve

IS_LATE: pytest.StashKey[bool] = pytest.StashKey()
"""Whether pytest had printed its header when the plugin was activated."""


def read_settings(config: pytest.Config) -> Settings:
    """Read and validate the settings from the command line, the environment and the ini file."""

    def from_command_line(option: Option) -> str | None:
        values = config.getoption(option.ini)
        if not isinstance(values, list):
            return None if values is None else str(values)
        in_ini = find_values(config.getini("addopts"), option)
        in_variable = find_values(list_added_words(), option)
        typed = values[len(in_ini) + len(in_variable) :]  # pytest has also read those in an @FILE
        return combine_values(option, in_ini, in_variable, typed)

    def from_ini(option: Option) -> str | None:
        return str(config.getini(option.ini)) or None

    beside_ini = config.inipath.parent if config.inipath else config.rootpath
    environment = get_environment(config)
    return resolve(from_command_line, environment, from_ini, here=config.invocation_params.dir, beside_ini=beside_ini)


def begin(config: pytest.Config, *, is_late: bool) -> None:
    """Read the settings and prepare the run. Raise UsageError, before anything is changed, for an invalid setting."""
    try:
        settings = read_settings(config)
        earlier = resume.read_earlier(settings)
        settings = resume.inherit_seed(settings, earlier)
        _check_consent(config, settings)
        _refuse_workers_on_one_cluster(config, settings)
    except UserInputError as error:
        raise pytest.UsageError(str(error)) from None

    run = _create_run(config, settings, earlier)
    scale_budgets(settings.budget_scale)
    config.stash[SETTINGS] = settings
    config.stash[RUN] = run
    config.stash[NOT_CHOSEN] = {}
    config.stash[IS_LATE] = is_late
    config.stash[CLEAN_STOP] = CleanStop()

    if is_own_session(config):
        take_charge(config)
    take_over_maxfail(config)
    if not is_worker(config):
        _prepare_main_process(config, settings, is_late=is_late)


def _create_run(config: pytest.Config, settings: Settings, earlier: Manifest | None) -> Run:
    """Return a run that starts now, with a name such as ``20250131-142500-9f3a``."""
    started = time.time()
    timestamp = datetime.fromtimestamp(started, UTC).strftime("%Y%m%d-%H%M%S")
    name = f"{timestamp}-{secrets.token_hex(2)}"
    rerun = settings.rerun_command([str(argument) for argument in config.invocation_params.args])
    return Run(name=name, folder=settings.reports / name, started=started, rerun=rerun, earlier=earlier)


def is_worker(config: pytest.Config) -> bool:
    return hasattr(config, "workerinput")


def take_charge(config: pytest.Config) -> None:
    """Make the session a run of scenarios. A worker takes the signals only once it has announced its tests."""
    config.stash[IN_CHARGE] = True
    if not is_worker(config):
        keep_signals(config)


def _prepare_main_process(config: pytest.Config, settings: Settings, *, is_late: bool) -> None:
    """Prepare the workers, the deadline and the terminal."""
    if not is_late:
        controller.register(config)

    if config.getoption("tx", None):  # a controller runs no tests
        keep_signals(config)
    if settings.deadline is not None and not is_dry_run(config):
        keep_signals(config)
        config.stash[CLEAN_STOP].end_after(settings.deadline)

    capture = config.pluginmanager.get_plugin("capturemanager")
    if is_late and capture:  # pytest is already capturing, and the status line needs the real terminal
        with capture.global_and_fixture_disabled():
            live.prepare(config)
    else:
        live.prepare(config)


def _check_consent(config: pytest.Config, settings: Settings) -> None:
    """Refuse consent that was not typed: pytest also reads options from addopts, PYTEST_ADDOPTS and ``@FILE``."""
    words = [str(word) for word in config.invocation_params.args]
    for option in OPTIONS:
        if option.name not in CONSENT or not getattr(settings, option.name):
            continue
        values = ["1"] if option.is_flag else config.getoption(option.ini)
        if not set(find_values(words, option)).issuperset(values):
            raise UserInputError(
                option.option, "it from a file or a variable", "consent on the command line", "type it there"
            )


def _refuse_workers_on_one_cluster(config: pytest.Config, settings: Settings) -> None:
    has_workers = config.getoption("numprocesses", None) or config.getoption("tx", None)
    if has_workers and not is_disposable(settings):
        raise UserInputError("--rmq-servers", "parallel workers", "one session, as there is one cluster", "omit -n")
    if has_workers and settings.upgrade_first:
        expected = "one session, because its scenarios need the upgraded cluster"
        raise UserInputError("the rehearsal of an upgrade", "parallel workers", expected, "omit -n")
