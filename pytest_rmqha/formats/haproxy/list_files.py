"""Reads the files that tests such as ``src -f PATH`` name, so that their addresses count like those on the line."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.config_file import ConfigFile, find_file_at, find_haproxy_config
from pytest_rmqha.formats.haproxy.parser import Section, join_words, read_sections
from pytest_rmqha.formats.line_changes import LineChange, apply_changes


def read_sections_with_lists(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> list[Section]:
    """Return a balancer's sections, with the addresses in place of each such file that it has."""
    config = find_haproxy_config(files)
    if config is None:
        return []
    return read_sections(_insert_lists(config, tuple(files), tuple(environment.items())), environment)


@derived_once
def _insert_lists(
    config: ConfigFile, files: tuple[ConfigFile, ...], variables: tuple[tuple[str, str], ...]
) -> ConfigFile:
    """Return the file with the same numbers of its lines. It is only read, as its lines can be too long for HAProxy."""
    changes = []
    for section in read_sections(config, dict(variables)):
        for line in section.lines:
            if "src" in line.words and "-f" in line.words:
                changes.append(LineChange(config, line.number, (join_words(_insert_addresses(line.words, files)),)))
    return apply_changes([config], changes)[0]


def _insert_addresses(words: Sequence[str], files: Sequence[ConfigFile]) -> list[str]:
    result: list[str] = []
    is_in_address_test = False
    for word in words:
        names_file = is_in_address_test and result[-1] == "-f"
        if names_file and (file := find_file_at(files, word)):
            entries = [line.strip() for line in file.lines]
            result[-1:] = [entry for entry in entries if entry and not entry.startswith("#")]
        else:
            result.append(word)
            is_in_address_test = word == "src" or (is_in_address_test and word != "}")
    return result
