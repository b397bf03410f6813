"""Reads the values that a command line gives an option, so that none of them is dropped."""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence
from itertools import zip_longest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings.options import Option


def list_added_words() -> list[str]:
    """Return the words that pytest puts before those of its command line."""
    return shlex.split(os.environ.get("PYTEST_ADDOPTS", ""))


def find_values(words: Sequence[str], option: Option) -> list[str]:
    """Return the value of each ``--rmq-name=VALUE`` and ``--rmq-name VALUE``. That of a flag is "1"."""
    values = []
    for word, following in zip_longest(words, words[1:], fillvalue=""):
        if word.startswith(f"{option.option}="):
            values.append(word.partition("=")[2])
        elif word == option.option:
            values.append("1" if option.is_flag else following)
    return values


def combine_values(option: Option, *layers: Sequence[str]) -> str | None:
    """Return the one value of an option, if it has any. Raise UserInputError if a layer gives it different ones.

    The layers are ``addopts``, ``PYTEST_ADDOPTS`` and the typed words. As in pytest, each holds defaults for the next.
    """
    values = [value for layer in layers for value in layer]
    if not values:
        return None
    if option.is_repeatable:
        return ",".join(values)
    for layer in layers:
        refuse_different_values(option.option, layer)
    return values[-1]


def refuse_different_values(name: str, values: Sequence[object]) -> None:
    """Raise UserInputError if an option that takes one value was given several."""
    texts = list(dict.fromkeys(map(str, values)))
    if len(texts) > 1:
        remedy = "give the option once, or run the command for each value"
        raise UserInputError(name, " and ".join(map(repr, texts)), "one value", remedy)
