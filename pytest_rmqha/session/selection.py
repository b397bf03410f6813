"""Selects and orders the collected scenarios, and rejects invalid combinations before the stack starts.

Each ``_check_*`` function returns the reason to deselect a test, or "" to keep it. A reason that is a plain string
means that the test does not apply to the stack; any other kind is a ``Reason`` with its code.
"""

from __future__ import annotations

import difflib
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

import pytest

from pytest_rmqha import catalogue
from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.catalogue import PARTITIONS, Scenario
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.execution.mirroring import declares_mirroring
from pytest_rmqha.expectations.line import REFERENCE
from pytest_rmqha.report.caveats import SINGLE_BROKER
from pytest_rmqha.results.model import WITHHELD, Reason
from pytest_rmqha.runs import shards
from pytest_rmqha.runs.parsers import ShardSelection
from pytest_rmqha.runs.records import NOT_CHOSEN, ONLY_SCHEDULES, Deselected, requires_profile
from pytest_rmqha.runs.settings import PROFILES, Settings
from pytest_rmqha.session.capabilities import CAPABILITIES, Lack, explain_missing, explain_unsupported
from pytest_rmqha.session.config_base import explain_untested_rollout, has_nothing_to_roll_out
from pytest_rmqha.session.experiments import ExperimentGroup, group_by_experiment
from pytest_rmqha.session.markers import MARKS, SEVERAL, Marks, read
from pytest_rmqha.session.redundancy import NOT_HIGHLY_AVAILABLE, REDUNDANCY

NOT_NAMED = Reason("not chosen on the command line (--rmq-scenario)", NOT_CHOSEN.code)
MAX_MARKER_ERRORS = 20
RERUN_OPTIONS = ("reruns", "retries", "force_flaky")
CHECKS_AFTER_FAULTS = "G11"
"""The promise that checks a stack after its faults."""
INSTEAD_OF_SKIP = "use rmq_requires or rmq_profile, so that the report lists the reason"
REFUSED_MARKS = {
    "flaky": "a verdict is never retried",
    "xfail": "an expected failure is written as a demonstration, which asserts the damage and passes",
    "skip": INSTEAD_OF_SKIP,
    "skipif": INSTEAD_OF_SKIP,
}


def read_marks(
    items: Sequence[pytest.Item], scenarios: Mapping[str, Scenario], user_capabilities: Mapping[str, Lack]
) -> list[pytest.Item]:
    """Store ``Marks`` on every item and return the scenarios. Raise UsageError with all marker errors."""
    errors: list[str] = []
    known = tuple({**CAPABILITIES, **user_capabilities})
    for item in items:
        item.stash[MARKS], item_errors = read(item, scenarios, known)
        errors += dict.fromkeys(item_errors)

    selected = [item for item in items if item.stash[MARKS].ids]
    for item in selected:
        for name, reason in REFUSED_MARKS.items():
            if item.get_closest_marker(name):
                where = f"{item.nodeid}: marker {name}"
                errors.append(str(UserInputError(where, "it on a scenario", f"none: {reason}", "remove the marker")))

    if errors:
        lines = errors[:MAX_MARKER_ERRORS]
        if len(errors) > MAX_MARKER_ERRORS:
            lines.append(f"and {len(errors) - MAX_MARKER_ERRORS} more")
        raise pytest.UsageError("\n".join(lines))
    return selected


def refuse_repeats(config: pytest.Config) -> None:
    """Raise UsageError if another plugin would rerun failed scenarios."""
    for name in RERUN_OPTIONS:
        value = config.getoption(name, None) or _read_ini(config, name)
        if value and str(value) not in ("0", "False"):
            option = "--" + name.replace("_", "-")
            expected = "0, because a verdict is never retried: a stack that loses messages occasionally is not safe"
            error = UserInputError(option, value, expected, f"remove {option} (also from the ini file)")
            raise pytest.UsageError(str(error))


def _read_ini(config: pytest.Config, name: str) -> object:
    try:
        return config.getini(name)
    except (KeyError, ValueError):
        return None


