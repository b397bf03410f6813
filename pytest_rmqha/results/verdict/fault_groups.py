"""Sums up a run by the four faults that most readers ask about. A fifth group has all the rest, so nothing is hidden.

The tests of one experiment share its messages, so its figures belong to one group as a whole. Its result counts in
every group whose fault it injects.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.results.experiments import NOT_STARTED, Experiment, Impact, group_experiments, list_ids
from pytest_rmqha.results.model import ACCEPTED, FAILED, SUCCESSFUL, ScenarioRecord
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.results.verdict.open_items import OpenReason
from pytest_rmqha.results.verdict.problems import collect_test_problems
from pytest_rmqha.results.verdict.worst_outages import is_cluster_restart
from pytest_rmqha.scenarios.catalogue import PROMISE, Trait, find_ids


class OverviewGroup(StrEnum):
    """The locales have the wording under ``faults_VALUE``."""

    KILLED_BROKER = "killed_broker"
    CUT_NETWORK = "cut_network"
    WRONG_ORDER = "wrong_order"
    DROPPED_VIP = "dropped_vip"
    OTHER = "other"


class GroupResult(StrEnum):
    """The locales have the wording under ``group_result_VALUE``."""

    FAILED = "failed"
    UNDECIDED = "undecided"
    NOT_TESTED = "not_tested"
    INCOMPLETE = "incomplete"
    """Nothing has failed, but some of its tests are missing, or may be."""
    ACCEPTED = "accepted"
    PASSED = "passed"


TRAITS = {
    OverviewGroup.KILLED_BROKER: Trait.KILLS_BROKER,
    OverviewGroup.CUT_NETWORK: Trait.CUTS_NETWORK,
    OverviewGroup.WRONG_ORDER: Trait.RESTARTS_IN_WRONG_ORDER,
    OverviewGroup.DROPPED_VIP: Trait.DROPS_VIP,
}
CONCERNS_EVERY_GROUP = frozenset(
    {
        OpenReason.NOT_REACHED,
        OpenReason.MERGE_GAP,
        OpenReason.COLLECTION_ERROR,
        OpenReason.NARROWED,
        OpenReason.ALTERED_EVIDENCE,
    }
)
"""The open items that do not name every scenario which they concern."""


@dataclass(frozen=True, kw_only=True)
class GroupSummary:
    group: OverviewGroup
    result: GroupResult
    impact: Impact

    @property
    def outage(self) -> float | None:
        """The longest outage in seconds, or None if none was measured."""
        outages = [experiment.outage for experiment in self.impact.experiments if experiment.outage is not None]
        return max(outages, default=None)

    @property
    def needed_repair(self) -> bool:
        return any(experiment.needed_repair for experiment in self.impact.experiments)

    @property
    def is_lower_limit(self) -> bool:
        return any(experiment.is_lower_limit for experiment in self.impact.experiments)


def summarise_groups(assessment: Assessment) -> list[GroupSummary]:
    """Return a summary of each of the four faults, and one of the rest unless the run has nothing else."""
    records_by_group: dict[OverviewGroup, list[ScenarioRecord]] = {group: [] for group in OverviewGroup}
    judged_by_group: dict[OverviewGroup, list[ScenarioRecord]] = {group: [] for group in OverviewGroup}
    for experiment in group_experiments(assessment.manifest.scenarios):
        groups = _find_groups_of_experiment(experiment)
        records_by_group[groups[0]].extend(experiment.records)
        for group in groups:
            judged_by_group[group].extend(experiment.records)

    summaries = []
    for group, records in records_by_group.items():
        result = _judge_group(group, judged_by_group[group], assessment)
        if group is OverviewGroup.OTHER and result is GroupResult.NOT_TESTED:
            continue
        summaries.append(GroupSummary(group=group, result=result, impact=Impact.of(records)))
    return summaries


def _has_uncounted_loss(impact: Impact) -> bool:
    """Return whether a test has failed for a loss that the count of its experiment does not show."""
    for experiment in impact.experiments:
        if experiment.lost:
            continue
        for record in experiment.records:
            problems = collect_test_problems(record) if record.outcome == FAILED else []
            if any(problem.severity is Severity.LOSS for problem in problems):
                return True
    return False


def is_zero_doubtful(impact: Impact) -> bool:
    """Return whether "none lost" would claim too much: a loss has no count, or a fault's test ended without one."""
    if impact.lost:
        return False
    uncounted = [experiment for experiment in impact.experiments if experiment.lost is None]
    lacks_count = any(not experiment.is_faultless and _has_ended_early(experiment) for experiment in uncounted)
    return _has_uncounted_loss(impact) or (impact.lost == 0 and lacks_count and not impact.unverified)


def _has_ended_early(experiment: Experiment) -> bool:
    return any(record.exception and not record.exception.repeats_check for record in experiment.records)


def _find_groups(ids: Iterable[str]) -> list[OverviewGroup]:
    names = set(ids)
    groups = [group for group, trait in TRAITS.items() if names & find_ids(trait)]
    return groups or [OverviewGroup.OTHER]


def _find_groups_of_experiment(experiment: Experiment) -> list[OverviewGroup]:
    """Return the groups in which its result counts. The first one gets its figures."""
    if experiment.situation == NOT_STARTED:  # no fault was injected
        return [OverviewGroup.OTHER]
    groups = _find_groups(list_ids(experiment.records))
    if OverviewGroup.KILLED_BROKER in groups and is_cluster_restart(experiment.records):
        return [OverviewGroup.OTHER, *groups]  # the boot of a whole cluster is not what one killed broker costs
    return groups


def _judge_group(group: OverviewGroup, records: Sequence[ScenarioRecord], assessment: Assessment) -> GroupResult:
    """Return the worst result in a group. As in a whole run, a failed demonstration leaves it undecided."""
    promises = [record for record in records if record.kind == PROMISE]
    failed_earlier = [test for test in assessment.manifest.left_out if test.has_failed and test.kind == PROMISE]
    if any(record.outcome == FAILED for record in promises):
        return GroupResult.FAILED
    if any(group in _find_groups(test.ids) for test in failed_earlier):
        return GroupResult.FAILED
    if any(record.outcome not in SUCCESSFUL for record in records):
        return GroupResult.UNDECIDED
    if not promises:
        return GroupResult.NOT_TESTED
    if _lacks_tests(group, assessment):
        return GroupResult.INCOMPLETE
    if any(record.outcome == ACCEPTED for record in promises):
        return GroupResult.ACCEPTED
    return GroupResult.PASSED


def _lacks_tests(group: OverviewGroup, assessment: Assessment) -> bool:
    """Return whether a test of the group may have no result of its own."""
    missing_ids: list[str] = []
    for item in assessment.open:
        if item.why in CONCERNS_EVERY_GROUP:
            return True
        if item.why is OpenReason.UNEXPLAINED_ADDRESS and group is OverviewGroup.DROPPED_VIP:
            return True
        if item.why is not OpenReason.UNDECIDED:  # an undecided test counts in the group of its experiment
            missing_ids += item.ids
    for record in assessment.manifest.scenarios:
        if record.exception and record.exception.stack_not_up:
            missing_ids += record.ids
    return any(group in _find_groups([name]) for name in missing_ids)
