"""The facts of the release series are in one table."""

import re
from pathlib import Path

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model import releases
from pytest_rmqha.model.releases.series import Series

ROOT = Path(__file__).parents[4]
CHANGES = [value for value in vars(releases).values() if isinstance(value, releases.SeriesChange)]
VERSION_LITERAL = re.compile(r'(?<!version_info) [<>=]=? \([34], \d+\)|(startswith|parse_version|Change)\("[34]\.')
"""Matches ``X_SINCE = (3, 13)``, ``number < (4, 0)`` and ``startswith("3.")``."""


def test_every_change_begins_in_a_known_series_and_lasts_into_unknown_ones():
    assert CHANGES
    assert all(change.first_series in releases.SERIES and change.is_in("5.0") for change in CHANGES)


@pytest.mark.parametrize(
    ("version", "is_in", "is_missing"),
    [("3.9", False, True), ("3.10", True, False), ("3.10.8", True, False), ("", False, False)],
)
def test_change_compares_versions_by_number(version, is_in, is_missing):
    change = releases.SeriesChange("3.10")

    assert (change.is_in(version), change.is_missing_from(version)) == (is_in, is_missing)


def test_no_other_module_compares_with_a_literal_version():
    files = [*ROOT.glob("pytest_rmqha/**/*.py"), *ROOT.glob("suites/**/*.py")]

    assert [file for file in files if VERSION_LITERAL.search(file.read_text())] == [Path(releases.__file__)]


def test_refusal_of_an_unknown_series_names_the_file_with_the_table():
    table = Path(releases.__file__).relative_to(ROOT / "pytest_rmqha")

    with pytest.raises(UserInputError, match=re.escape(f"to {table}")):
        Series("2.1")
