"""Keeps the links between brokers in the right state while several faults act on them.

If one fault slows a link and another cuts it, the link is cut. Once the cut is healed, the link must be slow again.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum

from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.links import Link, apply_in_parallel

LATENCY = 200
"""Milliseconds that a slowed link adds in each direction."""


class Impairment(IntEnum):
    """The state of a link, ordered by severity. Where faults share a link, the most severe applies."""

    UNKNOWN = -1  # a change has begun, but is not known to have finished
    CLEAR = 0
    SLOW = 1
    SILENT = 2
    CLOSED = 3


@dataclass(frozen=True, eq=False)
class Demand:
    """The state that one fault demands of its links. Each fault has its own, so they are compared by identity."""

    state: Impairment
    links: Sequence[Link]


class LinkImpairments:
    """The demands of the faults in effect, and the state to which they have brought each link."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._demands: set[Demand] = set()
        self._impaired: dict[Link, Impairment] = {}  # clear links are omitted

    def impose(self, demand: Demand) -> None:
        self._demands.add(demand)
        self._update(demand.links)

    def withdraw(self, demand: Demand) -> None:
        self._demands.discard(demand)
        self._update(demand.links)

    def is_imposed(self, demand: Demand) -> bool:
        return demand in self._demands

    def get_demanded_state(self, link: Link) -> Impairment:
        """Return the most severe state that a fault in effect demands of the link."""
        states = [demand.state for demand in self._demands if link in demand.links]
        return max(states, default=Impairment.CLEAR)

    def _update(self, links: Sequence[Link]) -> None:
        """Bring the links to their demanded state: remove any old impairment, and then apply the new one."""
        changes = self._find_changes(links)
        previously_impaired = [link for link in changes if link in self._impaired]
        for link in changes:
            self._impaired[link] = Impairment.UNKNOWN  # so that a heal after an error restores it

        apply_in_parallel(previously_impaired, Link.restore)
        apply_in_parallel(_select_links(changes, Impairment.SLOW), lambda link: link.delay(LATENCY))
        apply_in_parallel(_select_links(changes, Impairment.SILENT), Link.swallow)
        if to_close := _select_links(changes, Impairment.CLOSED):
            self._stage.links.close_at_once(to_close)

        states = self._impaired | changes
        self._impaired = {link: state for link, state in states.items() if state != Impairment.CLEAR}

    def _find_changes(self, links: Sequence[Link]) -> dict[Link, Impairment]:
        """Return the demanded state of each link that is not in it yet."""
        changes = {}
        for link in links:
            demanded = self.get_demanded_state(link)
            if demanded != self._impaired.get(link, Impairment.CLEAR):
                changes[link] = demanded
        return changes


def _select_links(states: Mapping[Link, Impairment], wanted: Impairment) -> tuple[Link, ...]:
    return tuple(link for link, state in states.items() if state == wanted)
