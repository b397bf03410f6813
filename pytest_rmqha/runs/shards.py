"""Splitting a run into shards of similar duration.

Each shard computes the split independently, possibly on another machine. The split therefore depends only on the
selected experiments and their declared durations, never on local measurements.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence

from pytest_rmqha.results.model import Reason, Shard

ON_EVERY_STACK = frozenset({"G10", "G11"})
"""Ids that run in every shard, because they check the shard's own stack before and after its faults."""
IDLE_CLIENTS, IDLE_SECONDS = frozenset({"G1", "G2"}), 90.0
"""Ids whose clients must stay connected in the background, and for how long."""


def assign_shards(costs: Mapping[str, float], count: int, in_first: Collection[str] = ()) -> dict[str, int]:
    """Map each name to a shard (from 1), assigning the longest first to the least loaded shard.

    The names ``in_first`` are in the first shard. Without any, the longest shard is at most a third longer than the optimum
    (Graham's bound). The result does not depend on the order of ``costs``.
    """
    loads = [sum(costs[name] for name in sorted(in_first)), *[0.0] * (count - 1)]
    parts = dict.fromkeys(in_first, 1)
    for name in sorted(costs.keys() - parts, key=lambda name: (-costs[name], name)):
        part = min(range(count), key=lambda n: (loads[n], n))
        loads[part] += costs[name]
        parts[name] = part + 1
    return parts


def find_shards_for_check(count: int, with_faults: Iterable[int], *, after_faults: bool) -> frozenset[int]:
    """Return the shards that run a test of ``ON_EVERY_STACK``. ``with_faults`` are those that inject a fault before it.

    A test that checks the state after faults proves nothing in a shard without faults. If no shard has any, it runs in
    all of them and reports that itself.
    """
    return (frozenset(with_faults) if after_faults else frozenset()) or frozenset(range(1, count + 1))


def digest(nodeids: Iterable[str]) -> str:
    """Return a digest of the sharded tests, with which a merge checks that its shards belong together."""
    return hashlib.sha256("\n".join(sorted(nodeids)).encode()).hexdigest()[:16]


def why_elsewhere(part: int, count: int) -> Reason:
    return Reason(f"belongs to shard {part}/{count}", "shard", shard=f"{part}/{count}")


def describe_missing(shards: Sequence[Shard]) -> list[str]:
    """Return a message for each missing shard, or one if the shards do not belong together."""
    if not shards:
        return []
    if len({(shard.count, shard.of) for shard in shards}) > 1:
        return ["the shards do not belong together: their tests or shard counts differ"]
    count, present = shards[0].count, {shard.index for shard in shards}
    return [f"shard {n}/{count} is not among the runs" for n in range(1, count + 1) if n not in present]
