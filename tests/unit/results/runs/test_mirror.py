"""The copy of a remote worker's folder."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.results.runs import mirror


def read(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_the_copy_follows_the_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mirror, "CHUNK", 4)
    source, copy = tmp_path / "there/run", tmp_path / "here"
    source.mkdir(parents=True)
    sender, receiver = mirror.Sender(source.parent), mirror.Receiver({"run": copy})
    journal = "timeline.partial.jsonl"

    for files in ({"a": b"0123456789", "empty": b"", journal: b"one\n"}, {"a": b"short", journal: b"one\ntwo\n"}):
        for name in read(source).keys() - files.keys():
            (source / name).unlink()
        for name, content in files.items():
            (source / name).write_bytes(content)
        for change in sender.list_changes():
            receiver.apply(*change)
        assert read(copy) == files

    assert list(sender.list_changes()) == []


@pytest.mark.parametrize("name", ["run/../escaped", "/run/a", "other/a", "run"])
def test_a_path_outside_the_folders_is_refused(tmp_path: Path, name: str) -> None:
    with pytest.raises(ValueError, match="outside"):
        mirror.Receiver({"run": tmp_path / "run"}).apply(name, 0, b"x")

    assert read(tmp_path) == {}


def test_oversized_transfer_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="exceeds 4 GiB"):
        mirror.Receiver({"run": tmp_path}).apply("run/a", mirror.MAX_BYTES, b"x")
