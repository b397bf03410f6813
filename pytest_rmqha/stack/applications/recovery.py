"""Measures from samples how long an application took to do again what it did before a fault.

A *duty* is one thing that a service does, such as publishing. A *share* is one connection's part in it. Its *slack* is
the seconds that its usual pauses may add to a measurement. ``profile`` derives all three.

For example, a service published every 2 s, and is seen to publish for the second time 9 s after the fault. With a slack
of 2 s, it took 7 s to recover. If it published on three connections, the third one to resume decides.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from pytest_rmqha.base.waiting import Budget, with_grace
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.stack.applications.activity import ACK, AUTO_ACK, Activity
from pytest_rmqha.stack.applications.profile import (
    LISTEN,
    PROCESS,
    SUBSCRIBE,
    ActivitySample,
    Duty,
    Profile,
    count_work,
    list_subscriptions,
)

NEVER = math.inf
"""The recovery time of a duty that has not resumed. It exceeds every limit."""
FEWEST_SAMPLES = 4
"""A duty is not overdue before this many samples have been taken."""
MARGIN = 2.0
"""Seconds to wait past a duty's limit, because it takes time to see the duty twice."""
NOISE = 0.05
"""The fraction by which two measurements of the same rate may differ."""
SAMPLING_ALLOWANCE = 10
"""Seconds added to the longest wait, for the samples that decide it."""


@dataclass(frozen=True)
class _Resumption:
    """What the samples show of the duties after a fault."""

    seconds: dict[Duty, float]
    """The time until each duty resumed on any connection, or ``NEVER``."""
    connection_counts: list[tuple[float, Counter[Duty]]]
    """The time of each sample, with the number of open connections on which each duty had resumed by then."""

    def find_time_with(self, duty: Duty, connections: int) -> float:
        """Return when the duty had first resumed on this many connections, or ``NEVER``."""
        for at, counts in self.connection_counts:
            if counts[duty] >= connections:
                return at
        return NEVER

    def count_connections(self, duty: Duty, before: float) -> int:
        """Return the most connections on which the duty worked at once before that time."""
        return max((counts[duty] for at, counts in self.connection_counts if at < before), default=0)


@dataclass(frozen=True)
class _PartialRecovery:
    """The result for a duty that resumed in time on only some of its connections."""

    outcome: Outcome
    seconds: float  # until it resumed on the first
    detail: str  # such as "2 of its 3 connections did in time"


