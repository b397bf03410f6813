"""The decorator ``@scenario``, which states all that a run must know about a test in one place."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

import pytest

from pytest_rmqha.scenarios import experiment

_Test = TypeVar("_Test", bound=Callable[..., object])
_EXPERIMENT_ARGUMENTS = frozenset(inspect.signature(experiment.experiment).parameters)


def scenario(
    *ids: str,
    requires: Sequence[str] = (),
    profile: str | None = None,
    variant: str | None = None,
    on_servers: bool = False,
    several_members: bool = False,
    observes: Sequence[Callable[..., object]] | None = None,
    **details: Any,
) -> Callable[[_Test], _Test]:
    """Declare a test as a scenario, with the safety checks.

    ``requires``, ``profile``, ``variant`` and ``on_servers`` act as the markers of those names, and ``observes`` as
    that decorator. ``several_members`` is the argument of ``rmq_on_servers``, and implies that marker.

    The ``details`` are the arguments of the marker ``rmq_scenario``, such as ``title``, and those of ``experiment``,
    such as ``seconds`` and ``faults``.
    """
    of_experiment = {name: value for name, value in details.items() if name in _EXPERIMENT_ARGUMENTS}
    of_marker = {name: value for name, value in details.items() if name not in _EXPERIMENT_ARGUMENTS}

    decorators: list[Callable[[Any], Any]] = [
        pytest.mark.rmq_scenario(*ids, **of_marker),
        pytest.mark.rmq_safety_checks,
    ]
    if requires:
        capabilities = [requires] if isinstance(requires, str) else requires
        decorators.append(pytest.mark.rmq_requires(*capabilities))
    if profile is not None:
        decorators.append(pytest.mark.rmq_profile(profile))
    if variant is not None:
        decorators.append(pytest.mark.rmq_variant(variant))
    if on_servers or several_members:
        decorators.append(pytest.mark.rmq_on_servers(several_members=several_members))
    if of_experiment:
        decorators.append(experiment.experiment(**of_experiment))
    if observes is not None:
        decorators.append(experiment.observes(*observes))

    def declare(test: _Test) -> _Test:
        for decorate in decorators:
            test = decorate(test)
        return test

    return declare
