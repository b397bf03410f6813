"""Runs several sound configurations as one stack, because each would need a whole gate."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cache

from tests.mutation.edits import Edit
from tests.mutation.judging import Result
from tests.mutation.mutant import Harmless, Mutant

Run = Callable[[Mutant | Harmless], Result]

SHARED_STACKS: Mapping[str, tuple[str, ...]] = {
    "small-edits": (
        "rename-backend",
        "reorder-servers",
        "extra-vhost",
        "extra-user",
        "log-level",
        "comments",
        "inter-faster",
        "leastconn",
        "other-vrid",
        "heartbeat-15",
        "statistics-port",
    ),
    "other-values": ("inter-2s", "priorities", "H14", "quorum-loaded-late", "time-outs-overridden", "other-port"),
    "other-formats": ("one-active", "tls-at-haproxy", "one-keepalived-conf", "erlang-terms", "windows-definitions"),
    "slow-timers": ("chained", "slow-adverts", "two-vips", "default-ticks"),
}
"""The cases of each stack, in the order of their edits.

Edits that can be applied together may still hide each other: ``balance source`` has no effect with one active broker,
``erlang-terms`` deletes the file that ``log-level`` changes, and with ``virtual-mac`` no ARP entry can be stale. The
groups are therefore not computed.
"""


def share_stacks(cases: Sequence[Mutant | Harmless], run_alone: Run) -> Run:
    """Wrap ``run_alone`` so that the chosen cases of a shared stack all get the result of one run."""
    chosen = {case.id: case for case in cases if isinstance(case, Harmless)}
    stack_by_case: dict[str, Harmless] = {}
    for name, case_ids in SHARED_STACKS.items():
        group = [chosen[case_id] for case_id in case_ids if case_id in chosen]
        if len(group) > 1:
            stack_by_case |= {case.id: combine(name, group) for case in group}
    run_once = cache(run_alone)

    def run(case: Mutant | Harmless) -> Result:
        stack = stack_by_case.get(case.id)
        if stack is None:
            return run_alone(case)
        return replace(run_once(stack), change=case.id, shared_stack=stack.id)

    return run


def combine(name: str, group: Sequence[Harmless]) -> Harmless:
    """Return one case with the edits and the required scenarios of the whole group."""
    edits: list[Edit] = []
    scenarios: list[str] = []
    for change in group:
        edits += change.edits
        scenarios += change.scenarios
    return Harmless(
        id=name,
        description="",
        edits=tuple(edits),
        scenarios=tuple(dict.fromkeys(scenarios)),
        series=group[0].series,
    )
