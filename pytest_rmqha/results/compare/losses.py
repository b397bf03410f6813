"""Compares the messages that each experiment has lost in two runs. No rise counts as noise."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from pytest_rmqha.model.findings.known_failures import compute_message_ceiling
from pytest_rmqha.results.experiments import Experiment, Impact, list_ids
from pytest_rmqha.results.known.observations import identify_test
from pytest_rmqha.results.model import SUCCESSFUL, Manifest


@dataclass(frozen=True, kw_only=True)
class Loss:
    """The confirmed messages of one experiment that each run has lost, or else could not verify."""

    ids: tuple[str, ...]
    title: str
    before: int
    now: int
    is_unverified: bool
    outcome: str
    """That of the later run's tests. They can pass despite a loss, as with a recovery point."""

    @property
    def is_worse(self) -> bool:
        """Whether there was none before, or it has grown by more than a known failure would accept."""
        ceiling = compute_message_ceiling(self.before) if self.before else 0
        return self.now > ceiling and self.outcome not in SUCCESSFUL


def find_changed_losses(earlier: Manifest, later: Manifest) -> Iterator[Loss]:
    """Yield the counts that differ. An experiment that only the later run has made had lost nothing."""
    earlier_experiments = Impact.of(earlier.scenarios).experiments
    for experiment in Impact.of(later.scenarios).experiments:
        same = Impact(tuple(other for other in earlier_experiments if _share_tests(experiment, other)))
        counts = {False: (same.lost or 0, experiment.lost), True: (same.unverified, experiment.undecided)}
        for is_unverified, (before, now) in counts.items():
            if now is not None and now != before:
                yield Loss(
                    ids=tuple(list_ids(experiment.records)),
                    title=experiment.title,
                    before=before,
                    now=now,
                    is_unverified=is_unverified,
                    outcome=experiment.outcome,
                )


def _share_tests(first: Experiment, second: Experiment) -> bool:
    first_tests = {identify_test(record) for record in first.records}
    return any(identify_test(record) in first_tests for record in second.records)
