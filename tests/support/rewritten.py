"""Generates differently formatted versions of a configuration, which a parser must read identically."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_rmqha.formats.config_file import ConfigFile

VARIANT_COUNT = 60
COMMENT_PROBABILITY = 0.3
COMMENTS = ("was 5s", "timeout client 1s", "advert_int 9", "heartbeat = 0", "bind :1", "}", "{", "it's", "mode http")
"""Comments that would change the result if a parser read them as configuration."""

Blocks = Sequence[tuple[str, Sequence[str]]]
"""The heading and the lines of each block. The order of the lines in a block must not matter."""


def file(name: str, content: str | bytes, target: str = "") -> ConfigFile:
    raw = content if isinstance(content, bytes) else content.encode()
    return ConfigFile(name, Path("/mine") / name, target or f"/etc/keepalived/{name}", raw, 0o644, folder=Path("/"))


def generate_variants(
    blocks: Blocks, comments: str, ends: tuple[str, str] = ("", ""), times: int = VARIANT_COUNT
) -> Iterator[str]:
    """Yield texts with varied white space, comments, blank lines, line endings and order of lines.

    ``comments`` has the characters that start a comment. ``ends`` has the tokens that open and close a block.
    """
    rng = random.Random(1)
    opening, closing = ends
    for _ in range(times):
        lines: list[str] = []
        for heading, body in blocks:
            if opening:
                heading += rng.choice((" ", "\n")) + opening
            lines.append(_vary_line(rng, heading, comments))
            for line in rng.sample(body, len(body)):
                lines.append(_vary_line(rng, line, comments))
            if closing:
                lines.append(_vary_line(rng, closing, comments))

            comment = rng.choice(comments) + rng.choice(COMMENTS)
            filler = rng.choice(("", "  ", comment))
            lines += [filler] * rng.randint(0, 2)

        line_ending = rng.choice(("\n", "\r\n"))
        yield "\n".join(lines).replace("\n", line_ending)


def _vary_line(rng: random.Random, line: str, comments: str) -> str:
    *words, last_word = line.split(" ")
    text = _draw_blanks(rng, at_least=0)
    for word in words:
        text += word + _draw_blanks(rng)
    text += last_word + _draw_blanks(rng, at_least=0)
    if rng.random() < COMMENT_PROBABILITY:
        text += _draw_blanks(rng) + rng.choice(comments) + " " + rng.choice(COMMENTS)
    return text


def _draw_blanks(rng: random.Random, at_least: int = 1) -> str:
    return "".join(rng.choices(" \t", k=rng.randint(at_least, 4)))
