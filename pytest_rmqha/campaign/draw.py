"""Draws the schedules of a campaign. They depend only on the random generator and the topology, not on any result."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from pytest_rmqha.campaign.schedule import BALANCER, BROKER, FAULTS, LINKS, PAIR, Repertoire, Schedule, Step

EXTRA_STEPS = 2
LASTING = {BROKER: 32.0, BALANCER: 22.0}
"""Seconds that exceed the reference's limits for publishers and consumers, so that availability is tested during a fault."""


def draw_schedules(generator: random.Random, repertoire: Repertoire) -> Iterator[Schedule]:
    """Yield schedules without end. Each round has one of every pattern, so that a short campaign misses none."""
    draw = _Draw(generator, repertoire)
    patterns: list[Callable[[], list[Step]]] = [draw.overlap, draw.interrupt_recovery, draw.flap, draw.roll, draw.last]
    while True:
        for pattern in generator.sample(patterns, len(patterns)):
            yield Schedule(()).with_steps(pattern())


@dataclass(frozen=True)
class _Draw:
    generator: random.Random
    repertoire: Repertoire

    def overlap(self) -> list[Step]:
        """Each fault begins while the previous one is in effect."""
        steps = [self._draw_step(0)]
        for _ in range(2):
            self._add(steps, self._draw_time(steps[-1].at, steps[-1].end))
        return self._add_extras(steps)

    def interrupt_recovery(self) -> list[Step]:
        """Each fault begins just after the previous one has been healed."""
        steps = [self._draw_step(0, BROKER, LINKS, PAIR)]
        for _ in range(2):
            self._add(steps, steps[-1].end + self._draw_time(0.5, 4))
        return self._add_extras(steps)

    def flap(self) -> list[Step]:
        """One fault is injected and healed several times in quick succession."""
        step = self._draw_step(0, LINKS, PAIR, BALANCER)
        seconds, repeat = self._draw_time(1, 2), self.generator.randint(4, 7)
        return self._add_extras([replace(step, seconds=seconds, repeat=repeat)])

    def roll(self) -> list[Step]:
        """The same fault hits every broker in turn, with little time to catch up in between."""
        step, steps = replace(self._draw_step(0, BROKER, LINKS), seconds=self._draw_time(2, 4)), []
        for role in self.generator.sample(self.repertoire.brokers, len(self.repertoire.brokers)):
            steps.append(replace(step, targets=(role,)))
            step = replace(step, at=step.end + self._draw_time(5, 12))
        return self._add_extras(steps)

    def last(self) -> list[Step]:
        """One member fails for a long time, then flaps. No other is hit, so clients must be served throughout."""
        lasting = self._draw_step(0, BROKER, LINKS, BALANCER)
        is_balancer, has_links = lasting.type.hits == BALANCER, len(self.repertoire.brokers) > 1
        lasting = replace(lasting, seconds=LASTING[BALANCER if is_balancer else BROKER])
        flapping = self._draw_step(lasting.end + 2, BALANCER if is_balancer else LINKS if has_links else BROKER)
        return [lasting, replace(flapping, targets=lasting.targets, seconds=1, repeat=self.generator.randint(2, 4))]

    def _add_extras(self, steps: list[Step]) -> list[Step]:
        end = max(step.end for step in steps)
        for _ in range(EXTRA_STEPS):
            self._add(steps, self._draw_time(0, end))
        return steps

    def _add(self, steps: list[Step], at: float) -> None:
        """Add a step, unless ten in a row conflict with the others, as they can on a single broker."""
        candidates = (self._draw_step(at) for _ in range(10))
        if step := next((one for one in candidates if not any(map(one.conflicts_with, steps))), None):
            steps.append(step)

    def _draw_step(self, at: float, *hits: str) -> Step:
        """Draw a fault that ``hits`` one of these. If the stack has none, or none is given, draw any."""
        offered = self.repertoire.faults
        fault = self.generator.choice([name for name in offered if FAULTS[name].hits in hits] or offered)
        targets = self.generator.sample(self.repertoire.list_roles(fault), 2 if FAULTS[fault].hits == PAIR else 1)
        return Step(at, fault, tuple(targets), self._draw_time(2, 12))

    def _draw_time(self, least: float, most: float) -> float:
        return round(2 * self.generator.uniform(least, most)) / 2
