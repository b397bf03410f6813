"""The hooks of a session that uses the plugin. ``activation`` registers them, and each delegates to another module.

A stack is *disposable* if the run creates it in containers. Otherwise it is the user's servers, which need more care.
Where one hook has several jobs, each has its own function, and ``specname`` names the hook.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Generator

import pytest

from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.waiting import scale_budgets
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plan.inputs import Inputs, read_inputs
from pytest_rmqha.plan.plan import Plan
from pytest_rmqha.plugin import feature_hooks
from pytest_rmqha.plugin.collection.planning import store_plan
from pytest_rmqha.plugin.collection.uncollected import narrowed
from pytest_rmqha.plugin.inputs import get_day
from pytest_rmqha.plugin.lifecycle import ending
from pytest_rmqha.plugin.lifecycle.beginning import IS_LATE, is_worker
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP
from pytest_rmqha.plugin.markers import is_scenario
from pytest_rmqha.plugin.output import allure_view, live
from pytest_rmqha.plugin.output.header import describe_tested_stack
from pytest_rmqha.plugin.pytest_internals import XDIST_SESSION
from pytest_rmqha.plugin.runtest import inapplicable, recorder
from pytest_rmqha.plugin.runtest.recorder import (
    build_record,
    is_unsuccessful,
    record_phase,
    refuse_unwatched,
    require_verdict,
    to_no_verdict,
)
from pytest_rmqha.plugin.stash import (
    INPUTS,
    PLAN,
    RUN,
    SETTINGS,
    TOPOLOGY,
    is_dry_run,
    list_scenario_tests,
)
from pytest_rmqha.plugin.usage import BY_RUNNING_TEST
from pytest_rmqha.results.model import FAILED, PASSED
from pytest_rmqha.results.runs.records import ScenarioRecord

pytest_plugins = (
    "pytest_rmqha.plugin.lifecycle.stack_fixture",
    "pytest_rmqha.plugin.runtest.repetition",
    "pytest_rmqha.plugin.runtest.stage_fixture",
    "pytest_rmqha.plugin.output.plain_test_risks",
    "pytest_rmqha.plugin.output.plain_tracebacks",
    "pytest_rmqha.plugin.output.terminal_summary",
)


def pytest_addhooks(pluginmanager: pytest.PytestPluginManager) -> None:
    pluginmanager.add_hookspecs(feature_hooks)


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
    return pytest_report_header(config) if config.stash[IS_LATE] and _wants_header(config) else []


@pytest.hookimpl(specname="pytest_terminal_summary")
def pytest_report_header_at_end(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Print the header, which has the seed, at the end if a running test has activated the plugin."""
    if BY_RUNNING_TEST in config.stash and _wants_header(config):
        for line in [*pytest_report_header(config), *describe_tested_stack(config)]:
            terminalreporter.write_line(line)


def _wants_header(config: pytest.Config) -> bool:
    return config.get_verbosity() >= 0 and not config.getoption("no_header", False)


def pytest_report_collectionfinish(config: pytest.Config, items: list[pytest.Item]) -> list[str]:
    return describe_tested_stack(config, items)


@pytest.hookimpl(trylast=True)
def pytest_rmqha_topology(config: pytest.Config) -> Topology:
    settings = config.stash[SETTINGS]
    backend = get_backend(settings)
    return backend.preview_topology(settings) if is_dry_run(config) else backend.read_topology(settings)


def pytest_rmqha_read_inputs(config: pytest.Config, known_ids: Collection[str]) -> Inputs:
    def read_topology() -> Topology:
        return config.stash.get(TOPOLOGY, None) or config.hook.pytest_rmqha_topology(config=config)

    return read_inputs(config.stash[SETTINGS], read_topology, known_ids, get_day(config))


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> object:
    """Run no test in a plan. A result other than None keeps pytest's own loop from being called."""
    return True if session.config.stash[SETTINGS].plan else None


def pytest_collection_finish(session: pytest.Session) -> None:
    """Build the plan, and start the run. pytest also calls this after a usage error, and then nothing is written."""
    config = session.config
    store_plan(session)
    if list_scenario_tests(config) and not is_dry_run(config) and not is_worker(config):
        _start_run(config, config.stash[PLAN])


def _start_run(config: pytest.Config, plan: Plan) -> None:
    """Show the status line and write the first manifest. In a parallel run, the controller does both later."""
    is_serial = not config.pluginmanager.hasplugin(XDIST_SESSION)
    if is_serial:
        live.begin(config, plan)
    config.stash[RUN].facts["narrowed"] = narrowed(config)

    inputs = config.stash[INPUTS]
    if inputs.files.deployment.is_inferred:
        config.stash[RUN].facts["deployment"] = inputs.description
    if is_serial:
        recorder.write_progress(config, [test.nodeid for test in plan.scenario_tests])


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
    if call.when == "teardown":
        allure_view.begin(item)  # a test that ended in its setup was never called
    if final_record is not None:
        _end_scenario(item, final_record)
    elif is_unsuccessful(item):
        recorder.save_record(item, build_record(item))
    return report


def _end_scenario(item: pytest.Item, record: ScenarioRecord) -> None:
    """Save and publish the record, and stop a run in which no further scenario can or may be tried."""
    recorder.save_record(item, record)
    allure_view.finish(item, record)
    item.config.hook.pytest_rmqha_scenario_ended(config=item.config, record=record)
    if not is_disposable(item.config.stash[SETTINGS]) and _must_spare_servers(item, record):
        item.session.shouldfail = f"the servers get no further fault after {' '.join(record.ids)}"
    elif record.outcome == FAILED and record.exception and record.exception.stack_not_up:
        item.session.shouldfail = "the stack does not start"  # every further scenario would repeat this failure


def _must_spare_servers(item: pytest.Item, record: ScenarioRecord) -> bool:
    """Return whether a message was lost, or the stack has not recovered by itself."""
    from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK  # pytest must import it first, as a plugin

    if STACK not in item.config.stash:  # it did not come up, or the scenario reads only the files
        return record.outcome != PASSED
    return bool(record.safety_failures) or item.config.stash[STACK].needs_rebuild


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
