"""The plugin of the pytest-xdist controller.

It collects the tests itself, as a serial session does, and ends like one with the records of its workers. If the
command line does not show that this is a scenario run, it stays out of the way until a worker announces scenarios.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Generator, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NoReturn, cast

import pytest

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.plugin import pytest_internals
from pytest_rmqha.plugin.lifecycle import ending
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP
from pytest_rmqha.plugin.output import live
from pytest_rmqha.plugin.output.status import WorkerProgress
from pytest_rmqha.plugin.parallel import ORDERS, remote
from pytest_rmqha.plugin.parallel.messages import WorkerOrders
from pytest_rmqha.plugin.parallel.peer import STOP_TIMEOUT, Peer
from pytest_rmqha.plugin.parallel.scheduling import ShardScheduling
from pytest_rmqha.plugin.parallel.sizing import CAPACITY, is_scenario_run
from pytest_rmqha.plugin.runtest import recorder
from pytest_rmqha.plugin.stash import (
    ACCEPTED,
    RUN,
    SETTINGS,
    get_verbosity,
    is_dry_run,
    list_scenario_tests,
)
from pytest_rmqha.results.model import Gap, Manifest
from pytest_rmqha.results.runs import shards
from pytest_rmqha.results.runs.merge_workers import compare_with_worker, merge_workers, move_evidence
from pytest_rmqha.results.runs.records import Facts
from pytest_rmqha.settings.parsers import ShardSelection
from pytest_rmqha.settings.settings import Settings

SAME_FILES_REMEDY = "install the same pytest-rmqha there, and copy your files to the folder of //chdir="


def register(config: pytest.Config) -> None:
    """Make this session the controller if it has workers. Call this before pytest-xdist is configured."""
    if not config.getoption("tx", None):
        return
    settings = config.stash[SETTINGS]
    if is_dry_run(config):
        config.option.dist = "no"
        return
    expects_scenarios = is_scenario_run(config, settings)
    if expects_scenarios:
        _refuse_options(config, settings)
        if config.option.dist == "no":  # --tx alone has no effect
            config.option.dist = "load"
        config.pluginmanager.register(remote.Launcher(config), "rmqha-launcher")
    if config.option.dist != "no":
        config.pluginmanager.register(Controller(config, expects_scenarios=expects_scenarios), "rmqha-controller")


def take_over(
    session: pytest.Session, specs: Sequence[Any], channels: Mapping[Any, Any]
) -> contextlib.AbstractContextManager[None]:
    """Become the controller of workers that have started already, and send them their orders on ``channels``.

    Return the context in which pytest-xdist's loop must end.
    """
    config = session.config
    if is_dry_run(config):
        session.perform_collect()
        pytest.exit("a plan runs no tests", returncode=pytest.ExitCode.OK)
    controller = Controller(config, expects_scenarios=False)
    config.pluginmanager.register(controller, "rmqha-controller")

    # Catch up on the hooks that pytest called before the controller existed.
    controller.pytest_sessionstart(session)
    controller.pytest_xdist_setupnodes(specs)
    for node, channel in channels.items():
        with contextlib.suppress(OSError):  # this worker has ended
            controller.pytest_configure_node(node)
            channel.send(node.workerinput[ORDERS])
    return controller.supervise(session)


def _refuse_options(config: pytest.Config, settings: Settings) -> None:
    """Raise UsageError for a setting that requires a serial run."""
    parallel_option = "-n" if config.option.numprocesses else "--tx"

    def refuse(other_option: str, reason: str) -> NoReturn:
        expected = f"only one of them, because {reason}"
        error = UserInputError(parallel_option, f"{other_option} as well", expected, f"omit {parallel_option}")
        raise pytest.UsageError(str(error))

    if settings.shard:
        refuse("--rmq-shard", "the workers are shards already")
    if settings.resume:
        refuse("--rmq-resume", "the remaining tests are run on one stack")
    if settings.reuse:
        refuse("--rmq-reuse", "each worker starts its own stack")
    if settings.keep != "never":
        refuse("--rmq-keep", "each worker removes its stack")

    # -n overwrites the parsed value of --tx, so only the command line shows that both were given.
    typed_options = [str(word).partition("=")[0] for word in config.invocation_params.args]
    if "--tx" in typed_options and config.option.numprocesses:
        refuse("--tx", "-n would replace it; write local workers as --tx 2*popen")


class Controller:
    """Gives each worker a shard, checks that all test the same thing, and gathers their results.

    It works in three steps:

    1. ``_collect`` finds the scenarios. Without any, pytest-xdist schedules the tests as usual.
    2. ``_begin_run`` checks the workers and assigns their tests. The scheduler calls it once all have collected.
    3. ``_finish_run`` gathers the results.

    ``expects_scenarios`` means that the command line shows this to be a scenario run. A ``node`` is pytest-xdist's
    handle of a worker.
    """

    def __init__(self, config: pytest.Config, *, expects_scenarios: bool) -> None:
        self._config = config
        self._expects_scenarios = expects_scenarios
        self._peers: dict[Any, Peer] = {}
        self._collections: dict[Any, Sequence[str]] = {}
        self._worker_count = 0
        self._stack_count = 0  # fewer than the workers if the machine is too small
        self._has_collected = False
        self._has_scenarios = False
        self._has_begun = False  # the workers have been checked and given their tests
        self._is_stopping = False
        self._interrupted_peer: Peer | None = None
        self._scenario_nodeids: list[str] = []

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionstart(self, session: pytest.Session) -> None:
        self._session = session

    def pytest_xdist_setupnodes(self, specs: Sequence[Any]) -> None:
        self._worker_count = len(specs)
        self._stack_count = min(len(specs), self._config.stash.get(CAPACITY, len(specs)))

    def pytest_configure_node(self, node: Any) -> None:
        """Give a new worker its shard, and a channel for its messages."""
        config = self._config
        run = self._config.stash[RUN]
        peer = Peer(node, len(self._peers) + 1, run, config.getoption("allure_report_dir", None))
        self._peers[node] = peer
        node.workerinput[ORDERS] = WorkerOrders(
            channel=peer.channel,
            shard=(peer.index, self._stack_count),
            seed=config.stash[SETTINGS].seed,
            run=peer.run_name,
            started=run.started,
            rerun=run.rerun,
            folder=peer.folder_on_worker,
            is_remote=peer.is_remote,
        )

    @pytest.hookimpl(wrapper=True)
    def pytest_collection(self) -> Generator[None, object, object]:
        if self._expects_scenarios:
            self._collect()
        return (yield)

    @pytest.hookimpl(tryfirst=True)
    def pytest_xdist_make_scheduler(self) -> ShardScheduling | None:
        return self._make_scheduler([]) if self._has_scenarios else None

    def pytest_xdist_node_collection_finished(self, node: Any, ids: Sequence[str]) -> None:
        """Replace pytest-xdist's scheduler if a worker has found scenarios that the controller did not expect."""
        self._collections[node] = ids
        if self._peers[node].initial_manifest and not self._has_collected:
            self._collect()
            if self._has_scenarios:
                pytest_internals.replace_xdist_scheduler(self._config, self._make_scheduler)

    def _make_scheduler(self, nodes: Sequence[Any]) -> ShardScheduling:
        return ShardScheduling(
            config=self._config,
            nodes=list(nodes),
            worker_count=self._worker_count,
            collections=self._collections,
            assign_tests=self._begin_run,
        )

    def _collect(self) -> None:
        """Collect and validate like a serial session, and take over if there are scenarios to run."""
        config = self._config
        self._has_collected = True
        _refuse_options(config, config.stash[SETTINGS])

        self._stop_at_collection_errors()  # a worker may have reported them already
        # Tests may be parametrised by the number of shards, so collect as the first shard would.
        config.stash[SETTINGS] = replace(config.stash[SETTINGS], shard=ShardSelection(1, self._stack_count))
        self._session.perform_collect()
        self._stop_at_collection_errors()

        if list_scenario_tests(config):
            self._has_scenarios = True
            pytest_internals.disable_xdist_restarts(config)
            pytest_internals.disable_xdist_output(config)  # it would count the tests of the first worker only

    def _stop_at_collection_errors(self) -> None:
        if self._session.testsfailed and not self._config.getoption("continue_on_collection_errors"):
            raise self._session.Interrupted("errors during collection")

    def pytest_collection_modifyitems(self) -> None:
        """Drop the shard that ``_collect`` has set, so that the controller selects the tests of all shards."""
        self._config.stash[SETTINGS] = replace(self._config.stash[SETTINGS], shard=None)

    def _begin_run(self) -> dict[Any, list[int]]:
        """Begin the run, and return the indices of the tests that each worker runs."""
        config = self._config
        self._scenario_nodeids = [test.nodeid for test in list_scenario_tests(config)]
        self._require_same_input()
        plan = {node: self._choose_tests(node) for node in self._collections}

        self._session.testscollected = len(self._session.items)
        self._has_begun = True
        recorder.write_progress(config, self._scenario_nodeids)

        self._print_test_counts(plan)
        config.stash[CLEAN_STOP].delegate(self._stop_workers, STOP_TIMEOUT)
        live.begin_for_workers(config, self._list_progress)
        return plan

    def _print_test_counts(self, plan: Mapping[Any, Sequence[int]]) -> None:
        counts = []
        for peer in self._peers.values():
            count = len(plan[peer.node])
            counts.append(f"{peer.id} {count}" if count else f"{peer.id} idle")
        if get_verbosity(self._config) >= 0:
            self._write(f"tests per worker: {', '.join(counts)}", red=False)

    def _require_same_input(self) -> None:
        """Raise UsageError unless every worker has the controller's package, files, settings and scenarios."""
        own = recorder.build_manifest(self._config, self._scenario_nodeids, exit_status=None)
        for peer in self._peers.values():
            if peer.initial_manifest is None:
                peer.raise_start_error()
            differences = compare_with_worker(own, peer.initial_manifest)
            shard = peer.initial_manifest.shard
            has_same_scenarios = shard is not None and shard.of == shards.digest(self._scenario_nodeids)
            if not differences and not has_same_scenarios:
                differences = ["other scenarios"]
            if differences:
                expected = "the same package, files and settings as on this machine"
                error = UserInputError(peer.name, "; ".join(differences), expected, SAME_FILES_REMEDY)
                raise pytest.UsageError(str(error))

    def _choose_tests(self, node: Any) -> list[int]:
        """Return the indices of a worker's scenarios. The first worker also runs the ordinary tests."""
        nodeids = self._collections[node]
        if self._peers[node].index == 1:
            return list(range(len(nodeids)))
        return [index for index, nodeid in enumerate(nodeids) if nodeid in self._scenario_nodeids]

    def _list_progress(self) -> list[WorkerProgress]:
        progress = []
        for peer in self._peers.values():
            if peer.status_line:
                progress.append(WorkerProgress(peer.id, peer.status_line, peer.seconds_left))
        return progress

    def _write(self, line: str, *, red: bool) -> None:
        if reporter := self._config.pluginmanager.get_plugin("terminalreporter"):
            with live.hidden(self._config):
                reporter.write_line(clean(line), red=red)

    def _stop_workers(self, reason: str) -> None:
        """Interrupt all workers. A signal handler calls this, so it must not write to a channel itself."""
        if not self._is_stopping:
            self._is_stopping = True
            for peer in self._peers.values():
                threading.Thread(target=peer.stop, args=(reason,), daemon=True).start()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Save a failure at once, so that it counts even if this process is killed."""
        if self._has_begun and report.failed:
            self._merge_results()
            recorder.write_progress(self._config, self._scenario_nodeids)

    def pytest_runtest_logfinish(self) -> None:
        """Stop all workers once the session is to end early, as after a failure with ``-x``."""
        if self._has_begun and self._session.shouldfail:
            self._stop_workers(str(self._session.shouldfail))

    @pytest.hookimpl(tryfirst=True)
    def pytest_testnodedown(self, node: Any, error: object) -> None:
        """Handle a worker that ended before the run began, died, or was interrupted."""
        peer = self._peers[node]
        if not self._has_begun:
            if self._has_scenarios:
                peer.raise_start_error(error)
            return

        if peer.exit_status is None:
            self._write(f"rmqha: {peer.name} died; its remaining tests are not run", red=True)
            with contextlib.suppress(Exception):  # _remove_stacks_again reports a lasting failure
                peer.remove_stack()  # at once, because the other stacks need the cores
        elif peer.interrupt_reason and not self._is_stopping:
            self._interrupted_peer = peer
            self._stop_workers(peer.interrupt_reason)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self, session: pytest.Session) -> Generator[None, object, object]:
        with self.supervise(session):
            return (yield)

    @contextlib.contextmanager
    def supervise(self, session: pytest.Session) -> Iterator[None]:
        """End as a serial session would, once the workers have ended."""
        try:
            yield
        except KeyboardInterrupt:
            # pytest-xdist raises this after -x too, where a serial session fails instead.
            is_stopped_by_failure = self._has_begun and session.shouldfail
            if not is_stopped_by_failure:
                raise
        finally:
            live.end(self._config)
        if self._has_begun:
            self._config.stash[CLEAN_STOP].check()
            if self._interrupted_peer:
                pytest.exit(self._interrupted_peer.interrupt_reason, returncode=self._interrupted_peer.exit_status)
            if session.shouldfail:
                raise session.Failed(session.shouldfail)

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Wait for the workers, clean up after the dead ones, and hand their results to ``ending.finish``."""
        config = self._config
        if not self._has_collected:
            return
        config.stash[CLEAN_STOP].forget_deadline()
        self._await_workers()
        if self._has_begun:
            self._finish_run(session)
        elif session.exitstatus == pytest.ExitCode.USAGE_ERROR and ACCEPTED in config.stash:
            del config.stash[ACCEPTED]  # a refused run writes no manifest

    def _finish_run(self, session: pytest.Session) -> None:
        """Gather the results, and fail the session if a worker died or anything is missing."""
        run = self._config.stash[RUN]
        peers = self._peers.values()
        dead = [peer for peer in peers if peer.exit_status is None]
        self._remove_stacks_again(dead)

        gaps = self._gather_evidence()
        if dead:
            names = " and ".join(peer.name for peer in dead)
            run.facts["ended_by"] = f"{names} died"
        if gaps:
            run.facts |= {"gaps": [Gap(text) for text in gaps], "lacking": gaps}

        if any(peer.exit_status == pytest.ExitCode.INTERNAL_ERROR for peer in peers):
            session.exitstatus = pytest.ExitCode.INTERNAL_ERROR
        elif dead or gaps or self._has_unreached():
            ending.fail_if_successful(session)

    def _remove_stacks_again(self, dead_peers: Sequence[Peer]) -> None:
        """Repeat the removal made when each worker died, because a command that it started may have outlived it."""
        warnings = []
        for peer in dead_peers:
            try:
                peer.remove_stack()
            except Exception as error:
                problem = remote.describe_error(error)
                warnings.append(f"the stack of {peer.name} could not be removed ({problem})")
        for warning in warnings:
            self._write(f"rmqha: {warning}; run rmqha clean on its machine", red=True)

    def _gather_evidence(self) -> list[str]:
        """Merge the workers' results, and move their files to the run's folder. Return what is missing or differs."""
        gaps = list(self._merge_results())
        for peer in self._peers.values():
            gaps += peer.problems
        try:
            move_evidence([peer.folder for peer in self._peers.values()], self._config.stash[RUN].folder)
        except OSError as error:
            gaps.append(f"the evidence of the workers could not be gathered: {error}")
        return gaps

    def _has_unreached(self) -> bool:
        """Return whether a selected test has neither a record nor a reason for its deselection."""
        stash = self._config.stash
        done = {record.nodeid for record in stash[RUN].records} | {test.nodeid for test in stash[RUN].deselected}
        return not done.issuperset(self._scenario_nodeids)

    def _await_workers(self) -> None:
        """Stop the workers that still run, as after an error. A second Ctrl-C has asked not to wait for them."""
        self._stop_workers("the controller has ended")
        timeout = 0 if self._config.stash[CLEAN_STOP].is_impatient else STOP_TIMEOUT
        deadline = now() + timeout
        for peer in self._peers.values():
            peer.await_end(max(0.0, deadline - now()))

    def _merge_results(self) -> list[str]:
        """Make the workers' results so far those of this session. Return the ways in which their stacks differ."""
        stash = self._config.stash
        chosen = self._scenario_nodeids
        manifests = []
        for peer in self._peers.values():
            if manifest := peer.read_manifest():
                manifests.append(manifest)
        records, facts, differences = merge_workers(manifests)
        stash[RUN].records[:] = sorted(records, key=lambda record: chosen.index(record.nodeid))
        self._merge_inapplicable_tests(manifests)
        stash[RUN].facts |= cast("Facts", facts)  # with the keys that users' hooks have added
        return differences

    def _merge_inapplicable_tests(self, manifests: Sequence[Manifest]) -> None:
        """List as deselected, once each, the tests that a worker found not to apply, or to lack disks."""
        deselected = self._config.stash[RUN].deselected.copy()
        for manifest in manifests:
            for test in manifest.left_out:
                if test.nodeid in self._scenario_nodeids and test.code in ("not_applicable", "no_disks"):
                    deselected.append(test)
        self._config.stash[RUN].deselected[:] = dict.fromkeys(deselected)
