"""upgrade.sh compares the messages of replaced queues with those that it has recorded."""

import pytest

from pytest_rmqha.procedures.upgrade.script.hazards import explain_hazards
from tests.support.upgrade_scripts import ScriptedCluster, make_plan
from tests.support.upgrades import define_policy, define_queue, load_files, read_line, write_cluster

RECORDED = "- surplus 1000\n0 old 50 0 queue a b\n0 backlog 0 0 its backlog\n1 old 5 0 queue c"
ACCOUNT = """
count_messages() { cat now; }
main() { mkdir -p "$WORK_DIR/progress"; MAY_HAVE_CHANGED=true; cp recorded "$WORK_DIR/progress/counts"; %s; }
"""


@pytest.fixture(scope="module")
def plan(tmp_path_factory):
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
def account(tmp_path, plan):
    cluster = ScriptedCluster(tmp_path, plan)
    cluster.write("recorded", RECORDED)

    def run(*lines, answers="", commands="account_for_messages after_move"):
        cluster.write("now", "\n".join(["- surplus 1000", *lines]))
        return cluster.upgrade(ACCOUNT % commands, answers=answers)

    return run


@pytest.mark.parametrize("moved", [50, 1050])
def test_moved_messages_and_an_explained_surplus_need_no_question(account, moved):
    result = account("0 old 0 0 queue a b", f"0 backlog {moved} 0 its backlog", "1 old 5 0 queue c")

    assert (result.returncode, result.stdout) == (0, "")


def test_surplus_of_one_queue_does_not_hide_the_shortfall_of_another(account):
    lines = ("0 old 0 0 queue a b", "0 backlog 49 0 its backlog", "1 old 500 0 queue c")

    refused = account(*lines)

    assert refused.returncode == 1
    assert "queue a b had 50 messages, and there are now 49" in refused.stdout
    assert account(*lines, answers="yes\n").returncode == 0


def test_runaway_surplus_stops_the_script_without_a_question(account):
    result = account("0 old 0 0 queue a b", "0 backlog 1051 0 its backlog", "1 old 5 0 queue c", answers="yes\n")

    assert result.returncode == 1
    assert "queue a b had 50 messages, and there are now 1051" in result.stderr


def test_vanished_queue_stops_the_script_and_the_next_run_asks(account):
    lines = ("0 old 50 0 queue a b", "0 backlog 0 0 its backlog")

    first = account(*lines, answers="yes\nyes\n")

    assert first.returncode == 1
    assert "queue c has vanished; 5 messages were recorded in it" in first.stderr
    assert account(*lines, answers="no\n").returncode == 1
    assert account(*lines, answers="yes\nyes\n").returncode == 0


def test_queue_with_clients_may_run_empty_before_the_pause(account):
    commands = "forget counts; record_counts_before_pause; recall counts"

    result = account("0 old 50 2 queue a b", "1 old 5 0 queue c", commands=commands)

    assert result.stdout.splitlines()[1:] == ["0 old 0 2 queue a b", "1 old 5 0 queue c"]


def test_failure_during_a_move_removes_the_shovels(account, tmp_path):
    result = account(commands="remember shovels; fail broken")

    assert result.returncode == 1
    assert "mq1 on_queues rabbitmqctl eval" in (tmp_path / "contacts").read_text()
    assert not (tmp_path / "work/progress/shovels").exists()


def test_hazard_is_a_finding_at_the_line_of_its_key(plan):
    lines = (
        "0\told\texpires\tRemove it.\tqueue 'orders' expires\n0\tnew\tmax-length\tRaise it.\tqueue\t'orders' is short"
    )

    expiring, short = explain_hazards(lines, plan)

    assert expiring.is_blocking and expiring.text.endswith("the old queue 'orders' expires")
    assert '"expires": 5000' in read_line(plan.deployed.own, expiring.location)
    assert '"x-max-length": 3' in read_line(plan.tested.own, short.location)
    assert short.location.fix == "Raise it."
