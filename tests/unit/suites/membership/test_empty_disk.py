"""The probes and checks of a broker that returns with an empty disk pass only on evidence."""

import json
import subprocess
from unittest.mock import Mock

import pytest

from pytest_rmqha.base import dialling
from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.probes.brokers import empty_disk
from suites.membership import test_empty_disk as suite
from tests.support.doubles.fakes import Answer, FakeClock, World
from tests.support.stages import make_stage

CONFIRMS_NOTHING = "second_cluster_confirms_nothing"
OUT_OF_SERVICE = "second_cluster_is_out_of_service"

# The results of a health check, as HAProxy reports them.
CHECK_PASSED = "L7OK"
WRONG_ANSWER = "L7RSP"
NO_ANSWER = "L7TOUT"
NO_CONNECTION = "L4CON"


class EmptiedBroker:
    """The first broker of a fake stack. ``answers`` has the result of each rabbitmqctl command that contains a key."""

    def __init__(self):
        self.world = World()
        self.node = self.world.nodes[0]
        self.keeper = self.world.nodes[1]
        self.stage = make_stage(self.world)
        self.answers = {}
        self.world.containers.says = self._answer

    def _answer(self, _service, command):
        for word, answer in self.answers.items():
            if command[0] == "rabbitmqctl" and word in " ".join(command):
                return answer
        return Answer()

    def run_alone(self, *, state, check_result):
        """Make it a cluster of one, for which every HAProxy reports this state and result of its check."""
        self.answers["cluster_status"] = Answer(out=json.dumps({"running_nodes": [self.node.name]}))
        for page in self.world.pages.values():
            page.servers = {"amqp/rmq1": state}
            page.results = {"amqp/rmq1": check_result}

    def make_workload(self, *, stray_messages=0):
        """Return a workload of which this many messages end up on the broker."""

        def publish_some(queue, _count, stream):
            self.node.api.queue("/", queue)["messages"] = stray_messages

        return Mock(queue="load", publish_some=publish_some)


@pytest.fixture
def broker(monkeypatch):
    """Provide the broker, with a fake clock and a network that refuses every connection."""
    FakeClock(stride=10).install(monkeypatch)
    dialling.use_tunnel(Mock(side_effect=ConnectionRefusedError))
    yield EmptiedBroker()
    dialling.use_tunnel(None)


@pytest.fixture
def check_broker(broker):
    """Return a function that probes the broker with a workload, and returns the outcome of each check."""

    def check(workload):
        second_cluster = empty_disk.probe_second_cluster(broker.stage, workload, broker.node, broker.keeper)
        verdicts = suite.check_second_cluster(broker.node, second_cluster, lambda _: Diagnosis())
        return {verdict.checker: verdict.outcome for verdict in verdicts}

    return check


@pytest.fixture
def list_missing(broker):
    """Let the broker rejoin with everything that it had. Return a function that lists what it lacks."""
    members = broker.world.names
    broker.world.has_queue("orders", type="quorum", leader=broker.keeper.name, members=members, online=list(members))
    broker.answers["query_messages_total"] = Answer(out=str(empty_disk.BACKLOG_SIZE))
    before = empty_disk.count_replicas(broker.keeper)
    return lambda: empty_disk.await_replicas(broker.stage, broker.node, broker.keeper, before)


@pytest.mark.parametrize(
    ("state", "check_result", "stray_messages", "failed"),
    [
        pytest.param("DOWN", WRONG_ANSWER, 0, [], id="rejected"),
        pytest.param("UP", CHECK_PASSED, 20, [CONFIRMS_NOTHING, OUT_OF_SERVICE], id="serving"),
        pytest.param("UP", CHECK_PASSED, 0, [OUT_OF_SERVICE], id="up-without-clients"),
        pytest.param("DOWN", CHECK_PASSED, 0, [OUT_OF_SERVICE], id="rising"),
        pytest.param("no check", "", 0, [OUT_OF_SERVICE], id="unchecked"),
        pytest.param("DOWN", WRONG_ANSWER, 5, [CONFIRMS_NOTHING], id="rejected-but-reached"),
    ],
)
def test_broker_that_is_alone_must_be_down_and_take_no_message(
    broker, check_broker, state, check_result, stray_messages, failed
):
    broker.run_alone(state=state, check_result=check_result)

    outcomes = check_broker(broker.make_workload(stray_messages=stray_messages))

    for name in (CONFIRMS_NOTHING, OUT_OF_SERVICE):
        assert outcomes[name] is (Outcome.BROKEN if name in failed else Outcome.HELD)


def test_broker_that_accepts_no_user_is_judged_by_its_health_check_alone(broker, check_broker):
    broker.run_alone(state="UP", check_result=CHECK_PASSED)
    broker.answers["import_definitions"] = Answer(code=1, err="timeout")

    assert check_broker(broker.make_workload()) == {OUT_OF_SERVICE: Outcome.BROKEN}


@pytest.mark.parametrize("check_result", [NO_CONNECTION, NO_ANSWER])
def test_broker_that_no_check_has_rejected_may_still_come_up(broker, check_broker, check_result):
    broker.run_alone(state="DOWN", check_result=check_result)

    with pytest.raises(NoVerdict, match="no health check"):
        check_broker(broker.make_workload())


def test_broker_that_rejoins_with_everything_lacks_nothing(list_missing):
    assert list_missing() == []


def test_replica_must_be_online(broker, list_missing):
    broker.keeper.api.queue("/", "orders")["online"].remove(broker.node.name)

    assert list_missing() == ["orders in / has fewer than its 3 replicas"]


@pytest.mark.parametrize("answer", [Answer(out="0"), Answer(code=1, err="noproc")], ids=["empty", "absent"])
def test_replica_must_hold_the_backlog(broker, list_missing, answer):
    broker.answers["query_messages_total"] = answer

    assert list_missing() == [f"{broker.node} has 0 of the 500 messages of quorum.backlog"]


def test_broker_that_rejoins_must_have_the_definitions_of_its_peers(broker, list_missing):
    broker.keeper.api.exported["users"] = [{"name": "shop"}]

    assert list_missing() == [f"{broker.node} does not have the definitions of {broker.keeper}"]


def test_broker_that_is_still_booting_is_undecided(broker):
    broker.answers["rabbit_boot_state"] = Answer(out="booting\n")

    with pytest.raises(NoVerdict, match="still booting"):
        empty_disk.await_arrival(broker.stage, broker.node)


def test_broker_that_has_stopped_booting_stays_down(broker):
    broker.answers["rabbit_boot_state"] = Answer(out="stopped\n")

    assert empty_disk.await_arrival(broker.stage, broker.node) is empty_disk.Arrival.STAYED_DOWN


def test_disk_is_emptied_but_its_mount_point_and_the_cookie_stay(tmp_path):
    for name in ("data/quorum/names.dets", "data/.hidden", "feature_flags", ".erlang.cookie"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    paths = [tmp_path / "data", tmp_path / "data/quorum", tmp_path / "feature_flags"]

    subprocess.run(["sh", "-ec", empty_disk.EMPTY_SCRIPT, "sh", *paths], check=True)

    assert sorted(path.name for path in tmp_path.rglob("*")) == [".erlang.cookie", "data"]
