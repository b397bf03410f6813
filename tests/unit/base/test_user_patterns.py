"""Users' regular expressions are matched in bounded time."""

import time

import pytest

from pytest_rmqha.base import user_patterns
from pytest_rmqha.base.user_patterns import (
    PatternTimeout,
    UserPattern,
    compile_pattern,
    is_checked,
    match_name,
    select_names,
)
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.findings.finding import UNCHECKED
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.rules.engine.stack_check import check_configuration
from tests.support.upgrades import define_policy, define_queue, write_cluster

BACKTRACKS = "^(a|aa)+$"
HARD_NAME = "a" * 80 + "!"


@pytest.fixture(autouse=True)
def small_budget(monkeypatch):
    monkeypatch.setattr(user_patterns, "RESERVE", 0.02)
    compile_pattern.cache_clear()
    yield
    compile_pattern.cache_clear()


@pytest.mark.parametrize(
    ("pattern", "name", "expected"),
    [
        (r"^(?!amq\.).*", "orders", True),
        (r"^(?!amq\.).*", "amq.gen", False),
        (r"^([a-z]+\.?)+$", "orders.billing.invoice.created.retry.deadletter-1", False),
        ("^[[:alpha:]]+$", "orders", True),
        (r"^\p{Lu}", "orders", False),
        ("^a{2,3}$", "aa", True),
        ("^ab{e}$", "ax", False),
        ("^ab{e}$", "ab{e}", True),
        (r"^\w{8}(-\w{4}){3}-\w{12}\.\w{8}(-\w{4}){3}-\w{12}$", "orders", False),
        ("^(orders", "orders", None),
        ("((a{999}){999}){999}", "a", None),
        ("(" * 40 + "a" + "+)" * 40, "a", None),
        (BACKTRACKS, HARD_NAME, None),
    ],
)
def test_name_matches_or_does_not_or_is_unknown(pattern, name, expected):
    assert match_name(pattern, name) is expected


def test_pattern_that_has_timed_out_is_not_tried_again():
    assert is_checked(BACKTRACKS)

    assert select_names(BACKTRACKS, {"aa", HARD_NAME}) is None

    assert not is_checked(BACKTRACKS)
    assert match_name(BACKTRACKS, "aa") is None


def test_matches_that_are_each_within_the_timeout_share_one_budget():
    names = {"a" * 21 + f"!{number}" for number in range(1000)}

    assert select_names(BACKTRACKS, names) is None


def test_time_in_which_the_thread_did_not_run_is_not_charged():
    timeouts = []

    def match(timeout):
        timeouts.append(timeout)
        if len(timeouts) == 1:
            time.sleep(timeout)
            raise TimeoutError
        return "answer"

    assert UserPattern("a")._run(match) == "answer"


def test_policy_whose_pattern_times_out_is_named_as_not_checked(tmp_path):
    policy = {**define_policy({"max-length": 5}), "pattern": BACKTRACKS}
    write_cluster(tmp_path, queues=[define_queue(HARD_NAME)], policies=[policy])

    findings = check_configuration(Configuration.of_deployment(load_deployment(tmp_path)), "4.3")

    (unchecked,) = [finding for finding in findings if finding.severity == UNCHECKED]
    assert f"the pattern of policy {policy['name']} takes too long" in unchecked.text
    assert "definitions.unused-policy" not in {finding.rule for finding in findings}


def test_agreement_whose_pattern_times_out_exempts_nothing_and_names_it():
    with pytest.raises(PatternTimeout, match=r"\(a\|aa\)\+\$.*not checked"):
        LossyQueues(BACKTRACKS, "metrics").matches("/", HARD_NAME)
