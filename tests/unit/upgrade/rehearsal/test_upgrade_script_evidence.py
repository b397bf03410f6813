"""The rehearsal confirms the script's restarts and replaced queues by itself."""

import contextlib
import importlib
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import NoVerdict, ToolFailed
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.testing import Outcome
from pytest_rmqha.upgrade.control import UpgradeControl
from pytest_rmqha.upgrade.corrections import Replacement
from pytest_rmqha.workload.history import History, Stream
from tests.support.stages import make_stage, stub
from tests.support.upgrades import define_queue, report_queue

QUORUM = {"x-queue-type": "quorum"}


@pytest.fixture
def definitions():
    return importlib.import_module("pytest_rmqha.upgrade.rehearsal.definitions")


@pytest.fixture
def make_restart(monkeypatch):
    module = importlib.import_module("pytest_rmqha.upgrade.rehearsal.restart")

    def make_restart(*, is_upgrade=True, is_drained=True):
        monkeypatch.setattr(module, "drained", lambda _node: SimpleNamespace(in_effect=lambda: is_drained))
        stage = make_stage(rollout=MagicMock(UpgradeControl))
        stub(stage.chaos, "inject")
        return module.BrokerRestart(
            stage=stage,
            record=MagicMock(),
            node=MagicMock(service="mq1"),
            workload=MagicMock(),
            application=MagicMock(),
            cleanup=contextlib.ExitStack(),
            is_upgrade=is_upgrade,
        )

    return make_restart


@pytest.mark.parametrize(
    ("successor", "existing", "expected"),
    [
        ("orders", {"orders": QUORUM}, True),
        ("orders", {"orders": {}}, False),
        ("orders", {}, False),
        ("sales", {"sales": QUORUM}, True),
        ("sales", {"sales": QUORUM, "orders": {}}, False),
        (None, {}, True),
        (None, {"orders": {}}, False),
    ],
)
def test_queue_is_replaced_once_only_its_successor_exists(definitions, successor, existing, expected):
    entry = define_queue(successor, arguments=QUORUM) if successor else None
    queues = [report_queue(name, arguments=arguments) for name, arguments in existing.items()]

    assert definitions.is_replaced([Replacement("shop", "orders", entry)], queues) is expected


@pytest.mark.parametrize(
    ("unconfirmed", "undelivered", "outcome"), [(0, 0, Outcome.HELD), (0, 1, Outcome.BROKEN), (1, 1, Outcome.UNDECIDED)]
)
def test_each_queue_needs_a_whole_backlog_that_arrives(definitions, unconfirmed, undelivered, outcome):
    count = definitions.FILLING
    mail = Stream("mail", "mail", count, confirmed=Bitmap.first(count), delivered=Bitmap.first(count))
    confirmed = Bitmap.first(count - unconfirmed)
    orders = Stream("orders", "orders", count, confirmed=confirmed, delivered=Bitmap.first(count - undelivered))
    load = SimpleNamespace(
        workload=SimpleNamespace(history=History((mail, orders), window=(0, 10))),
        list_streams=lambda sources: {source.queue for source in sources},
    )
    sources = [SimpleNamespace(queue="mail"), SimpleNamespace(queue="orders")]

    assert definitions.check_arrival(load, sources).outcome is outcome


def test_restart_in_the_right_order_is_complete(make_restart):
    restart = make_restart()

    restart.stop("mq1")
    restart.back_up("mq1", "name", "/data")
    restart.install("mq1")
    assert not restart.is_complete
    restart.start("mq1")

    assert restart.is_complete
    restart.stage.rollout.install_next.assert_called_once_with(restart.node.service)


@pytest.mark.parametrize(("broker", "is_drained"), [("mq1", False), ("mq2", True)])
def test_only_the_announced_and_drained_broker_is_stopped(make_restart, broker, is_drained):
    restart = make_restart(is_drained=is_drained)

    with pytest.raises(NoVerdict, match="did not drain"):
        restart.stop(broker)
    restart.stage.chaos.inject.assert_not_called()


@pytest.mark.parametrize("is_upgrade", [False, True])
def test_broker_that_did_not_stop_is_revived(make_restart, is_upgrade):
    restart = make_restart(is_upgrade=is_upgrade)
    restart.node.state.return_value = ServiceState.RUNNING
    restart.node.evaluate.return_value = "true"
    restart.stop("mq1")
    (fault,) = restart.stage.chaos.inject.call_args.args

    fault.heal()

    restart.node.evaluate.assert_called_with("rabbit_maintenance:revive().")


def test_broker_is_not_started_without_its_new_version(make_restart):
    restart = make_restart()
    restart.stop("mq1")
    restart.back_up("mq1", "name", "/data")

    with pytest.raises(NoVerdict, match="new version"):
        restart.start("mq1")


def test_broker_is_not_started_after_a_failed_backup(make_restart):
    restart = make_restart(is_upgrade=False)
    restart.node.offline.side_effect = ToolFailed("tar failed")
    restart.stop("mq1")
    with pytest.raises(ToolFailed):
        restart.back_up("mq1", "name", "/data")

    with pytest.raises(NoVerdict, match="without its backup"):
        restart.start("mq1")
