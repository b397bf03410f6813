"""The order in which scenarios run: on the reference chapter by chapter, on somebody's own files the short questions first."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import pytest

from pytest_rmqha.catalogue import AT_THE_END, BALANCERS
from pytest_rmqha.session.config_base import Relevance, noted_changes
from pytest_rmqha.session.experiments import Play, plays_of
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.selection import in_order
from pytest_rmqha.session.stash import CONFIGURATION, SETTINGS

SHORT = 30.0
"""Seconds. Longer plays keep the order of their chapters."""

BEGIN, BETWEEN, END = range(3)

Rank = Callable[[Play], int]
"""How much a play has to do with what was changed; 0 is the most."""


def of_session(config: pytest.Config, items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """UsageError where ``--rmq-config-base`` can't be used."""
    by_chapter = in_order(items)
    changes = noted_changes(config)
    if config.stash[SETTINGS].config is None:
        return by_chapter
    return short_ones_first(by_chapter, Relevance(changes, config.stash[CONFIGURATION]))


def short_ones_first(items: Sequence[pytest.Item], rank: Rank) -> list[pytest.Item]:
    """``items`` in the order of ``selection.in_order``, sorted play by play: G10, then by ``rank``, and in each rank the short
    plays before the long ones. Variants, fresh clusters and the promises about the whole run keep their places behind them.

    Of the short ones those of the balancers come first. They cut every client, and then the idle clients of G1 have their
    ninety seconds in peace while brokers are struck one by one; the other way round the run would wait for them at its end.
    """
    place = {item: number for number, item in enumerate(items)}

    def key(play: Play) -> tuple[Any, ...]:
        first, marks = place[play.items[0]], play.items[0].stash[MARKS]
        scenarios = [scenario for item in play.items for scenario in item.stash[MARKS].scenarios]
        if "G10" in play.ids:
            return BEGIN, first
        if marks.variant or marks.fresh_cluster or all(one.runs_with == AT_THE_END for one in scenarios):
            return END, first
        seconds = play.estimate.seconds
        if seconds > SHORT:
            return BETWEEN, rank(play), True, first
        is_balancers = min(one.turn for one in scenarios) == BALANCERS
        return BETWEEN, rank(play), False, bool(play.faults), not is_balancers, seconds, first

    return [item for play in sorted(plays_of(items), key=key) for item in play.items]
