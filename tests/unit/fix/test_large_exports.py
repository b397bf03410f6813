"""Fixes of large exports. Their work is counted in calls, which do not depend on the machine's load."""

import cProfile

import pytest

from pytest_rmqha.cli import main
from pytest_rmqha.fix.command import runs
from pytest_rmqha.model.queues import limit
from pytest_rmqha.results.verdict.exit_code import WRONG_USE
from tests.support.inputs.large_exports import write_export


def count_calls(*words):
    with cProfile.Profile() as profile:
        assert main(list(words)) == 0
    return sum(entry.callcount for entry in profile.getstats())


@pytest.mark.slow
@pytest.mark.parametrize(("series", "edit"), [("3.10", '"ha-mode": "all"'), ("4.3", '"x-queue-type": "quorum"')])
def test_further_queues_add_equal_work_to_a_fix_plan(tmp_path, capsys, series, edit):
    options = ("--plan", f"--version={series}")
    main(["fix", write_export(tmp_path, 2), *options])  # the first call imports modules
    assert edit in capsys.readouterr().out

    small, medium, large = (count_calls("fix", write_export(tmp_path, count), *options) for count in (40, 140, 240))

    assert large - medium < 1.05 * (medium - small)


def test_fix_plans_more_queues_than_it_runs(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(limit, "MAX_QUEUES", 2)
    monkeypatch.delattr(runs.Runner, "__call__")
    monkeypatch.chdir(tmp_path)
    folder = write_export(tmp_path, 3)

    assert main(["fix", folder, "--plan"]) == 0
    assert "A run needs fewer than these 3 queues" in capsys.readouterr().out
    assert main(["fix", folder]) == WRONG_USE
    assert "queues in the definitions: got 3" in capsys.readouterr().err
