"""The plugin of a pytest-xdist worker. It runs one shard, and reports to the controller on a channel of its own."""

from __future__ import annotations

import contextlib
import json
import shutil
from collections.abc import Generator
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.base.masking.known import clean, list_known, masked_data
from pytest_rmqha.base.text.plain_text import to_plain
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP
from pytest_rmqha.plugin.lifecycle.signals import keep_signals
from pytest_rmqha.plugin.markers import is_scenario
from pytest_rmqha.plugin.output import live
from pytest_rmqha.plugin.parallel import ORDERS, STANDBY
from pytest_rmqha.plugin.parallel.messages import ALLURE, RESULTS, WorkerMessage, WorkerOrders
from pytest_rmqha.plugin.runtest import recorder
from pytest_rmqha.plugin.stash import ACCEPTED, PLAN, RUN, SETTINGS, list_scenario_tests
from pytest_rmqha.results.runs import mirror
from pytest_rmqha.settings.parsers import ShardSelection

PLUGIN = "rmqha-worker"


def register(config: pytest.Config) -> None:
    """Make this session a worker if a controller started it. Call this before Allure is configured."""
    if orders := getattr(config, "workerinput", {}).get(ORDERS):
        config.pluginmanager.register(Worker(config, orders), PLUGIN)


def join(config: pytest.Config) -> None:
    """Ask a controller on standby for orders, and make this session, which has started already, a worker."""
    channel = config.workerinput[STANDBY]  # type: ignore[attr-defined]
    try:
        channel.send("request")
        worker = Worker(config, channel.receive())
    except (EOFError, OSError):
        pytest.exit("the controller has ended")
    config.pluginmanager.register(worker, PLUGIN)
    worker.pytest_sessionstart()


def send_evidence(config: pytest.Config) -> None:
    """Send the files that a test has written so far to the controller, if this session is a worker."""
    if worker := config.pluginmanager.get_plugin(PLUGIN):
        worker.send_evidence()


class Worker:
    """Runs a shard. A local worker writes into the controller's run folder; a remote one sends its files there."""

    def __init__(self, config: pytest.Config, orders: WorkerOrders) -> None:
        self._config = config
        self._orders = orders
        self._folder = Path(orders["folder"]).absolute()
        self._remote_sender = mirror.Sender(self._folder) if orders["is_remote"] else None
        self._has_scenarios = False
        self._interrupt_reason = ""
        if self._remote_sender and config.getoption("allure_report_dir", None):
            config.option.allure_report_dir = str(self._folder / ALLURE)
        config.option.clean_alluredir = False  # other workers may be writing there

    def _send(self, kind: WorkerMessage, *arguments: object) -> None:
        with contextlib.suppress(OSError):  # without a controller, the stack must still be removed
            self._orders["channel"].send(to_plain((kind.value, *arguments)))

    def send_evidence(self) -> None:
        self._send(WorkerMessage.SECRETS, list_known())
        if self._remote_sender:
            for change in self._remote_sender.list_changes():
                self._send(WorkerMessage.FILE, *change)

    def _stop(self, reason: str) -> None:
        self._config.stash[CLEAN_STOP].request(reason)

    def _ignore_stops(self) -> None:
        if CLEAN_STOP in self._config.stash:
            self._config.stash[CLEAN_STOP].ignore_requests()

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionstart(self) -> None:
        """Replace the seed, the shard and the run of this session with those that the controller has assigned."""
        stash = self._config.stash
        orders = self._orders
        stash[SETTINGS] = replace(stash[SETTINGS], seed=orders["seed"], shard=ShardSelection(*orders["shard"]))
        folder = self._folder / RESULTS if self._remote_sender else self._folder
        stash[RUN] = replace(
            stash[RUN], name=orders["run"], folder=folder, started=orders["started"], rerun=orders["rerun"]
        )

    @pytest.hookimpl(wrapper=True)
    def pytest_collection_finish(self, session: pytest.Session) -> Generator[None, None, None]:
        """Announce the scenarios before pytest-xdist reports the collection."""
        chosen = [item for item in session.items if is_scenario(item)]
        if ACCEPTED in self._config.stash:
            self._has_scenarios = True
            self._send_manifest(chosen)
        yield
        if self._has_scenarios:
            self._begin_run()

    def _send_manifest(self, chosen: list[pytest.Item]) -> None:
        manifest = recorder.build_manifest(self._config, [item.nodeid for item in chosen], exit_status=None)
        self._send(WorkerMessage.MANIFEST, json.dumps(masked_data(manifest.as_dict()), default=str))

    def _send_status(self, line: str, seconds_left: float) -> None:
        self._send(WorkerMessage.STATUS, line, seconds_left)

    def _begin_run(self) -> None:
        """Handle signals, relay the status line, and stop when the controller says so or disappears."""
        config = self._config
        keep_signals(config)
        live.relay(config, config.stash[PLAN], self._send_status)
        self._orders["channel"].setcallback(self._stop, endmarker="the controller has gone")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self) -> Generator[None, object, object]:
        """Ignore stops after the last test. pytest catches no interrupt once it finishes, so the worker would die."""
        try:
            return (yield)
        finally:
            self._ignore_stops()

    @pytest.hookimpl(tryfirst=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[object]) -> None:
        if fixturedef.argname == "rmq_stack":
            self._send(WorkerMessage.STACK)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Send a failure at once, so that it counts even if this worker dies in the teardown."""
        if self._has_scenarios and report.failed:
            self.send_evidence()
        elif self._has_scenarios:
            self._send(WorkerMessage.SECRETS, list_known())

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_logfinish(self) -> Generator[None, None, None]:
        yield
        if self._has_scenarios:
            self.send_evidence()

    def pytest_keyboard_interrupt(self, excinfo: pytest.ExceptionInfo[BaseException]) -> None:
        self._interrupt_reason = clean(str(excinfo.value)) or "interrupted"

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> Generator[None, None, None]:
        """Report the end after the stack has been removed, and before pytest-xdist reports it."""
        config = self._config
        status = int(session.exitstatus)
        self._ignore_stops()  # the session may have ended before its first test
        yield
        if self._has_scenarios:
            if config.stash[RUN].folder.exists():
                recorder.write_progress(config, [test.nodeid for test in list_scenario_tests(config)], status)
            if self._interrupt_reason:  # pytest-xdist would treat an interrupt as a crash
                getattr(config, "workeroutput", {})["exitstatus"] = 0
        self.send_evidence()
        self._send(WorkerMessage.END, status, self._interrupt_reason)
        if self._remote_sender and not self._orders["channel"].isclosed():
            shutil.rmtree(self._folder, ignore_errors=True)
