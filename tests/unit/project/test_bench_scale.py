"""The rules' work grows in proportion to the benchmark's stacks. It is counted in calls, and not timed."""

import cProfile

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.variable_gaps import list_variable_gaps
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.changes.connections.access_rules import find_refused_clients
from pytest_rmqha.rules.changes.revision import Revision
from pytest_rmqha.rules.engine.stack_check import match_configuration
from scripts.bench import scale
from scripts.bench.shapes import SHAPES, write_folder


def count_calls(shape, count, parent):
    folder = parent / str(count)
    write_folder(folder, SHAPES[shape].generate(count))
    with cProfile.Profile() as profile:
        files = Configuration.of_deployment(load_deployment(folder))
        assert match_configuration(ALL_RULES, files, Series("4.2"))
        list_variable_gaps(files)
    return sum(entry.callcount for entry in profile.getstats())


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["proxies", "acls", "amqp-listeners", "variables", "refused-addresses"])
def test_further_sections_add_equal_work(shape, tmp_path):
    count_calls(shape, 50, tmp_path / "first")  # fills the caches of the process

    small, medium, large = (count_calls(shape, count, tmp_path) for count in (10, 30, 50))

    assert large - medium < 1.03 * (medium - small)


def count_calls_of_comparison(shape, count, parent):
    revisions = []
    for own_count in (count, count - 1):
        folder = parent / str(own_count)
        write_folder(folder, SHAPES[shape].generate(own_count))
        revisions.append(Revision(Configuration.of_deployment(load_deployment(folder)), Series("4.2")))
    with cProfile.Profile() as profile:
        list(find_refused_clients(*revisions))
    return sum(entry.callcount for entry in profile.getstats())


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["allowed-addresses", "refused-addresses"])
def test_further_addresses_add_equal_work_to_a_comparison(shape, tmp_path):
    count_calls_of_comparison(shape, 50, tmp_path / "first")

    small, medium, large = (count_calls_of_comparison(shape, count, tmp_path) for count in (10, 30, 50))

    assert large - medium < 1.03 * (medium - small)


@pytest.mark.parametrize(("exponent", "is_kept"), [(0.9, True), (2, False)])
def test_target_is_missed_if_the_time_grows_faster_than_the_input(exponent, is_kept, monkeypatch):
    monkeypatch.setattr(scale, "measure_seconds", lambda _shape, count, _command: 2 + count**exponent / 50)

    assert scale.measure_growth("proxies", "plan").kept is is_kept
