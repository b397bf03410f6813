"""Opens a channel at the start of a silent cut."""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace

from pytest_rmqha.testing import Fault, Node, Stage


def inject_with_new_channel(stage: Stage, cut: Fault, node: Node) -> AbstractContextManager[Fault]:
    """Inject the cut, and let an ordinary publisher open its channel on ``node`` as soon as the links are silent.

    A silent cut is confirmed only seconds after it begins. By then a new leader may have been elected, and the channel
    would no longer meet the silent one.
    """

    def inject() -> object:
        injected_at = cut.inject()
        stage.connect_ordinary_publisher(node)
        return injected_at

    return stage.chaos.inject(replace(cut, inject=inject))
