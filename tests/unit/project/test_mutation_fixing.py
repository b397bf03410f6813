"""The benchmark skips a rerun only if the patch has restored the reference exactly."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.mutation.fixing import CaseScenarios, ReferenceRestored
from tests.mutation.mutant import write_reference
from tests.mutation.mutants import BY_ID

MUTANT = BY_ID["K08"]


@pytest.fixture
def workspace(tmp_path):
    return SimpleNamespace(folder=write_reference(MUTANT.series, tmp_path / "copy"), revision={})


def test_restored_reference_is_not_run_again(workspace):
    runner = Mock()

    with pytest.raises(ReferenceRestored):
        CaseScenarios(runner, workspace, MUTANT)((), "with 1 edit")

    runner.assert_not_called()


@pytest.mark.parametrize(
    "alter",
    [
        pytest.param(lambda folder: (folder / "rabbitmq.conf").write_text("heartbeat = 0\n"), id="content"),
        pytest.param(lambda folder: (folder / "check_haproxy.sh").chmod(0o644), id="mode"),
        pytest.param(lambda folder: (folder / "extra.conf").touch(), id="further-file"),
    ],
)
def test_files_that_differ_from_the_reference_are_run(workspace, alter):
    runner = Mock()
    alter(workspace.folder)

    CaseScenarios(runner, workspace, MUTANT)((), "with 1 edit")

    runner.assert_called_once_with(MUTANT.scenarios, "with 1 edit")


def test_run_that_stopped_early_is_completed_for_the_comparison_with_a_patch(workspace):
    (workspace.folder / "rabbitmq.conf").write_text("heartbeat = 0\n")
    stopped, complete = Mock(is_finished=False), Mock(is_finished=True)
    scenarios = CaseScenarios(Mock(return_value=complete), workspace, MUTANT)
    scenarios.trials.append(({}, stopped))
    assert scenarios((), "on your files") is stopped

    scenarios.trials.append(({"rabbitmq.conf": "patched"}, Mock()))

    assert scenarios((), "on your files, for comparison") is complete
