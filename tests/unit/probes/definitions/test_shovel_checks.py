"""The verdict on messages that were sent through a shovel, and which brokers are killed for it."""

import json
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.queues.passages import ShovelRouter
from pytest_rmqha.model.queues.shovel import read_shovels
from pytest_rmqha.probes.definitions import shovels
from pytest_rmqha.probes.definitions.shovel_load import check_passages
from pytest_rmqha.workload.history import History, Stream
from tests.support.inputs.definitions import bind, exchange, export, inventory, queue, shovel
from tests.support.stages import make_stage

ENTRIES = (
    *(queue("a"), queue("b"), queue("c"), exchange("out"), bind("out", "b", "good")),
    shovel("s", src_queue="a", dest_uri="amqp://u:secret@/shop", dest_exchange="out", dest_exchange_key="bad"),
    shovel("t", src_queue="c", dest_queue="b"),
)
INVENTORY = inventory(*ENTRIES)
PASSAGES = ShovelRouter(INVENTORY, read_shovels(INVENTORY.parameters, ())).plan().passages
FILE = ConfigFile(
    "definitions.json", Path("x/definitions.json"), "", json.dumps(export(*ENTRIES), indent=1).encode(), 0
)
ALL = Bitmap.first(5)


def check(**messages):
    history = History((Stream("s", "b", 5, **messages), Stream("t", "b", 5, confirmed=ALL, delivered=ALL)))
    return check_passages(history, dict(zip("st", PASSAGES, strict=True)), "today", [FILE])


def test_loss_names_the_shovel_and_its_line():
    verdict = check(confirmed=ALL)

    assert verdict.outcome is Outcome.BROKEN
    assert "5 through shovel s in vhost shop" in verdict.reason
    assert FILE.lines[verdict.locations[0].line - 1].strip() == '"dest-exchange-key": "bad"'
    assert "secret" not in repr(verdict)


def test_duplicates_pass():
    assert check(confirmed=ALL, delivered=ALL, repeated=ALL).outcome is Outcome.HELD


@pytest.mark.parametrize("messages", [{}, {"confirmed": ALL, "unseen": ALL}])
def test_unconfirmed_or_queued_messages_are_undecided(messages):
    assert check(**messages).outcome is Outcome.UNDECIDED


def test_shovels_on_servers_are_only_listed():
    stage = MagicMock(is_disposable=False)
    stage.cluster.any_answering().api.get.return_value = INVENTORY.parameters
    stage.reset_mock()

    results = shovels.follow_shovels(stage, INVENTORY)

    assert [note.kind for note in results.notes] == ["not_tested"]
    assert [call[0] for call in stage.mock_calls] == ["cluster.any_answering", "cluster.any_answering().api.get"]


def test_shovel_that_is_not_running_is_listed(monkeypatch):
    monkeypatch.setattr(shovels, "await_running", lambda *_: {})

    results = shovels.follow_shovels(make_stage(), INVENTORY)

    assert [note.text for note in results.notes] == [shovels.NOT_RUNNING] * 2
    assert results.verdicts == []


def test_shovel_that_acknowledges_early_fails_at_its_line(monkeypatch):
    entries = (queue("a"), queue("b"), shovel("s", src_queue="a", dest_queue="b", ack_mode="no-ack"))
    file = ConfigFile("definitions.json", Path("x/d.json"), "", json.dumps(export(*entries), indent=1).encode(), 0)
    stage = make_stage()
    stage.stack.configuration = MagicMock(definitions=[file])
    monkeypatch.setattr(shovels, "await_running", lambda _stage, running, _within: running)
    results = shovels.ShovelResults()

    shovels._choose_passages(stage, inventory(*entries), results)

    (verdict,) = results.defects
    assert (verdict.outcome, verdict.subjects.failed) == (Outcome.BROKEN, ("shovel s in vhost shop",))
    assert file.lines[verdict.locations[0].line - 1].strip() == '"ack-mode": "no-ack"'
    assert results.notes == []


def test_broker_of_each_shovel_is_killed(monkeypatch):
    kill = MagicMock()
    monkeypatch.setattr(shovels, "await_running", lambda *_: {PASSAGES[0].shovel: "rmq3", PASSAGES[1].shovel: "rmq1"})
    monkeypatch.setattr(shovels, "_kill_under_load", kill)

    shovels.fail_over_shovels(MagicMock(), shovels.ShovelResults(working=PASSAGES), may_kill=True)

    assert [call.args[1:3] for call in kill.mock_calls] == [("rmq3", PASSAGES[:1]), ("rmq1", PASSAGES[1:])]
