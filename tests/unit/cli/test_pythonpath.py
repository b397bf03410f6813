"""The advice after a failed import takes the ``pythonpath`` from each kind of pytest's configuration."""

from __future__ import annotations

import pytest

from pytest_rmqha.cli.pythonpath import explain_missing_modules


@pytest.fixture
def explain(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", "/theirs")
    (tmp_path / "src/shop").mkdir(parents=True)
    (tmp_path / "src/shop/orders.py").touch()

    def run(name, text, module="shop.orders"):
        (tmp_path / name).write_text(text)
        return explain_missing_modules({tmp_path / "tests/test_orders.py": module}, ["tests", "--rmq-plan"])

    return run


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("pytest.ini", "[pytest]\nlog_format = %(message)s\npythonpath = . src"),
        ("tox.ini", "[pytest]\npythonpath =\n  .\n  src"),
        ("setup.cfg", "[tool:pytest]\npythonpath = . src"),
        ("pytest.toml", "[pytest]\npythonpath = ['.', 'src']"),
        ("pyproject.toml", "[tool.pytest]\npythonpath = ['.', 'src']"),
        ("pyproject.toml", "[tool.pytest.ini_options]\npythonpath = '. src'"),
    ],
)
def test_command_has_the_folders_before_those_of_the_environment(explain, name, text):
    assert explain(name, text)[-1] == "  PYTHONPATH=.:src:/theirs rmqha verify tests --plan"


@pytest.mark.parametrize("text", ["[tool", "tool = 1", "[tool.pytest]", "[tool.pytest]\npythonpath = 1"])
def test_configuration_without_a_valid_pythonpath_gives_no_advice(explain, text):
    assert explain("pyproject.toml", text) == []


def test_misspelt_module_is_not_blamed_on_the_pythonpath(explain):
    assert explain("pytest.ini", "[pytest]\npythonpath = src", "shop.odrers") == []
