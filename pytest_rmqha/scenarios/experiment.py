"""The decorators ``@experiment`` and ``@observes``, which declare what the plugin needs to know before a run."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeVar

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.faults.fault import Fault

_Function = TypeVar("_Function", bound=Callable[..., object])
_ATTRIBUTE = "rmq_experiment"
_OBSERVED_ATTRIBUTE = "rmq_observes"
_Result = TypeVar("_Result", covariant=True)


class Steps(Protocol[_Result]):
    """What an experiment does around its fault, which it leaves to the caller to inject and heal."""

    def running(self) -> AbstractContextManager[object]:
        """Start the load before the fault. The block ends after the heal, and the messages are then accounted for."""

    def during_fault(self) -> None:
        """Observe the stack while the fault is in effect."""

    @property
    def result(self) -> _Result:
        """The observations, once the load has ended."""


@dataclass(frozen=True, kw_only=True)
class Companion:
    """An experiment that can use another's fault. Each function receives a stage; see ``scenarios.sharing``."""

    experiment: Callable[[Any], Any]
    """The experiment that its tests observe. It runs the steps alone."""
    steps: Callable[[Any, Fault], Steps[Any]]
    accepts: Callable[[Any, Fault], bool]
    """Returns whether the lead's fault proves as much as the companion's own, on the lead's stage."""


@dataclass(frozen=True)
class Declaration:
    """The arguments of ``@experiment``."""

    seconds: float | None = None
    variant_seconds: Mapping[str, float] = field(default_factory=dict)
    symptoms: frozenset[str] = frozenset()
    under_load: bool = False
    companion: Companion | None = None
    faults: tuple[Callable[..., Fault], ...] | None = None
    """None if they are not declared, so that the code must be searched."""
    places_backlog: bool = False
    ticks: float = 0.0

    def get_seconds(self, variant: str | None) -> float | None:
        """Return the declared duration of the variant, or else that of the experiment."""
        return self.variant_seconds.get(variant or "", self.seconds)


def experiment(
    *,
    seconds: float | None = None,
    variant_seconds: Mapping[str, float] | None = None,
    symptoms: Iterable[str] = (),
    under_load: bool = False,
    companion: Companion | None = None,
    faults: Iterable[Callable[..., Fault]] | None = None,
    places_backlog: bool = False,
    ticks: float = 0.0,
) -> Callable[[_Function], _Function]:
    """Describe an experiment, or a test that uses none, for planning. The decorator is optional.

    ``seconds`` covers the experiment and all its tests; ``variant_seconds`` overrides it for the named variants. The
    duration is used to plan, order and shard a run. It is not a time limit. ``symptoms`` are the ``Symptom`` values
    that its tests diagnose: under ``--rmq-config-base`` it runs first if a changed line can cause one of them. With
    ``under_load``, ``rmq_observe`` runs it under the load that the agreement states, if any. A ``companion`` is
    another experiment that may observe its fault. ``faults`` are the functions that make its faults, such as
    ``killed``, or ``[]`` if it injects none. Without that argument, its code is searched for them. With
    ``places_backlog``, it puts the agreement's backlog into queues of its choice, so the load comes without one.
    ``ticks`` says how many times a shipped experiment waits for the brokers' ``net_ticktime``.
    """
    factories = None if faults is None else tuple(faults)
    for factory in factories or ():
        if not inspect.isfunction(factory):
            expected = "functions that return a Fault"
            raise UserInputError("faults of @experiment", repr(factory), expected, "write it as in faults=[killed]")

    def declare(function: _Function) -> _Function:
        declaration = Declaration(
            seconds=seconds,
            variant_seconds=variant_seconds or {},
            symptoms=frozenset(symptoms),
            under_load=under_load,
            companion=companion,
            faults=factories,
            places_backlog=places_backlog,
            ticks=ticks,
        )
        setattr(function, _ATTRIBUTE, declaration)
        return function

    return declare


def get_declaration(function: object) -> Declaration:
    """Return what ``@experiment`` declared for a function, or an empty declaration."""
    return getattr(function, _ATTRIBUTE, Declaration())


def observes(*experiments: Callable[..., object]) -> Callable[[_Function], _Function]:
    """Name the experiments that a test passes to ``rmq_observe``, apart from those that are its parameters.

    The tests of an experiment are planned and sharded together. Without this decorator, the test's code is searched.
    """

    def declare(function: _Function) -> _Function:
        setattr(function, _OBSERVED_ATTRIBUTE, experiments)
        return function

    return declare


def get_observed(function: object) -> tuple[Callable[..., object], ...] | None:
    """Return what ``@observes`` declared for a test, or None if it does not have the decorator."""
    return getattr(function, _OBSERVED_ATTRIBUTE, None)
