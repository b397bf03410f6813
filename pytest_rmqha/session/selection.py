"""Selects and orders the collected scenarios, and rejects invalid combinations before the stack starts.

A test is *deselected* if it does not apply to the stack, was not asked for, belongs to another shard, or has a verdict
in a resumed run. Reports list each such test with its reason.
"""

from __future__ import annotations

import difflib
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

import pytest

from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.config.loading.alarm_checks import find_alarm_checks
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.execution.mirroring import declares_mirroring
from pytest_rmqha.model.expectations.series import REFERENCE
from pytest_rmqha.model.notes import format_count
from pytest_rmqha.results.model import WITHHELD, Reason
from pytest_rmqha.results.runs import shards
from pytest_rmqha.results.runs.records import NOT_CHOSEN, ONLY_SCHEDULES, Deselected, requires_profile
from pytest_rmqha.results.untested import SINGLE_BROKER
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.scenarios.catalogue import PARTITIONS, Scenario, Trait
from pytest_rmqha.session.capabilities import CAPABILITIES, Lack, explain_missing, explain_unsupported
from pytest_rmqha.session.config_base import explain_untested_rollout, has_nothing_to_roll_out
from pytest_rmqha.session.experiments import ExperimentGroup, group_by_experiment
from pytest_rmqha.session.markers import MARKS, SEVERAL, Marks, read
from pytest_rmqha.session.redundancy import NOT_HIGHLY_AVAILABLE
from pytest_rmqha.session.upgrade import derive_gate_settings
from pytest_rmqha.settings.parsers import ShardSelection
from pytest_rmqha.settings.settings import PROFILES, Settings

Objection = Reason | str
"""Why a test must not run. A plain string is short for a ``Reason`` with the code "not_applicable"."""
NO_OBJECTION = ""

NOT_NAMED = Reason("not chosen on the command line (--rmq-scenario)", NOT_CHOSEN.code)
MAX_MARKER_ERRORS = 20
RERUN_OPTIONS = ("reruns", "retries", "force_flaky")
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
) -> Objection:
    """Return why the test is deselected, or ``NO_OBJECTION`` if it runs."""
    if "campaign" in marks.requires and settings.campaign is None:
        return "requires --rmq-campaign"
    if "replay" in marks.requires and settings.replay is None:
        return "requires --rmq-replay"
    if "upgrade" not in marks.requires:
        settings = derive_gate_settings(settings)
    elif settings.upgrade_first and not marks.has(Trait.REHEARSAL):
        return "upgrades the stack itself, so it runs only with rmqha verify --upgrade-to"
    if reason := _explain_inapplicable(marks, settings, files, user_capabilities):
        return reason
    if (settings.campaign or settings.replay) and not marks.schedule_option:
        return ONLY_SCHEDULES
    return NO_OBJECTION


