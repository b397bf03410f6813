"""The defects that the sabotage tests plant still take effect. Those tests need an engine, and these do not."""

from __future__ import annotations

import inspect
from types import SimpleNamespace
from typing import Any

import pytest
from toxiproxy.api import APIConsumer

from pytest_rmqha.backends.common.watchers import Watch
from pytest_rmqha.backends.containers.network.toxiproxy import Proxies
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed
from tests.support import planted_defects as defects


@pytest.fixture
def proxies(monkeypatch: pytest.MonkeyPatch) -> Proxies:
    """Provide the real adapter on an in-memory server with the proxy ``link``."""
    link: dict[str, Any] = {"listen": "a:1", "upstream": "b:1", "enabled": True, "toxics": []}

    def get(path: str, **_options: Any) -> SimpleNamespace:
        body = {"link": link} if path == "/proxies" else link
        return SimpleNamespace(status_code=200, content=b"{}", json=lambda: body)

    def post(path: str, json: Any, **_options: Any) -> SimpleNamespace:
        if path.endswith("/toxics"):
            link["toxics"].append(json)
        elif path == "/populate":
            link.update(json[0])
        else:
            link.update(json)
        return get(path)

    monkeypatch.setattr(APIConsumer, "get", get)
    monkeypatch.setattr(APIConsumer, "post", post)
    return Proxies("127.0.0.1")


def cut_and_heal(proxies: Proxies) -> None:
    proxies.add_toxic("link", "silent", "timeout", "upstream", {"timeout": 0})
    proxies.close(["link"])
    proxies.enable("link", True)


def test_link_is_cut_and_healed_without_a_defect(proxies: Proxies) -> None:
    cut_and_heal(proxies)

    assert proxies.read("link")["enabled"]


@pytest.mark.parametrize(
    ("defect", "message"),
    [
        (defects.PROXY_ANSWERS_500, "500 planted"),
        (defects.PROXY_CHANGES_IGNORED, "is not on proxy link after it was added"),
        (defects.PROXY_CLOSE_IGNORED, "still enabled after being closed"),
    ],
)
def test_defect_of_the_proxy_fails_the_cut(proxies, monkeypatch, defect, message) -> None:
    monkeypatch.setattr(*defect)

    with pytest.raises(ToolFailed, match=message):
        cut_and_heal(proxies)


def test_ignored_enable_leaves_the_link_cut(proxies: Proxies, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*defects.PROXY_ENABLE_IGNORED)

    cut_and_heal(proxies)

    assert not proxies.read("link")["enabled"]


@pytest.mark.parametrize("defect", [defects.KILL_IGNORED, defects.SWALLOW_IGNORED], ids=lambda defect: defect.name)
def test_stub_has_the_parameters_of_the_method_that_it_replaces(defect: defects.AttributePatch) -> None:
    method = getattr(defect.owner, defect.name)

    assert list(inspect.signature(defect.replacement).parameters) == list(inspect.signature(method).parameters)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
def test_fatal_probe_ends_a_running_watcher(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    watch = Watch("lb1", Timeline(), "vip", dict, every=0.01)
    watch.start()
    request.addfinalizer(watch.stop)
    assert not watch.is_stalled

    monkeypatch.setattr(*defects.build_fatal_probe(watch))

    await_match(lambda: watch.is_stalled, bool, what="the watcher's end", within=seconds(5))
