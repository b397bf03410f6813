"""upgrade.sh compares the messages of replaced queues with those that it has recorded."""

import pytest

from pytest_rmqha.upgrade.script.hazards import explain_hazards
from tests.support.upgrade_scripts import ScriptedCluster, make_plan
from tests.support.upgrades import define_policy, define_queue, load_files, read_line, write_cluster

EXPLAINED_SURPLUS = 1000
"""How many further messages dead letters and repeated deliveries can explain."""
RECORD = "record_counts_before_pause"
COMPARE = "account_for_messages after_move"


def format_counts(*, orders=50, backlog=0, mail=5, clients_of_orders=0, dead_lettering=0):
    """Return the brokers' answer to ``count_messages``, for two queues that are replaced. None is a deleted queue.

    A line has the number of the replacement, the place, the messages, the clients and the description.
    """
    lines = [
        f"- surplus {EXPLAINED_SURPLUS} {dead_lettering}",
        f"0 old {orders} {clients_of_orders} queue open orders",
        f"0 backlog {backlog} 0 the backlog of open orders",
    ]
    if mail is not None:
        lines.append(f"1 old {mail} 0 queue mail")
    return "\n".join(lines)


def format_hazard(*, side, key, advice, problem):
    """Return a line of ``list_hazards`` about the first replacement."""
    return f"0\t{side}\t{key}\t{advice}\t{problem}\n"


def run_step(cluster, step, *, answers="", **counts):
    """Run one step of an upgrade that has begun, while the brokers report these counts."""
    cluster.write("on_queues.answer", format_counts(**counts))
    only_this_step = f'main() {{ mkdir -p "$WORK_DIR/progress"; MAY_HAVE_CHANGED=true; {step}; }}'
    return cluster.upgrade(only_this_step, answers=answers)


@pytest.fixture(scope="module")
def plan(tmp_path_factory):
    """Plan to replace a queue that expires with one that has a length limit. Only the last policy applies to it."""
    folder = tmp_path_factory.mktemp("plan")
    policies = [
        define_policy({"expires": 1}, "other-type") | {"apply-to": "quorum_queues", "priority": 9},
        define_policy({"expires": 2}, "hidden"),
        define_policy({"expires": 5000}) | {"priority": 1},
    ]
    old = write_cluster(folder / "old", policies=policies)
    arguments = {"x-queue-type": "quorum", "x-max-length": 3}
    new = write_cluster(folder / "new", queues=[define_queue(arguments=arguments)])
    return make_plan(load_files(old), load_files(new))


@pytest.fixture
def cluster(tmp_path, plan):
    return ScriptedCluster(tmp_path, plan)


@pytest.mark.parametrize("surplus", [0, EXPLAINED_SURPLUS])
def test_moved_messages_and_an_explained_surplus_need_no_question(cluster, surplus):
    assert run_step(cluster, RECORD, orders=50).returncode == 0

    result = run_step(cluster, COMPARE, orders=0, backlog=50 + surplus)

    assert (result.returncode, result.stdout) == (0, "")


def test_surplus_of_one_queue_does_not_hide_the_shortfall_of_another(cluster):
    run_step(cluster, RECORD, orders=50, mail=5)

    refused = run_step(cluster, COMPARE, orders=0, backlog=49, mail=500)
    accepted = run_step(cluster, COMPARE, orders=0, backlog=49, mail=500, answers="yes\n")

    assert "queue open orders had 50 messages, and there are now 49" in refused.stdout
    assert (refused.returncode, accepted.returncode) == (1, 0)


@pytest.mark.parametrize(("before", "after", "arrived"), [(1, 1, 50), (1, 0, 60), (0, 1, 50)])
def test_count_that_dead_letters_may_have_filled_up_needs_an_answer(cluster, before, after, arrived):
    run_step(cluster, RECORD, orders=50, mail=0, dead_lettering=before)
    counts = {"orders": 0, "backlog": arrived, "mail": 0, "dead_lettering": after}

    refused = run_step(cluster, COMPARE, **counts)
    accepted = run_step(cluster, COMPARE, **counts, answers="yes\n")

    assert f"queue open orders had 50 messages, and there are now {arrived}" in refused.stdout
    assert "queue mail" not in refused.stdout
    assert (refused.returncode, accepted.returncode) == (1, 0)


def test_dead_letters_need_no_answer_before_a_move(cluster):
    run_step(cluster, RECORD, dead_lettering=1)

    assert run_step(cluster, "account_for_messages", dead_lettering=1).returncode == 0


def test_runaway_surplus_stops_the_script_without_a_question(cluster):
    run_step(cluster, RECORD, orders=50)

    result = run_step(cluster, COMPARE, orders=0, backlog=51 + EXPLAINED_SURPLUS, answers="yes\n")

    assert result.returncode == 1
    assert "queue open orders had 50 messages, and there are now 1051" in result.stderr


def test_vanished_queue_stops_the_script_and_the_next_run_asks(cluster):
    run_step(cluster, RECORD, mail=5)

    first = run_step(cluster, COMPARE, mail=None, answers="yes\nyes\n")

    assert first.returncode == 1
    assert "queue mail has vanished; 5 messages were recorded in it" in first.stderr
    assert run_step(cluster, COMPARE, mail=None, answers="no\n").returncode == 1
    assert run_step(cluster, COMPARE, mail=None, answers="yes\nyes\n").returncode == 0


@pytest.mark.parametrize(("clients", "exit_code"), [(2, 0), (0, 1)])
def test_only_a_queue_with_clients_may_run_empty_before_the_pause(cluster, clients, exit_code):
    run_step(cluster, RECORD, orders=50, clients_of_orders=clients)

    assert run_step(cluster, COMPARE, orders=0).returncode == exit_code


def test_failure_during_a_move_removes_the_shovels(cluster):
    result = run_step(cluster, "remember shovels; fail broken")

    assert result.returncode == 1
    assert "mq1 on_queues rabbitmqctl eval" in cluster.read("contacts")
    assert not (cluster.folder / "work/progress/shovels").exists()


def test_hazard_is_a_finding_at_the_line_of_its_key(plan):
    lines = format_hazard(side="old", key="expires", advice="Remove it.", problem="queue 'orders' expires")
    lines += format_hazard(side="new", key="max-length", advice="Raise it.", problem="queue 'with\ta tab' is short")

    expiring, short = explain_hazards(lines, plan)

    assert expiring.is_blocking and expiring.text.endswith("the old queue 'orders' expires")
    assert '"expires": 5000' in read_line(plan.deployed.own, expiring.location)
    assert '"x-max-length": 3' in read_line(plan.tested.own, short.location)
    assert short.location.fix == "Raise it."
