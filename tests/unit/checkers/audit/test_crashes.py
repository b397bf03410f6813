"""A broker that has crashed is quoted with its own error."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.common.member_logs import MemberLogs
from pytest_rmqha.backends.common.quotes import quote_broker
from pytest_rmqha.checkers.audit.crashes import find_crash_reason

START = "2026-01-31 12:00:00.1+00:00 [info] <0.2.0>  Starting RabbitMQ 4.2.0 on Erlang 27"
STOPPED = "2026-01-31 12:00:01.1+00:00 [notice] <0.4.0> Application rabbit exited with reason: stopped"
TERMINATED = "Runtime terminating during boot ({error,no_backend})"
EXIT = "start-broker: the broker ended with 1 by itself"


def stamp(*lines):
    return "".join(f"2026-01-31T12:00:02.123456789Z {line}\n" for line in lines)


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ([START, STOPPED, TERMINATED, EXIT, START], TERMINATED),
        (
            ["BOOT FAILED", "===========", "Timeout contacting", "peers.", "", TERMINATED, EXIT],
            "Timeout contacting peers.",
        ),
        (["BOOT FAILED", "===========", "Exception during startup:", "", "error:badarg", EXIT], "error:badarg"),
        ([START, STOPPED, EXIT], ""),
        ([TERMINATED, EXIT, START, EXIT], ""),
        ([TERMINATED, START, EXIT], ""),
        ([START, TERMINATED], ""),
    ],
    ids=["exit", "failed boot", "exception", "killed", "earlier crash", "earlier boot", "no exit"],
)
def test_reason_is_that_of_the_last_exit(lines, reason):
    assert find_crash_reason(stamp(*lines)) == reason


def test_diagnosis_quotes_the_reason_in_place_of_the_exit():
    (quote,) = quote_broker(stamp(START, TERMINATED, EXIT), "")

    assert quote.line == TERMINATED


def test_audit_of_the_logs_begins_with_the_reason(monkeypatch):
    topology = SimpleNamespace(brokers=[SimpleNamespace(service="mq1")], balancers=[])
    monkeypatch.setattr(MemberLogs, "_read", lambda *_: {"mq1": stamp(START, TERMINATED, EXIT)})

    reason, lines = MemberLogs(topology, engine=None, timeline=None).unexplained(0.0, allowed=())

    assert reason == f"mq1 crashed with “{TERMINATED}”"
    assert EXIT in lines
