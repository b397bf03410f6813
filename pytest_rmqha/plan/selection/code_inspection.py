"""Finds the experiments that a test observes and the faults that they inject, without running any of them.

Every shipped test declares both, with ``@observes`` and ``@experiment(faults=...)``. What a user's test does not
declare is sought among the names used by the test, its nested functions and its helpers. An experiment that is looked
up dynamically (``getattr``, a registry) is then not found; such a test counts as an experiment of its own.
"""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from pathlib import Path
from types import CodeType, FunctionType, ModuleType

from pytest_rmqha.deployment.shipped import suites_folder
from pytest_rmqha.scenarios.experiment import Declaration, get_declaration, get_observed


def find_experiments(
    test: object, fixtures: Collection[str] = (), parameters: Iterable[object] = ()
) -> list[FunctionType]:
    """Return the experiments that a test function may observe, in the order in which it names them.

    ``fixtures`` are the names of those that it requests, and ``parameters`` the values with which it is called.
    """
    function = unwrap_function(test)
    if function is None or _observes_nothing(function, fixtures):
        return []

    declared = get_observed(test)
    experiments = search_experiments(function) if declared is None else list(_select_functions(declared))
    experiments += [value for value in parameters if isinstance(value, FunctionType) and is_experiment(value)]
    return list(dict.fromkeys(experiments))


def unwrap_function(value: object) -> FunctionType | None:
    """Return the function without its wrappers, or None if the value is no plain function."""
    plain = inspect.unwrap(value) if callable(value) else value
    return plain if isinstance(plain, FunctionType) else None


def _observes_nothing(function: FunctionType, fixtures: Collection[str]) -> bool:
    """Return whether the test is its own experiment. The functions to which it passes its stage are then helpers."""
    if "rmq_observe" in fixtures:
        return False
    return "rmq_stage" in fixtures or get_declaration(function).faults is not None


def find_faults(function: FunctionType) -> list[FunctionType]:
    """Return the ``Fault`` factories of an experiment, or of a test that observes none."""
    declared = get_declaration(function).faults
    return search_faults(function) if declared is None else list(_select_functions(declared))


def search_experiments(function: FunctionType) -> list[FunctionType]:
    """Return the experiments that a function names, directly or through its helpers and the probes."""
    return [reached for reached in _find_reachable(function) if is_experiment(reached)]


def search_faults(function: FunctionType) -> list[FunctionType]:
    """Return the ``Fault`` factories that a function uses, directly or through its helpers and the probes."""
    return [reached for reached in _find_reachable(function) if _returns_fault(reached)]


@cache  # called about thirty times per function in a session
def is_experiment(function: FunctionType) -> bool:
    """Return whether a function has ``@experiment``, or is a user's function that takes only the stage."""
    if function.__name__.startswith("test") or _is_in_package(function):
        return False
    is_decorated = any(isinstance(value, Declaration) for value in vars(function).values())
    if is_decorated:
        return True
    is_shipped = Path(function.__code__.co_filename).is_relative_to(suites_folder())
    return not is_shipped and _takes_only_stage(function)


def _takes_only_stage(function: FunctionType) -> bool:
    """Return whether a function is public, and its only required parameter is named ``stage`` or is a ``Stage``."""
    try:
        parameters = list(inspect.signature(function).parameters.values())
    except (TypeError, ValueError):
        return False
    kinds = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)
    positional = [parameter for parameter in parameters if parameter.kind in kinds]
    needed = [parameter for parameter in positional if parameter.default is parameter.empty]
    if len(needed) != 1 or function.__name__.startswith("_"):
        return False
    return needed[0].name == "stage" or _get_type_name(needed[0].annotation) == "Stage"


def _get_type_name(annotation: object) -> str:
    name = annotation if isinstance(annotation, str) else getattr(annotation, "__name__", "")
    return name.rpartition(".")[2]


def _find_reachable(start: FunctionType) -> list[FunctionType]:
    """Return the functions that ``start`` names, directly or through helpers. Experiments are not entered."""
    reached: dict[FunctionType, None] = {}  # an ordered set
    waiting = [start]
    while waiting:
        for function in _find_named(waiting.pop(0)):
            if function in reached:
                continue
            reached[function] = None
            if function is not start and _is_helper(function):
                waiting.append(function)
    return list(reached)


def _is_helper(function: FunctionType) -> bool:
    if _is_in_package(function):
        return function.__module__.startswith("pytest_rmqha.probes.")  # some of them inject a fault
    return not is_experiment(function)


def _find_named(function: FunctionType) -> Iterator[FunctionType]:
    """Yield the plain functions that a function's code names, as in ``kill(...)`` or ``faults.kill(...)``.

    A class of the function's own module stands for its methods.
    """
    names = _list_global_and_attribute_names(function)
    closure_names = function.__code__.co_freevars
    scope = _read_scope(function)
    values = [scope[name] for name in [*names, *closure_names] if name in scope]

    # The names do not say which attribute belongs to which object, so try each of them on each module.
    modules = [value for value in values if isinstance(value, ModuleType)]
    for module in modules:
        values += [vars(module)[name] for name in names if name in vars(module)]
    own_classes = [value for value in values if isinstance(value, type) and value.__module__ == function.__module__]
    for own_class in own_classes:
        values += vars(own_class).values()
    yield from _select_functions(values)


def _select_functions(values: Iterable[object]) -> Iterator[FunctionType]:
    """Yield the values that are functions, without their wrappers."""
    for value in values:
        if function := unwrap_function(value):
            yield function


def _list_global_and_attribute_names(function: FunctionType) -> list[str]:
    """Return each such name that the function or a function nested in it uses, once."""
    names: list[str] = []
    for code in _walk_code(function.__code__):
        names += code.co_names
    return list(dict.fromkeys(names))


def _read_scope(function: FunctionType) -> dict[str, object]:
    """Return the variables that a function sees: those of its module and of its closure."""
    scope = dict(function.__globals__)
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with contextlib.suppress(ValueError):  # not set yet
            scope[name] = cell.cell_contents
    return scope


def _walk_code(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _walk_code(constant)


def _is_in_package(function: FunctionType) -> bool:
    return function.__module__.partition(".")[0] == "pytest_rmqha"


def _returns_fault(function: FunctionType) -> bool:
    is_private = _is_in_package(function) and function.__name__.startswith("_")
    return _get_type_name(function.__annotations__.get("return")) == "Fault" and not is_private
