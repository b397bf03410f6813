"""The plan of a session. The terminal, ``--json``, the status line and the running tests all read this one value."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from pytest_rmqha.backends.choice import is_disposable
from pytest_rmqha.deployment.facts.stack_timers import read_stack_timers
from pytest_rmqha.plan.durations import Durations, StackPace, add_idle_wait
from pytest_rmqha.plan.forecast import ExpectedVerdict, Forecast
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.selection.experiments import ExperimentGroup, group_by_experiment, pair_with_companions
from pytest_rmqha.plan.selection.order import list_final_restarts
from pytest_rmqha.plan.selection.sharding import preview_shards
from pytest_rmqha.plan.selection.tests import CollectedTest
from pytest_rmqha.results.model import Deselected
from pytest_rmqha.results.runs.digests import compute_config_digest
from pytest_rmqha.results.runs.estimates import BRING_UP, BRING_UP_OF_OWN_FILES, Estimate, Estimates
from pytest_rmqha.results.runs.manifest import newest_first
from pytest_rmqha.results.runs.shards import IDLE_SECONDS
from pytest_rmqha.scenarios.catalogue import Trait
from pytest_rmqha.settings.settings import Settings

SHARD_OF_ORDINARY_TESTS = 1


@dataclass(frozen=True, kw_only=True)
class Plan:
    """What a session runs, how long that takes, and what the files show about the result.

    Each derived value is computed when it is first read, and then kept. So a run pays only for what it uses.
    """

    settings: Settings
    tests: tuple[CollectedTest, ...]
    """The selected scenarios, in running order. A session that only plans also lists the plugin's ordinary tests."""
    inputs: Inputs | None
    """None if no test needs a stack."""
    forecast: Forecast | None
    """None without inputs or without tests."""
    deselected: tuple[Deselected, ...]
    collection_errors: tuple[str, ...]
    """The node ids that pytest could not collect."""

    @cached_property
    def scenario_tests(self) -> tuple[CollectedTest, ...]:
        return tuple(test for test in self.tests if test.marks.ids)

    @cached_property
    def experiments(self) -> tuple[ExperimentGroup, ...]:
        """The tests, grouped by the experiment that they share, in running order."""
        return tuple(group_by_experiment(self.tests))

    @cached_property
    def durations(self) -> dict[ExperimentGroup, Estimate]:
        """The estimate of each experiment, from the stack's files and its earlier runs."""
        durations = {experiment: self._estimator.of(experiment) for experiment in self.experiments}
        has_proxy = self.inputs is not None and bool(self.inputs.topology.balancers)
        return add_idle_wait(durations) if has_proxy else durations

    @property
    def start_up(self) -> Estimate:
        """The time that the stack takes to start."""
        return self._estimator.bring_up()

    @property
    def seconds(self) -> float:
        """The estimate of the whole run, with the start of the stack."""
        return sum(duration.seconds for duration in self.durations.values()) + self.start_up.seconds

    @property
    def most_shards(self) -> int:
        """The number of shards among which the scenarios can be divided."""
        if self.settings.campaign:  # each shard would run a whole campaign
            return 1
        return max(1, sum(1 for experiment in self.experiments if experiment.ids))

    def estimate_longest_shard(self, count: int) -> float:
        """Return the seconds of the busiest of ``count`` shards, with the division that a run would use."""
        if count == 1:
            return sum(duration.seconds for duration in self.durations.values())
        scenario_tests = [test for experiment in self.experiments for test in experiment.scenario_tests]
        shards_by_test = preview_shards(scenario_tests, count)

        seconds_by_shard: defaultdict[int, float] = defaultdict(float)
        for experiment, duration in self.durations.items():
            its_shards = shards_by_test[experiment.scenario_tests[0]] if experiment.ids else [SHARD_OF_ORDINARY_TESTS]
            for shard in its_shards:
                seconds_by_shard[shard] += duration.seconds
        longest = max(seconds_by_shard.values())
        has_idle_clients = any(experiment.has(Trait.IDLE_CLIENTS) for experiment in self.experiments)
        return max(longest, IDLE_SECONDS) if has_idle_clients else longest

    @cached_property
    def final_restarts(self) -> frozenset[str]:
        """The node ids of the tests that restart the cluster, and after which no client stays connected for long."""
        scenario_experiments = [experiment for experiment in self.experiments if experiment.ids]
        return frozenset(test.nodeid for test in list_final_restarts(scenario_experiments))

    @property
    def can_run(self) -> bool:
        """Whether all tests were collected, and the preflight would let the run start."""
        is_refused = self.forecast is not None and bool(self.forecast.refusing_errors)
        return not is_refused and not self.collection_errors

    @property
    def expected_verdict(self) -> ExpectedVerdict | None:
        return self.forecast.expected_verdict if self.forecast and self.can_run else None

    @cached_property
    def _estimator(self) -> Durations:
        settings = self.settings
        manifests = newest_first(settings.reports)
        if self.forecast is None:
            return Durations(Estimates(manifests, topology=settings.subject, version=settings.version), StackPace())

        inputs = self.forecast.inputs
        files = inputs.files
        digest = compute_config_digest(settings, files) if manifests else ""
        history = Estimates(manifests, topology=settings.subject, version=settings.version, config_digest=digest)
        stack = StackPace(
            timers=read_stack_timers(files),
            brokers=len(files.topology.brokers),
            turns=len(files.topology.balancers) + len(files.other_vips),
            is_copy=is_disposable(settings),
            bring_up=BRING_UP_OF_OWN_FILES if files.own and is_disposable(settings) else BRING_UP,
            failing_promises=self.forecast.failing_promises,
        )
        pairs = pair_with_companions(self.tests) if inputs.may_share_faults else ()
        return Durations(history, stack, companions={companion.nodeid for _lead, companion in pairs})


def build_plan(
    settings: Settings,
    tests: Sequence[CollectedTest],
    inputs: Inputs | None = None,
    *,
    deselected: Sequence[Deselected] = (),
    collection_errors: Sequence[str] = (),
) -> Plan:
    """Return the plan of the selected ``tests``, which are in running order.

    The ``inputs`` are those that ``read_inputs`` has returned for the settings. They come first, because the selection
    depends on them.
    """
    forecast = None
    if inputs is not None and tests:
        scenarios = [scenario for test in tests for scenario in test.marks.scenarios]
        forecast = Forecast(inputs, tuple(dict.fromkeys(scenarios)))
    return Plan(
        settings=settings,
        tests=tuple(tests),
        inputs=inputs,
        forecast=forecast,
        deselected=tuple(deselected),
        collection_errors=tuple(collection_errors),
    )
