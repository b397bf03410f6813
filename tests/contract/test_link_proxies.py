"""The contract of ``LinkProxies``, tested on a real Toxiproxy server and on a fake."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import pytest

from pytest_rmqha.backends.clients.tunnel import Tunnel
from pytest_rmqha.backends.containers.network.toxiproxy import Proxies
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import LinkProxies
from tests.contract.small_run import SmallRun, dialling_through

PROXY = {"name": "a>b:dist", "listen": "127.0.0.1:25672", "upstream": "127.0.0.1:9", "enabled": True}


class FakeProxies:
    """Keeps proxies in memory, and refuses the same requests as the server."""

    def __init__(self) -> None:
        self._proxies: dict[str, dict[str, Any]] = {PROXY["name"]: {**PROXY, "toxics": []}}  # type: ignore[dict-item]

    def _known(self, name: str) -> dict[str, Any]:
        if name not in self._proxies:
            raise ToolFailed(f"toxiproxy: no proxy {name}")
        return self._proxies[name]

    def read(self, name: str) -> Mapping[str, Any]:
        return dict(self._known(name))

    def create(self, name: str, *, listen: str, upstream: str) -> None:
        self._proxies[name] = {"name": name, "listen": listen, "upstream": upstream, "enabled": True, "toxics": []}

    def delete(self, name: str) -> None:
        self._proxies.pop(name, None)

    def enable(self, name: str, on: bool) -> None:
        self._known(name)["enabled"] = on

    def close(self, names: Sequence[str]) -> None:
        for known in [self._known(name) for name in names]:
            known.update(enabled=False, toxics=[])

    def add_toxic(self, proxy: str, toxic: str, kind: str, stream: str, attributes: Mapping[str, Any]) -> None:
        if kind not in ("timeout", "latency", "bandwidth"):
            raise ToolFailed(f"toxiproxy: no toxic {kind}")
        self._known(proxy)["toxics"].append({"name": toxic})

    def remove_toxic(self, proxy: str, toxic: str) -> None:
        toxics = self._known(proxy)["toxics"]
        toxics[:] = [entry for entry in toxics if entry["name"] != toxic]

    def find_disturbed(self, names: Sequence[str]) -> set[str]:
        return {name for name in names if not self.read(name)["enabled"] or self.toxics(name)}

    def toxics(self, proxy: str) -> tuple[str, ...]:
        return tuple(entry["name"] for entry in self._known(proxy)["toxics"])


@pytest.fixture(scope="module")
def started_server(small_run: SmallRun, relay: Tunnel) -> Iterator[Proxies]:
    proxies = Proxies(small_run.member("links", "toxiproxy", "-host=0.0.0.0"))
    try:
        with dialling_through(relay):
            await_match(proxies.version, bool, what="toxiproxy", within=seconds(15), ignore=(ToolFailed,))
            proxies.populate([PROXY])
        yield proxies
    finally:
        small_run.remove("links")


@pytest.fixture
def server(started_server: Proxies, relay: Tunnel) -> Iterator[Proxies]:
    with dialling_through(relay):
        yield started_server


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.slow)])
def proxies(request: pytest.FixtureRequest) -> LinkProxies:
    if request.param == "fake":
        return FakeProxies()
    return request.getfixturevalue("server")  # type: ignore[no-any-return]


def test_proxy_is_reported_as_disabled_until_it_is_enabled(proxies: LinkProxies) -> None:
    proxies.enable("a>b:dist", False)
    assert proxies.read("a>b:dist")["enabled"] is False
    proxies.enable("a>b:dist", True)
    assert proxies.read("a>b:dist")["enabled"] is True


def test_toxic_is_listed_until_it_is_removed(proxies: LinkProxies) -> None:
    proxies.add_toxic("a>b:dist", "t", "timeout", "upstream", {"timeout": 0})
    assert proxies.toxics("a>b:dist") == ("t",)
    proxies.remove_toxic("a>b:dist", "t")
    assert proxies.toxics("a>b:dist") == ()


def test_proxy_is_disturbed_while_it_is_disabled_or_has_a_toxic(proxies: LinkProxies) -> None:
    name = "a>b:dist"
    proxies.enable(name, False)
    assert proxies.find_disturbed([name]) == {name}

    proxies.enable(name, True)
    proxies.add_toxic(name, "t", "timeout", "upstream", {"timeout": 0})
    assert proxies.find_disturbed([name]) == {name}

    proxies.remove_toxic(name, "t")
    assert proxies.find_disturbed([name]) == set()
    with pytest.raises(ToolFailed):
        proxies.find_disturbed([name, "missing"])


def test_removing_an_absent_toxic_succeeds(proxies: LinkProxies) -> None:
    proxies.remove_toxic("a>b:dist", "never added")
    assert proxies.toxics("a>b:dist") == ()


def test_proxies_closed_together_lose_their_toxics_and_reopen_unchanged(proxies: LinkProxies) -> None:
    names = ("one", "other")
    for port, name in enumerate(names, 25700):
        proxies.create(name, listen=f"127.0.0.1:{port}", upstream=f"127.0.0.1:{port + 100}")
        proxies.add_toxic(name, "t", "timeout", "upstream", {"timeout": 0})
    before = {name: proxies.read(name) for name in names}

    for _ in range(2):
        proxies.close(names)
    assert [(proxies.read(name)["enabled"], proxies.toxics(name), proxies.read(name)["listen"]) for name in names] == [
        (False, (), before[name]["listen"]) for name in names
    ]

    for name in names:
        proxies.enable(name, True)
        reopened = proxies.read(name)
        assert (reopened["enabled"], reopened["listen"], reopened["upstream"]) == (
            True,
            before[name]["listen"],
            before[name]["upstream"],
        )
        proxies.delete(name)


@pytest.mark.slow
def test_proxy_closed_by_one_client_can_be_opened_by_another(server: Proxies) -> None:
    server.close([PROXY["name"]])  # type: ignore[list-item]
    another = Proxies(server.host)

    another.enable("a>b:dist", True)

    state = another.read("a>b:dist")
    assert (state["enabled"], state["upstream"]) == (True, PROXY["upstream"])


def test_closing_an_unknown_proxy_fails_and_closes_no_other(proxies: LinkProxies) -> None:
    with pytest.raises(ToolFailed):
        proxies.close(["a>b:dist", "nobody"])
    assert proxies.read("a>b:dist")["enabled"] is True


def test_an_unknown_proxy_is_a_tool_failure(proxies: LinkProxies) -> None:
    with pytest.raises(ToolFailed):
        proxies.enable("nobody", False)


def test_an_unknown_kind_of_toxic_is_a_tool_failure(proxies: LinkProxies) -> None:
    with pytest.raises(ToolFailed):
        proxies.add_toxic("a>b:dist", "t", "gravity", "upstream", {})
    assert proxies.toxics("a>b:dist") == ()


def test_created_proxy_exists_until_it_is_deleted(proxies: LinkProxies) -> None:
    for upstream in ("127.0.0.1:7", "127.0.0.1:13"):
        proxies.create("way", listen="127.0.0.1:25673", upstream=upstream)
        created = proxies.read("way")
        assert (created["listen"], created["upstream"], created["enabled"]) == ("127.0.0.1:25673", upstream, True)
    for _ in range(2):
        proxies.delete("way")
    with pytest.raises(ToolFailed):
        proxies.read("way")
