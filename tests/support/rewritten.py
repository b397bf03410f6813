"""The same configuration as another hand would have typed it: what a reader understands may not change with it."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_rmqha.config.source.config_file import ConfigFile

VARIANT_COUNT = 60
Blocks = Sequence[tuple[str, Sequence[str]]]
"""(heading, lines) of each block; the order of the lines within one says nothing."""


def file(name: str, content: str | bytes, target: str = "") -> ConfigFile:
    raw = content if isinstance(content, bytes) else content.encode()
    return ConfigFile(name, Path("/mine") / name, target or f"/etc/keepalived/{name}", raw, 0o644)


def generate_variants(
    blocks: Blocks, comments: str, ends: tuple[str, str] = ("", ""), times: int = VARIANT_COUNT
) -> Iterator[str]:
    """The text with other white space, comments, blank lines, line ends and order. ``comments``: the marks that begin one.

    ``ends``: what opens and closes a block; what opens one may stand on the next line.
    """
    hand = random.Random(1)

    def blank(least: int = 1) -> str:
        return "".join(hand.choices(" \t", k=hand.randint(least, 4)))

    def typed(line: str) -> str:
        words = line.split(" ")
        said = blank(0) + "".join(word + blank() for word in words[:-1]) + words[-1] + blank(0)
        return said + (f"{blank()}{hand.choice(comments)} {hand.choice(OLD)}" if hand.random() < 0.3 else "")

    for _ in range(times):
        lines: list[str] = []
        for heading, body in blocks:
            lines += [typed(heading + hand.choice((" ", "\n")) + ends[0])] if ends[0] else [typed(heading)]
            lines += [typed(line) for line in hand.sample(body, len(body))] + ([typed(ends[1])] if ends[1] else [])
            lines += [hand.choice(("", "  ", f"{hand.choice(comments)}{hand.choice(OLD)}"))] * hand.randint(0, 2)
        yield hand.choice(("\n", "\r\n")).join("\n".join(lines).split("\n"))


OLD = ("was 5s", "timeout client 1s", "advert_int 9", "heartbeat = 0", "bind :1", "}", "{", "it's", "mode http")
