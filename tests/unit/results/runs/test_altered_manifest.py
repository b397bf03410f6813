"""A result that was edited after its run does not get new checksums from a merge or a resumed run."""

from types import SimpleNamespace

import pytest

from pytest_rmqha import cli
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.runs.resume import read_earlier
from tests.support.run_folders import measured, old_manifest, write_run


@pytest.fixture
def edited(tmp_path):
    write_run(tmp_path, old_manifest("one", measured(outcome="failed")))
    file = tmp_path / "one" / "manifest.json"
    file.write_text(file.read_text().replace('"failed"', '"passed"'))
    return file.parent


def test_merge_refuses_an_altered_manifest(edited, tmp_path, capsys):
    assert cli.main(["report", "merge", str(edited), "--into", str(tmp_path / "merged")]) == 2
    assert "was changed after its run" in capsys.readouterr().err
    assert not (tmp_path / "merged").exists()


def test_resume_refuses_an_altered_manifest(edited, tmp_path):
    with pytest.raises(UserInputError, match="was changed after its run"):
        read_earlier(SimpleNamespace(resume=edited.name, reports=tmp_path))
