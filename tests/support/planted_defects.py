"""Defects that the sabotage tests plant in the harness. Unit tests check without an engine that they take effect."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, NamedTuple, NoReturn

from toxiproxy.api import APIConsumer

from pytest_rmqha.backends.common.watchers import Watch
from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.backends.containers.network.toxiproxy import Proxies
from pytest_rmqha.stack.links import Link

_real_request = Proxies._request
_real_enable = Proxies.enable


class AttributePatch(NamedTuple):
    """The arguments of the ``setattr`` that plants a defect."""

    owner: object
    name: str
    replacement: Callable[..., Any]


def _answer_500(*_args: Any, **_options: Any) -> SimpleNamespace:
    return SimpleNamespace(status_code=500, text="planted", content=b"planted")


def _send_only_reads(self: Proxies, method: str, path: str, body: Any = None, **options: Any) -> Any:
    return _real_request(self, method, path, body, **options) if method == "GET" else {}


def _skip_populate(self: Proxies, method: str, path: str, body: Any = None, **options: Any) -> Any:
    return {} if path == "/populate" else _real_request(self, method, path, body, **options)


def _only_disable(self: Proxies, name: str, on: bool) -> None:
    if not on:
        _real_enable(self, name, on)


def _end_thread() -> NoReturn:
    raise SystemExit


KILL_IGNORED = AttributePatch(Engine, "kill", lambda self, service, signal="SIGKILL": None)
SWALLOW_IGNORED = AttributePatch(Link, "swallow", lambda self: None)
PROXY_ANSWERS_500 = AttributePatch(APIConsumer, "post", _answer_500)
PROXY_CHANGES_IGNORED = AttributePatch(Proxies, "_request", _send_only_reads)
PROXY_CLOSE_IGNORED = AttributePatch(Proxies, "_request", _skip_populate)
PROXY_ENABLE_IGNORED = AttributePatch(Proxies, "enable", _only_disable)


def build_fatal_probe(watch: Watch) -> AttributePatch:
    """Return a defect that ends the watcher's thread at its next probe."""
    return AttributePatch(watch, "_probe", _end_thread)
