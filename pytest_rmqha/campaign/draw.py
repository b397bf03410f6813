"""Draws the schedules of a campaign. They depend only on the random generator and the topology, not on any result.

Every five episodes have each pattern once: faults that overlap, faults that follow each other's heal, one that flaps,
the same fault on every broker in turn, and a long failure that then flaps.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

from pytest_rmqha.campaign.schedule import FAULTS, Layer, Repertoire, Schedule, Step


class _TimeRange(NamedTuple):
    """The limits, in seconds, between which a time is drawn."""

    least: float
    most: float


FAULT_DURATION = _TimeRange(2, 12)
FLAP_DURATION = _TimeRange(1, 2)
ROLLING_DURATION = _TimeRange(2, 4)
ROLLING_PAUSE = _TimeRange(5, 12)
RECOVERY_PAUSE = _TimeRange(0.5, 4)
SECONDS_BEFORE_FLAPPING = 2

FOLLOWING_STEPS = 2
"""The number of faults after the first one, where each is timed by its predecessor."""
EXTRA_STEPS = 2
"""The number of unrelated faults that are added to a pattern."""
MAX_ATTEMPTS = 10
LONG_FAULT_SECONDS = {Layer.BROKER: 32.0, Layer.BALANCER: 22.0}
"""Seconds that exceed the reference's limits for clients, so that availability is tested during a fault."""


def draw_schedules(generator: random.Random, repertoire: Repertoire) -> Iterator[Schedule]:
    """Yield schedules without end. Each round has one of every pattern, so that a short campaign misses none."""
    draw = _PatternGenerator(generator, repertoire)
    patterns: list[Callable[[], list[Step]]] = [
        draw.overlap,
        draw.interrupt_recovery,
        draw.flap,
        draw.roll,
        draw.hold_then_flap,
    ]
    while True:
        for pattern in generator.sample(patterns, len(patterns)):
            yield Schedule(steps=()).with_steps(pattern())


@dataclass(frozen=True)
class _PatternGenerator:
    """Draws the steps of each pattern. A change to the order of the draws changes the schedules of every seed."""

    generator: random.Random
    repertoire: Repertoire

    def overlap(self) -> list[Step]:
        """Draw faults that each begin while the previous one is in effect."""
        steps = [self._draw_step(at=0)]
        for _ in range(FOLLOWING_STEPS):
            during_previous = _TimeRange(steps[-1].at, steps[-1].end)
            steps = self._add_step(steps, at=self._draw_time(during_previous))
        return self._add_extras(steps)

    def interrupt_recovery(self) -> list[Step]:
        """Draw faults that each begin just after the previous one has been healed."""
        steps = [self._draw_step(at=0, layers=[Layer.BROKER, Layer.LINKS, Layer.PAIR])]
        for _ in range(FOLLOWING_STEPS):
            steps = self._add_step(steps, at=steps[-1].end + self._draw_time(RECOVERY_PAUSE))
        return self._add_extras(steps)

    def flap(self) -> list[Step]:
        """Draw a fault that is injected and healed several times in quick succession."""
        step = self._draw_step(at=0, layers=[Layer.LINKS, Layer.PAIR, Layer.BALANCER])
        seconds = self._draw_time(FLAP_DURATION)
        repeat = self.generator.randint(4, 7)
        return self._add_extras([replace(step, seconds=seconds, repeat=repeat)])

    def roll(self) -> list[Step]:
        """Draw a fault that hits every broker in turn, with little time to catch up in between."""
        step = self._draw_step(at=0, layers=[Layer.BROKER, Layer.LINKS])
        step = replace(step, seconds=self._draw_time(ROLLING_DURATION))
        steps = []
        for role in self.generator.sample(self.repertoire.brokers, len(self.repertoire.brokers)):
            steps.append(replace(step, targets=(role,)))
            step = replace(step, at=step.end + self._draw_time(ROLLING_PAUSE))
        return self._add_extras(steps)

    def hold_then_flap(self) -> list[Step]:
        """Draw a long failure of one member, which then flaps. No other is hit, so clients must always be served."""
        long_fault = self._draw_step(at=0, layers=[Layer.BROKER, Layer.LINKS, Layer.BALANCER])
        if long_fault.type.hits == Layer.BALANCER:
            long_fault = replace(long_fault, seconds=LONG_FAULT_SECONDS[Layer.BALANCER])
            flapping_layer = Layer.BALANCER
        else:
            long_fault = replace(long_fault, seconds=LONG_FAULT_SECONDS[Layer.BROKER])
            flapping_layer = Layer.LINKS if len(self.repertoire.brokers) > 1 else Layer.BROKER

        flapping = self._draw_step(at=long_fault.end + SECONDS_BEFORE_FLAPPING, layers=[flapping_layer])
        flapping = replace(flapping, targets=long_fault.targets, seconds=1, repeat=self.generator.randint(2, 4))
        return [long_fault, flapping]

    def _add_extras(self, steps: list[Step]) -> list[Step]:
        during_pattern = _TimeRange(0, max(step.end for step in steps))
        for _ in range(EXTRA_STEPS):
            steps = self._add_step(steps, at=self._draw_time(during_pattern))
        return steps

    def _add_step(self, steps: list[Step], at: float) -> list[Step]:
        """Return the steps and a new one, unless every attempt conflicts, as can happen on a single broker."""
        for _ in range(MAX_ATTEMPTS):
            candidate = self._draw_step(at)
            if not any(candidate.conflicts_with(step) for step in steps):
                return [*steps, candidate]
        return steps

    def _draw_step(self, at: float, layers: Collection[Layer] = ()) -> Step:
        """Draw a fault that hits one of these layers. If the stack has none, or none is given, draw any."""
        preferred = [name for name in self.repertoire.faults if FAULTS[name].hits in layers]
        fault = self.generator.choice(preferred or self.repertoire.faults)
        targets = self.generator.sample(self.repertoire.list_roles(fault), FAULTS[fault].target_count)
        return Step(at=at, fault=fault, targets=tuple(targets), seconds=self._draw_time(FAULT_DURATION))

    def _draw_time(self, limits: _TimeRange) -> float:
        """Draw a number of seconds, rounded to half a second."""
        return round(2 * self.generator.uniform(limits.least, limits.most)) / 2
