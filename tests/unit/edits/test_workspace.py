"""The private copy imports each revision of the files once."""

import pytest

from pytest_rmqha.edits.workspace import FileState, Workspace

ORIGINAL = FileState(b"original", is_executable=False)
EDITED = FileState(b"edited", is_executable=False)
EXECUTABLE = FileState(b"edited", is_executable=True)


@pytest.fixture
def script(tmp_path):
    path = tmp_path / "check.sh"
    path.write_bytes(ORIGINAL.content)
    return path


def test_earlier_revision_is_written_again_but_not_imported_again(script):
    imports = []

    def read():
        imports.append(FileState.read(script))
        return imports[-1]

    workspace = Workspace(script.parent, read)

    for state in (EDITED, EXECUTABLE, ORIGINAL, EDITED, EXECUTABLE):
        workspace.check_out({script.name: state})
        assert workspace.files == FileState.read(script) == state
    assert imports == [ORIGINAL, EDITED, EXECUTABLE]
