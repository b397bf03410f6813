"""Compares the files of two hosts that have the same role, leaving out what is expected to differ."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.masking.values import Values
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.deployment.files.passwords import extract_secrets
from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.formats.keepalived.parser import read
from pytest_rmqha.rules.text.line_diff import MissingLine, NumberedLine, diff_lines

Members = Mapping[str, Sequence[ConfigFile]]
MAX_QUOTE = 100

_MAIN_FILES = ("rabbitmq.conf", "haproxy.cfg", "keepalived.conf")
_COMPARED_SUFFIXES = (".conf", ".cfg", ".config", ".json", "enabled_plugins")
"""Scripts are compared too. Keys, certificates and password files are never quoted."""
_EXPECTED_TO_DIFFER = re.compile(r"(router_id|priority|state) \S+|[{}]")
"""Matches the lines that are not compared, such as ``priority 150`` and a lone brace."""


@dataclass(frozen=True)
class FileDifference:
    """A place where a host's file differs from its partner's.

    ``location.why`` says what the partner has instead. ``target`` is the file's path on the host.
    """

    location: Location
    target: str
    is_missing: bool = False


def compare(members: Members, host: str, partner: str) -> list[FileDifference]:
    """Return the places where the files of ``host`` differ from those of ``partner``.

    Comments, spacing, the order of lines, each host's own name and address, and keepalived's ``router_id``,
    ``priority`` and ``state`` are ignored.
    """
    return list(_Comparison(members, host, partner).find_differences())


class _Comparison:
    """Compares one host with its partner. Every difference is located in the host's own files."""

    def __init__(self, members: Members, host: str, partner: str) -> None:
        self.own = get_member(members[host])
        self.other = get_member(members[partner])
        self.partner = partner
        self.swapped: dict[str, str] = {}  # maps each name or address of one host to that of the other
        pairs = ((host, partner), (self.own.host, self.other.host), (self.own.address, self.other.address))
        for own_name, other_name in pairs:
            if own_name and other_name:
                self.swapped[own_name] = other_name
                self.swapped[other_name] = own_name

    def find_differences(self) -> Iterator[FileDifference]:
        own_files = _select_compared_files(self.own)
        other_files = _select_compared_files(self.other)
        for target, file in own_files.items():
            yield from self._compare_file(file, other_files.get(target))
        for target in sorted(other_files.keys() - own_files.keys()):
            if main := _find_main_file(own_files.values(), target):
                yield self._report_missing(main, number=1, what=target)

    def _compare_file(self, file: ConfigFile, partner_file: ConfigFile | None) -> Iterator[FileDifference]:
        """Compare a file with the partner's file at the same path, if there is one."""
        is_start_script = file.is_script and self.own.is_broker
        if is_start_script and (partner_file is None or partner_file.origin.name != file.origin.name):
            return  # the first broker and those that join it have different start scripts

        if partner_file and _lost_execute_permission(file, partner_file):
            location = locate(file, 1, "not executable", f"executable on {self.partner}", "Make the script executable.")
            yield FileDifference(location, file.target)

        may_depend_on_host = "/keepalived/" in file.target  # even one shared file can have @host conditions
        if partner_file != file or may_depend_on_host:
            partner_lines = _read_lines(partner_file, self.other) if partner_file else []
            diff = diff_lines(_read_lines(file, self.own), partner_lines, self._swap_hosts)
            for extra in diff.extra:
                yield self._report_extra(file, extra.line, extra.counterpart)
            yield from self._report_gaps(file, diff.missing)

    def _report_gaps(self, file: ConfigFile, missing: Sequence[MissingLine]) -> Iterator[FileDifference]:
        """Yield one difference for each group of consecutive missing lines."""
        texts_by_place: dict[int, list[str]] = {}
        for line in missing:
            texts_by_place.setdefault(line.after, []).append(line.text)
        for number, texts in texts_by_place.items():
            quoted = self._quote(*texts)
            yield self._report_missing(file, number, f'"{quoted}"')

    def _report_extra(self, file: ConfigFile, line: NumberedLine, counterpart: str | None) -> FileDifference:
        quoted = self._quote(line.text)
        if counterpart is None:
            why = f"not on {self.partner}"
        elif self._quote(counterpart) == quoted:  # the difference is masked or truncated
            why = f"{self.partner} has another value"
        else:
            why = f"{self.partner} has {self._quote(counterpart)}"
        fix = f"Make this line match {self.partner}, unless the difference is intended."
        return FileDifference(locate(file, line.number, quoted, why, fix), file.target)

    def _report_missing(self, file: ConfigFile, number: int, what: str) -> FileDifference:
        why = f"present on {self.partner}"
        fix = f"Copy it from {self.partner}."
        return FileDifference(locate(file, number, f"{what} is missing", why, fix), file.target, is_missing=True)

    def _swap_hosts(self, text: str) -> str:
        """Return the line as the partner would write it, with the names and addresses of the two hosts swapped."""
        longest_first = sorted(self.swapped, key=len, reverse=True)
        names = "|".join(re.escape(name) for name in longest_first)
        whole_name = rf"(?<![^\W_])(?:{names})(?![^\W_])"  # lb1 in "check_lb1", but not in "lb10"
        return re.sub(whole_name, lambda match: self.swapped[match[0]], text)

    def _quote(self, *lines: str) -> str:
        secrets = Values(extract_secrets([*self.own, *self.other]))
        text = " ".join(secrets.masked(clean(line.removesuffix(" {"))) for line in lines)
        return truncate(text, MAX_QUOTE)


def _lost_execute_permission(file: ConfigFile, partner_file: ConfigFile) -> bool:
    return file.is_script and partner_file.is_executable and not file.is_executable


def _select_compared_files(files: Sequence[ConfigFile]) -> dict[str, ConfigFile]:
    return {file.target: file for file in files if file.is_script or file.name.endswith(_COMPARED_SUFFIXES)}


def _find_main_file(files: Iterable[ConfigFile], target: str) -> ConfigFile | None:
    """Return the main file of the program in whose folder ``target`` lies."""
    for file in files:
        if file.name in _MAIN_FILES and target.startswith(file.target.removesuffix(file.name)):
            return file
    return None


def _read_lines(file: ConfigFile, files: Sequence[ConfigFile]) -> list[NumberedLine]:
    """Return the numbered lines that are in force on the host that has ``files``."""
    keepalived = read(files, get_member(files).host)
    lines = file.bare_lines
    if file in keepalived.files:
        lines = [
            (line.number, line.text)
            for line in (*keepalived.lines, *keepalived.unavailable_includes)
            if line.file == file
        ]
    normalised = [NumberedLine(number, " ".join(text.split())) for number, text in sorted(lines)]
    return [line for line in normalised if line.text and not _EXPECTED_TO_DIFFER.fullmatch(line.text)]
