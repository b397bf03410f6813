"""A former import path yields the module of the present path."""

from importlib import import_module
from pathlib import Path

import pytest

import pytest_rmqha
from pytest_rmqha.base.former_paths import FORMER_PATHS, PREFIX


@pytest.mark.parametrize(("former", "present"), [*FORMER_PATHS.items(), ("queues.plan", "model.queues.plan")])
def test_both_paths_yield_one_module(former, present):
    module = import_module(PREFIX + former)

    assert module is import_module(PREFIX + present)
    assert module.__name__ == module.__spec__.name == PREFIX + present


@pytest.mark.parametrize("former", FORMER_PATHS)
def test_former_path_hides_no_present_module(former):
    path = Path(pytest_rmqha.__file__).parent.joinpath(*former.split("."))

    assert not path.with_suffix(".py").exists()
    assert not (path / "__init__.py").exists()


def test_unknown_module_of_a_moved_package_is_named_as_it_was_written():
    with pytest.raises(ModuleNotFoundError, match=r"pytest_rmqha\.queues\.absent"):
        import_module("pytest_rmqha.queues.absent")
