"""A fault waits for as long as a health check can take."""

import pytest

from pytest_rmqha.formats.haproxy.checks.timers import read_check_timers
from pytest_rmqha.formats.haproxy.parser import read_sections
from tests.support.rewritten import file


@pytest.mark.parametrize(
    ("in_global", "in_backend", "seconds"),
    [
        ("", "timeout connect 3s", 4 + 4),
        ("", "timeout connect 3s\n timeout check 2s", 4 + 3 + 2),
        ("", "timeout connect 30s\n timeout check 2s", 4 + 4 + 2),
        ("spread-checks 50", "", 6 + 4),
    ],
)
def test_cycle_has_the_interval_its_spread_and_both_phases_of_the_check(in_global, in_backend, seconds):
    text = f"global\n {in_global}\nbackend amqp\n {in_backend}\n server mq1 mq1:5672 check inter 4s\n"

    assert read_check_timers(read_sections(file("haproxy.cfg", text)))["amqp/mq1"].cycle == seconds
