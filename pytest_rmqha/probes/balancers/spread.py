"""Measures how the balancers spread new connections over the brokers."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable

from pytest_rmqha.base.waiting import await_match, seconds, watch_for
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.haproxy.parser import SECONDS
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.workload import Workload

NEW_CONNECTIONS = 24
SHARE_DIVISOR = 6  # each of three brokers must receive half of its fair share
MINIMUM_SHARE = NEW_CONNECTIONS // SHARE_DIVISOR
LONGEST_RAMP = 90.0  # seconds; a longer slowstart is not waited for
# slowstart 30s
_SLOWSTART = re.compile(r"\bslowstart\s+(?P<amount>\d+)(?P<unit>us|ms|s|m|h|d|)(?:\s|$)")


def read_slowstart(stage: Stage) -> float:
    """Return the longest ``slowstart`` of any balancer, in seconds, or 0 if none is set."""
    lines: list[str] = []
    for balancer in stage.balancers:
        for file in stage.stack.config_files[balancer.service]:
            lines += file.lines
    return parse_slowstart(lines)


def await_slowstart(stage: Stage, ramp: float) -> None:
    if 0 < ramp <= LONGEST_RAMP:
        what = "the restarted broker to reach its full weight (slowstart)"
        with stage.timeline.waiting(what):
            watch_for(ramp, what)


def parse_slowstart(lines: Iterable[str]) -> float:
    """Return the longest ``slowstart`` in the configuration, in seconds, or 0 if none is set."""
    longest = 0.0
    for line in lines:
        without_comment = line.partition("#")[0]
        if match := _SLOWSTART.search(without_comment):
            longest = max(longest, int(match["amount"]) * SECONDS[match["unit"]])
    return longest


def open_connections(stage: Stage, workload: Workload, step: str) -> dict[str, int]:
    """Open ``NEW_CONNECTIONS`` through the entry point in sequence. Return how many each node received."""
    for number in range(NEW_CONNECTIONS):
        workload.idle(f"{step}.{number}")
    return await_match(
        lambda: count_connections(stage, step),
        lambda counts: sum(counts.values()) == NEW_CONNECTIONS,
        what=f"{NEW_CONNECTIONS} new connections in the API",
        within=seconds(20),
        ignore=(ToolFailed,),
    )


def count_connections(stage: Stage, step: str) -> dict[str, int]:
    """Return how many of the connections opened at this step each node has."""
    counts = Counter({node.name: 0 for node in stage.cluster.nodes})
    counts.update(node for name, node in stage.cluster.clients().items() if name.startswith(f"{step}."))
    return dict(counts)


def describe_imbalance(shares: dict[str, int], lasting: dict[str, int], restarted: str) -> str:
    """Describe how connections are unbalanced after a node has been ``restarted``, or return "" if they are not.

    ``shares`` counts the new connections of each node, and ``lasting`` those from before the restart.

    ``roundrobin`` balances the new connections, and ``leastconn`` the old and new ones together. Both are accepted,
    provided that every broker receives some.
    """
    total = {node: shares[node] + lasting[node] for node in shares}
    unused = [node for node, count in shares.items() if not count]
    if unused:
        return f"{', '.join(unused)} received none of the new connections"
    share = shares[restarted]
    if share < MINIMUM_SHARE:
        return f"the restarted node {restarted} received {share} of the new connections; the minimum is {MINIMUM_SHARE}"

    are_new_uneven = min(shares.values()) < MINIMUM_SHARE
    is_total_uneven = min(total.values()) < sum(total.values()) // SHARE_DIVISOR
    if are_new_uneven and is_total_uneven:
        return "neither the new connections nor the total are evenly distributed"
    return ""