@dataclass(frozen=True)
class Recovery:
    """The duties of a profile must resume within these limits, counted from ``since``."""

    profile: Profile
    since: float
    publishing: Budget
    delivery: Budget

    @property
    def longest(self) -> Budget:
        """The longest time that it can take to decide every duty."""
        waits = [
            with_grace(self._get_limit(duty)).stated + self._get_longest_slack(duty) for duty in self._slack_by_duty
        ]
        return Budget(max(waits) + SAMPLING_ALLOWANCE)

    def measure(self, samples: Sequence[ActivitySample]) -> dict[Duty, float]:
        """Return the seconds until each duty resumed on as many connections as before, or ``NEVER``."""
        resumption = self._observe(samples)
        took = dict(resumption.seconds)
        for duty, shares in self.profile.shares.items():
            complete_at = resumption.find_time_with(duty, connections=len(shares))
            slack = max(share.slack for share in shares)
            took[duty] = max(took[duty], complete_at - self.since - slack)
        return took

    def is_decided(self, samples: Sequence[ActivitySample]) -> bool:
        """Return whether every duty has resumed or is overdue."""
        return all(took != NEVER or self._is_overdue(duty, samples) for duty, took in self.measure(samples).items())

    def check(self, samples: Sequence[ActivitySample], when: str) -> list[tuple[str, Verdict]]:
        """Return the verdicts, each with its service. A consumer is not blamed for work that nobody supplied.

        ``when`` ends the messages, as in "worker took 3.0 s to publish again after the fault".
        """
        took = self.measure(samples)
        verdicts = {duty: self._judge_duty(duty, took[duty], samples, when) for duty in sorted(self.profile.duties)}

        late_suppliers = [duty for duty in sorted(self.profile.suppliers) if took[duty] >= self.publishing.seconds]
        publishing_verdicts = [verdict for duty, verdict in verdicts.items() if duty.is_publishing]
        has_supply = not late_suppliers and all(_shows_resumption(verdict) for verdict in publishing_verdicts)

        results = []
        for duty, verdict in verdicts.items():
            needs_supply = not (duty.is_publishing or duty.is_subscription)
            if has_supply or not needs_supply:
                results.append((duty.service, verdict))
        results += [(duty.service, self._report_late_supplier(duty, when)) for duty in late_suppliers]
        return results

    def _report_late_supplier(self, duty: Duty, when: str) -> Verdict:
        reason = (
            f"consuming was not checked: {duty.service}, which supplies the messages and is not judged, "
            f"did not publish again within {self.publishing} {when}"
        )
        return Verdict(Outcome.UNDECIDED, "application_consumes_again", reason)

    def list_pools(self, samples: Sequence[ActivitySample]) -> set[str]:
        """Return the services that do their work again in time, but on fewer connections."""
        pools = set()
        for duty, took in self.measure(samples).items():
            partial = self._find_partial_recovery(duty, took, samples)
            if partial is not None and partial.outcome is Outcome.HELD:
                pools.add(duty.service)
        return pools

    def _is_overdue(self, duty: Duty, samples: Sequence[ActivitySample]) -> bool:
        if len(samples) < FEWEST_SAMPLES:
            return False
        waited = samples[-1].at - self.since - self._get_longest_slack(duty)
        return waited > with_grace(self._get_limit(duty)).seconds + MARGIN

    def _observe(self, samples: Sequence[ActivitySample]) -> _Resumption:
        """Find when each duty resumed. It must be seen twice, as the first time may be work that was under way."""
        lasting_queues = set(self.profile.queues) | {duty.queue for duty in self.profile.duties}
        sightings: dict[Duty, list[float]] = defaultdict(list)
        connection_counts = []
        for (previous, sample), work in zip(pairwise(samples), count_work(samples), strict=True):
            done = set(work)
            subscribed = list_subscriptions(sample.activity, lasting_queues)
            on_standby = _list_standby_duties(sample.activity, done)
            for duty in done | subscribed | on_standby:
                sightings[duty].append(previous.at)  # the earliest time at which it may have happened

            # A subscription counts only while it lasts.
            cancelled = [duty for duty in sightings if duty.is_subscription and duty not in subscribed]
            for duty in cancelled:
                del sightings[duty]
            connection_counts.append((previous.at, _count_working_connections(sample.activity, sightings)))

        seconds = {}
        for duty, slack in self._slack_by_duty.items():
            times = sightings[duty]
            resumed_at = times[1] if len(times) > 1 else NEVER
            seconds[duty] = max(0.0, resumed_at - self.since - slack)
        return _Resumption(seconds, connection_counts)

    def _judge_duty(self, duty: Duty, took: float, samples: Sequence[ActivitySample], when: str) -> Verdict:
        """Check the duty's time limit, allowing for a connection pool that has become smaller."""
        verdict = self._check_time_limit(duty, took, when)
        partial = self._find_partial_recovery(duty, took, samples)
        if partial is None:
            return verdict
        if partial.outcome is Outcome.HELD:
            verdict = self._check_time_limit(duty, partial.seconds, when)
        elif partial.outcome is Outcome.UNDECIDED:
            reason = f"{duty.service} may have lost a connection {when}, or may use a pool at a varying rate"
            verdict = Verdict(Outcome.UNDECIDED, verdict.checker, reason)
        return replace(verdict, reason=f"{verdict.reason}; {partial.detail}")

    def _find_partial_recovery(
        self, duty: Duty, took_on_all: float, samples: Sequence[ActivitySample]
    ) -> _PartialRecovery | None:
        """Judge a duty that resumed in time on some of its connections. Return None if it did on all, or on none."""
        shares = self.profile.shares.get(duty)
        limit = self._get_limit(duty).seconds
        if took_on_all < limit or not shares:
            return None
        resumption = self._observe(samples)
        took_on_first = resumption.seconds[duty]
        if took_on_first >= limit:
            return None

        deadline = self.since + limit + max(share.slack for share in shares)
        working = resumption.count_connections(duty, before=deadline)
        detail = f"{working} of its {len(shares)} connections did in time"
        if not self._may_use_pool(duty):
            return _PartialRecovery(Outcome.BROKEN, took_on_first, detail)

        # A pool opens connections on demand, so it passes if its rate is back.
        rate = _measure_rate(duty, samples, resumed_at=self.since + took_on_first)
        former_rates = sorted(share.rate for share in shares)
        detail += f", at {rate:.1f} messages a second instead of {sum(former_rates):.1f}"
        outcome = _judge_rate(rate, former_rates, missing=len(shares) - working)
        return _PartialRecovery(outcome, took_on_first, detail)

    def _may_use_pool(self, duty: Duty) -> bool:
        """Return False for a subscriber. The rate would not show its loss, because the others get its messages."""
        subscription = Duty(duty.service, SUBSCRIBE, duty.queue)
        return duty.kind != LISTEN and subscription not in self.profile.duties

    def _get_longest_slack(self, duty: Duty) -> float:
        connection_slacks = [share.slack for share in self.profile.shares.get(duty, ())]
        return max([self._slack_by_duty[duty], *connection_slacks])

    @property
    def _slack_by_duty(self) -> Mapping[Duty, float]:
        return {**self.profile.duties, **self.profile.suppliers}

    def _get_limit(self, duty: Duty) -> Budget:
        return self.publishing if duty.is_publishing else self.delivery

    def _check_time_limit(self, duty: Duty, took: float, when: str) -> Verdict:
        limit = self._get_limit(duty)
        reason = f"{duty.service} did not {duty.action} within {limit} {when}"
        if took != NEVER:
            reason = f"{duty.service} took {took:.1f} s to {duty.action} {when} (limit {limit})"
        if self.profile.queues.get(duty.queue) == 1:
            reason += "; the queue is not replicated"
        name = "application_publishes_again" if duty.is_publishing else "application_consumes_again"
        verdict = observed(name, took < limit.seconds, reason)
        return replace(verdict, measured=round(took, 3), budget=limit.seconds, measure=limit.measure, unit="s")


