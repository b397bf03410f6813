"""Outputs are built beside their target, and the rest of the package does not delete files by itself."""

import ast
import errno
import os
from pathlib import Path

import pytest

import pytest_rmqha
from pytest_rmqha.base import outputs
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.runs import manifest

KIND = outputs.OutputKind("page", rb"\Aours")
PACKAGE = Path(pytest_rmqha.__file__).parent
DESTRUCTIVE_CALLS = {"rmtree", "unlink", "write_text", "write_bytes", "copytree", "copyfile"}
IN_OWN_PLACES = {
    "a temporary folder or file": (
        "backends/containers/members/adaptation.py",
        "backends/containers/images/compose_builds.py",
        "servers/ssh/ssh.py",
        "importers/refusals/completion.py",
        "plugin/parallel/worker.py",
        "upgrade/rehearsal/script_process.py",
    ),
    "a folder that the command has just created": (
        "backends/common/evidence.py",
        "base/masking/known.py",
        "base/timeline.py",
        "fix/command/delivery.py",
        "execution/experiments/presentation.py",
        "report/wording/known_draft.py",
        "results/runs/mirror.py",
        "results/runs/saved_config.py",
        "campaign/episodes.py",
        "upgrade/script/saving.py",
        "settings/exported.py",
    ),
    "the load client's own host": ("client/helpers/disk.py", "client/amqp/patience.py"),
    "our folder of state": ("servers/cleaning.py", "servers/stack.py"),
    "the files that it has recognised": ("base/outputs.py", "report/allure/files.py"),
    "a copy, and for 'fix --write' the files that were tested": ("edits/workspace.py",),
}
"""The modules that write or delete directly, by where they do so. Any other must use ``base.outputs``."""


def has_destructive_call(file):
    text = file.read_text(encoding="utf-8")
    if not any(name in text for name in DESTRUCTIVE_CALLS):
        return False
    return any(isinstance(node, ast.Attribute) and node.attr in DESTRUCTIVE_CALLS for node in ast.walk(ast.parse(text)))


def test_other_modules_neither_overwrite_nor_delete():
    allowed = {name for names in IN_OWN_PLACES.values() for name in names}
    found = {file.relative_to(PACKAGE).as_posix() for file in PACKAGE.rglob("*.py") if has_destructive_call(file)}

    assert found - allowed == set()


def test_failed_write_leaves_the_earlier_file(tmp_path, monkeypatch):
    def fill_the_disk(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    page = tmp_path / "page"
    page.write_text("ours 1")
    monkeypatch.setattr(os, "fchmod", fill_the_disk)

    with pytest.raises(UserInputError, match="No space left on device"):
        KIND.write(page, "ours 2", "--into")

    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"page": "ours 1"}


def test_link_to_our_file_stays_a_link_and_the_file_keeps_its_mode(tmp_path):
    outputs.write_file(tmp_path / "page", "ours 1", mode=outputs.PRIVATE)
    (tmp_path / "latest").symlink_to("page")

    KIND.write(tmp_path / "latest", "ours 2", "--into")

    assert (tmp_path / "latest").is_symlink()
    assert (tmp_path / "page").read_text() == "ours 2"
    assert (tmp_path / "page").stat().st_mode & 0o777 == outputs.PRIVATE


@pytest.mark.parametrize("name", ["new", ""])
def test_folder_that_was_not_finished_leaves_nothing(tmp_path, name):
    with pytest.raises(KeyboardInterrupt), outputs.build_folder(tmp_path / name, "--into") as folder:
        (folder / "half").touch()
        raise KeyboardInterrupt

    assert list(tmp_path.iterdir()) == []


def test_current_directory_is_filled_and_not_replaced(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    with outputs.build_folder(Path(), "--into") as folder:
        (folder / "file").touch()

    assert list(Path().iterdir()) == [Path("file")]


def test_manifest_neither_masks_nor_lists_what_a_link_leads_to(tmp_path):
    key = "-----BEGIN PRIVATE KEY-----\nbm90IGEga2V5\n-----END PRIVATE KEY-----\n"
    (tmp_path / "key.pem").write_text(key)
    (tmp_path / "run").mkdir()
    (tmp_path / "run/key.pem").symlink_to("../key.pem")

    manifest.write(tmp_path / "run", {})

    assert (tmp_path / "key.pem").read_text() == key
    assert manifest.read_evidence(tmp_path / "run").files == 1