def explain_deselection(
    marks: Marks, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> Reason | str:
    """Return why the test is deselected, or "" if it runs."""
    for name, option in (("campaign", settings.campaign), ("replay", settings.replay)):
        if name in marks.requires and option is None:
            return f"requires --rmq-{name}"
    if reason := _explain_inapplicable(marks, settings, files, user_capabilities):
        return reason
    if (settings.campaign or settings.replay) and not marks.schedule_option:
        return ONLY_SCHEDULES
    return ""


def _explain_inapplicable(
    marks: Marks, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> Reason | str:
    """Return the first reason why the test does not apply, or "". Each check returns its reason in the same way."""
    if REDUNDANCY in marks.ids and settings.subject == SINGLE_BROKER:
        return NOT_HIGHLY_AVAILABLE
    return (
        _check_options(marks, settings, files)
        or _check_consent(marks, settings)
        or _check_profile(marks, settings)
        or _check_reference(marks, settings)
        or _check_proxied_services(marks, files)
        or _check_variant(marks, settings)
        or _check_backend(marks, settings)
        or explain_missing(marks.requires, files.topology, settings.line, user_capabilities)
        or _check_mirroring(marks, files)
    )


def _check_options(marks: Marks, settings: Settings, files: Configuration) -> str:
    if "upgrade" in marks.requires and settings.upgrade_to is None:
        return "requires --rmq-upgrade-to"
    if "rollout" in marks.requires:
        if not settings.rollout:
            return "requires --rmq-rollout"
        if has_nothing_to_roll_out(settings, files):
            return "requires a change: the tested files equal the deployed ones"
        if reason := explain_untested_rollout(settings, files):
            return f"the rollout is not tested: {reason}"
    if "disks" in marks.requires and settings.disks == "off":
        return "requires disks, which --rmq-disks=off turns off"
    if "app" in marks.requires and settings.app is None:
        return "requires --rmq-app"
    return ""


def _check_consent(marks: Marks, settings: Settings) -> Reason | str:
    if settings.allow_clients and marks.on_servers == SEVERAL:
        return Reason("strikes several members at once, which --allow-clients rules out", WITHHELD)
    if "reboots" in marks.requires and settings.no_reboot:
        return Reason("reboots the hosts, which --no-reboot rules out", WITHHELD)
    return ""


def _check_profile(marks: Marks, settings: Settings) -> Reason | str:
    """Check the profile. On a stack that is not disposable, ``rmq_on_servers`` takes its place."""
    if not is_disposable(settings):
        return "" if marks.on_servers else _check_backend(marks, settings)
    if PROFILES.index(marks.profile) > PROFILES.index(settings.profile):
        return requires_profile(marks.profile)
    return ""


def _check_reference(marks: Marks, settings: Settings) -> Reason | str:
    if settings.is_reference:
        return ""
    if marks.kind == catalogue.DEMONSTRATION:
        return Reason("demonstrations run only on the reference stack", "demonstration")
    if "reference" in marks.requires:
        return "requires the reference configuration (its logging or recovery settings)"
    return ""


def _check_proxied_services(marks: Marks, files: Configuration) -> str:
    if not files.topology.balancers:
        return ""
    has_vip = bool(files.topology.vip)
    needs_amqp = "proxy_amqp" in marks.requires or (has_vip and "vip_amqp" in marks.requires)
    needs_management = has_vip and "vip_management" in marks.requires

    missing = []
    if needs_amqp and files.services.amqp_at_vip is None:
        missing.append("AMQP")
    if needs_management and files.services.management_at_vip is None:
        missing.append("the management API")
    if not missing:
        return ""
    entry = "the VIP" if has_vip else "the proxy"
    return f"requires {' and '.join(missing)} behind {entry}, which no haproxy.cfg provides"


def _check_variant(marks: Marks, settings: Settings) -> str:
    if not marks.variant:
        return ""
    if not settings.is_reference:
        return f"variant {marks.variant} applies only to the reference configuration"
    if settings.line.configured_like != REFERENCE and any(shipped.variant_folder(marks.variant).glob("rabbitmq*")):
        return f"variant {marks.variant} requires the broker configuration of RabbitMQ {REFERENCE}"
    return ""


def _check_backend(marks: Marks, settings: Settings) -> str:
    return explain_unsupported(marks.capabilities, get_backend(settings).CAPABILITIES)


def _check_mirroring(marks: Marks, files: Configuration) -> str:
    if "mirroring_policy" in marks.requires and not declares_mirroring(files):
        return "requires a policy that mirrors queues, and this stack has none"
    return ""


def refine_reason(
    test: Deselected, marks: Marks, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> Deselected:
    """Prefer a reason from the stack or profile to the less informative "deselected on the command line"."""
    reason = explain_deselection(marks, settings, files, user_capabilities) if test.code == NOT_CHOSEN.code else ""
    return Deselected.because(reason, test.nodeid, test.ids, test.kind) if reason else test


@dataclass
class Selection:
    """The selected and deselected tests. ``all_shards`` holds the node ids that run in any shard."""

    selected: list[pytest.Item]
    deselected: list[pytest.Item] = field(default_factory=list)
    reasons: list[Deselected] = field(default_factory=list)
    all_shards: tuple[str, ...] = ()

    def deselect(self, find_reason: Callable[[pytest.Item], Reason | str]) -> None:
        """Deselect every test for which ``find_reason`` returns a reason."""
        kept = []
        for item in self.selected:
            reason = find_reason(item)
            if reason:
                self.deselected.append(item)
                marks = item.stash[MARKS]
                self.reasons.append(Deselected.because(reason, item.nodeid, marks.ids, marks.kind))
            else:
                kept.append(item)
        self.selected = kept


def select(
    items: Sequence[pytest.Item],
    settings: Settings,
    files: Configuration,
    user_capabilities: Mapping[str, Lack],
    settled: Mapping[str, Reason] | None = None,
    *,
    may_idle: bool = False,
) -> Selection:
    """Select the tests that apply to the stack, belong to this shard and are not ``settled`` by an earlier run.

    Sharding comes before resuming, so that a resumed shard keeps the same tests. With ``may_idle``, a shard can be
    empty.
    """
    selection = Selection(list(items))
    selection.deselect(_build_scenario_filter(items, settings, files, user_capabilities))
    selection.all_shards = tuple(item.nodeid for item in selection.selected)
    if settings.shard is not None and selection.selected:
        selection.deselect(_build_shard_filter(sort_by_chapter(selection.selected), settings.shard, may_idle))
    if settled:
        selection.deselect(lambda item: settled.get(item.nodeid, ""))
    return selection


def _parse_named_ids(settings: Settings) -> set[str]:
    """Return the ids in ``--rmq-scenario``, in upper case."""
    if not settings.scenario:
        return set()
    return {name.strip().upper() for name in settings.scenario.split(",")}


def _get_upper_ids(item: pytest.Item) -> set[str]:
    return {name.upper() for name in item.stash[MARKS].ids}


def refuse_unknown_ids(settings: Settings, collected: Collection[str]) -> None:
    """Raise UserInputError if ``--rmq-scenario`` names an id that no collected test has."""
    known = {name.upper() for name in collected}
    if unknown := sorted(_parse_named_ids(settings) - known):
        close = difflib.get_close_matches(unknown[0], known, n=3)
        remedy = f"write {' or '.join(close)}" if close else "copy the ids from a report, separated by commas"
        got = ", ".join(map(repr, unknown))
        raise UserInputError("--rmq-scenario", got, "the ids of collected scenarios, such as G4,V1", remedy)


def _build_scenario_filter(
    items: Sequence[pytest.Item], settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> Callable[[pytest.Item], Reason | str]:
    """Return a function that gives the reason for deselecting a test that does not apply or is not named.

    An id in ``--rmq-scenario`` selects its tests in the current profile. If it has none there, it selects those of the
    larger profiles.
    """
    named = _parse_named_ids(settings)
    reasons = {item: explain_deselection(item.stash[MARKS], settings, files, user_capabilities) for item in items}
    named_without_test = set(named)
    for item in items:
        if not reasons[item]:
            named_without_test -= _get_upper_ids(item)

    def find_reason(item: pytest.Item) -> Reason | str:
        ids = _get_upper_ids(item)
        if ids & named_without_test:
            with_largest_profile = replace(settings, profile=PROFILES[-1])
            return explain_deselection(item.stash[MARKS], with_largest_profile, files, user_capabilities)
        if reasons[item]:
            return reasons[item]
        if named and ids.isdisjoint(named):
            return NOT_NAMED
        return ""

    return find_reason


def _build_shard_filter(
    items: Sequence[pytest.Item], shard: ShardSelection, may_idle: bool
) -> Callable[[pytest.Item], Reason | str]:
    """Return a function that gives the reason for deselecting a test of another shard.

    Raise UserInputError if a shard would be empty, unless it ``may_idle``. Tests of ``shards.ON_EVERY_STACK`` are not
    assigned to one shard.
    """
    assignable = [item for item in items if not shards.ON_EVERY_STACK.issuperset(item.stash[MARKS].ids)]
    experiments = group_by_experiment(assignable or items)
    if may_idle:
        shard = ShardSelection(shard.index, min(shard.count, len(experiments)))
    elif len(experiments) < shard.count:
        expected = f"at most {format_count(len(experiments), 'shard')}, one per selected experiment"
        raise UserInputError("--rmq-shard", shard, expected, "use fewer shards")

    shard_of = _assign_tests(experiments, shard.count)
    position = {item.nodeid: number for number, item in enumerate(items)}
    fault_tests = [experiment.nodeids[0] for experiment in experiments if experiment.faults]

    def find_shards(item: pytest.Item) -> Collection[int]:
        if item.nodeid in shard_of:
            return (shard_of[item.nodeid],)
        shards_with_earlier_fault = [
            shard_of[nodeid] for nodeid in fault_tests if position[nodeid] < position[item.nodeid]
        ]
        after_faults = CHECKS_AFTER_FAULTS in item.stash[MARKS].ids
        return shards.find_shards_for_check(shard.count, shards_with_earlier_fault, after_faults=after_faults)

    def find_reason(item: pytest.Item) -> Reason | str:
        own_shards = find_shards(item)
        return "" if shard.index in own_shards else shards.why_elsewhere(min(own_shards), shard.count)

    return find_reason


def _assign_tests(experiments: Sequence[ExperimentGroup], count: int) -> dict[str, int]:
    """Return the shard of each test. The tests of an experiment go where its first test goes."""
    costs = {experiment.nodeids[0]: experiment.estimate.seconds for experiment in experiments}
    shard_of_first = shards.assign_shards(costs, count, _group_with_idle_clients(experiments, count))
    shard_of = {}
    for experiment in experiments:
        for nodeid in experiment.nodeids:
            shard_of[nodeid] = shard_of_first[experiment.nodeids[0]]
    return shard_of


def _group_with_idle_clients(experiments: Sequence[ExperimentGroup], count: int) -> list[str]:
    """Return the first tests of the experiments that share a shard with the idle clients.

    These must leave some clients connected. After a restart of the cluster or a balancer fault, the clients' wait
    would begin again and delay the shard.
    """
    chosen = [experiment for experiment in experiments if shards.IDLE_CLIENTS.issuperset(experiment.ids)]
    if not chosen:
        return []

    share = max(shards.IDLE_SECONDS, _sum_seconds(experiments) / count)
    longest_first = sorted(experiments, key=lambda experiment: (-experiment.estimate.seconds, experiment.nodeids))
    for experiment in longest_first:
        marks = experiment.items[0].stash[MARKS]
        keeps_clients = experiment.turn <= PARTITIONS and not (marks.variant or marks.fresh_cluster)
        if keeps_clients and _sum_seconds([experiment, *chosen]) <= share:
            chosen.append(experiment)

    leaves_a_shard_empty = len(experiments) - len(chosen) < count - 1
    return [] if leaves_a_shard_empty else [experiment.nodeids[0] for experiment in chosen]


def _sum_seconds(experiments: Sequence[ExperimentGroup]) -> float:
    return sum(experiment.estimate.seconds for experiment in experiments)


def sort_by_chapter(items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Sort by variant (the plain configuration first) and then by chapter, with fresh clusters last.

    A fresh cluster is built with its variant, so switching variants costs nothing there.
    """

    def key(item: pytest.Item) -> tuple[bool, str, int]:
        marks = item.stash[MARKS]
        chapter = min(scenario.turn for scenario in marks.scenarios)
        return marks.fresh_cluster, marks.variant or "", chapter

    return sorted(items, key=key)


def replace_scenarios(
    items: list[pytest.Item], scenarios: Sequence[pytest.Item], ordered: Sequence[pytest.Item]
) -> None:
    """Replace ``scenarios`` in ``items`` with ``ordered``, leaving other tests in place."""
    replaced = set(scenarios)
    waiting = deque(ordered)
    placed = []
    for item in items:
        if item not in replaced:
            placed.append(item)
        elif waiting:
            placed.append(waiting.popleft())
    items[:] = placed


def refuse_conflicting_markers(items: Sequence[pytest.Item]) -> None:
    """Raise UsageError if tests that share an experiment, which runs only once, have conflicting markers."""
    for experiment in group_by_experiment(items):
        markers = set()
        for item in experiment.items:
            marks = item.stash[MARKS]
            allowed_patterns = frozenset(log.pattern.pattern for log in marks.allowed_logs)
            markers.add((marks.fresh_cluster, allowed_patterns))
        if len(markers) > 1:
            error = UserInputError(
                f"markers of tests that share the experiment {experiment.name}",
                f"different ones on {', '.join(experiment.nodeids)}",
                "the same rmq_fresh_cluster and rmq_allows_log on each, because the experiment runs once",
                "put them on all of these tests",
            )
            raise pytest.UsageError(str(error))
