"""Selects and orders the collected scenarios, and rejects invalid combinations before the stack starts."""

from __future__ import annotations

import difflib
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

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
RERUN_OPTIONS = ("reruns", "retries", "force_flaky")
REFUSED_MARKS = {
    "flaky": "a verdict is never retried",
    "xfail": "an expected failure is written as a demonstration, which asserts the damage and passes",
    **dict.fromkeys(("skip", "skipif"), "use rmq_requires or rmq_profile, so that the report lists the reason"),
}


def read_marks(
    items: Sequence[pytest.Item], scenarios: Mapping[str, Scenario], more: Mapping[str, Lack]
) -> list[pytest.Item]:
    """Store ``Marks`` on every item and return the scenarios. Raise UsageError with all marker errors."""
    errors: list[str] = []
    known = tuple({**CAPABILITIES, **more})
    for item in items:
        item.stash[MARKS], found = read(item, scenarios, known)
        errors += dict.fromkeys(found)
    selected = [item for item in items if item.stash[MARKS].ids]
    for item in selected:
        errors += [
            str(
                UserInputError(
                    f"{item.nodeid}: marker {name}", "it on a scenario", f"none: {reason}", "remove the marker"
                )
            )
            for name, reason in REFUSED_MARKS.items()
            if item.get_closest_marker(name)
        ]
    if errors:
        raise pytest.UsageError("\n".join(errors[:20] + ([f"and {len(errors) - 20} more"] if len(errors) > 20 else [])))
    return selected


def refuse_repeats(config: pytest.Config) -> None:
    """Raise UsageError if another plugin would rerun failed scenarios."""
    for name in RERUN_OPTIONS:
        value = config.getoption(name, None) or _ini(config, name)
        if value and str(value) not in ("0", "False"):
            option = "--" + name.replace("_", "-")
            expected = "0, because a verdict is never retried: a stack that loses messages occasionally is not safe"
            error = UserInputError(option, value, expected, f"remove {option} (also from the ini file)")
            raise pytest.UsageError(str(error))


def _ini(config: pytest.Config, name: str) -> object:
    try:
        return config.getini(name)
    except (KeyError, ValueError):
        return None


def explain_deselection(
    marks: Marks, settings: Settings, files: Configuration, more: Mapping[str, Lack]
) -> Reason | str:
    """Return why the test is deselected, or "" if it runs."""
    for name, option in (("campaign", settings.campaign), ("replay", settings.replay)):
        if name in marks.requires and option is None:
            return f"requires --rmq-{name}"
    if reason := _explain_inapplicable(marks, settings, files, more):
        return reason
    is_schedule = {"campaign", "replay"} & set(marks.requires)
    return ONLY_SCHEDULES if (settings.campaign or settings.replay) and not is_schedule else ""


def _explain_inapplicable(
    marks: Marks, settings: Settings, files: Configuration, more: Mapping[str, Lack]
) -> Reason | str:
    if REDUNDANCY in marks.ids and settings.subject == SINGLE_BROKER:
        return NOT_HIGHLY_AVAILABLE
    if "upgrade" in marks.requires and settings.upgrade_to is None:
        return "requires --rmq-upgrade-to"
    if "rollout" in marks.requires and not settings.rollout:
        return "requires --rmq-rollout"
    if "rollout" in marks.requires and has_nothing_to_roll_out(settings, files):
        return "requires a change: the tested files equal the deployed ones"
    if "rollout" in marks.requires and (reason := explain_untested_rollout(settings, files)):
        return f"the rollout is not tested: {reason}"
    if "disks" in marks.requires and settings.disks == "off":
        return "requires disks, which --rmq-disks=off turns off"
    if "app" in marks.requires and settings.app is None:
        return "requires --rmq-app"
    if settings.allow_clients and marks.on_servers == SEVERAL:
        return Reason("strikes several members at once, which --allow-clients rules out", WITHHELD)
    if "reboots" in marks.requires and settings.no_reboot:
        return Reason("reboots the hosts, which --no-reboot rules out", WITHHELD)
    if not is_disposable(settings) and not marks.on_servers:
        return explain_unsupported(marks.capabilities, get_backend(settings).CAPABILITIES)
    if PROFILES.index(marks.profile) > PROFILES.index(settings.profile) and is_disposable(settings):
        return requires_profile(marks.profile)
    if marks.kind == catalogue.DEMONSTRATION and not settings.is_reference:
        return Reason("demonstrations run only on the reference stack", "demonstration")
    if "reference" in marks.requires and not settings.is_reference:
        return "requires the reference configuration (its logging or recovery settings)"
    if files.topology.balancers and (reason := _check_proxied_services(marks, files)):
        return reason
    if marks.variant and not settings.is_reference:
        return f"variant {marks.variant} applies only to the reference configuration"
    if (
        marks.variant
        and settings.line.configured_like != REFERENCE
        and any(shipped.variant_folder(marks.variant).glob("rabbitmq*"))
    ):
        return f"variant {marks.variant} requires the broker configuration of RabbitMQ {REFERENCE}"
    if reason := explain_unsupported(marks.capabilities, get_backend(settings).CAPABILITIES):
        return reason
    if reason := explain_missing(marks.requires, files.topology, settings.line, more):
        return reason
    if "mirroring_policy" in marks.requires and not declares_mirroring(files):
        return "requires a policy that mirrors queues, and this stack has none"
    return ""


