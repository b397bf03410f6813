"""The functions of upgrade.sh account for every message of a replaced queue, or refuse before any change.

This needs the official image of 3.13, or its imitation under that tag (../official/README.md).
"""

import signal
import time

import pytest

from pytest_rmqha.upgrade.script.hazards import explain_hazards
from tests.live.upgrade_script import queue_matrix as matrix
from tests.live.upgrade_script.operator_tools import KILLED, STOPPED
from tests.live.upgrade_script.project import start_project
from tests.live.upgrade_script.replacement import Replacement

pytestmark = pytest.mark.timeout(1800)

PAUSE = matrix.TIMER // 1000 + 5
KEPT_PROPERTIES = ("priority", "user_id", "message_id")
# The third pause is the one in which only the temporary queues exist.
WITH_PAUSE_BEFORE_IMPORT = """
eval "unchanged_$(declare -f import_definitions)"
import_definitions() { ask "The import is next."; unchanged_import_definitions; }
"""


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    with start_project(tmp_path_factory.mktemp("project")) as running:
        yield running


@pytest.fixture
def prepare(project, tmp_path):
    """Provide a function that declares cases. Their vhosts are deleted afterwards."""
    names = []

    def declare(*cases):
        names.extend(f'<<"{case.name}">>' for case in cases)
        return Replacement(project, tmp_path, cases)

    yield declare
    project.evaluate(f'[rabbit_vhost:delete(Vhost, <<"test">>) || Vhost <- [{", ".join(names)}]].')


def list_changes(replacement, case, queues):
    """Return what became of the messages that did not arrive once, and as they were published."""
    deliveries = replacement.drain(case, queues)
    changes = set()
    for body, message in replacement.published[case.name].items():
        if len(deliveries[body]) != 1:
            changes.add(f"delivered {len(deliveries[body])} times")
            continue
        (delivery,) = deliveries[body]
        is_dead_letter = "x-death" in (delivery.properties.headers or {})
        if not is_dead_letter and delivery.routing_key != message["routing_key"]:
            changes.add(f"routing key {delivery.routing_key}")
        for name in KEPT_PROPERTIES:
            if getattr(delivery.properties, name) != message["properties"].get(name):
                changes.add(name)
    return changes


def test_every_message_of_the_matrix_arrives_although_the_pauses_outlast_the_timers(prepare):
    cases = matrix.list_moved_cases()
    replacement = prepare(*cases)
    commands = 'enable_shovel_plugin; ask "Publish."; replace_queues'
    operator = replacement.make_operator(commands, WITH_PAUSE_BEFORE_IMPORT)

    def act(question):
        if "Publish." in question:
            for case in cases:
                replacement.publish(case)
        elif "Messages are missing" not in question and "do not prove" not in question:
            time.sleep(PAUSE)

    operator.on_question = act
    assert operator.run() == 0

    queues = replacement.list_queues()
    changes = {case.name: list_changes(replacement, case, queues[case.name]) for case in cases}
    assert {name: changed for name, changed in changes.items() if changed} == {}
    for case in cases:
        assert sorted(queues[case.name]) == sorted(queue["name"] for queue in case.new["queues"])
    leftovers = "{rabbit_exchange:list_names(), rabbit_policy:list(), rabbit_policy:list_op()}."
    assert "upgrade-backlog" not in replacement.project.evaluate(leftovers)
    assert replacement.list_shovels() == "[]"


def test_each_hazard_is_refused_before_any_change_and_has_a_line(prepare):
    reasons = {case.name: reason for case, reason in matrix.list_refused_cases()}
    cases = [case for case, _ in matrix.list_refused_cases()]
    replacement = prepare(*cases)
    for case in cases:
        replacement.publish(case)
    queues = replacement.list_queues()

    lister = replacement.make_operator("list_hazards")
    assert lister.run() == 0
    hazards = lister.output
    operator = replacement.make_operator("check_replacement")
    assert operator.run() == STOPPED

    changes = {}
    for line in hazards.splitlines():
        number, side, key, *_ = line.split("\t")
        changes.setdefault(replacement.plan.corrections.replacements[int(number)].vhost, []).append(f"{side} {key}")
    assert [name for name, reason in reasons.items() if reason not in changes.get(name, [])] == []
    assert "Messages could be lost" in operator.output
    assert replacement.list_queues() == queues
    assert all(finding.location.line for finding in explain_hazards(hazards, replacement.plan))


