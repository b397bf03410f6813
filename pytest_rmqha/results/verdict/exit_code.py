"""The exit codes of the commands. A run has the one of its ``Assessment``, unless pytest ends abnormally."""

from __future__ import annotations

SAFE = 0
UNSAFE = 1
# The remaining numbers are pytest's.
INTERRUPTED = 2
NO_VERDICT = 3
WRONG_USE = 4
NOTHING_RAN = 5


def get_exit_code_of_command(code: int, status: int, *, is_finished: bool) -> int:
    """Return the exit code once pytest has ended with ``status``. ``code`` is that of the manifest on disk.

    The status cannot improve the result. It only tells of an interrupt or an error after the manifest was written.
    """
    if code == UNSAFE:
        return UNSAFE
    if is_finished and (code != SAFE or status == SAFE):
        return code
    return status if status in (INTERRUPTED, WRONG_USE) else NO_VERDICT


def get_exit_code_without_run(status: int) -> int:
    """Return the exit code of a session that was refused or had no scenario. It must not look like a verdict."""
    if status == SAFE:
        return NOTHING_RAN
    return status if status in (INTERRUPTED, WRONG_USE, NOTHING_RAN) else NO_VERDICT
