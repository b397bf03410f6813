"""Measures from samples how long an application took to do again what it did before a fault."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.applications.activity import ACK, AUTO_ACK, PUBLISH, Activity
from pytest_rmqha.applications.profile import PROCESS, SUBSCRIBE, Duty, Profile, Sample, list_progress
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.waiting import Budget, with_grace

FEWEST_SAMPLES, MARGIN = 4, 2.0
"""A duty is given up only after this many samples, and these seconds past its limit: it takes time to see it twice."""


@dataclass(frozen=True)
class Recovery:
    """The duties of a profile must resume within these limits, counted from ``since``."""

    profile: Profile
    since: float
    publishing: Budget
    delivery: Budget

    @property
    def longest(self) -> Budget:
        return Budget(max(with_grace(self._get_limit(duty)).stated + slack for duty, slack in self._slack.items()) + 10)

    def measure(self, samples: Sequence[Sample]) -> dict[Duty, float]:
        """Return the seconds until each duty resumed, or infinity.

        A duty must be seen twice, because the first time may be work that was already under way.
        """
        seen: dict[Duty, list[float]] = defaultdict(list)
        for before, sample, done in zip(samples, samples[1:], list_progress(samples), strict=False):
            subscribed = {Duty(one.connection.service, SUBSCRIBE, one.queue) for one in sample.activity.consumers}
            for duty in done | subscribed | _list_excused(sample.activity, done):
                seen[duty].append(before.at)
            for duty in [duty for duty in seen if duty.kind == SUBSCRIBE and duty not in subscribed]:
                del seen[duty]
        return {
            duty: max(0.0, seen[duty][1] - self.since - slack) if len(seen[duty]) > 1 else math.inf
            for duty, slack in self._slack.items()
        }

    def is_decided(self, samples: Sequence[Sample]) -> bool:
        """Return whether every duty has resumed or is overdue."""
        waited = samples[-1].at - self.since if len(samples) >= FEWEST_SAMPLES else -math.inf
        return all(
            math.isfinite(took) or waited - self._slack[duty] > with_grace(self._get_limit(duty)).seconds + MARGIN
            for duty, took in self.measure(samples).items()
        )

    def check(self, samples: Sequence[Sample], when: str) -> list[tuple[str, Verdict]]:
        """Return the verdicts, each with its service. A consumer is not blamed for work that nobody supplied."""
        took = self.measure(samples)
        late = [duty for duty in sorted(self.profile.suppliers) if took[duty] >= self.publishing.seconds]
        is_starved = late or any(duty.kind == PUBLISH and math.isinf(after) for duty, after in took.items())
        duties = [duty for duty in sorted(self.profile.duties) if duty.kind in (PUBLISH, SUBSCRIBE) or not is_starved]
        verdicts = [(duty.service, self._check_duty(duty, took[duty], when)) for duty in duties]
        for duty in late:
            reason = f"consuming was not checked: {duty.service}, which supplies the messages and is not judged, did not publish again within {self.publishing} {when}"
            verdicts.append((duty.service, Verdict(Outcome.UNDECIDED, "application_consumes_again", reason)))
        return verdicts

    @property
    def _slack(self) -> Mapping[Duty, float]:
        return {**self.profile.duties, **self.profile.suppliers}

    def _get_limit(self, duty: Duty) -> Budget:
        return self.publishing if duty.kind == PUBLISH else self.delivery

    def _check_duty(self, duty: Duty, took: float, when: str) -> Verdict:
        limit = self._get_limit(duty)
        reason = f"{duty.service} did not {duty.action} within {limit} {when}"
        if math.isfinite(took):
            reason = f"{duty.service} took {took:.1f} s to {duty.action} {when} (limit {limit})"
        if self.profile.queues.get(duty.queue) == 1:
            reason += "; the queue is not replicated"
        name = "application_publishes_again" if duty.kind == PUBLISH else "application_consumes_again"
        verdict = observed(name, took < limit.seconds, reason)
        return replace(verdict, measured=round(took, 3), budget=limit.seconds, measure=limit.measure, unit="s")


def _list_excused(activity: Activity, done: set[Duty]) -> set[Duty]:
    """Return the duties of standby consumers, which get no messages, on queues whose single active consumer works."""
    served = {duty.queue for duty in done if duty.kind in (ACK, AUTO_ACK)}
    return {
        Duty(one.connection.service, kind, ("", "") if kind == PROCESS else one.queue)
        for one in activity.consumers
        if not one.is_active and one.queue in served
        for kind in (ACK, AUTO_ACK, PROCESS)
    }
