"""A rehearsal names the shovels about which it can say nothing."""

import importlib
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.model.queues.shovel import read_shovels
from pytest_rmqha.testing import NOT_TESTED, Note, Outcome
from pytest_rmqha.upgrade.inspection.static_shovels import find_static_shovels
from tests.support.upgrade_sources import make_sources

SHOVELS = "{rabbitmq_shovel, [{shovels, [{inbound, [{source, []}]}]}]}"


def define_shovel(name, destination="amqp://"):
    value = {"src-uri": "amqp://", "src-queue": "in", "dest-uri": destination, "dest-queue": "out"}
    return {"component": "shovel", "vhost": "/", "name": name, "value": value}


def test_dynamic_shovels_that_never_ran_are_named_as_not_tested(monkeypatch):
    inspection = importlib.import_module("pytest_rmqha.upgrade.rehearsal.inspection")
    parameters = [define_shovel("a"), define_shovel("b"), define_shovel("c", "amqp://other.example")]
    running, stopped, external = read_shovels(parameters, {"mq1"})
    for name in ("take_snapshot", "Sources", "collect_declarations", "list_host_names", "BrokerErrors", "Monitoring"):
        monkeypatch.setattr(inspection, name, MagicMock())
    monkeypatch.setattr(inspection, "omit_replaced_check", lambda *_: {"a queue": {}})
    monkeypatch.setattr(inspection, "declare_all", lambda *_: {})
    monkeypatch.setattr(inspection, "list_shovels", lambda *_: [running, stopped, external])
    monkeypatch.setattr(inspection, "await_running", lambda *_: [running])

    inspector = inspection.Inspector(MagicMock(), MagicMock())

    assert list(inspector.list_untested()) == [
        Note(NOT_TESTED, inspection.NEVER_RAN, (str(stopped),)),
        Note(NOT_TESTED, inspection.LEADS_OUTSIDE, (str(external),)),
    ]


def test_static_shovel_is_found_beside_a_logger_filter(tmp_path):
    kernel = "{kernel, [{filter, {fun logger_filters:progress/2, stop}}]}"
    (tmp_path / "advanced.config").write_text(f"[{kernel}, {SHOVELS}].")

    assert list(find_static_shovels(make_sources(tmp_path).configuration)) == ["inbound"]


@pytest.mark.parametrize(
    ("text", "is_undecided"),
    [
        (f'[{SHOVELS},\n {{rabbit, [{{motd, ~"a"}}]}}].', True),
        (f'% {SHOVELS}\n[{{rabbit, [{{motd, ~"a"}}]}}].', False),
        ("[{rabbitmq_shovel, []}].", False),
    ],
)
def test_step_is_undecided_if_a_file_with_shovels_cannot_be_parsed(monkeypatch, tmp_path, text, is_undecided):
    inspection = importlib.import_module("pytest_rmqha.upgrade.rehearsal.inspection")
    for name in ("take_snapshot", "Sources", "collect_declarations", "list_host_names", "BrokerErrors", "Monitoring"):
        monkeypatch.setattr(inspection, name, MagicMock())
    for name in ("omit_replaced_check", "declare_all", "list_shovels", "await_running", "find_changes"):
        monkeypatch.setattr(inspection, name, lambda *_: {})
    monkeypatch.setattr(inspection.Inspector, "find_temporary", lambda _: set())
    (tmp_path / "advanced.config").write_text(text)
    inspector = inspection.Inspector(MagicMock(), make_sources(tmp_path))
    record = MagicMock(verdicts=[])

    notes = list(inspector.list_untested())
    inspector.inspect(record)

    if is_undecided:
        [verdict] = record.verdicts
        assert verdict.outcome is Outcome.UNDECIDED
        assert "advanced.config:2" in verdict.reason
        assert [note.kind for note in notes] == [NOT_TESTED]
    else:
        assert (record.verdicts, notes) == ([], [])
