"""Compares the files of two hosts that have the same role, leaving out what is expected to differ."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher, get_close_matches

from pytest_rmqha.config.diagnosis.suspects import locate
from pytest_rmqha.config.keepalived.parser import read
from pytest_rmqha.config.loading.passwords import extract_secrets
from pytest_rmqha.config.source.config_file import ConfigFile, get_member
from pytest_rmqha.location import Location
from pytest_rmqha.masking.known import clean
from pytest_rmqha.masking.values import Values
from pytest_rmqha.waiting import truncate

Members = Mapping[str, Sequence[ConfigFile]]
MAX_QUOTE = 100
_COMPARED = (".conf", ".cfg", ".config", ".json", "enabled_plugins")
"""Scripts are compared too. Keys, certificates and password files are never quoted."""
_EXPECTED = re.compile(r"(router_id|priority|state) \S+|[{}]")


@dataclass(frozen=True)
class FileDifference:
    """``location.why`` says what the partner has instead. ``target`` is the file's path on the host."""

    location: Location
    target: str
    is_missing: bool = False


def compare(members: Members, host: str, partner: str) -> list[FileDifference]:
    """Return the places where the files of ``host`` differ from those of ``partner``.

    Comments, spacing, the order of lines, each host's own name and address, and keepalived's ``router_id``, ``priority`` and
    ``state`` are ignored.
    """
    return list(_Comparison(members, host, partner).differences())


def find_outlier(members: Members) -> list[FileDifference]:
    """Return the differences of the one broker whose files differ while all the others agree. Needs three brokers."""
    brokers = [name for name, files in members.items() if any("/rabbitmq/" in file.target for file in files)]
    for host in brokers if len(brokers) > 2 else ():
        first, *others = (name for name in brokers if name != host)
        if (found := compare(members, host, first)) and not any(compare(members, name, first) for name in others):
            return found
    return []


class _Comparison:
    def __init__(self, members: Members, host: str, partner: str) -> None:
        self.own, self.other, self.partner = get_member(members[host]), get_member(members[partner]), partner
        pairs = ((host, partner), (self.own.host, self.other.host), (self.own.address, self.other.address))
        self.swapped = {a: b for pair in pairs for a, b in (pair, pair[::-1]) if a and b}

    def differences(self) -> Iterator[FileDifference]:
        own, other = _select(self.own), _select(self.other)
        for target, file in own.items():
            twin = other.get(target)
            if file.is_script and self.own.is_broker and (twin is None or twin.origin.name != file.origin.name):
                continue  # the first broker and those that join it have different start scripts
            if twin and file.is_script and twin.mode & ~file.mode & 0o100:
                yield FileDifference(
                    locate(file, 1, "not executable", f"executable on {self.partner}", "Make the script executable."),
                    target,
                )
            if twin != file or "/keepalived/" in target:  # a shared keepalived.conf can have @host conditions
                yield from self._compare_lines(file, _read(file, self.own), _read(twin, self.other) if twin else [])
        for target in sorted(other.keys() - own.keys()):
            mains = (f for f in own.values() if f.name in ("rabbitmq.conf", "haproxy.cfg", "keepalived.conf"))
            if main := next((f for f in mains if target.startswith(f.target.removesuffix(f.name))), None):
                yield self._report_missing(main, 1, target)

    def _compare_lines(
        self, file: ConfigFile, own: Sequence[tuple[int, str]], other: Sequence[tuple[int, str]]
    ) -> Iterator[FileDifference]:
        extra: list[tuple[int, str]] = []
        missing: list[tuple[int, str]] = []  # numbered by the host's line before the gap
        matcher = SequenceMatcher(None, [text for _, text in own], [text for _, text in other])
        for kind, start, end, other_start, other_end in matcher.get_opcodes():
            if kind != "equal":
                extra += own[start:end]
                missing += [(own[start - 1][0] if start else 1, text) for _, text in other[other_start:other_end]]
        extra = [(n, text) for n, text in extra if not (_take(missing, text) or _take(missing, self._mirror(text)))]
        previous = {number: own[index - 1][0] if index else 1 for index, (number, _) in enumerate(own)}
        keywords = {_keyword(text) for _, text in extra}
        for number, text in extra:
            replaced = [line for at, line in missing[:50] if at == previous[number] and _keyword(line) not in keywords]
            candidates = [line for _, line in missing[:50] if _keyword(line) == _keyword(text)] or replaced
            note = f"not on {self.partner}"
            for closest in get_close_matches(text, candidates, 1, 0) if len(text) < 1000 else candidates[:1]:
                _take(missing, closest)
                quoted = self._quote(closest)
                note = f"{self.partner} has {'another value' if quoted == self._quote(text) else quoted}"
            fix = f"Make this line match {self.partner}, unless the difference is intended."
            yield FileDifference(locate(file, number, self._quote(text), note, fix), file.target)
        for number in dict.fromkeys(number for number, _ in missing):
            quoted = self._quote(*(text for at, text in missing if at == number))
            yield self._report_missing(file, number, f'"{quoted}"')

    def _report_missing(self, file: ConfigFile, number: int, what: str) -> FileDifference:
        why, fix = f"present on {self.partner}", f"Copy it from {self.partner}."
        return FileDifference(locate(file, number, f"{what} is missing", why, fix), file.target, is_missing=True)

    def _mirror(self, text: str) -> str:
        """Return the line as the partner would write it, with the names and addresses of the two hosts swapped."""
        names = "|".join(map(re.escape, sorted(self.swapped, key=len, reverse=True)))
        return re.sub(rf"(?<![^\W_])(?:{names})(?![^\W_])", lambda found: self.swapped[found[0]], text)

    def _quote(self, *lines: str) -> str:
        secrets = Values(extract_secrets([*self.own, *self.other]))
        text = " ".join(secrets.masked(clean(line.removesuffix(" {"))) for line in lines)
        return truncate(text, MAX_QUOTE)


def _select(files: Sequence[ConfigFile]) -> dict[str, ConfigFile]:
    return {file.target: file for file in files if file.is_script or file.name.endswith(_COMPARED)}


def _read(file: ConfigFile, files: Sequence[ConfigFile]) -> list[tuple[int, str]]:
    """Return the numbered lines that are in force on the host that has ``files``."""
    keepalived = read(files, get_member(files).host)
    lines = file.bare_lines
    if file in keepalived.files:
        lines = [(line.number, line.text) for line in (*keepalived.lines, *keepalived.elsewhere) if line.file == file]
    normalised = ((number, " ".join(text.split())) for number, text in sorted(lines))
    return [(number, text) for number, text in normalised if text and not _EXPECTED.fullmatch(text)]


def _keyword(line: str) -> str:
    """Return the setting that a line sets. It is empty for a bare address."""
    return re.split(r"[\s=,:]", line, maxsplit=1)[0].lstrip("0123456789./")


def _take(lines: list[tuple[int, str]], text: str) -> bool:
    """Remove the first line with that text, and return whether there was one."""
    found = next((line for line in lines if line[1] == text), None)
    if found:
        lines.remove(found)
    return found is not None
