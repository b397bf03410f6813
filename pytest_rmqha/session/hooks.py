"""The hooks of a session that uses the plugin. ``activation`` registers them, and each delegates to another module.

A stack is *disposable* if the run creates it in containers. Otherwise it is the user's servers, which need more care.
Where one hook has several jobs, each has its own function, and ``specname`` names the hook.
"""

from __future__ import annotations

import itertools
import os
import random
import secrets
import time
from collections.abc import Generator
from datetime import UTC, datetime

import pytest

from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.config.deployment.describe import format_description
from pytest_rmqha.config.lint.peers import describe_two_node_cluster
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import clean
from pytest_rmqha.results.former_names import find_former_nodeid, to_present_nodeid
from pytest_rmqha.results.model import PASSED
from pytest_rmqha.runs.records import Run, ScenarioRecord
from pytest_rmqha.runs.settings import CONSENT, OF_IMAGE, OPTIONS, Option, Settings, list_compose_images, resolve
from pytest_rmqha.session import config_base, ending, inapplicable, recorder, resumed_run
from pytest_rmqha.session.clean_stop import CLEAN_STOP, CleanStop
from pytest_rmqha.session.notes import describe_series_assumptions
from pytest_rmqha.session.output import allure_view, live, server_reports
from pytest_rmqha.session.parallel import controller
from pytest_rmqha.session.recorder import (
    build_record,
    is_scenario,
    is_unsuccessful,
    record_phase,
    refuse_unwatched,
    require_verdict,
    to_no_verdict,
)
from pytest_rmqha.session.stash import (
    ACCEPTED,
    CHOSEN,
    CONFIGURATION,
    DESELECTED,
    ENGINE,
    NOT_CHOSEN,
    RECORDS,
    RUN,
    SETTINGS,
    is_dry_run,
)
from pytest_rmqha.session.uncollected import narrowed
from pytest_rmqha.topology import Topology
from pytest_rmqha.waiting import scale_budgets

pytest_plugins = (
    "pytest_rmqha.session.stack_fixture",
    "pytest_rmqha.session.stage_fixture",
    "pytest_rmqha.session.output.terminal_summary",
)
IS_LATE: pytest.StashKey[bool] = pytest.StashKey()
"""Whether pytest had printed its header when the plugin was activated."""


def read_settings(config: pytest.Config) -> Settings:
    """Read and validate the settings from the command line, the environment and the ini file."""

    def from_command_line(option: Option) -> str | None:
        value = config.getoption(option.ini)
        return None if value is None else str(value)

    def from_ini(option: Option) -> str | None:
        return str(config.getini(option.ini)) or None

    beside_ini = config.inipath.parent if config.inipath else config.rootpath
    return resolve(from_command_line, os.environ, from_ini, here=config.invocation_params.dir, beside_ini=beside_ini)


def begin(config: pytest.Config, *, is_late: bool) -> None:
    """Read the settings and prepare the run. Raise UsageError, before anything is changed, for an invalid setting."""
    try:
        settings = resumed_run.begin(config, read_settings(config))
        _check_consent(config, settings)
        _refuse_workers_on_servers(config, settings)
    except UserInputError as error:
        raise pytest.UsageError(str(error)) from None
    if not is_disposable(settings):
        server_reports.begin_private_session(config)

    run = _create_run(config, settings)
    scale_budgets(settings.budget_scale)
    config.stash[SETTINGS] = settings
    config.stash[RUN] = run
    config.stash[RECORDS] = []
    config.stash[DESELECTED] = []
    config.stash[NOT_CHOSEN] = {}
    config.stash[IS_LATE] = is_late

    _ignore_expected_warnings(config)
    if not _is_worker(config):
        _prepare_main_process(config, settings, is_late=is_late)


def _create_run(config: pytest.Config, settings: Settings) -> Run:
    """Return a run that starts now, with a name such as ``20250131-142500-9f3a``."""
    started = time.time()
    timestamp = datetime.fromtimestamp(started, UTC).strftime("%Y%m%d-%H%M%S")
    name = f"{timestamp}-{secrets.token_hex(2)}"
    rerun = settings.rerun_command([str(argument) for argument in config.invocation_params.args])
    return Run(name=name, folder=settings.reports / name, started=started, rerun=rerun)


def _is_worker(config: pytest.Config) -> bool:
    return hasattr(config, "workerinput")


