"""The pre-commit hooks check a folder or a deployment, and their pattern matches every configuration file."""

from __future__ import annotations

import re
import shlex
import shutil
from pathlib import Path

import pytest
import yaml

from pytest_rmqha import cli
from pytest_rmqha.model.findings.finding import ERROR, Finding
from tests.support.doubles.fake_preflight import engine as engine

ROOT = Path(__file__).resolve().parents[3]
[OF_DEPLOYMENT, HOOK, _] = yaml.safe_load((ROOT / ".pre-commit-hooks.yaml").read_text(encoding="utf-8"))


@pytest.mark.parametrize("code", [0, 1])
def test_the_entry_checks_the_folder(
    tmp_path: Path,
    engine: list[Finding],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    code: int,
) -> None:
    engine += [Finding("haproxy.cfg", 3, ERROR, "unknown keyword")] * code
    (tmp_path / "config").mkdir()
    (tmp_path / "config" / "haproxy.cfg").write_text("global\n")
    monkeypatch.chdir(tmp_path)
    program, *arguments = [*shlex.split(HOOK["entry"]), *HOOK["args"]]

    assert program == "rmqha"
    assert cli.main(arguments) == code
    assert ("haproxy.cfg:3: error: unknown keyword" in capsys.readouterr().out) is bool(code)


@pytest.mark.usefixtures("engine")
def test_the_other_entry_checks_a_deployment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.copytree(ROOT / "examples" / "own-files", tmp_path / "config")
    (tmp_path / "config" / "rmqha.yaml").write_text('version: "3.10"\n')
    monkeypatch.chdir(tmp_path)

    assert cli.main([*shlex.split(OF_DEPLOYMENT["entry"])[1:], *OF_DEPLOYMENT["args"]]) == 0
    assert "entry point: VIP" in capsys.readouterr().out


def test_change_to_any_configuration_file_triggers_the_hook() -> None:
    files = [path for path in (ROOT / "examples" / "own-files").rglob("*") if path.is_file()]
    assert len(files) > 5
    assert [path.name for path in files if not re.search(HOOK["files"], str(path))] == []
    assert not re.search(HOOK["files"], "README.md")
