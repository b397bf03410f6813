"""Finds the bindings of a topic exchange that match a key, without trying each of them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Generic, TypeVar

ONE_WORD = "*"
ANY_WORDS = "#"
Value = TypeVar("Value")


def split_words(key: str) -> list[str]:
    """Return the words of a routing key or a pattern. The empty key has none."""
    return key.split(".") if key else []


@dataclass(eq=False)
class TopicTree(Generic[Value]):
    """Values by topic pattern, in which ``*`` stands for one word, and ``#`` for any number of words."""

    takes_any_words: bool = False
    children: dict[str, TopicTree[Value]] = field(default_factory=dict)
    values: list[Value] = field(default_factory=list)

    def add(self, pattern: str, value: Value) -> None:
        node = self
        for word in split_words(pattern):
            if word not in node.children:
                node.children[word] = TopicTree(takes_any_words=word == ANY_WORDS)
            node = node.children[word]
        node.values.append(value)

    def find(self, key: str) -> list[Value]:
        """Return the values of all patterns that match the key."""
        nodes = _skip_optional_words([self])
        for word in split_words(key):
            following = [node for node in nodes if node.takes_any_words]
            for node in nodes:
                following += [node.children[edge] for edge in (word, ONE_WORD) if edge in node.children]
            nodes = _skip_optional_words(following)
        return [value for node in nodes for value in node.values]


def _skip_optional_words(nodes: Iterable[TopicTree[Value]]) -> list[TopicTree[Value]]:
    """Return the nodes, and those that follow them if a ``#`` stands for no word."""
    reached: dict[TopicTree[Value], None] = {}
    for first in nodes:
        node: TopicTree[Value] | None = first
        while node is not None and node not in reached:
            reached[node] = None
            node = node.children.get(ANY_WORDS)
    return list(reached)