def _shows_resumption(verdict: Verdict) -> bool:
    """Return whether the duty is known to have resumed, even if too late. An undecided verdict has no measurement."""
    return verdict.measured is not None and verdict.measured != NEVER


def _judge_rate(rate: float, former_rates: Sequence[float], *, missing: int) -> Outcome:
    """Decide whether a service keeps its rate with ``missing`` connections fewer. ``former_rates`` are ascending.

    It does if the rate has dropped by at most half of what losing them would cost. With former rates of 20 and 80 and
    one connection missing, 90 or more passes, 75 or more is undecided, and less fails.
    """
    former_rate = sum(former_rates)
    drop = 1 - rate / former_rate
    drop_if_slowest_lost = sum(former_rates[:missing]) / former_rate
    drop_if_average_lost = missing / len(former_rates)
    if drop <= max(NOISE, drop_if_slowest_lost / 2):
        return Outcome.HELD
    if drop <= drop_if_average_lost / 2:
        return Outcome.UNDECIDED
    return Outcome.BROKEN


def _list_standby_duties(activity: Activity, done: set[Duty]) -> set[Duty]:
    """Return the duties of standby consumers, which get no messages, on queues whose single active consumer works."""
    served_queues = {duty.queue for duty in done if duty.kind in (ACK, AUTO_ACK)}
    excused = set()
    for consumer in activity.consumers:
        if not consumer.is_active and consumer.queue in served_queues:
            service = consumer.connection.service
            excused.add(Duty(service, ACK, consumer.queue))
            excused.add(Duty(service, AUTO_ACK, consumer.queue))
            excused.add(Duty(service, PROCESS))
    return excused


def _count_working_connections(activity: Activity, sightings: Mapping[Duty, Sequence[float]]) -> Counter[Duty]:
    """Count, for each duty of a service, the open connections on which it has been seen twice."""
    still_open = {connection.id for connection in activity.connections}
    resumed = [duty for duty, times in sightings.items() if len(times) > 1]
    return Counter(duty.of_service for duty in resumed if duty.connection in still_open)


def _measure_rate(duty: Duty, samples: Sequence[ActivitySample], resumed_at: float) -> float:
    """Return the messages per second since the duty resumed.

    The first half of that time is left out, because a service may catch up in a burst.
    """
    middle = (resumed_at + samples[-1].at) / 2
    early_samples = [sample for sample in samples if sample.at < middle]
    first = min(len(early_samples), len(samples) - 2)  # a rate needs two samples
    messages = sum(work[duty] for work in count_work(samples)[first:])
    return messages / (samples[-1].at - samples[first].at)
