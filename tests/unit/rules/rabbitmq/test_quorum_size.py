"""A small default size of quorum queues is named, raised as a decision, and kept from the run's own queues."""

import pytest

from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.stack_check import match_configuration
from tests.mutation.mutant import write_reference
from tests.support.inputs.fix_folders import RULES_BY_ID, apply_rules, open_workspace

RULE = RULES_BY_ID["rabbitmq.small-quorum"]


def open_stack(tmp_path, size):
    folder = write_reference("4.3", tmp_path / "stack")
    with (folder / "rabbitmq.conf").open("a") as file:
        file.write(f"quorum_queue.initial_cluster_size = {size}\n")
    return open_workspace(tmp_path / "copy", "--config", folder, "--version", "4.3")


@pytest.mark.parametrize(("stated", "guaranteed"), [(2, 2), (5, 3), ("many", 3)])
def test_only_a_small_size_is_suspected_and_worked_around(tmp_path, stated, guaranteed):
    files = open_stack(tmp_path, stated).files

    assert files.site.quorum_size == guaranteed
    assert bool(match_configuration([RULE], files, Series("4.3"))) == (guaranteed < 3)


def test_edit_raises_the_size_as_a_decision(tmp_path):
    workspace = open_stack(tmp_path, 2)

    apply_rules(workspace, RULE.id, series="4.3")

    assert (workspace.folder / "rabbitmq.conf").read_text().endswith("quorum_queue.initial_cluster_size = 3\n")
    assert "rabbitmq-queues grow" in RULE.edit.question
