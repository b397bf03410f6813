"""Git applies the patch and gets the tested files, byte for byte."""

import tempfile
from pathlib import Path, PurePosixPath

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from pytest_rmqha.edits.workspace import FileState
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.fix.patch.patch import PatchStep, format_patch, save_patch
from tests.support.inputs.fix_folders import run_git

LINES = st.sampled_from([b"a\n", b"b\r\n", b"\n", b"--- c\n", b"\xe9\n", b"d\0\n", b"e\r", b"f", b"\xef\xbb\xbfg \n"])
STATES = st.builds(FileState, st.lists(LINES, max_size=14).map(b"".join), st.booleans())
NAMES = st.sampled_from(["haproxy.cfg", "lb 1/keepalived.conf", 'é"/a\\b.conf'])


@settings(derandomize=True, max_examples=40, deadline=None, database=None)
@given(NAMES, STATES, STATES)
def test_git_applies_and_reverses_the_patch(name, before, after):
    assume(before != after)
    with tempfile.TemporaryDirectory() as scratch:
        file = Path(scratch, "stack", name)
        file.parent.mkdir(parents=True)
        file.touch()
        before.write(file)
        patch = format_patch({name: before}, [PatchStep({name: after}, "Why.")], PurePosixPath("stack"), ["Heading."])
        save_patch(Path(scratch, "fix.patch"), patch)

        run_git(scratch, "apply", "fix.patch")
        assert FileState.read(file) == after
        run_git(scratch, "apply", "--reverse", "fix.patch")
        assert FileState.read(file) == before


def test_each_hunk_names_only_its_own_edits():
    lines = [b"line %d\n" % number for number in range(40)]
    first = [b"new\n"] * 15 + lines
    second = [*first[:-1], b"changed\n"]
    third = [b"newer\n", *second]
    steps = []
    for content, note in ((first, "First."), (second, "Second."), (third, "Third.")):
        steps.append(PatchStep({"file": FileState(b"".join(content), False)}, note))

    patch = format_patch({"file": FileState(b"".join(lines), False)}, steps, PurePosixPath(), [])

    assert [line.split(b"@@ ")[2] for line in patch.splitlines() if line.startswith(b"@@")] == [
        b"First. | Third.",
        b"Second.",
    ]


def test_patch_is_private_even_if_the_earlier_one_was_not(tmp_path):
    path = tmp_path / "fix.patch"
    path.touch(0o644)

    save_patch(path, b"")

    assert path.stat().st_mode & 0o777 == 0o600


def test_file_of_the_user_is_not_overwritten(tmp_path):
    path = tmp_path / "fix.patch"
    path.write_text("my own work\n")

    with pytest.raises(UserInputError, match="which would be overwritten"):
        save_patch(path, b"")

    assert path.read_text() == "my own work\n"