def _check_proxied_services(marks: Marks, files: Configuration) -> str:
    services, has_vip = files.services, bool(files.topology.vip)
    endpoints = {"proxy_amqp": ("AMQP", services.amqp_at_vip)}
    if has_vip:
        endpoints["vip_amqp"] = ("AMQP", services.amqp_at_vip)
        endpoints["vip_management"] = ("the management API", services.management_at_vip)
    missing = {name for needed, (name, endpoint) in endpoints.items() if needed in marks.requires and endpoint is None}
    names, entry = " and ".join(sorted(missing)), "the VIP" if has_vip else "the proxy"
    return f"requires {names} behind {entry}, which no haproxy.cfg provides" if missing else ""


def refine_reason(
    one: Deselected, marks: Marks, settings: Settings, files: Configuration, more: Mapping[str, Lack]
) -> Deselected:
    """Prefer a reason from the stack or profile to "deselected on the command line", because it is more informative."""
    reason = explain_deselection(marks, settings, files, more) if one.code == NOT_CHOSEN.code else ""
    return Deselected.because(reason, one.nodeid, one.ids, one.kind) if reason else one


@dataclass
class Selection:
    """The selected and deselected tests. ``all_shards`` holds the node ids that run in any shard."""

    runs: list[pytest.Item]
    out: list[pytest.Item] = field(default_factory=list)
    reasons: list[Deselected] = field(default_factory=list)
    all_shards: tuple[str, ...] = ()

    def leave_out(self, why: Callable[[pytest.Item], Reason | str]) -> None:
        """Deselect every test for which ``why`` returns a reason."""
        kept = []
        for item in self.runs:
            reason = why(item)
            if reason:
                self.out.append(item)
                marks = item.stash[MARKS]
                self.reasons.append(Deselected.because(reason, item.nodeid, marks.ids, marks.kind))
            else:
                kept.append(item)
        self.runs = kept


def select(
    items: Sequence[pytest.Item],
    settings: Settings,
    files: Configuration,
    more: Mapping[str, Lack],
    settled: Mapping[str, Reason] | None = None,
    *,
    may_idle: bool = False,
) -> Selection:
    """Select the tests that apply to the stack, belong to this shard and are not ``settled`` by an earlier run.

    Sharding comes before resuming, so that a resumed shard keeps the same tests. With ``may_idle``, a shard can be empty.
    """
    selection = Selection(list(items))
    selection.leave_out(_build_scenario_filter(items, settings, files, more))
    selection.all_shards = tuple(item.nodeid for item in selection.runs)
    if settings.shard is not None and selection.runs:
        selection.leave_out(_build_shard_filter(in_order(selection.runs), settings.shard, may_idle))
    selection.leave_out(lambda item: (settled or {}).get(item.nodeid, ""))
    return selection


def _split_ids(settings: Settings) -> set[str]:
    return {name.strip().upper() for name in settings.scenario.split(",")} if settings.scenario else set()


def refuse_unknown_ids(settings: Settings, collected: Collection[str]) -> None:
    """Raise UserInputError if ``--rmq-scenario`` names an id that no collected test has."""
    known = {name.upper() for name in collected}
    if unknown := sorted(_split_ids(settings) - known):
        close = difflib.get_close_matches(unknown[0], known, n=3)
        remedy = f"write {' or '.join(close)}" if close else "copy the ids from a report, separated by commas"
        got = ", ".join(map(repr, unknown))
        raise UserInputError("--rmq-scenario", got, "the ids of collected scenarios, such as G4,V1", remedy)


def _build_scenario_filter(
    items: Sequence[pytest.Item], settings: Settings, files: Configuration, more: Mapping[str, Lack]
) -> Callable[[pytest.Item], Reason | str]:
    """Return a function that gives the reason for deselecting a test that does not apply or is not named.

    A named id runs as in the profile. If it has no test there, its tests of the larger profiles run.
    """
    named = _split_ids(settings)
    ids = {item: {name.upper() for name in item.stash[MARKS].ids} for item in items}
    reasons = {item: explain_deselection(item.stash[MARKS], settings, files, more) for item in items}
    outside = named.difference(*(ids[item] for item in items if not reasons[item]))

    def why(item: pytest.Item) -> Reason | str:
        if ids[item] & outside:
            return explain_deselection(item.stash[MARKS], replace(settings, profile=PROFILES[-1]), files, more)
        return reasons[item] or (NOT_NAMED if named and not ids[item] & named else "")

    return why


