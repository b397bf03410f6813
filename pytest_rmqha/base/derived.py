"""Keeps what is derived from an immutable object, such as a parsed file, with that object."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import Concatenate, ParamSpec, TypeVar, cast

_Source = TypeVar("_Source")
_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")


def derived_once(
    derive: Callable[Concatenate[_Source, _Arguments], _Result],
) -> Callable[Concatenate[_Source, _Arguments], _Result]:
    """Store each result of a function in its first argument, so that it is computed once and lives as long as that.

    This is ``functools.cached_property`` for a function that the class must not import, such as the parser of a file.
    The first argument must be immutable, and the others hashable. All callers share a result, so none may change it.
    """

    @wraps(derive)
    def get_result(source: _Source, /, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> _Result:
        results = vars(source).setdefault("_derived", {})
        key = (get_result, args, tuple(kwargs.items()))
        if key not in results:
            results[key] = derive(source, *args, **kwargs)
        return cast(_Result, results[key])

    return get_result
