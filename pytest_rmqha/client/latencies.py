"""Compact histograms of the time that messages wait for their confirm or delivery."""

from __future__ import annotations

import struct
from collections import Counter

MAX_MICROSECONDS = (1 << 31) - 1
STEP_BITS = 4  # sixteen steps per power of two
SIGNIFICANT_BITS = STEP_BITS + 1
PACKED_STEP_SIZE = struct.calcsize("<HI")  # the number of a step, and its count


class Latencies:
    """One histogram per second, with sixteen linear steps per power of two, as in HdrHistogram. Not thread-safe.

    A value is reported as the middle of its step: accurate to 3.2 %, exact below 32 µs, and capped at 36 minutes.
    Completed seconds are packed into six bytes per step, so that 40 minutes at 600 messages per second stay below 10
    MB.
    """

    def __init__(self) -> None:
        self._second = 0
        self._current_counts: Counter[int] = Counter()
        self._packed: list[tuple[int, bytes]] = []

    def add(self, at: float, seconds: float) -> None:
        """Record a wait of ``seconds`` that ended ``at`` (monotonic), which must not be before the current second."""
        second = int(at)
        if second > self._second:
            self._pack()
            self._second = second

        # A step is numbered like a floating-point value: by its exponent, and then by its leading bits.
        # For example, 100 µs is 25 << 2, so its step is 2 * 16 + 25, which covers 100 to 103 µs.
        micros = min(max(int(seconds * 1e6), 0), MAX_MICROSECONDS)
        shift = max(micros.bit_length() - SIGNIFICANT_BITS, 0)
        step = (shift << STEP_BITS) + (micros >> shift)
        self._current_counts[step] += 1

    def _pack(self) -> None:
        """Store the current second as the numbers of its steps, followed by their counts."""
        if not self._current_counts:
            return
        histogram = sorted(self._current_counts.items())
        steps = [step for step, _ in histogram]
        counts = [count for _, count in histogram]
        packed = struct.pack(f"<{len(steps)}H{len(counts)}I", *steps, *counts)
        self._packed.append((self._second, packed))
        self._current_counts.clear()

    def dump(self) -> list[tuple[int, list[tuple[int, int]]]]:
        """Return (second, pairs of µs and count) in chronological order."""
        self._pack()
        return [(second, _unpack(packed)) for second, packed in self._packed]


def _unpack(packed: bytes) -> list[tuple[int, int]]:
    length = len(packed) // PACKED_STEP_SIZE
    numbers = struct.unpack(f"<{length}H{length}I", packed)
    steps = numbers[:length]
    counts = numbers[length:]
    return [(_find_middle(step), count) for step, count in zip(steps, counts, strict=True)]


def _find_middle(step: int) -> int:
    """Return the middle of a step in µs. This is the inverse of the mapping in ``add``."""
    shift = max((step >> STEP_BITS) - 1, 0)
    leading_bits = step - (shift << STEP_BITS)
    width = 1 << shift
    return leading_bits * width + width // 2
