"""A short question that a container is asked many times a second: one process inside stays and answers.

Every ``exec`` costs some 0.1 s of a core, which the stack on the same machine then lacks. Here an answer costs one fork.
"""

from __future__ import annotations

import contextlib
import io
import shlex
import threading
from collections.abc import Sequence
from typing import Any

from pytest_rmqha.adapters.bounded import HEAD, STDERR, Answer
from pytest_rmqha.errors import ToolFailed

WITHIN = 5.0
"""Seconds for one answer."""
END = b"\0"
# It ends with its input, so at the latest with this program. The question comes that way, too: in its command line "haproxy" would
# stand all the time, and a keepalived whose check is ``pgrep -f haproxy`` would never miss a dead one.
LOOP = r"""while IFS= read -r asked; do eval "$asked" </dev/null; printf '\0%s\0' $?; done"""


class KeptShell:
    """``command`` in one container, as often as wanted. After any trouble (the container was started again) it begins anew."""

    def __init__(self, api: Any, container: str, command: Sequence[str]) -> None:
        self._api, self._container, self._command = api, container, tuple(command)
        self._stream: tuple[Any, io.BufferedReader] | None = None
        self._is_one_way = False
        self._lock = threading.Lock()

    def ask(self) -> Answer:
        """ToolFailed where the process has ended, says nothing for 5 s, or can't be had: an ``exec`` may still be answered."""
        with self._lock:
            answer = None
            try:
                if self._stream is None:
                    self._stream = self._begun()
                socket, reader = self._stream
                socket.sendall(f"{shlex.join(self._command)}\n".encode())
                answer = _answer(reader)
                return answer
            except Exception as error:  # docker's, HTTP's or the socket's own: each says only that it is over
                raise ToolFailed(f"no answer to {' '.join(self._command)}: {error}") from error
            finally:
                if answer is None:  # also when the user breaks it off: the next question would get this one's answer
                    self._end()

    def _begun(self) -> tuple[Any, io.BufferedReader]:
        if self._is_one_way:
            raise ToolFailed("the way to the engine can't be written to")
        made = self._api.exec_create(self._container, ["sh", "-c", LOOP], stdin=True)
        raw = self._api.exec_start(made["Id"], socket=True)
        socket = getattr(raw, "_sock", None)
        if socket is None:  # by SSH
            self._is_one_way = True
            raw.close()
            return self._begun()
        socket.settimeout(WITHIN)
        return socket, io.BufferedReader(raw)

    def _end(self) -> None:
        if self._stream is not None:
            socket, reader = self._stream
            self._stream = None
            with contextlib.suppress(OSError):
                reader.close()
            with contextlib.suppress(OSError):
                socket.close()


def _answer(reader: io.BufferedReader) -> Answer:
    out, err = bytearray(), bytearray()
    while out.count(END) < 2:
        head = reader.read(HEAD.size)
        if len(head) < HEAD.size:
            raise ToolFailed("its output has ended")
        kind, size = HEAD.unpack(head)
        (err if kind == STDERR else out).extend(reader.read(size))
    said, code, _ = bytes(out).split(END)
    return Answer(int(code), said.decode(errors="replace"), err.decode(errors="replace"))
