"""Schedule files: what users write is read, what a campaign saves is read back, and each mistake names its line."""

import itertools
import random
import re
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pytest_rmqha.campaign import analysis, episodes
from pytest_rmqha.campaign.draw import draw_schedules
from pytest_rmqha.campaign.reader import read_schedule
from pytest_rmqha.campaign.schedule import CHECKS
from pytest_rmqha.campaign.schedule_model import FORMER_CHECKS
from pytest_rmqha.checkers.availability import vip
from pytest_rmqha.checkers.messages import delivery, ordering
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.migrations.former_names import CHECK, read_table
from tests.support.inputs.schedules import THREE, schedule, step

GOOD = "steps:\n  - {at: 0, fault: kill, target: leader, for: 5}\n"


def read(folder, content, repertoire=THREE):
    (folder / "s.yaml").write_bytes(content if isinstance(content, bytes) else content.encode())
    return read_schedule(folder / "s.yaml", repertoire)


@pytest.mark.parametrize(
    "content",
    [
        GOOD.replace("\n", "\r\n").encode("utf-8-sig"),
        GOOD.encode("utf-16"),
        GOOD.upper(),
        "check:\n\n" + GOOD.replace("5", "'5 s'").replace("leader", "[leader]"),
        "steps:\n- at: 7.5\n  fault: kill\n  target: leader\n  for: 5.0\n  repeat: 1\n",
    ],
)
def test_editor_formatting_does_not_change_the_schedule(tmp_path, content):
    assert read(tmp_path, content) == schedule(step("kill"))


def test_every_drawn_schedule_is_read_back_whatever_its_comments(tmp_path):
    for drawn in itertools.islice(draw_schedules(random.Random(1), THREE), 100):
        saved = replace(drawn, check="order_is_kept")
        assert read(tmp_path, saved.format("queue a\nsteps: []\u2028check: x\x00")) == saved


def test_the_examples_are_valid():
    files = list((Path(__file__).parents[3] / "examples/schedules").glob("*.yaml"))

    assert files
    assert all(read_schedule(file, THREE).steps for file in files)


@pytest.mark.parametrize(
    ("second", "message"),
    [
        ("{at: 9, fault: kil, target: leader, for: 5}", "write kill"),
        ("{at: 9, fault: kill, target: standby, for: 5}", "expected leader, follower-1, follower-2"),
        ("{at: 9, fault: kill, target: leader}", "got no for"),
        ("{at: 9, fault: kill, target: leader, for: 5, fro: 1}", "write for"),
        ("{at: -1, fault: kill, target: leader, for: 5}", "a number of seconds, 0 or more"),
        ("{at: 9, fault: kill, target: leader, for: 0}", "0.1 or more"),
        ("{at: 9, fault: kill, target: leader, for: 5d}", "got '5d'"),
        ("{at: 9, fault: kill, target: leader, for: 10m}", "an end at 609 s"),
        ("{at: 9, fault: kill, target: leader, for: 1,5m}", "write 1.5m"),
        ("{at: 9, fault: cut, target: leader, for: 5}", "two different brokers"),
        ("{at: 9, fault: cut, target: [leader, leader], for: 5}", "two different brokers"),
        ("{at: 9, fault: kill, target: [], for: 5}", "one role"),
        ("{at: 4, fault: freeze, target: leader, for: 5}", "during the step on line 2"),
        ("{at: 9, fault: kill, target: leader, for: 5, repeat: 0}", "from 1 to 50"),
        ("{at: 9, fault: kill, target: leader, for: 100, repeat: 4}", "an end at 709 s"),
        ("kill the leader", "expected at, fault, target, for, repeat"),
        ("{at: 9, fault: kill]", "valid YAML"),
    ],
)
def test_a_mistake_is_reported_with_its_line(tmp_path, second, message):
    with pytest.raises(UserInputError, match=r"^schedule s\.yaml:3: ") as raised:
        read(tmp_path, f"{GOOD}  - {second}\n")

    assert message in str(raised.value)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("", "at least one step"),
        ("steps: []", "at least one step"),
        ("steps:\n" + "- {at: 0, fault: slow, target: leader, for: 1}\n" * 101, "s.yaml:102: steps: got 101 steps"),
        ("#" * 70_000, "at most 64000 bytes"),
        ("[" * 5000, "very deep nesting"),
    ],
    ids=["empty", "no steps", "many steps", "large", "deep"],
)
def test_an_empty_or_oversized_file_is_refused(tmp_path, content, message):
    with pytest.raises(UserInputError, match=message):
        read(tmp_path, content)


def test_a_fault_that_the_stack_lacks_is_refused(tmp_path):
    with pytest.raises(UserInputError, match="got kill; expected a fault that this stack offers: stop"):
        read(tmp_path, GOOD, replace(THREE, faults=("stop",)))


@pytest.mark.slow
@settings(max_examples=150, derandomize=True, deadline=None)
@given(st.integers(0, len(GOOD)), st.integers(0, 6), st.text("{}[]:,-&*!#'\"\n\t 0.9at", max_size=5))
def test_a_damaged_file_is_read_or_refused(tmp_path_factory, at, length, text):
    try:
        schedule = read(tmp_path_factory.getbasetemp(), GOOD[:at] + text + GOOD[at + length :])
    except UserInputError as error:
        schedule = error

    assert "s.yaml:" in str(schedule) if isinstance(schedule, UserInputError) else schedule.steps


def test_times_may_have_units(tmp_path):
    schedule = read(tmp_path, f"{GOOD}  - {{at: 2m, fault: kill, target: leader, for: 500 ms}}\n").steps[1]

    assert (schedule.at, schedule.seconds) == (120, 0.5)


def test_a_misspelt_check_is_refused_if_the_checks_are_known(tmp_path):
    assert read(tmp_path, f"{GOOD}check: nothing_is_lost\n").check == "nothing_is_lost"
    with pytest.raises(UserInputError, match=r"s\.yaml:3: check: .*write nothing_confirmed_is_lost"):
        read_schedule(tmp_path / "s.yaml", THREE, CHECKS)


def test_the_known_checks_are_those_that_an_episode_makes():
    package = Path(__file__).parents[3] / "pytest_rmqha"
    application = "".join(file.read_text() for file in package.glob("stack/applications/*.py"))
    checks_made = {
        *re.findall(r'"(application_\w+)"', application),
        *(delivery.LOSS, delivery.PHANTOM, delivery.REPEAT, delivery.APPLICATION_LOSS, ordering.ORDER, vip.ONE_HOLDER),
        *(analysis.SERVED, episodes.RECOVERS, episodes.LOGS),
    }

    assert {*CHECKS} == checks_made


def test_no_check_that_a_schedule_can_name_was_renamed():
    assert not read_table(CHECK).keys() & set(CHECKS)


def test_schedule_accepts_the_former_name_of_each_of_its_checks():
    renamed = {former: present for former, present in read_table(CHECK).items() if present in CHECKS}

    assert renamed == FORMER_CHECKS