def _build_shard_filter(
    items: Sequence[pytest.Item], shard: ShardSelection, may_idle: bool
) -> Callable[[pytest.Item], Reason | str]:
    """Return a function that gives the reason for deselecting a test of another shard.

    Raise UserInputError if a shard would be empty, unless it ``may_idle``. Tests of ``shards.ON_EVERY_STACK`` are not assigned
    to one shard.
    """
    assignable = [item for item in items if not set(item.stash[MARKS].ids) <= shards.ON_EVERY_STACK] or list(items)
    experiments = group_by_experiment(assignable)
    if may_idle:
        shard = ShardSelection(shard.index, min(shard.count, len(experiments)))
    elif len(experiments) < shard.count:
        expected = f"at most {format_count(len(experiments), 'shard')}, one per selected experiment"
        raise UserInputError("--rmq-shard", shard, expected, "use fewer shards")
    costs = {experiment.nodeids[0]: experiment.estimate.seconds for experiment in experiments}
    parts = shards.assign_shards(costs, shard.count, _fill_idle_wait(experiments, shard.count))
    shard_of = {nodeid: parts[experiment.nodeids[0]] for experiment in experiments for nodeid in experiment.nodeids}
    position = {item.nodeid: number for number, item in enumerate(items)}
    with_faults = {
        position[experiment.nodeids[0]]: parts[experiment.nodeids[0]] for experiment in experiments if experiment.faults
    }

    def asked_in(item: pytest.Item) -> Collection[int]:
        if item.nodeid in shard_of:
            return (shard_of[item.nodeid],)
        before = [part for number, part in with_faults.items() if number < position[item.nodeid]]
        return shards.find_shards_for_check(shard.count, before, after_faults="G11" in item.stash[MARKS].ids)

    def why(item: pytest.Item) -> Reason | str:
        own_shards = asked_in(item)
        return "" if shard.index in own_shards else shards.why_elsewhere(min(own_shards), shard.count)

    return why


def _fill_idle_wait(experiments: Sequence[ExperimentGroup], count: int) -> list[str]:
    """Return the first tests of the experiments that share a shard with the idle clients, and leave some of them connected.

    After a restart of the cluster or a balancer fault, the wait of these clients would begin again and delay the shard.
    """
    chosen = [one for one in experiments if shards.IDLE_CLIENTS.issuperset(one.ids)]
    share = max(shards.IDLE_SECONDS, sum(one.estimate.seconds for one in experiments) / count)
    for one in sorted(experiments, key=lambda one: (-one.estimate.seconds, one.nodeids)) if chosen else ():
        marks = one.items[0].stash[MARKS]
        keeps_clients = one.turn <= PARTITIONS and not (marks.variant or marks.fresh_cluster)
        if keeps_clients and sum(other.estimate.seconds for other in (one, *chosen)) <= share:
            chosen.append(one)
    leaves_a_shard_empty = len(experiments) - len(chosen) < count - 1
    return [] if leaves_a_shard_empty else [one.nodeids[0] for one in chosen]


def in_order(items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Sort by variant (the plain configuration first) and then by chapter, with fresh clusters last.

    A fresh cluster is built with its variant, so switching variants costs nothing there.
    """
    variants = {v: n for n, v in enumerate(sorted({item.stash[MARKS].variant or "" for item in items}))}

    def key(item: pytest.Item) -> tuple[Any, ...]:
        marks = item.stash[MARKS]
        return marks.fresh_cluster, variants[marks.variant or ""], min(s.turn for s in marks.scenarios)

    return sorted(items, key=key)


def put_back(items: list[pytest.Item], scenarios: Sequence[pytest.Item], ordered: Sequence[pytest.Item]) -> None:
    """Replace ``scenarios`` in ``items`` with ``ordered``, leaving other tests in place."""
    replaced, waiting = set(scenarios), iter(ordered)
    placed = [next(waiting, None) if item in replaced else item for item in items]
    items[:] = [item for item in placed if item is not None]


def refuse_conflicting_markers(items: Sequence[pytest.Item]) -> None:
    """Raise UsageError if tests that share an experiment, which runs only once, have conflicting markers."""
    for experiment in group_by_experiment(items):
        markers = {
            (m.fresh_cluster, frozenset(log.pattern.pattern for log in m.allowed_logs))
            for m in (item.stash[MARKS] for item in experiment.items)
        }
        if len(markers) > 1:
            error = UserInputError(
                f"markers of tests that share the experiment {experiment.name}",
                f"different ones on {', '.join(experiment.nodeids)}",
                "the same rmq_fresh_cluster and rmq_allows_log on each, because the experiment runs once",
                "put them on all of these tests",
            )
            raise pytest.UsageError(str(error))