def _ignore_expected_warnings(config: pytest.Config) -> None:
    # The replacement that pika 1.5 suggests does not exist in the older supported versions.
    config.addinivalue_line("filterwarnings", "ignore:BlockingConnection is deprecated:DeprecationWarning")
    # adapters/http does not verify the certificates of the stack's own members.
    config.addinivalue_line(
        "filterwarnings", "ignore:Unverified HTTPS request:urllib3.exceptions.InsecureRequestWarning"
    )


def _prepare_main_process(config: pytest.Config, settings: Settings, *, is_late: bool) -> None:
    """Take charge of the workers, the signals and the terminal."""
    if not is_late:
        controller.register(config)

    config.stash[CLEAN_STOP] = CleanStop()
    config.stash[CLEAN_STOP].install()
    if settings.deadline is not None and not is_dry_run(config):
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
    typed = set(words)
    typed.update(f"{word}={following}" for word, following in itertools.pairwise(words))  # "--option value"
    for option in OPTIONS:
        if option.name not in CONSENT or not getattr(settings, option.name):
            continue
        expected = option.option if option.is_flag else f"{option.option}={config.getoption(option.ini)}"
        if expected not in typed:
            raise UserInputError(
                option.option, "it from a file or a variable", "consent on the command line", "type it there"
            )


def _refuse_workers_on_servers(config: pytest.Config, settings: Settings) -> None:
    has_workers = config.getoption("numprocesses", None) or config.getoption("tx", None)
    if has_workers and not is_disposable(settings):
        raise UserInputError("--rmq-servers", "parallel workers", "one session, as there is one cluster", "omit -n")


def pytest_unconfigure(config: pytest.Config) -> None:
    scale_budgets(1.0)
    live.end(config)
    if CLEAN_STOP in config.stash:
        config.stash[CLEAN_STOP].restore()


def pytest_report_header(config: pytest.Config) -> list[str]:
    return [clean(line) for line in config.stash[SETTINGS].header()]


@pytest.hookimpl(specname="pytest_report_collectionfinish")
def pytest_report_late_header(config: pytest.Config) -> list[str]:
    """Print the header after collection if the plugin was activated too late for pytest's own."""
    is_wanted = config.get_verbosity() >= 0 and not config.getoption("no_header", False)
    return pytest_report_header(config) if config.stash[IS_LATE] and is_wanted else []


def pytest_report_collectionfinish(config: pytest.Config) -> list[str]:
    """Report the engine, images and configuration under test, which are known only after collection."""
    settings = config.stash[SETTINGS]
    if CONFIGURATION not in config.stash:
        return []
    files = config.stash[CONFIGURATION]
    lines = [config.stash[ENGINE]] if ENGINE in config.stash else []
    lines += _describe_images(settings, files)
    lines += _describe_files(settings, files)
    lines += describe_two_node_cluster(files.brokers, settings.series)
    if settings.own_files is not None:
        lines += config_base.format_header(config)
    return lines


def _describe_images(settings: Settings, files: Configuration) -> list[str]:
    origin = "the deployment" if files.deployment else "the Compose file"
    lines = [f"{role} image: {tag} (from {origin})" for role, tag in list_compose_images(settings, files.topology)]
    source = settings.sources["version"]
    if source.startswith(OF_IMAGE):
        series = settings.unknown_series or settings.series
        lines.append(f"RabbitMQ series: {series}, {source}")
    lines += [f"ASSUMED: {text}" for text in describe_series_assumptions(settings)]
    return lines


def _describe_files(settings: Settings, files: Configuration) -> list[str]:
    if settings.own_files is None:
        hint = "configuration: reference files only; use --rmq-deployment to test yours"
        return [] if settings.is_reference else [hint]
    lines = []
    if files.deployment:
        description = get_backend(settings).describe_deployment(files.deployment, settings)
        lines = [clean(line) for line in format_description(description)]
    return [*lines, *files.origin()]


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session: pytest.Session) -> None:
    """Let the command line name a renamed test by its former node id."""
    session.config.args[:] = map(to_present_nodeid, session.config.args)


def pytest_itemcollected(item: pytest.Item) -> None:
    """Let -k and --deselect match a renamed test by its former name."""
    if former := find_former_nodeid(item.nodeid):
        _, _, former_name = former.partition("::")
        item.extra_keyword_matches.add(former_name)
        deselected_prefixes = tuple(item.config.option.deselect or ())
        if former.startswith(deselected_prefixes):
            item.config.option.deselect.append(item.nodeid)


@pytest.hookimpl(trylast=True)
def pytest_rmqha_topology(config: pytest.Config) -> Topology:
    settings = config.stash[SETTINGS]
    backend = get_backend(settings)
    return backend.preview_topology(settings) if is_dry_run(config) else backend.read_topology(settings)


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> object:
    """Run no test in a plan. A result other than None keeps pytest's own loop from being called."""
    return True if session.config.stash[SETTINGS].plan else None


