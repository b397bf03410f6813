"""Plans a fix without a run."""

from pytest_rmqha.fix.search import Search
from pytest_rmqha.model.releases.series import Series
from tests.support.inputs.fix_folders import PREDICTING_RULES


def plan_fix(workspace, series):
    return Search(workspace, Series(series), run_scenarios=None, predicting_rules=PREDICTING_RULES).plan()
