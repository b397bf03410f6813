"""A user's text never becomes a command of the CI runner that reads the job's log."""

import pytest

from pytest_rmqha.base.text.text_layout import wrap


@pytest.mark.parametrize("width", range(10, 40))
@pytest.mark.parametrize("text", ["::error::x", "accepted by ops: ::error::x ::stop-commands::y", "a ##[error]x"])
def test_no_wrapped_line_is_a_workflow_command(text, width):
    lines = wrap(text, width, first="  ")

    assert not [line for line in lines if line.lstrip().startswith("::") or "##[" in line]
    assert "error" in "".join(lines)
