"""The probes and checks of a broker that returns with an empty disk pass only on evidence."""

import importlib
import subprocess
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base.location import Diagnosis
from pytest_rmqha.checkers.verdict import Outcome
from pytest_rmqha.errors import NoVerdict, ToolFailed
from pytest_rmqha.testing import seconds
from tests.mutation.scenarios import SUITES

SERVER = "amqp/rmq1"
QUEUE = {"vhost": "/", "name": "orders", "type": "quorum", "leader": "b", "members": ["a", "b", "c"]}


@pytest.fixture
def suite(monkeypatch):
    monkeypatch.syspath_prepend(str(SUITES))
    return importlib.import_module("test_5_empty_disk")


@pytest.fixture
def experiment(suite, monkeypatch):
    module = importlib.import_module("experiments.membership.empty_disk")
    for name in ("BOOTED_WITHIN", "REPLICAS_WITHIN", "WATCH_HEALTH_CHECKS"):
        monkeypatch.setattr(module, name, seconds(0.01))
    monkeypatch.setattr(module, "copy_login_and_queue", Mock())
    monkeypatch.setattr(module, "running_by_itself", lambda node: {node.name})
    return module


def probe(experiment, *, state, check_result, messages=0):
    """Probe a broker that is alone behind one HAProxy, which reports this state and result of its check."""
    balancer = MagicMock()
    balancer.in_service.return_value = {SERVER: state}
    balancer.page.checks.return_value = {SERVER: check_result}
    balancer.servers_of.side_effect = lambda _node, port=None: {SERVER} if port in (None, 5672) else set()
    stage = MagicMock(balancers=(balancer,), entry_proxies=(balancer,))
    stage.cluster.depth.return_value = messages
    node = MagicMock(**{"services.amqp.port": 5672, "api.get.return_value": {"listeners": []}})
    return experiment.probe_second_cluster(stage, Mock(), node, keeper=node)


@pytest.mark.parametrize(
    ("state", "check_result", "messages", "outcomes"),
    [
        ("DOWN", "L7RSP", 0, [Outcome.HELD, Outcome.HELD]),
        ("UP", "L7OK", 20, [Outcome.BROKEN, Outcome.BROKEN]),
        ("UP", "L7OK", 0, [Outcome.HELD, Outcome.BROKEN]),  # as with "balance source"
        ("DOWN", "L7OK", 0, [Outcome.HELD, Outcome.BROKEN]),  # it is rising
        ("no", "", 0, [Outcome.HELD, Outcome.BROKEN]),  # "no check"
        ("DOWN", "L7RSP", 5, [Outcome.BROKEN, Outcome.HELD]),
    ],
)
def test_broker_that_is_alone_must_be_down_and_take_no_message(
    suite, experiment, state, check_result, messages, outcomes
):
    second_cluster = probe(experiment, state=state, check_result=check_result, messages=messages)

    verdicts = suite.check_second_cluster("rmq1", second_cluster, lambda _: Diagnosis())

    assert [verdict.outcome for verdict in verdicts] == outcomes


def test_broker_that_accepts_no_user_is_judged_by_its_health_check_alone(suite, experiment):
    experiment.copy_login_and_queue.side_effect = ToolFailed("timeout")

    second_cluster = probe(experiment, state="UP", check_result="L7OK")

    (verdict,) = suite.check_second_cluster("rmq1", second_cluster, lambda _: Diagnosis())
    assert verdict.outcome is Outcome.BROKEN


@pytest.mark.parametrize("check_result", ["L4CON", "L7TOUT"])
def test_broker_that_no_check_has_rejected_may_still_come_up(experiment, check_result):
    with pytest.raises(NoVerdict, match="no health check"):
        probe(experiment, state="DOWN", check_result=check_result)


@pytest.mark.parametrize(
    ("online", "depth", "missing"),
    [(["a", "b", "c"], "500", 0), (["b", "c"], "500", 1), (["a", "b", "c"], "0", 1), (["b", "c"], ToolFailed(""), 2)],
)
def test_replica_must_be_online_and_hold_the_backlog(experiment, online, depth, missing):
    node = Mock()
    node.evaluate.side_effect = depth if isinstance(depth, Exception) else lambda _: depth
    keeper = Mock(**{"api.queues.return_value": [QUEUE | {"online": online}]})

    assert len(experiment.await_replicas(MagicMock(), node, keeper, {("/", "orders"): 3})) == missing


def test_broker_that_rejoins_must_have_the_definitions_of_its_peers(experiment):
    stage = MagicMock(**{"cluster.definitions_digest.side_effect": id})
    node = Mock(**{"evaluate.return_value": "500"})

    (missing,) = experiment.await_replicas(stage, node, Mock(**{"api.queues.return_value": []}), {})

    assert "does not have the definitions" in missing


def test_broker_that_is_still_booting_is_undecided(experiment, monkeypatch):
    monkeypatch.setattr(experiment.dialling, "probe", lambda *_: "refused")
    node = MagicMock(**{"state.return_value": "running", "read_log.return_value": ()})

    node.evaluate.return_value = "booting\n"
    with pytest.raises(NoVerdict, match="still booting"):
        experiment.await_arrival(MagicMock(), node)
    node.evaluate.return_value = "stopped\n"
    assert experiment.await_arrival(MagicMock(), node) is experiment.Arrival.STAYED_DOWN


def test_disk_is_emptied_but_its_mount_point_and_the_cookie_stay(experiment, tmp_path):
    for name in ("data/quorum/names.dets", "data/.hidden", "feature_flags", ".erlang.cookie"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    paths = [tmp_path / "data", tmp_path / "data/quorum", tmp_path / "feature_flags"]

    subprocess.run(["sh", "-ec", experiment.EMPTY_SCRIPT, "sh", *paths], check=True)

    assert sorted(path.name for path in tmp_path.rglob("*")) == [".erlang.cookie", "data"]
