"""Finds the limits that Compose or systemd sets for a broker's process, and that a change cuts to a tenth."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile, read_file
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.rules.changes.connections.hosts import compare_brokers
from pytest_rmqha.rules.changes.cuts import format_bytes, format_number, is_cut
from pytest_rmqha.rules.changes.revision import Revision, quote_line

GENEROUS_MEMORY = 512 * 10**6
AMPLE_FILES = 8192
"""The units of the packages allow at least four times as many."""
DROP_INS = "etc/systemd/system/rabbitmq-server.service.d/*.conf"
_SIZE = re.compile(r"(\d+(?:\.\d+)?) ?([kmgt]?)i?b?", re.IGNORECASE)
"""Matches ``512m`` and ``1.5GB``. Unlike RabbitMQ, Docker and systemd read every multiple as a binary one."""
_EXPONENTS = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4}


class _Value(NamedTuple):
    amount: float = math.inf
    line: QuotedLine | None = None


class _Resources(NamedTuple):
    memory: _Value
    open_files: _Value


def find_cut_resources(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    def compare(old: str, new: str) -> Iterator[Loss]:
        before = _read_resources(deployed.files, old)
        after = _read_resources(tested.files, new)
        yield from _compare_memory(before.memory, after.memory)
        yield from _compare_open_files(before.open_files, after.open_files)

    return compare_brokers(deployed, tested, compare)


def _compare_memory(old: _Value, new: _Value) -> Iterator[Loss]:
    if is_cut(old.amount, new.amount, generous=GENEROUS_MEMORY):
        old_text = format_bytes(old.amount)
        new_text = format_bytes(new.amount)
        yield Loss(
            subject=f"memory of the process: {old_text} -> {new_text}",
            text=f"the limit on the broker's memory falls from {old_text} to {new_text}",
            example=f"a broker that needs more than {new_text} can be killed, which disconnects its clients",
            before=old.line,
            after=new.line,
        )


def _compare_open_files(old: _Value, new: _Value) -> Iterator[Loss]:
    if new.amount < AMPLE_FILES and is_cut(old.amount, new.amount):
        old_text = format_number(old.amount) if math.isfinite(old.amount) else "the system's limit"
        new_text = format_number(new.amount)
        yield Loss(
            subject=f"open files of the process: {old_text} -> {new_text}",
            text=f"the limit on the broker's open files falls from {old_text} to {new_text}",
            example=f"each connection needs one, so a broker serves fewer than {new_text} clients",
            before=old.line,
            after=new.line,
        )


def _read_resources(files: Configuration, service: str) -> _Resources:
    container = files.deployment.containers.get(service)
    if container is None:
        units = _read_drop_ins(files, service)
        return _Resources(_find_last(units, "MemoryMax", "MemoryLimit"), _find_last(units, "LimitNOFILE"))

    settings = files.deployment.services[service].settings
    open_files = settings.get("ulimits", {}).get("nofile")
    if isinstance(open_files, Mapping):
        open_files = open_files.get("soft")
    line = quote_line(*container.line)
    return _Resources(_Value(_parse(settings.get("mem_limit")), line), _Value(_parse(open_files), line))


def _read_drop_ins(files: Configuration, service: str) -> list[ConfigFile]:
    """Return those of a broker whose files mirror its server. The copy does not get them."""
    for file in files.members[service]:
        origin = str(file.origin)
        if file.target.startswith("/etc/") and origin.endswith(file.target):
            paths = sorted(Path(origin.removesuffix(file.target)).glob(DROP_INS))
            return [read_file(path, target="", folder=files.deployment.folder) for path in paths if path.is_file()]
    return []


def _find_last(units: list[ConfigFile], *names: str) -> _Value:
    """Return the value of a setting. Of ``SOFT:HARD``, the first applies."""
    value = _Value()
    for unit in units:
        for number, text in enumerate(unit.lines, 1):
            name, _, stated = text.partition("=")
            if name.strip() in names:
                value = _Value(_parse(stated.partition(":")[0].strip()), quote_line(unit, number, text))
    return value


def _parse(stated: object) -> float:
    """Return a number or a size. Anything else, such as ``infinity`` or 0, counts as no limit."""
    size = _SIZE.fullmatch(str(stated))
    amount: float = float(size[1]) * 1024 ** _EXPONENTS[size[2].lower()] if size else 0
    return amount or math.inf