def _explain_inapplicable(
    marks: Marks, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> Objection:
    """Return the first objection that one of the checks has."""
    if marks.has(Trait.REDUNDANCY) and settings.subject == SINGLE_BROKER:
        return NOT_HIGHLY_AVAILABLE
    return (
        _check_options(marks, settings, files)
        or _check_consent(marks, settings)
        or _check_profile(marks, settings, files, user_capabilities)
        or _check_stack(marks, settings, files, user_capabilities)
    )


def _check_stack(
    marks: Marks, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> Objection:
    """Check what the test requires of the stack, in any profile."""
    return (
        _check_reference(marks, settings)
        or _check_proxied_services(marks, files)
        or _check_variant(marks, settings)
        or _check_backend(marks, settings)
        or explain_missing(marks.requires, files.topology, settings.series, user_capabilities)
        or _check_mirroring(marks, files)
    )


def _check_options(marks: Marks, settings: Settings, files: Configuration) -> Objection:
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
    return NO_OBJECTION


def _check_consent(marks: Marks, settings: Settings) -> Objection:
    if settings.allow_clients and marks.on_servers == SEVERAL:
        return Reason("strikes several members at once, which --allow-clients rules out", WITHHELD)
    if "reboots" in marks.requires and settings.no_reboot:
        return Reason("reboots the hosts, which --no-reboot rules out", WITHHELD)
    return NO_OBJECTION


def _check_profile(
    marks: Marks, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> Objection:
    """Check the profile. On a stack that is not disposable, ``rmq_on_servers`` takes its place."""
    if not is_disposable(settings):
        return NO_OBJECTION if marks.on_servers else _check_backend(marks, settings)
    if marks.has(Trait.ALARM_CHECKS) and find_alarm_checks(files.topology, files.members):
        return NO_OBJECTION
    if PROFILES.index(marks.profile) > PROFILES.index(settings.profile):
        suits_stack = not _check_stack(marks, settings, files, user_capabilities)
        return replace(requires_profile(marks.profile), suits_stack=suits_stack)
    return NO_OBJECTION


def _check_reference(marks: Marks, settings: Settings) -> Objection:
    if settings.is_reference:
        return NO_OBJECTION
    if marks.kind == catalogue.DEMONSTRATION:
        return Reason("demonstrations run only on the reference stack", "demonstration")
    if "reference" in marks.requires:
        return "requires the reference configuration (its logging or recovery settings)"
    return NO_OBJECTION


def _check_proxied_services(marks: Marks, files: Configuration) -> Objection:
    if not files.topology.balancers:
        return NO_OBJECTION
    has_vip = bool(files.topology.vip)
    needs_amqp = "proxy_amqp" in marks.requires or (has_vip and "vip_amqp" in marks.requires)
    needs_management = has_vip and "vip_management" in marks.requires

    missing = []
    if needs_amqp and files.services.amqp_at_vip is None:
        missing.append("AMQP")
    if needs_management and files.services.management_at_vip is None:
        missing.append("the management API")
    if not missing:
        return NO_OBJECTION
    entry = "the VIP" if has_vip else "the proxy"
    return f"requires {' and '.join(missing)} behind {entry}, which no haproxy.cfg provides"


def _check_variant(marks: Marks, settings: Settings) -> Objection:
    if not marks.variant:
        return NO_OBJECTION
    if not settings.is_reference:
        return f"variant {marks.variant} applies only to the reference configuration"
    if settings.series.configured_like != REFERENCE and _replaces_broker_files(marks.variant):
        return f"variant {marks.variant} requires the broker configuration of RabbitMQ {REFERENCE}"
    return NO_OBJECTION


def _replaces_broker_files(variant: str) -> bool:
    return any(shipped.variant_folder(variant).glob("rabbitmq*"))


def _check_backend(marks: Marks, settings: Settings) -> Objection:
    return explain_unsupported(marks.capabilities, get_backend(settings).CAPABILITIES)


def _check_mirroring(marks: Marks, files: Configuration) -> Objection:
    if "mirroring_policy" in marks.requires and not declares_mirroring(files):
        return "requires a policy that mirrors queues, and this stack has none"
    return NO_OBJECTION


def refine_reason(
    test: Deselected, marks: Marks, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> Deselected:
    """Prefer a reason from the stack or profile to the less informative "deselected on the command line"."""
    if test.code != NOT_CHOSEN.code:
        return test
    reason = explain_deselection(marks, settings, files, user_capabilities)
    return Deselected.because(reason, test.nodeid, test.ids, test.kind) if reason else test


@dataclass
class Selection:
    """The selected and deselected tests. ``all_shards`` holds the node ids that run in any shard."""

    selected: list[pytest.Item]
    deselected: list[pytest.Item] = field(default_factory=list)
    reasons: list[Deselected] = field(default_factory=list)
    all_shards: tuple[str, ...] = ()

    def deselect(self, find_reason: Callable[[pytest.Item], Objection]) -> None:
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
    _deselect_unwanted(selection, settings, files, user_capabilities)
    selection.all_shards = tuple(item.nodeid for item in selection.selected)
    if settings.shard is not None and selection.selected:
        _deselect_other_shards(selection, settings.shard, may_idle=may_idle)
    if settled:
        selection.deselect(lambda item: settled.get(item.nodeid, NO_OBJECTION))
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


def _deselect_unwanted(
    selection: Selection, settings: Settings, files: Configuration, user_capabilities: Mapping[str, Lack]
) -> None:
    """Deselect the tests that do not apply, and those that ``--rmq-scenario`` does not name.

    An id in ``--rmq-scenario`` selects its tests in the current profile. If it has none there, it selects those of the
    larger profiles.
    """
    objections: dict[pytest.Item, Objection] = {}
    runnable_ids: set[str] = set()
    for item in selection.selected:
        objections[item] = explain_deselection(item.stash[MARKS], settings, files, user_capabilities)
        if not objections[item]:
            runnable_ids |= _get_upper_ids(item)

    if named_ids := _parse_named_ids(settings):
        ids_without_test = named_ids - runnable_ids
        largest_profile = replace(settings, profile=PROFILES[-1])
        for item in selection.selected:
            ids = _get_upper_ids(item)
            if ids & ids_without_test:
                objections[item] = explain_deselection(item.stash[MARKS], largest_profile, files, user_capabilities)
            elif ids.isdisjoint(named_ids) and not objections[item]:
                objections[item] = NOT_NAMED

    selection.deselect(lambda item: objections[item])


def _deselect_other_shards(selection: Selection, shard: ShardSelection, *, may_idle: bool) -> None:
    """Divide the experiments among the shards, and deselect the tests that this shard does not run."""
    items = sort_by_chapter(selection.selected)
    experiments = _list_divided_experiments(items)
    if len(experiments) < shard.count and not may_idle:
        expected = f"at most {format_count(len(experiments), 'shard')}, one per selected experiment"
        raise UserInputError("--rmq-shard", shard, expected, "use fewer shards")

    shard_count = min(shard.count, len(experiments))
    shards_by_test = _find_shards_by_test(items, experiments, shard_count)

    def find_objection(item: pytest.Item) -> Objection:
        if shard.index in shards_by_test[item]:
            return NO_OBJECTION
        return shards.why_elsewhere(min(shards_by_test[item]), shard_count)

    selection.deselect(find_objection)


def preview_shards(selected: Sequence[pytest.Item], count: int) -> dict[pytest.Item, Collection[int]]:
    """Return the shards that would run each test with ``count`` workers."""
    items = sort_by_chapter(selected)
    experiments = _list_divided_experiments(items)
    return _find_shards_by_test(items, experiments, min(count, len(experiments)))


def _list_divided_experiments(items: Sequence[pytest.Item]) -> Sequence[ExperimentGroup]:
    """Leave out the checks of every stack, unless nothing else is selected."""
    assignable = [item for item in items if not item.stash[MARKS].runs_in_every_shard]
    return group_by_experiment(assignable or items)


def _find_shards_by_test(
    items: Sequence[pytest.Item], experiments: Sequence[ExperimentGroup], shard_count: int
) -> dict[pytest.Item, Collection[int]]:
    """Return the shards that run each test: one for a test of the ``experiments``, and possibly more for any other."""
    shard_of = _assign_tests(experiments, shard_count)
    position = {item.nodeid: number for number, item in enumerate(items)}
    fault_tests = [experiment.nodeids[0] for experiment in experiments if experiment.faults]

    shards_by_test: dict[pytest.Item, Collection[int]] = {}
    for item in items:
        if item.nodeid in shard_of:
            shards_by_test[item] = [shard_of[item.nodeid]]
            continue
        earlier_fault_tests = [nodeid for nodeid in fault_tests if position[nodeid] < position[item.nodeid]]
        shards_with_faults = [shard_of[nodeid] for nodeid in earlier_fault_tests]
        after_faults = item.stash[MARKS].has(Trait.AFTER_FAULTS)
        shards_by_test[item] = shards.find_shards_for_check(shard_count, shards_with_faults, after_faults=after_faults)
    return shards_by_test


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

    The idle clients only have to stay connected for a long time, so other experiments can run meanwhile. Those must not
    disconnect all clients, or the wait would begin again and delay the shard.
    """
    chosen = [experiment for experiment in experiments if _only_waits(experiment)]
    if not chosen:
        return []

    seconds_to_fill = max(shards.IDLE_SECONDS, _sum_seconds(experiments) / count)
    longest_first = sorted(experiments, key=lambda experiment: (-experiment.estimate.seconds, experiment.nodeids))
    for experiment in longest_first:
        fits = _sum_seconds([experiment, *chosen]) <= seconds_to_fill
        if fits and _keeps_clients_connected(experiment):
            chosen.append(experiment)

    other_experiments = len(experiments) - len(chosen)
    other_shards = count - 1
    if other_experiments < other_shards:  # the group would leave a shard empty
        return []
    return [experiment.nodeids[0] for experiment in chosen]


def _only_waits(experiment: ExperimentGroup) -> bool:
    return all(Trait.IDLE_CLIENTS in scenario.traits for scenario in experiment.scenarios)


def _keeps_clients_connected(experiment: ExperimentGroup) -> bool:
    """Return whether some connections survive. From the chapter after the partitions on, a fault may end all."""
    marks = experiment.items[0].stash[MARKS]
    if marks.variant or marks.fresh_cluster:
        return False
    return experiment.turn <= PARTITIONS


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
