"""Finds the lines of a haproxy.cfg that work on the user's host, but would keep the copy's HAProxy from serving."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from pytest_rmqha.formats.config_file import ConfigFile, find_file_at, find_haproxy_config
from pytest_rmqha.formats.haproxy.address_lists import find_address_lists, limit_to_own_host
from pytest_rmqha.formats.haproxy.parser import (
    Section,
    SectionLine,
    get_word,
    join_words,
    merge_global_sections,
    read_sections,
)
from pytest_rmqha.formats.haproxy.removed_keywords import (
    ADDRESS_IN_HEADING_SINCE,
    find_headings_with_address,
    find_removed_keywords,
)
from pytest_rmqha.formats.line_changes import LineChange
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.topology import BalancerSpec

FILES_PER_CONNECTION = 2
RESERVED_FILES = 1000
"""The open files that a lowered ``maxconn`` leaves for listeners, health checks, logs and threads."""
UNLIMITED = -1
SYSTEM_CIPHERS = "PROFILE=SYSTEM"
_PACKAGED_ERROR_PAGE = re.compile(r"(?:/usr/local)?/etc/haproxy/errors/(?:40[038]|50[0234])\.http")
"""Matches ``/etc/haproxy/errors/503.http``, one of the pages that the shipped image has."""
_ABSENT_ERROR_PAGE = (
    "HAProxy's built-in error page replaces one that is not in the folder. If the server lacks that file too, HAProxy "
    "does not start there"
)


def list_haproxy_changes(
    balancer: BalancerSpec,
    files: Sequence[ConfigFile],
    broker_ports: Collection[int],
    series: str,
    open_files: int | None,
) -> list[LineChange]:
    """Return the changes for a copy that runs this series of the shipped HAProxy, or the user's own if it is empty.

    ``broker_ports`` are the brokers' AMQP ports. ``open_files`` is the limit of the copy's container, or None if
    nothing is to be lowered.
    """
    config = find_haproxy_config(files)
    if config is None:
        return []
    finder = _ChangeFinder(balancer, config)
    changes = [*finder.find_quiet(), *finder.find_address_lists(files, broker_ports)]
    if open_files is not None:
        changes += finder.find_excess_limits(open_files)
    if series:
        changes += finder.find_old_syntax(series)
    runs_known_image = balancer.server is None and bool(balancer.haproxy_version)  # which is not Red Hat's build
    if series and not runs_known_image and not balancer.system.is_debian_family:
        changes += finder.find_system_ciphers()
    if balancer.server is not None and not balancer.server.is_complete:
        changes += finder.find_absent_error_pages(files)
    return changes


@dataclass(frozen=True)
class _ChangeFinder:
    balancer: BalancerSpec
    config: ConfigFile

    @cached_property
    def _sections(self) -> list[Section]:
        return read_sections(self.config, dict(self.balancer.environment))

    @cached_property
    def _lines(self) -> list[SectionLine]:
        return [line for section in self._sections for line in section.lines if line.words]

    def _change(self, line: SectionLine, reason: str, *replacement: str) -> LineChange:
        file, number = self.config.find_part(line.number)
        return LineChange(file, number, replacement, reason)

    def find_quiet(self) -> Iterator[LineChange]:
        for line in merge_global_sections(self._sections).lines:
            if line.starts_with("quiet"):
                yield self._change(line, "quiet is left out, so that HAProxy's errors can be read")

    def find_address_lists(self, files: Sequence[ConfigFile], broker_ports: Collection[int]) -> Iterator[LineChange]:
        reason = "clients from any address pass this rule, so the run does not test whether it admits yours"
        numbers = find_address_lists(files, dict(self.balancer.environment), self.balancer.address, broker_ports)
        for line in self._lines:
            if line.number in numbers:
                yield self._change(line, reason, join_words(limit_to_own_host(line.words)))

    def find_excess_limits(self, open_files: int) -> Iterator[LineChange]:
        """Yield the limits that need more open files than the copy has, unless the user's own ulimits refuse them."""
        _soft, own_limit = self.balancer.nofile or (UNLIMITED, UNLIMITED)
        if own_limit != UNLIMITED and own_limit <= open_files:
            return
        fitting_maxconn = (open_files - min(RESERVED_FILES, open_files // 4)) // FILES_PER_CONNECTION
        for line in merge_global_sections(self._sections).lines:
            value = get_word(line.words, 1)
            if not value.isdecimal():
                continue
            if line.starts_with("maxconn") and int(value) > fitting_maxconn:
                reason = f"the copy lowers maxconn {value} to what the engine's limit of open files allows"
                yield self._change(line, reason, f"maxconn {fitting_maxconn}")
            elif line.starts_with("ulimit-n") and int(value) > open_files and not 0 <= own_limit < int(value):
                yield self._change(line, f"the copy lowers ulimit-n {value} to the engine's limit of open files")

    def _is_only_copy_too_new(self, since: str, series: str) -> bool:
        """Return whether the copy's HAProxy refuses what was removed in ``since``, and the user's is not known to."""
        return parse_version(self.balancer.haproxy_version) < parse_version(since) <= parse_version(series)

    def find_old_syntax(self, series: str) -> Iterator[LineChange]:
        for line, keyword, removal in find_removed_keywords(self._sections):
            if not self._is_only_copy_too_new(removal.since, series):
                continue
            refusal = f"because HAProxy {series} no longer accepts it"
            if removal.successor:
                translation = line.text.replace(keyword, removal.successor, 1)
                yield self._change(line, f"{keyword} is written as {removal.successor}, {refusal}", translation)
            else:
                yield self._change(line, f"{keyword} is left out, {refusal}")

        if self._is_only_copy_too_new(ADDRESS_IN_HEADING_SINCE, series):
            for line in find_headings_with_address(self._sections):
                kind, name, address, *_ = line.words
                reason = f"the address in a heading becomes a bind line, as HAProxy {series} requires"
                yield self._change(line, reason, join_words([kind, name]), join_words(["bind", address]))

    def find_system_ciphers(self) -> Iterator[LineChange]:
        reason = f"OpenSSL's default ciphers replace {SYSTEM_CIPHERS}, which only Red Hat's and SUSE's builds accept"
        for line in self._lines:
            if SYSTEM_CIPHERS in line.words:
                yield self._change(line, reason, line.text.replace(SYSTEM_CIPHERS, "DEFAULT"))

    def find_absent_error_pages(self, files: Sequence[ConfigFile]) -> Iterator[LineChange]:
        for line in self._lines:
            if not line.starts_with("errorfile"):
                continue
            path = get_word(line.words, 2)  # errorfile CODE PATH
            if find_file_at(files, path) is None and not _PACKAGED_ERROR_PAGE.fullmatch(path):
                yield self._change(line, _ABSENT_ERROR_PAGE)
