"""A rehearsal names the shovels about which it can say nothing."""

import importlib
from unittest.mock import MagicMock

from pytest_rmqha.model.queues.shovel import read_shovels
from pytest_rmqha.testing import NOT_TESTED, Note
from tests.mutation.scenarios import SUITES


def define_shovel(name, destination="amqp://"):
    value = {"src-uri": "amqp://", "src-queue": "in", "dest-uri": destination, "dest-queue": "out"}
    return {"component": "shovel", "vhost": "/", "name": name, "value": value}


def test_dynamic_shovels_that_never_ran_are_named_as_not_tested(monkeypatch):
    monkeypatch.syspath_prepend(str(SUITES))
    inspection = importlib.import_module("experiments.upgrade.inspection")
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
