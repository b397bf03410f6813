"""Measures from samples how long an application took to do again what it did before a fault."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.applications.activity import ACK, AUTO_ACK, Activity
from pytest_rmqha.applications.profile import (
    LISTEN,
    PROCESS,
    SUBSCRIBE,
    ActivitySample,
    Duty,
    Profile,
    count_work,
    list_subscriptions,
)
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.waiting import Budget, with_grace

FEWEST_SAMPLES, MARGIN = 4, 2.0
"""A duty is given up only after this many samples, and these seconds past its limit: it takes time to see it twice."""
NOISE = 0.05
"""The fraction by which two measurements of the same rate may differ."""


@dataclass(frozen=True)
class Recovery:
    """The duties of a profile must resume within these limits, counted from ``since``."""

    profile: Profile
    since: float
    publishing: Budget
    delivery: Budget

    @property
    def longest(self) -> Budget:
        return Budget(
            max(with_grace(self._get_limit(duty)).stated + self._get_longest_slack(duty) for duty in self._slack) + 10
        )

    def measure(self, samples: Sequence[ActivitySample]) -> dict[Duty, float]:
        """Return the seconds until each duty resumed on as many connections as before, or infinity."""
        resumed, counts = self._observe(samples)
        for duty, shares in self.profile.shares.items():
            complete = next((at for at, working in counts if working[duty] >= len(shares)), math.inf)
            resumed[duty] = max(resumed[duty], complete - self.since - max(one.slack for one in shares))
        return resumed

    def is_decided(self, samples: Sequence[ActivitySample]) -> bool:
        """Return whether every duty has resumed or is overdue."""
        waited = samples[-1].at - self.since if len(samples) >= FEWEST_SAMPLES else -math.inf
        return all(
            math.isfinite(took)
            or waited - self._get_longest_slack(duty) > with_grace(self._get_limit(duty)).seconds + MARGIN
            for duty, took in self.measure(samples).items()
        )

    def check(self, samples: Sequence[ActivitySample], when: str) -> list[tuple[str, Verdict]]:
        """Return the verdicts, each with its service. A consumer is not blamed for work that nobody supplied."""
        took = self.measure(samples)
        late = [duty for duty in sorted(self.profile.suppliers) if took[duty] >= self.publishing.seconds]
        verdicts = [(duty, self._check_duty(duty, took[duty], when)) for duty in sorted(self.profile.duties)]
        verdicts = [(duty, self._check_shares(duty, verdict, samples, when)) for duty, verdict in verdicts]
        is_starved = late or any(duty.is_publishing and one.measured in (math.inf, None) for duty, one in verdicts)
        owed = [
            (duty.service, verdict)
            for duty, verdict in verdicts
            if duty.is_publishing or duty.kind in (SUBSCRIBE, LISTEN) or not is_starved
        ]
        for duty in late:
            reason = f"consuming was not checked: {duty.service}, which supplies the messages and is not judged, did not publish again within {self.publishing} {when}"
            owed.append((duty.service, Verdict(Outcome.UNDECIDED, "application_consumes_again", reason)))
        return owed

    def list_pools(self, samples: Sequence[ActivitySample]) -> set[str]:
        """Return the services that do their work again in time, but on fewer connections."""
        late = ((duty, self._check_duty(duty, took, "")) for duty, took in self.measure(samples).items())
        return {
            duty.service
            for duty, verdict in late
            if verdict.outcome is not Outcome.HELD
            and self._check_shares(duty, verdict, samples, "").outcome is Outcome.HELD
        }

    def _observe(
        self, samples: Sequence[ActivitySample]
    ) -> tuple[dict[Duty, float], list[tuple[float, Counter[Duty]]]]:
        """Return the seconds until each duty resumed on any connection, and on how many open ones it had at each time.

        A duty must be seen twice, because the first time may be work that was already under way.
        """
        seen: dict[Duty, list[float]] = defaultdict(list)
        counts = []
        lasting = {*self.profile.queues, *(duty.queue for duty in self.profile.duties)}
        for before, sample, done in zip(samples, samples[1:], map(set, count_work(samples)), strict=False):
            subscribed = list_subscriptions(sample.activity, lasting)
            for duty in done | subscribed | _list_excused(sample.activity, done):
                seen[duty].append(before.at)
            for duty in [duty for duty in seen if duty.kind in (SUBSCRIBE, LISTEN) and duty not in subscribed]:
                del seen[duty]
            still_open = {one.id for one in sample.activity.connections}
            working = (duty.of_service for duty, times in seen.items() if times[1:] and duty.connection in still_open)
            counts.append((before.at, Counter(working)))
        return {
            duty: max(0.0, seen[duty][1] - self.since - slack) if len(seen[duty]) > 1 else math.inf
            for duty, slack in self._slack.items()
        }, counts

    def _check_shares(self, duty: Duty, verdict: Verdict, samples: Sequence[ActivitySample], when: str) -> Verdict:
        """Reconsider a duty that resumed in time on only some of its connections.

        A pool opens connections on demand, so it passes if its rate is back. A subscription is never pooled, and the rate
        says nothing about it, because the other consumers get its messages.
        """
        if verdict.outcome is Outcome.HELD or not (shares := self.profile.shares.get(duty)):
            return verdict
        (resumed, counts), limit = self._observe(samples), self._get_limit(duty).seconds
        deadline = self.since + limit + max(one.slack for one in shares)
        working = max((count[duty] for at, count in counts if at < deadline), default=0)
        if resumed[duty] >= limit:
            return verdict
        detail = f"; {working} of its {len(shares)} connections did in time"
        if duty.kind == LISTEN or Duty(duty.service, SUBSCRIBE, duty.queue) in self.profile.duties:
            return replace(verdict, reason=verdict.reason + detail)
        # The first half is left out, because a service may catch up in a burst.
        middle = (self.since + resumed[duty] + samples[-1].at) / 2
        first = min(sum(one.at < middle for one in samples), len(samples) - 2)
        rate = sum(risen[duty] for risen in count_work(samples)[first:]) / (samples[-1].at - samples[first].at)
        rates, missing = sorted(one.rate for one in shares), len(shares) - working
        detail += f", at {rate:.1f} messages a second instead of {sum(rates):.1f}"
        drop = 1 - rate / sum(rates)
        if drop <= max(NOISE, sum(rates[:missing]) / sum(rates) / 2):
            verdict = self._check_duty(duty, resumed[duty], when)
        elif drop <= missing / len(shares) / 2:
            reason = f"{duty.service} may have lost a connection {when}, or may use a pool at a varying rate"
            verdict = Verdict(Outcome.UNDECIDED, verdict.checker, reason)
        return replace(verdict, reason=verdict.reason + detail)

    def _get_longest_slack(self, duty: Duty) -> float:
        return max([self._slack[duty], *(one.slack for one in self.profile.shares.get(duty, ()))])

    @property
    def _slack(self) -> Mapping[Duty, float]:
        return {**self.profile.duties, **self.profile.suppliers}

    def _get_limit(self, duty: Duty) -> Budget:
        return self.publishing if duty.is_publishing else self.delivery

    def _check_duty(self, duty: Duty, took: float, when: str) -> Verdict:
        limit = self._get_limit(duty)
        reason = f"{duty.service} did not {duty.action} within {limit} {when}"
        if math.isfinite(took):
            reason = f"{duty.service} took {took:.1f} s to {duty.action} {when} (limit {limit})"
        if self.profile.queues.get(duty.queue) == 1:
            reason += "; the queue is not replicated"
        name = "application_publishes_again" if duty.is_publishing else "application_consumes_again"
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
