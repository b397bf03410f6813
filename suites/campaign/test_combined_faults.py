"""Combined faults: a random campaign (``--rmq-campaign``), and a replayed schedule (``--rmq-replay``).

Every run collects this module, so a function imports the feature only when it runs.
"""

import pytest

from pytest_rmqha.testing import scenario
from pytest_rmqha.testing.run import Run


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Give each shard or worker a campaign of its own. The test's name is part of its seed."""
    if "stream" not in metafunc.fixturenames:
        return
    settings = Run(metafunc.config).settings
    if settings.campaign and settings.shard:
        numbers = [str(number) for number in range(1, settings.shard.count + 1)]
        metafunc.parametrize("stream", [f"{number}." for number in numbers], ids=numbers)


@pytest.fixture
def stream() -> str:
    """Provide the prefix of the episode numbers, which is empty unless several campaigns run."""
    return ""


@pytest.fixture
def episodes(request, rmq_stack):
    from pytest_rmqha.campaign.runner import create_episodes

    return create_episodes(request.node, rmq_stack)


@scenario(
    "L8",
    title="random combinations of faults lose no confirmed message, and the stack recovers from each",
    situation="random combinations of faults",
    requires=["campaign"],
    faults=[],  # the schedules name them
)
def test_random_combinations_of_faults_lose_nothing(episodes, stream, rmq_settings, rmq_random, pytestconfig):
    """Random schedules of overlapping faults run under load until the time is up. After each, the stack must recover
    with no confirmed message lost; the VIP must have one holder, and clients be served wherever the faults allow."""
    from pytest_rmqha.campaign.runner import run_campaign

    stops_at_failure = bool(pytestconfig.option.maxfail)
    run_campaign(episodes, stream, rmq_settings.campaign, rmq_random, stops_at_failure=stops_at_failure)


@scenario(
    "L11",
    title="a schedule of faults loses no confirmed message, and the stack recovers",
    situation="replay of a schedule",
    requires=["replay"],
    faults=[],  # the schedules name them
)
def test_the_replay_of_a_schedule_loses_nothing(episodes, rmq_settings):
    """The faults in a schedule file run under load. The stack must recover in time with no confirmed message lost.
    With ``--rmq-shrink``, a failing schedule is reduced to the shortest one found that fails the same check."""
    from pytest_rmqha.campaign.runner import replay_schedule

    replay_schedule(episodes, rmq_settings.replay, rmq_settings.shrink)
