"""Logs the commands and requests that the harness sends, at DEBUG, under the logger ``pytest_rmqha``.

Secrets are masked before a record is created, so no handler sees them. Request bodies, standard input and responses
are never logged: they can hold secrets that the harness does not know.
"""

from __future__ import annotations

import contextlib
import logging
import shlex
import traceback
from collections.abc import Iterator, Sequence

from pytest_rmqha.base.masking.known import clean, masked
from pytest_rmqha.base.text.escaping import escape

LOGGER = logging.getLogger("pytest_rmqha")
QUOTED_APOSTROPHE = """'"'"'"""  # as shlex.quote writes it


def log_command(place: object, command: Sequence[str]) -> None:
    """Log a command that is about to run. ``place`` is the service, host or Compose project that receives it."""
    if LOGGER.isEnabledFor(logging.DEBUG):
        command_line = shlex.join(_mask_argument(argument) for argument in command)
        # Some secrets are recognised only by the arguments before them, so the whole line is masked too.
        LOGGER.debug("command on %s: %s", _mask(str(place)), _mask(command_line), stacklevel=2)


def log_request(verb: str, target: str) -> None:
    """Log a request that is about to be sent. ``target`` is a URL or the name of the recipient."""
    if LOGGER.isEnabledFor(logging.DEBUG):
        LOGGER.debug("request to %s: %s", _mask(target), verb, stacklevel=2)


@contextlib.contextmanager
def warn_on_error(action: str) -> Iterator[None]:
    """Turn an error of a step on which no verdict depends into a logged warning. Its traceback is logged at DEBUG."""
    try:
        yield
    except Exception as error:
        LOGGER.warning("could not %s: %s: %s", action, type(error).__name__, escape(_mask(str(error))))
        LOGGER.debug("%s", _mask("".join(traceback.format_tb(error.__traceback__))))


def _mask(text: str) -> str:
    """Mask the known secrets first: the search by keyword would take only the first word of a longer one."""
    return clean(masked(text))


def _mask_argument(argument: str) -> str:
    """Mask an argument, which may be a script in which quoting has split a secret at its apostrophes."""
    unquoted = argument
    while QUOTED_APOSTROPHE in unquoted:  # once for each level of quoting
        unquoted = unquoted.replace(QUOTED_APOSTROPHE, "'")
    without_secrets = _mask(unquoted)
    if without_secrets != unquoted:
        return without_secrets
    return _mask(argument)