def pytest_collection_finish(session: pytest.Session) -> None:
    """Start the run. pytest also calls this after a usage error, in which case nothing is written."""
    config = session.config
    settings = config.stash[SETTINGS]
    if not is_disposable(settings) and server_reports.has_started(config):
        server_reports.require_private(config)
    chosen = [item for item in session.items if is_scenario(item)]
    config.stash[CHOSEN] = chosen
    if chosen and not is_dry_run(config) and not _is_worker(config):
        _start_run(config, chosen)


def _start_run(config: pytest.Config, chosen: list[pytest.Item]) -> None:
    """Show the status line and write the first manifest. In a parallel run, the controller does both later."""
    settings = config.stash[SETTINGS]
    is_serial = not config.pluginmanager.hasplugin("dsession")
    if is_serial:
        live.begin(config, chosen, ending.load_estimates(config))
    config.stash[RUN].facts["narrowed"] = narrowed(config)
    if ACCEPTED not in config.stash:  # collection has ended with a usage error
        return

    if deployment := config.stash[CONFIGURATION].deployment:
        config.stash[RUN].facts["deployment"] = get_backend(settings).describe_deployment(deployment, settings)
    if is_serial:
        recorder.write_progress(config, [item.nodeid for item in chosen])


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, object, object]:
    """Require a verdict from the test. As the innermost wrapper, it does not count the audit that follows."""
    if not is_scenario(pyfuncitem):
        return (yield)
    with require_verdict(pyfuncitem):
        return (yield)


@pytest.hookimpl(specname="pytest_runtest_setup", tryfirst=True)
def pytest_seed_scenario(item: pytest.Item) -> None:
    if is_scenario(item):
        random.seed(item.config.stash[SETTINGS].seed_of(item.nodeid))


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None, object, object]:
    """Report a scenario as undecided if one of its fixtures skips."""
    try:
        return (yield)
    except pytest.skip.Exception as skipped:
        if not is_scenario(item) or inapplicable.REASON in item.stash:
            raise
        raise to_no_verdict(skipped) from None


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Report a scenario as undecided if it is not a plain function, because its verdicts were not recorded."""
    result = yield
    if is_scenario(item):
        refuse_unwatched(item)
    return result


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Save a scenario's record after its teardown, and as soon as an earlier phase has not passed."""
    if not is_scenario(item):
        return (yield)

    final_record = record_phase(item, call)
    report = yield
    if final_record is not None:
        _end_scenario(item, final_record)
    elif is_unsuccessful(item):
        recorder.save_record(item, build_record(item))
    return report


def _end_scenario(item: pytest.Item, record: ScenarioRecord) -> None:
    """Save and publish the record, and stop a run on servers that must get no further fault."""
    recorder.save_record(item, record)
    allure_view.finish(item, record)
    item.config.hook.pytest_rmqha_scenario_ended(config=item.config, record=record)
    if not is_disposable(item.config.stash[SETTINGS]) and _must_spare_servers(item, record):
        item.session.shouldfail = f"the servers get no further fault after {' '.join(record.ids)}"


def _must_spare_servers(item: pytest.Item, record: ScenarioRecord) -> bool:
    """Return whether a message was lost, or the stack has not recovered by itself."""
    from pytest_rmqha.session.stack_fixture import STACK  # pytest must import it first, as a plugin

    if STACK not in item.config.stash:  # it did not come up, or the scenario reads only the files
        return record.outcome != PASSED
    return bool(record.safety_failures) or item.config.stash[STACK].needs_rebuild


@pytest.hookimpl(specname="pytest_collection", wrapper=True)
def pytest_collection_on_servers(session: pytest.Session) -> Generator[None, object, object]:
    """Write no report if a run on servers is refused or interrupted before it starts."""
    try:
        return (yield)
    finally:
        config = session.config
        if not is_disposable(config.stash[SETTINGS]) and not server_reports.has_started(config):
            server_reports.keep_previous(config)


@pytest.hookimpl(specname="pytest_collection", wrapper=True)
def pytest_collection_of_plan(session: pytest.Session) -> Generator[None, object, object]:
    """Keep a plan from writing pytest's cache. The plugins that write it have applied --lf and --nf by then."""
    try:
        return (yield)
    finally:
        if session.config.stash[SETTINGS].plan:
            for name in ("lfplugin", "nfplugin"):
                session.config.pluginmanager.set_blocked(name)


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    ending.finish(session)
