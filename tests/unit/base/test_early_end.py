"""A wait ends before its deadline only for a reason that has been confirmed."""

from itertools import cycle
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.waiting import EarlyEnd, await_match, is_timeout, seconds
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from tests.support.doubles.fakes import FakeClock


def wait(early_end, *, matches_after=999):
    clock = FakeClock(stride=1)
    began = clock.now()
    return await_match(
        lambda: clock.now() - began,
        lambda waited: waited >= matches_after,
        what="it",
        within=seconds(60),
        error=InvariantNotUpheld,
        clock=clock.now,
        sleep=clock.sleep,
        early_end=early_end,
    )


def test_confirmed_reason_ends_the_wait_like_a_timeout():
    early_end = EarlyEnd(lambda _answer: "it is stuck")

    with pytest.raises(InvariantNotUpheld) as failure:
        wait(early_end)

    assert str(failure.value) == (
        "gave up waiting for it (limit 60 s): the wait ended after 6 s, because it is stuck; last seen: 6"
    )
    assert is_timeout(failure.value), "a starved machine still makes it undecided"
    assert early_end.reason == "it is stuck"


@pytest.mark.parametrize("third", ["", "another reason", ToolFailed("no answer"), KeyError("timeout")])
def test_reason_that_does_not_last_is_no_evidence(third):
    early_end = EarlyEnd(Mock(side_effect=cycle(["it is stuck", "it is stuck", third])))

    with pytest.raises(InvariantNotUpheld, match="timed out after 60 s"):
        wait(early_end)

    assert not early_end.reason


def test_match_takes_precedence_over_an_early_end():
    assert wait(EarlyEnd(lambda _answer: "it is stuck"), matches_after=6) == 6


def test_short_wait_does_not_search_for_a_reason():
    explain = Mock()

    wait(EarlyEnd(explain), matches_after=2)

    explain.assert_not_called()
