"""A run warns if the engine's machine is busy before it starts."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers import backend
from pytest_rmqha.backends.containers.docker import doctor, endpoint
from pytest_rmqha.plugin.output import header
from pytest_rmqha.plugin.stash import ACCEPTED, ENGINE, SETTINGS

WARNING = "WARNING: the engine's machine is already 90% busy, so time limits may be undecided. To do: stop other jobs."


@pytest.mark.parametrize(
    ("cores", "ticks", "expected"),
    [(2, "90 0 0 10", [WARNING]), (2, "20 0 0 80", []), (64, "90 0 0 10", []), (2, "", [])],
)
def test_warning_needs_a_lack_of_idle_cores(
    monkeypatch: pytest.MonkeyPatch, cores: int, ticks: str, expected: list[str]
) -> None:
    client = Mock(info=lambda: {"NCPU": cores, "KernelVersion": "another"})
    output = f"cpu 0 0 0 0 0 0 0 0\ncpu {ticks} 0 0 0 0\n"
    monkeypatch.setattr(endpoint, "connect", Mock())
    monkeypatch.setattr(doctor, "_connect", lambda: client)
    monkeypatch.setattr(doctor, "_find_client_image", lambda: "client")
    monkeypatch.setattr(doctor, "run_once", Mock(return_value=(0, output)))
    lines: list[str] = []

    backend.warn_if_busy(Mock(reuse=False), lines.append)

    assert lines == expected


@pytest.mark.parametrize(
    ("reuse", "attributes", "expected"), [(False, {}, [WARNING]), (True, {}, []), (False, {"workerinput": {}}, [])]
)
def test_header_warns_unless_the_work_is_the_runs_own(monkeypatch, reuse, attributes, expected):
    monkeypatch.setattr(doctor, "run", lambda _check: (False, "the engine's machine is already 90% busy"))
    stash = {ACCEPTED: True, ENGINE: "engine: local", SETTINGS: Mock(reuse=reuse, servers=None)}
    config = SimpleNamespace(stash=stash, **attributes)

    assert header._describe_engine(config) == ["engine: local", *expected]
