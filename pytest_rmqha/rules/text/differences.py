"""Compares the settings of two hosts that have the same role, leaving out what is expected to differ."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.masking.values import Values
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.deployment.effective.comparison import SettingDifference, compare_settings
from pytest_rmqha.deployment.effective.files import EXECUTABLE
from pytest_rmqha.deployment.effective.haproxy import SERVER
from pytest_rmqha.deployment.effective.keepalived import PARAMETER
from pytest_rmqha.deployment.effective.members import read_member
from pytest_rmqha.deployment.effective.renames import NAME, follow_renames
from pytest_rmqha.deployment.effective.setting import Line, Setting, mask_value
from pytest_rmqha.deployment.files.passwords import extract_secrets
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, find_file_at, get_member
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.setting_changes import DECLARED, Program

Members = Mapping[str, Sequence[ConfigFile]]
MAX_QUOTE = 100

_MAIN_FILES = ("rabbitmq.conf", "haproxy.cfg", "keepalived.conf")
_COMPARED_SUFFIXES = (".conf", ".cfg", ".config", ".json", "enabled_plugins")
"""Scripts are compared too. Keys, certificates and password files are never quoted."""
_EXPECTED_TO_DIFFER = ("router_id", "priority", "state", NAME, PARAMETER)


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
    by_place: dict[tuple[str, bool], FileDifference] = {}
    for difference in _Comparison(members, host, partner).find_differences():  # a line can hold several settings
        by_place.setdefault((difference.location.position, difference.is_missing), difference)
    return list(by_place.values())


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
        other, own = follow_renames(self._read(self.other), self._read(self.own), commands="")
        missing: dict[tuple[ConfigFile, int], list[str]] = {}
        for difference in compare_settings(self._omit_shared(other, own), self._omit_shared(own, other)):
            setting = difference.setting
            if setting.key in _EXPECTED_TO_DIFFER:
                continue
            if setting.program is Program.FILE and not _get_line(setting).number:
                yield from self._compare_whole_file(difference)
            elif difference.new:
                yield self._report_extra(difference.new, difference.old)
            elif place := self._find_place(setting, own):
                missing.setdefault((place.file, place.number), []).append(_read_missing_text(setting))
        for (file, number), texts in missing.items():
            quoted = self._quote(*dict.fromkeys(texts))
            yield self._report_missing(file, number, f'"{quoted}"')

    def _read(self, files: Sequence[ConfigFile]) -> list[Setting]:
        return [setting for setting in read_member(files) if setting.line and self._is_compared(setting.line.file)]

    def _is_compared(self, file: ConfigFile) -> bool:
        if file.is_script and self.own.is_broker:  # the first broker and those that join it have different scripts
            own, other = (find_file_at(files, file.target) for files in (self.own, self.other))
            return own is not None and other is not None and own.origin.name == other.origin.name
        return file.is_script or file.name.endswith(_COMPARED_SUFFIXES)

    def _omit_shared(self, settings: Sequence[Setting], others: Sequence[Setting]) -> list[Setting]:
        """Leave out what the other host has too, in any order, and what it has with the two hosts swapped."""
        shared = set(others)
        return [setting for setting in settings if setting not in shared and self._swap(setting) not in shared]

    def _swap(self, setting: Setting) -> Setting:
        scope = setting.scope._replace(name=self._swap_hosts(setting.scope.name))
        return replace(setting, scope=scope, key=self._swap_hosts(setting.key), value=self._swap_hosts(setting.value))

    def _compare_whole_file(self, difference: SettingDifference) -> Iterator[FileDifference]:
        """Report a file, or a script's permission to execute, that only the partner has."""
        if difference.new:
            return
        key = difference.setting.key
        target = _get_line(difference.setting).file.target
        file = find_file_at(self.own, target)
        if key == EXECUTABLE and file and file.is_script:
            location = locate(file, 1, "not executable", f"executable on {self.partner}", "Make the script executable.")
            yield FileDifference(location, target)
        elif key == DECLARED and not file and (main := _find_main_file(self.own, target)):
            yield self._report_missing(main, number=1, what=target)

    def _find_place(self, missing: Setting, own: Sequence[Setting]) -> Line | None:
        """Return where the host would have one of the partner's settings: in its section, or else in its file."""
        for setting in own:
            if (setting.program, setting.scope, setting.key) == (missing.program, missing.scope, DECLARED):
                line = _get_line(setting)
                return SourceLine(line.file, line.number or 1, "")
        if missing.program is Program.FILE:  # the whole file is reported
            return None
        target = _get_line(missing).file.target
        file = find_file_at(self.own, target) or _find_main_file(self.own, target)
        return SourceLine(file, 1, "") if file else None

    def _report_extra(self, setting: Setting, counterpart: Setting | None) -> FileDifference:
        quoted = self._quote(_read_text(setting))
        if counterpart is None:
            why = f"not on {self.partner}"
        elif self._quote(_read_text(counterpart)) == quoted:  # the difference is masked or truncated
            why = f"{self.partner} has another value"
        else:
            why = f"{self.partner} has {self._quote(_read_text(counterpart))}"
        fix = f"Make this line match {self.partner}, unless the difference is intended."
        line = _get_line(setting)
        return FileDifference(locate(line.file, line.number or 1, quoted, why, fix), line.file.target)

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


def _find_main_file(files: Iterable[ConfigFile], target: str) -> ConfigFile | None:
    """Return the main file of the program in whose folder ``target`` lies."""
    for file in files:
        if file.name in _MAIN_FILES and target.startswith(file.target.removesuffix(file.name)):
            return file
    return None


def _get_line(setting: Setting) -> Line:
    assert setting.line is not None
    return setting.line


def _read_text(setting: Setting) -> str:
    """Return the setting's line as its program reads it."""
    line = _get_line(setting)
    if not line.number:  # a plugin
        return setting.key
    if setting.program is Program.KEEPALIVED:  # its parameters are expanded
        assert isinstance(line, SourceLine)
        text = line.text
    else:
        _, text = line.file.bare_lines[line.number - 1]
    return " ".join(text.split())


def _read_missing_text(setting: Setting) -> str:
    """Of a server, the host may have the line, and lack only one option."""
    if setting.key.startswith(f"{SERVER} ") and setting.scope.kind == SERVER:
        return f"{setting.key.removeprefix(SERVER)} {mask_value(setting)}".strip()
    return _read_text(setting)
