"""The limit on clients on real containers: the run states it, and names its line wherever it is too low."""

from __future__ import annotations

from tests.support.client_limits import write_agreement, write_limited_folder
from tests.support.live_runs import list_failed_checks, run_suites

SCENARIOS = "declared_objects_exist or agreed_connections or remaining_brokers_serve"


def run(folder, *options):
    """Run on a stack that allows 500 connections. Return the records, and the position of that limit."""
    config, line = write_limited_folder(folder, 500)
    records = run_suites(folder, f"--rmq-config={config}", "--rmq-version=4.3", *options)
    return records, f"haproxy.cfg:{line}"


def list_statements(record):
    return [note["text"] for note in record["notes"] if note["kind"] == "client_limit"]


def list_positions(locations):
    return [f"{location['file']}:{location['line']}" for location in locations]


def test_limit_is_stated_without_an_agreement(tmp_path):
    records, position = run(tmp_path, "-k", "declared_objects_exist or agreed_connections")

    assert "G24" not in records
    assert list_statements(records["G10"]) == [f"500 connections with one broker down, set by {position} (maxconn 500)"]


def test_more_connections_than_the_limit_fail_at_its_line(tmp_path):
    records, position = run(tmp_path, write_agreement(tmp_path, 1000), "-k", SCENARIOS)

    assert list_failed_checks(records["G24"]) == {"limits_admit_the_stated_connections"}
    assert list_positions(records["G24"]["checks"][0]["locations"]) == [f"config/{position}"]
    assert records["G5"]["outcome"] not in ("passed", "failed")
    assert position in records["G5"]["error"]
    assert "NOT SAFE: 1 scenario failed (G24)" in (tmp_path / "output.txt").read_text()


def test_connections_within_the_limit_pass(tmp_path):
    records, _ = run(tmp_path, write_agreement(tmp_path, 300), "-k", SCENARIOS)

    assert (records["G24"]["outcome"], records["G5"]["outcome"]) == ("passed", "passed")


def test_reconnection_of_a_thousand_clients_names_the_line(tmp_path):
    records, position = run(tmp_path, "--rmq-profile=nightly", "-k", "thousand_clients")

    assert records["L6"]["outcome"] not in ("passed", "failed")
    assert position in records["L6"]["error"]
