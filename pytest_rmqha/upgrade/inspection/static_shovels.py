"""The shovels that advanced.config or rabbitmq.config defines."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator
from dataclasses import dataclass, field

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.site_settings import locate_line
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.erlang.erlang_expressions import parse_expressions
from pytest_rmqha.formats.erlang.erlang_terms import ErlangSyntaxError, Term
from pytest_rmqha.stack.node import Node

# The result is JSON in base64, such as {"orders": true}.
READ_STATES = """
Statuses = [Status || is_pid(whereis(rabbit_shovel_status)), Status <- rabbit_shovel_status:status()],
IsRunning = fun({running, _}) -> true; (_) -> false end,
States = [{element(1, Status), IsRunning(element(3, Status))} || Status <- Statuses, element(2, Status) =:= static],
base64:encode(iolist_to_binary(rabbit_json:encode(maps:from_list(States)))).
"""
PLUGIN = "rabbitmq_shovel"
REWRITE_TERM = "Write this term in a simpler form, and rehearse the upgrade again."
CORRECT_SHOVEL = (
    "Correct this shovel as the brokers' logs say, or replace it with a dynamic shovel in the definitions. "
    "Rehearse the result with --new-config."
)


@dataclass(frozen=True)
class StaticShovel:
    """``location`` is where its settings begin. ``texts`` are the values in them, among which are its URIs."""

    location: Location
    texts: tuple[str, ...] = field(repr=False)


def read_running(node: Node) -> set[str]:
    """Return the names of the static shovels that run on a broker."""
    encoded = node.evaluate(READ_STATES).strip().strip('<">')
    return {name for name, is_running in json.loads(base64.b64decode(encoded)).items() if is_running}


def find_static_shovels(configuration: Configuration) -> dict[str, StaticShovel]:
    """Return the shovels in the brokers' files, by name."""
    shovels: dict[str, StaticShovel] = {}
    for files in configuration.brokers.values():
        for file in files:
            for name, settings in _iter_shovels(file):
                location = locate_line(file, settings.line, fix=CORRECT_SHOVEL)
                shovels.setdefault(name, StaticShovel(location, tuple(_iter_texts(settings))))
    return shovels


def find_unreadable_files(configuration: Configuration) -> list[Location]:
    """Return where parsing fails in each file that may define shovels. A broker may accept such a file."""
    locations = []
    for files in configuration.brokers.values():
        for file in filter(_may_define_shovels, files):
            try:
                parse_expressions(file.text)
            except ErlangSyntaxError as error:
                locations.append(locate_line(file, error.line, error.why, fix=REWRITE_TERM))
    return list(dict.fromkeys(locations))


def _may_define_shovels(file: ConfigFile) -> bool:
    return file.target.endswith(".config") and PLUGIN in file.bare_text


def _iter_texts(term: Term) -> Iterator[str]:
    yield term.text
    for part in term.parts:
        yield from _iter_texts(part)


def _iter_shovels(file: ConfigFile) -> Iterator[tuple[str, Term]]:
    if not file.target.endswith(".config"):
        return
    try:
        terms = parse_expressions(file.text)
    except ErlangSyntaxError:  # find_unreadable_files reports it
        return
    for applications in terms:
        plugin = dict(_iter_pairs(applications)).get(PLUGIN)
        shovels = dict(_iter_pairs(plugin)).get("shovels")
        yield from _iter_pairs(shovels)


def _iter_pairs(term: Term | None) -> Iterator[tuple[str, Term]]:
    """Yield the keys and values of a list such as ``[{key, value}]``."""
    for part in term.parts if term else ():
        if len(part.parts) == 2:
            key, value = part.parts
            yield key.text, value
