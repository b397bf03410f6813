"""Sends commands to the standard input of a running shell, and finds their results in its output.

The shell stays open, so random tokens show where a command's output begins and ends::

    Welcome to mq1        whatever the login has printed is discarded
    3fa9c2d17b6e8a40      the start token
    rabbit@mq1            the command's output
    91c07be25d44f3a8 0    the end token and the exit code

Standard error is framed in the same way. The argument ``host`` only names the host in error messages.
"""

from __future__ import annotations

import contextlib
import os
import re
import secrets
import selectors
import shlex
import subprocess
from dataclasses import dataclass, field

from pytest_rmqha.backends.clients.commands import ExecResult
from pytest_rmqha.base.clock import now
from pytest_rmqha.errors import ToolFailed

SET_LOCALE = """\
unset LANGUAGE LC_ALL LC_ADDRESS LC_COLLATE LC_CTYPE LC_IDENTIFICATION LC_MEASUREMENT LC_MESSAGES LC_MONETARY LC_NAME \
LC_NUMERIC LC_PAPER LC_TELEPHONE LC_TIME
export LANG=C
if [ "$(env LC_ALL=C.UTF-8 locale charmap 2>/dev/null)" = UTF-8 ]; then export LC_ALL=C.UTF-8
else export LC_CTYPE="$(locale -a 2>/dev/null | grep -iE 'utf-?8$' | head -n 1)" ERL_AFLAGS=+fnu
fi
"""
"""Selects untranslated messages and UTF-8. Without C.UTF-8, any UTF-8 locale supplies the character set alone.

``+fnu`` makes ``rabbitmqctl`` read its arguments as UTF-8 even on a host that has no such locale.
"""
MAX_OUTPUT = 200_000_000  # bytes
READ_SIZE = 2**20
MAX_ERROR_LENGTH = 300
END_LENGTH = 60  # no end token is longer

Process = subprocess.Popen[bytes]


class Unreachable(ToolFailed):
    """The host cannot be reached, or the connection to it has ended."""


@dataclass
class _StreamBuffer:
    """What a process has written to one output stream. It ``is_complete`` once the end token has arrived."""

    end_token: re.Pattern[bytes]
    data: bytearray = field(default_factory=bytearray)
    is_complete: bool = False

    def add(self, chunk: bytes) -> None:
        self.data.extend(chunk)
        tail = self.data[-len(chunk) - END_LENGTH :]  # the end token may span two reads
        self.is_complete = self.end_token.search(tail) is not None


def execute(shell: Process, script: str, *, host: str, within: float) -> ExecResult:
    """Run a script in a shell, and return what it printed between a start token and an end token."""
    start = secrets.token_hex(8)
    end = secrets.token_hex(8)
    request = f"echo {start}; echo {start} >&2; {script}\necho {end} $?; echo {end} 0 >&2\n"
    end_line = re.compile(rf"{end} \d+\n".encode())
    out, err = _exchange(shell, request, start=f"{start}\n", end=end_line, host=host, within=within)
    output, _, status = out.partition(end)
    error_output, _, _ = err.partition(end)
    return ExecResult(code=int(status.split()[0]), out=output, err=error_output)


def replace_shell(shell: Process, script: str, *, host: str, within: float) -> Process:
    """Replace a new shell with a script, and discard all that was printed before it."""
    token = secrets.token_hex(8)
    # The braces make the shell read the whole request before it answers, so it consumes none of the script's input.
    request = f"{{ {SET_LOCALE}echo {token}; echo {token} >&2; exec sh -c {shlex.quote(script)}; }}\n"
    token_line = re.compile(f"{token}\n".encode())
    try:
        # Read byte by byte, because all that follows the token belongs to the caller.
        _exchange(shell, request, end=token_line, host=host, within=within, read_size=1)
    except BaseException:
        terminate(shell)
        raise
    return shell


def terminate(process: Process) -> None:
    process.terminate()
    with contextlib.suppress(OSError, ValueError, subprocess.TimeoutExpired):
        process.communicate(timeout=2)


def _exchange(
    process: Process,
    request: str,
    *,
    start: str | None = None,
    end: re.Pattern[bytes],
    host: str,
    within: float,
    read_size: int = READ_SIZE,
) -> tuple[str, str]:
    """Send a request, and return standard output and standard error from after ``start`` up to and with ``end``."""
    assert process.stdin
    deadline = now() + within
    with contextlib.suppress(OSError):  # the output below says why the process has ended
        process.stdin.write(request.encode(errors="surrogateescape"))
        process.stdin.flush()

    out, err = _read_output(process, end, deadline, read_size)
    error_output = _decode_after(start, err.data)
    if not (out.is_complete and err.is_complete):
        fallback = f"no answer within {within:g} s" if now() >= deadline else "the connection ended"
        error_tail = " ".join(error_output.split())[-MAX_ERROR_LENGTH:]
        raise Unreachable(f"{host}: {error_tail or fallback}")
    return _decode_after(start, out.data), error_output


def _read_output(
    process: Process, end_token: re.Pattern[bytes], deadline: float, read_size: int
) -> tuple[_StreamBuffer, _StreamBuffer]:
    """Read standard output and standard error until each has the end token or is closed, or a limit is reached."""
    assert process.stdout and process.stderr
    out = _StreamBuffer(end_token)
    err = _StreamBuffer(end_token)
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ, out)
        selector.register(process.stderr, selectors.EVENT_READ, err)
        while selector.get_map():  # the streams that are still being read
            if now() >= deadline or len(out.data) + len(err.data) >= MAX_OUTPUT:
                break
            for stream, _ in selector.select(deadline - now()):
                buffer: _StreamBuffer = stream.data
                chunk = os.read(stream.fd, read_size)
                buffer.add(chunk)
                if buffer.is_complete or not chunk:
                    selector.unregister(stream.fileobj)
    return out, err


def _decode_after(token: str | None, output: bytearray) -> str:
    """Return the text that follows the token, or all of it if the token is absent."""
    text = output.decode(errors="replace")
    return text.split(token, 1)[-1] if token else text
