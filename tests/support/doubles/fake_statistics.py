"""A fake HAProxy statistics page that shows the addresses of its servers."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_rmqha.errors import ToolFailed


@dataclass
class PageWithAddresses:
    """A statistics page with states and addresses. It does not answer if ``mute`` is set."""

    servers: dict[str, tuple[str, str]] = field(default_factory=dict)
    mute: bool = False

    def _asked(self) -> None:
        if self.mute:
            raise ToolFailed("no page")

    def states(self) -> Mapping[str, str]:
        self._asked()
        return {name: state for name, (state, _) in self.servers.items()}

    def checks(self) -> Mapping[str, str]:
        return dict.fromkeys(self.states(), "L7OK")

    def addresses(self) -> Mapping[str, str]:
        self._asked()
        return {name: place for name, (_, place) in self.servers.items()}