def test_queue_that_vanishes_during_the_pause_stops_the_script(prepare):
    case = matrix.make_case("vanishing")
    replacement = prepare(case)
    replacement.publish(case)
    operator = replacement.make_operator("replace_queues")
    operator.on_question = lambda _: replacement.project.control("delete_queue", "-p", case.name, "q")

    assert operator.run() == STOPPED
    assert "queue 'q' in vhost 'vanishing' has vanished; 20 messages were recorded in it" in operator.output
    assert "Start the clients" not in operator.output

    operator.on_question = lambda _: None
    assert operator.run() == 0
    assert "would go on without these messages" in operator.output


def test_operator_is_asked_about_a_shortfall_and_shown_its_counts(prepare):
    case = matrix.make_case("shortfall")
    replacement = prepare(case)
    replacement.publish(case)
    operator = replacement.make_operator("replace_queues", WITH_PAUSE_BEFORE_IMPORT)

    def take_one(question):
        if "The import is next" in question:
            with replacement.connect(case.name) as connection:
                connection.channel().basic_get("upgrade-backlog.q", auto_ack=True)

    operator.on_question = take_one
    assert operator.run() == 0
    assert "in vhost 'shortfall' had 20 messages, and there are now 19" in operator.output


def test_runaway_surplus_stops_the_script_and_its_shovels(prepare):
    case = matrix.make_case("surplus", None, None, matrix.messages(1500))
    replacement = prepare(case)
    replacement.publish(case)
    # With this binding, every message that is moved returns to the old queue.
    loop = """
    eval "unchanged_$(declare -f move_bindings)"
    move_bindings() {
      unchanged_move_bindings "$1"
      on_queues "$1" '[rabbit_binding:add({binding, Fanout(R), <<>>, From, []}, User) || {From, _, R} <- Moves], []'
    }
    """
    operator = replacement.make_operator("replace_queues", loop)

    assert operator.run() == STOPPED
    assert "cannot explain so many" in operator.output
    assert replacement.list_shovels() == "[]"


@pytest.mark.parametrize("kill_with", [signal.SIGTERM, signal.SIGKILL], ids=["SIGTERM", "SIGKILL"])
def test_interrupted_move_leaves_no_shovel_and_loses_nothing(prepare, kill_with):
    case = matrix.make_case(f"interrupted-{kill_with:d}", None, None, matrix.messages(300))
    replacement = prepare(case)
    replacement.publish(case)
    hold_up = """
    eval "unchanged_$(declare -f move_bindings); unchanged_$(declare -f start_shovels)"
    move_bindings() { unchanged_move_bindings "$1"; ask "The shovel is next."; }
    start_shovels() { unchanged_start_shovels "$1"; remember started; }
    """
    operator = replacement.make_operator("replace_queues", hold_up)

    with replacement.connect(case.name) as connection:
        # An exclusive consumer keeps the shovel waiting, so that it is certain to exist when the signal comes.
        def occupy_queue(question):
            if "The shovel is next" in question:
                channel = connection.channel()
                channel.basic_qos(prefetch_count=1)
                channel.basic_consume("q", lambda *_delivery: None, exclusive=True)

        operator.on_question = occupy_queue
        code = operator.run(lambda: operator.has_done("started"), kill_with=kill_with)

        assert code != 0
        assert (replacement.list_shovels() != "[]") == (code == KILLED)
    replacement.await_no_shovel()
    assert replacement.make_operator("replace_queues").run() == 0
    assert replacement.drain(case, ["q"]).keys() == replacement.published[case.name].keys()
