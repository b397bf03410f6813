from __future__ import annotations

import threading
from types import SimpleNamespace

import docker.errors

from pytest_rmqha.application.log_follower import MAX_LINE, LogFollower, split_lines


def stamp(number, text):
    return f"2026-01-31T23:59:59.{number:09}Z {text}\n".encode()


def follow(*answers):
    """Follow a container whose log gives these answers in turn. Return the lines and the follower's error."""
    pending, lines, drained = list(answers), [], threading.Event()

    def read_logs(**options):
        answer = pending.pop(0) if pending else []
        if isinstance(answer, Exception):
            raise answer
        yield from answer

    def logs(**options):
        try:
            yield from read_logs(**options)
        finally:
            if not pending:
                drained.set()

    follower = LogFollower(SimpleNamespace(name="worker", logs=logs), lines.append)
    assert drained.wait(10)
    follower.stop()
    follower._thread.join(10)
    return lines, follower.error


def test_each_line_is_seen_once_across_a_restart_and_an_engine_error():
    first = [stamp(1, "a"), stamp(2, "b")]
    assert follow(first, docker.errors.APIError("busy"), [*first, stamp(3, "b")]) == (["a", "b", "b"], None)


def test_an_unexpected_error_is_kept_for_the_caller():
    error = ValueError("broken")
    assert follow(error) == ([], error)


def test_lines_are_joined_across_chunks_and_decoded_leniently():
    assert list(split_lines([b"a\xc3", b"\xa9\r\n\xff\nla", b"st"])) == ["aé", "\ufffd", "last"]


def test_an_endless_line_is_cut():
    assert [len(line) for line in split_lines([b"x" * MAX_LINE] * 3 + [b"\nnext\n"])] == [MAX_LINE, 4]
