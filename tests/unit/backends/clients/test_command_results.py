"""The error of a failed command quotes the end of its output."""

import pytest

from pytest_rmqha.backends.clients.commands import QUOTED_CHARACTERS, ExecResult
from pytest_rmqha.errors import ToolFailed

FULL_LINE = "x" * QUOTED_CHARACTERS


@pytest.mark.parametrize(
    ("output", "quoted"),
    [
        ("first\nsecond\n", "first\nsecond"),
        (FULL_LINE, FULL_LINE),
        (f"start {FULL_LINE}", f"[...]{FULL_LINE}"),
    ],
    ids=["short", "at the limit", "too long"],
)
def test_output_that_was_cut_is_marked(output, quoted):
    with pytest.raises(ToolFailed) as raised:
        ExecResult(69, "", output).require("rabbitmqctl")

    assert str(raised.value) == f"rabbitmqctl exited with code 69: {quoted}"
