"""A failed ordinary test lists its own faults, and says where the logs are."""

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.plugin.output.failure_evidence import describe_faults_and_logs

EVENTS = [Event(5.0, EventKind.FAULT_INJECTED, "an earlier fault"), Event(12.5, EventKind.FAULT_INJECTED, "lb1 killed")]


def test_only_the_tests_own_faults_are_listed_with_its_logs(tmp_path):
    evidence = tmp_path / "evidence" / "test_orders"
    evidence.mkdir(parents=True)
    (evidence / "error.txt").write_text("AssertionError")

    lines = describe_faults_and_logs(tmp_path, "test_orders", EVENTS, began=10.0).splitlines()

    assert lines == ["   2.5 s  injected: lb1 killed", f"logs of the brokers and balancers: {evidence}"]


def test_missing_faults_and_logs_are_stated(tmp_path):
    lines = describe_faults_and_logs(tmp_path, "test_orders", EVENTS, began=20.0).splitlines()

    assert lines == ["no fault was injected", "no logs were saved (see --rmq-dump)"]
