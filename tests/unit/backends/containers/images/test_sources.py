"""Images are still provided, or the advice is right, with a busy registry, a retired suite or an old Go."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.images import building, pulling, store, toxiproxy_source
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.settings.image_spec import image_specs
from tests.support.doubles.scripted_engine import run_engine

UNAVAILABLE = "received unexpected HTTP status: 503 Service Unavailable"
LIMITED = "toomanyrequests: You have reached your pull rate limit. " + "See the documentation. " * 10
GO = """#!/bin/sh
case "$*" in
  version) echo go version go{version} linux/amd64 ;;
  "env GOMODCACHE") echo {cache} ;;
  "env GOHOSTOS GOHOSTARCH") echo linux; echo amd64 ;;
  "mod download "*) [ -d "{cache}/$3" ] ;;
  install*) printf {version} >"$GOBIN/server" ;;
esac
"""


@pytest.fixture
def engine(monkeypatch, tmp_path):
    with run_engine() as running:
        monkeypatch.setenv("DOCKER_HOST", running.host)
        monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
        monkeypatch.setenv("PATH", str(tmp_path))
        for name in ("DOCKER_TLS_VERIFY", "DOCKER_CONTEXT"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setattr(pulling, "RETRY_DELAYS", (0, 0, 0))
        monkeypatch.setattr(pulling, "_failed_registries", {})
        monkeypatch.setattr(store, "_engine", lambda _timeout: None)
        monkeypatch.setattr(store, "_exists", lambda _client, _tag: False)
        yield running


def test_busy_registry_is_retried(engine):
    engine.pull_errors = [UNAVAILABLE, LIMITED, "unexpected EOF"]

    assert pulling.Puller(None, print).pull("debian:1") == "debian:1"


@pytest.mark.parametrize(
    ("error", "pulls", "advice"),
    [
        (UNAVAILABLE, 4, "try again later"),
        (LIMITED, 4, "run 'docker login mirror.example'"),
        ("unauthorized: authentication required", 4, "check that .* 'docker login mirror.example'"),
        ("manifest for debian:503 not found", 4, "use a registry that has the image"),
        ("dial tcp 127.0.0.1:503: connect: connection refused", 1, "install mmdebstrap"),
    ],
)
def test_advice_begins_with_the_remedy_for_the_pull(engine, error, pulls, advice):
    engine.pull_errors = [error] * 10

    for _ in range(2):
        with pytest.raises(UserInputError, match=f"To do: {advice}"):
            store.ensure(image_specs("3.10", {})[:1], registry="mirror.example", say=print)

    assert engine.pulls == pulls


def test_failed_fallback_mentions_the_rate_limit(engine, monkeypatch):
    engine.pull_errors = [LIMITED] * 4
    monkeypatch.setattr(store, "build_base", Mock(side_effect=ToolFailed("no mirror")))

    with pytest.raises(ToolFailed, match=r"(?s)no mirror.*run 'docker login'"):
        store.ensure(image_specs("3.10", {})[:1], registry=None, say=print)


@pytest.mark.parametrize("is_present", [True, False])
def test_pulled_base_of_a_retired_suite_is_prepared(engine, monkeypatch, is_present):
    build = Mock()
    monkeypatch.setattr(building, "build", build)
    monkeypatch.setattr(store, "_exists", lambda _client, tag: is_present and tag.startswith("debian:"))
    puller = pulling.Puller(None, print)

    assert store.ensure_base(None, image_specs("3.9", {})[1], puller, print) == "rmqha/base:bullseye"
    assert store.ensure_base(None, image_specs("3.10", {})[1], puller, print) == "debian:bookworm-slim"

    base = build.call_args.args[1]
    assert base.tag == "rmqha/base:bullseye"
    assert base.context["Dockerfile"].startswith(b"FROM debian:bullseye-slim\n")


@pytest.fixture
def install_go(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.delenv("GOTOOLCHAIN", raising=False)
    monkeypatch.setattr(toxiproxy_source, "GO_FALLBACK", str(tmp_path / "local/go"))

    def install(folder, version, mode=0o755):
        program = tmp_path / folder / "go"
        program.parent.mkdir(parents=True)
        program.write_text(GO.format(version=version, cache=tmp_path))
        program.chmod(mode)

    return install


def test_recent_go_is_preferred_to_an_old_one_on_the_path(install_go):
    install_go("bin", "1.9.7")
    install_go("local", "1.23.0")

    assert toxiproxy_source.toxiproxy_server(print) == b"1.23.0"


def test_old_go_downloads_a_toolchain(install_go):
    install_go("bin", "1.19.8")
    install_go("golang.org/toolchain@v0.0.1-go1.23.12.linux-amd64/bin", "1.23.12", mode=0o444)

    assert toxiproxy_source.toxiproxy_server(print) == b"1.23.12"


@pytest.mark.parametrize(("selection", "reason"), [("auto", "could not download"), ("local", "forbids")])
def test_old_go_without_a_toolchain_is_named(install_go, monkeypatch, selection, reason):
    install_go("bin", "1.22.2")
    monkeypatch.setenv("GOTOOLCHAIN", selection)

    with pytest.raises(UserInputError, match=rf"go1\.22\.2.*{reason}.*expected Go 1\.23 or later"):
        toxiproxy_source.toxiproxy_server(print)


@pytest.mark.parametrize("may_install", [False, True])
def test_root_installs_go_only_if_that_is_allowed(monkeypatch, may_install):
    run_tool = Mock()
    monkeypatch.setattr(toxiproxy_source, "run_tool", run_tool)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr("shutil.which", {"apt-get": "/usr/bin/apt-get"}.get)

    with pytest.raises(UserInputError, match="go: got not installed"):
        toxiproxy_source.toxiproxy_server(print, may_install=may_install)

    assert run_tool.called == may_install
