"""How ``recovery_points`` are read, and which verdicts they accept."""

from dataclasses import replace
from datetime import date

import pytest

from pytest_rmqha.agreement.reader import read_agreement, read_load
from pytest_rmqha.agreement.terms import apply_deviations
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.verdict import RECOVERY_POINT, Outcome, Verdict
from pytest_rmqha.model.queues.queue import RecoveryPoint

AGREED = "recovery_points:\n- pattern: ^log\n  vhost: shop\n  seconds: 30\n  reason: replayed\n"
DEVIATION = (
    "deviations:\n- {scenario: G20, measure: boot, seconds: 30, owner: Ann, reason: slow, expires: 2099-12-31}\n"
)
LOST = Verdict(Outcome.BROKEN, RECOVERY_POINT, "lost", (), 30, 0, RECOVERY_POINT, queue=("shop", "log.eu"))


@pytest.fixture
def save(tmp_path):
    def save(text):
        (tmp_path / "agreed.yaml").write_bytes(text.encode())
        return tmp_path / "agreed.yaml"

    return save


@pytest.mark.parametrize("text", [AGREED, "\ufeff" + AGREED.replace("\n", "\r\n"), AGREED.replace("30", "30s")])
def test_recovery_point_is_read_and_neither_exempts_a_queue_nor_extends_a_wait(save, text):
    agreement = read_agreement(save(text), ())

    assert agreement.recovery_points == (RecoveryPoint("^log", "replayed", "shop", 30),)
    assert (agreement.lossy_queues, agreement.grace) == ((), 0)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (AGREED.replace("  seconds: 30\n", ""), "no seconds"),
        (AGREED.replace("  reason: replayed\n", ""), "no reason"),
        (AGREED.replace("30", "0"), ":4: seconds"),
        (AGREED.replace("30", ".inf"), ":4: seconds"),
        (AGREED.replace("^log", "'*log'"), ":2: pattern"),
        (DEVIATION.replace("boot", RECOVERY_POINT), ":2: measure"),
    ],
)
def test_mistake_is_refused(save, text, message):
    with pytest.raises(UserInputError, match=message):
        read_agreement(save(text), ["G20"])


@pytest.mark.parametrize(
    "change",
    [{}, {"measured": 30.1}, {"queue": ("/", "log")}, {"queue": ("shop", "orders")}, {"measure": "publishing"}],
)
def test_only_the_recovery_point_of_a_matching_queue_is_accepted(save, change):
    answer = apply_deviations(read_agreement(save(AGREED), ()), ["G20"], replace(LOST, **change), date.min)

    assert answer.is_accepted == (not change)


def test_load_is_read_without_knowing_the_scenarios(save):
    assert read_load(save(DEVIATION + "load: {rate: 500}")).rate == 500
    assert read_load(save("")) is None
