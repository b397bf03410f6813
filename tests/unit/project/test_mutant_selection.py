"""Each mutant, planned as a pull request against its reference, selects the scenario that has caught it."""

from datetime import date

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.plan.inputs import read_inputs
from pytest_rmqha.plan.selection.affected import SCENARIOS, can_show, list_unplaced
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.settings.settings import resolve_without_ini
from tests.mutation import judging
from tests.mutation.run_mutants import CASES, read_results

RESULTS = read_results()
LISTED = {name for names in SCENARIOS.values() for name in names}
CAUGHT = [CASES[name] for name, result in RESULTS.items() if result.outcome == judging.CAUGHT]


def find_areas(mutant, folder):
    options = {
        "config": str(mutant.write(folder / "changed")),
        "config_base": str(mutant.without_mistake(folder / "deployed")),
        "version": mutant.series,
        "affected": "1",
    }
    settings = resolve_without_ini(options, {})
    inputs = read_inputs(settings, lambda: get_backend(settings).preview_topology(settings), CATALOGUE, date.today())
    return inputs.impact.areas


@pytest.mark.slow
def test_selection_has_the_scenario_that_caught_each_mutant(tmp_path):
    missed = {}
    narrowed = 0
    for mutant in CAUGHT:
        areas = find_areas(mutant, tmp_path / mutant.id)
        assert areas, mutant.id
        catcher = RESULTS[mutant.id].id
        assert catcher in CATALOGUE, mutant.id  # an unknown id would count as always selected
        if catcher in LISTED and not list_unplaced(areas):
            narrowed += 1
        if not can_show(catcher, areas):
            missed[mutant.id] = catcher, sorted(areas)

    assert missed == {}
    assert narrowed > len(CAUGHT) / 4  # a selection of everything would prove nothing


def test_lists_name_only_shipped_scenarios():
    assert CATALOGUE.keys() >= LISTED
