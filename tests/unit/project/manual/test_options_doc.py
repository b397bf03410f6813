"""docs/options.md matches the options, markers and objectives in the code."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.settings import parsers as values
from pytest_rmqha.settings.options import OPTIONS, Option
from pytest_rmqha.settings.settings import CONSENT
from scripts import options

OPTION = Option("how_much", "1", values.factor, "A|B", "how much it is")


def test_the_page_is_up_to_date() -> None:
    page = options.FILE.read_text(encoding="utf-8")
    assert page == options.format_page(), "docs/options.md is out of date: run make options"


@pytest.mark.parametrize(
    "option", [option for option in OPTIONS if option.name not in CONSENT], ids=lambda option: option.name
)
def test_every_setting_is_listed_with_its_option_variable_and_ini_key(option: Option) -> None:
    line = next(line for line in options.format_page().splitlines() if f"`{option.ini}`" in line)
    assert f"`{option.environment}`" in line
    assert option.option in line


def test_consent_has_no_variable_and_no_ini_key() -> None:
    assert "| `--rmq-confirm=CLUSTER` | refused | refused |" in options.format_page()
    assert "| `--rmq-allow-clients` | refused | refused |" in options.format_page()


def test_a_row_has_no_column_separator_in_its_usage() -> None:
    expected = "| `--rmq-how-much=A` or `B` | `RMQ_HOW_MUCH` | `rmq_how_much` | `1` | how much it is |"
    assert options.format_option_row(OPTION) == expected


def test_a_setting_without_a_default_has_a_blank_cell() -> None:
    assert "|  | how much it is |" in options.format_option_row(replace(OPTION, default=""))


def test_a_flag_takes_no_value() -> None:
    assert options.format_option_row(replace(OPTION, read=values.flag)).startswith("| `--rmq-how-much` |")


def test_every_row_has_as_many_cells_as_the_header() -> None:
    for block in options.format_page().split("\n\n"):
        rows = [line.replace("\\|", "").count("|") for line in block.splitlines() if line.startswith("|")]
        assert len(set(rows)) <= 1, block
