"""The error of a failed command quotes the end of its output."""

import pytest

from pytest_rmqha.backends.adapters.commands import QUOTED_CHARACTERS, ExecResult
from pytest_rmqha.errors import ToolFailed

FULL_LINE = "x" * QUOTED_CHARACTERS


@pytest.mark.parametrize(
    ("output", "quoted"),
    [
        ("first\nsecond\n", "first\nsecond"),
        (FULL_LINE, FULL_LINE),
        (f"{FULL_LINE}\nrabbit@mq3:\n  * timed out\n", "[...] rabbit@mq3:\n  * timed out"),
        (f"start {FULL_LINE}", f"[...] {FULL_LINE}"),
    ],
    ids=["short", "at the limit", "several lines", "one long line"],
)
def test_long_output_is_cut_at_a_line_and_marked(output, quoted):
    with pytest.raises(ToolFailed) as raised:
        ExecResult(69, "", output).require("rabbitmqctl")

    assert str(raised.value) == f"rabbitmqctl exited with code 69: {quoted}"
