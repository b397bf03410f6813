"""Where images come from, with a real engine: a registry on loopback, one without the image, one that never answers."""

from __future__ import annotations

import hashlib
import json
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import docker
import docker.errors
import pytest

from pytest_rmqha.backends.containers.images import store as image_store
from pytest_rmqha.backends.containers.images.pulling import Puller
from pytest_rmqha.backends.containers.images.store import ensure, require_present
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings.image_spec import TOXIPROXY, ImageSpec, image_specs

DOCKER = "application/vnd.docker"
MANIFEST = f"{DOCKER}.distribution.manifest.v2+json"
CONFIG = """\
version: 0.1
storage: {{filesystem: {{rootdirectory: {folder}}}}}
http: {{addr: "127.0.0.1:{port}"}}
"""


@pytest.fixture(scope="module")
def client() -> docker.DockerClient:
    return docker.from_env(timeout=60)


@pytest.fixture(scope="module")
def link_proxy() -> ImageSpec:
    spec = next(spec for spec in image_specs("3.10", {}) if spec.role == "toxiproxy")
    require_present([spec])
    return spec


@pytest.fixture
def wanted_image(client: docker.DockerClient, link_proxy: ImageSpec) -> Iterator[ImageSpec]:
    """Provide the link proxy's spec under a name that the engine lacks, and remove that image afterwards."""
    spec = replace(link_proxy, tag="rmqha/toxiproxy:resolution-test")
    yield spec
    _forget(client, spec.tag)


@pytest.fixture(scope="module")
def registry(
    client: docker.DockerClient, link_proxy: ImageSpec, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[str]:
    """Run Debian's docker-registry on loopback, with the link proxy's image as upstream's and as ``team/own:1``."""
    program = shutil.which("docker-registry")
    if program is None:
        pytest.skip("docker-registry is not installed (Debian: apt-get install docker-registry)")
    folder = tmp_path_factory.mktemp("registry")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    (folder / "config.yml").write_text(CONFIG.format(folder=folder, port=port))
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen([program, "serve", str(folder / "config.yml")], stdout=log, stderr=log)
    try:
        await_match(lambda: _answers(port), bool, what="the registry answers", within=seconds(20))
        for name in (f"127.0.0.1:{port}/shopify/toxiproxy:{TOXIPROXY}", f"127.0.0.1:{port}/team/own:1"):
            client.images.get(link_proxy.tag).tag(name)
            pushed = list(client.api.push(name, stream=True, decode=True))
            assert not [event for event in pushed if "error" in event], (pushed, (folder / "log").read_text()[-2000:])
            client.images.remove(name)
        yield f"127.0.0.1:{port}"
    finally:
        process.terminate()
        process.wait(20)


@pytest.fixture
def silent_registry() -> Iterator[str]:
    """Provide a registry that accepts connections and never answers."""
    with socket.create_server(("127.0.0.1", 0), backlog=64) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"


class Stalling(BaseHTTPRequestHandler):
    """A registry that stalls after sending a tenth of its only layer."""

    config = json.dumps(
        {
            "architecture": "amd64",
            "os": "linux",
            "config": {},
            "rootfs": {"type": "layers", "diff_ids": ["sha256:" + "0" * 64]},
        }
    ).encode()
    config_digest = "sha256:" + hashlib.sha256(config).hexdigest()
    manifest = json.dumps(
        {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": {"mediaType": f"{DOCKER}.container.image.v1+json", "size": len(config), "digest": config_digest},
            "layers": [
                {"mediaType": f"{DOCKER}.image.rootfs.diff.tar.gzip", "size": 10_000, "digest": "sha256:" + "1" * 64}
            ],
        }
    ).encode()

    def do_HEAD(self) -> None:
        self.do_GET()

    def do_GET(self) -> None:
        body = b"{}"
        kind, length = "application/json", None
        if "/manifests/" in self.path:
            body, kind = self.manifest, MANIFEST
        elif self.path.endswith(self.config_digest):
            body, kind = self.config, "application/octet-stream"
        elif "/blobs/" in self.path:
            body, kind, length = b"x" * 1_000, "application/octet-stream", 10_000
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(length or len(body)))
        self.send_header("Docker-Content-Digest", "sha256:" + hashlib.sha256(body).hexdigest())
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)
        if length:
            self.wfile.flush()
            self.server.over.wait(60)  # type: ignore[attr-defined]

    def log_message(self, *_: object) -> None:
        """Suppress the request log."""


@pytest.fixture
def stalling() -> Iterator[str]:
    server = ThreadingHTTPServer(("127.0.0.1", 0), Stalling)
    server.over = threading.Event()  # type: ignore[attr-defined]
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"127.0.0.1:{server.server_port}"
    server.over.set()  # type: ignore[attr-defined]
    server.shutdown()
    server.server_close()


def _answers(port: int) -> bool:
    with socket.socket() as attempt:
        return attempt.connect_ex(("127.0.0.1", port)) == 0


def _forget(client: docker.DockerClient, *names: str) -> None:
    for name in names:
        try:
            client.images.remove(name, noprune=True)
        except docker.errors.ImageNotFound:
            continue


def _no_building(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(_say: object, **_: object) -> bytes:
        raise AssertionError("it was built although it could be pulled")

    monkeypatch.setattr(image_store, "toxiproxy_server", refuse)


def _build_from_local_image(
    client: docker.DockerClient, link_proxy: ImageSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Replace the fallback build with one that needs no compiler: it copies the server from the local image."""
    container = client.containers.create(link_proxy.tag, network_mode="none")
    try:
        pieces, _ = container.get_archive("/toxiproxy")
        content = b"".join(pieces)
    finally:
        container.remove(v=True)
    monkeypatch.setattr(image_store, "toxiproxy_server", lambda _say, **_: content)


def test_an_image_in_the_registry_is_pulled_and_labelled(
    client: docker.DockerClient, registry: str, wanted_image: ImageSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    _no_building(monkeypatch)
    messages: list[str] = []

    ensure(
        [wanted_image],
        registry=None,
        say=messages.append,
        puller=Puller(registry, messages.append, failed_registries={}),
    )

    assert any(text.startswith(f"pulled {registry}/shopify/toxiproxy") for text in messages)
    assert client.images.get(wanted_image.tag).labels["rmqha.image"] == "toxiproxy"
    _forget(client, f"{registry}/shopify/toxiproxy:{TOXIPROXY}")


def test_user_image_is_pulled_through_the_prefix_and_keeps_its_name(
    client: docker.DockerClient, registry: str, link_proxy: ImageSpec
) -> None:
    user_image = replace(link_proxy, tag="team/own:1", override="team/own:1")
    try:
        ensure([user_image], registry=None, say=print, puller=Puller(registry, print, failed_registries={}))
        assert require_present([user_image]) == {"toxiproxy": "team/own:1"}
    finally:
        _forget(client, "team/own:1", f"{registry}/team/own:1")


def test_missing_user_image_is_a_clear_error(registry: str, link_proxy: ImageSpec) -> None:
    user_image = replace(link_proxy, tag="team/none:1", override="team/none:1")
    puller = Puller(registry, print, failed_registries={})
    with pytest.raises(UserInputError, match=r"toxiproxy image: got team/none:1"):
        ensure([user_image], registry=None, say=print, puller=puller)
    assert not puller.failed_registries, "the registry answered: it may have other images"


def test_silent_registry_times_out_once_and_the_image_is_built(
    client: docker.DockerClient,
    silent_registry: str,
    link_proxy: ImageSpec,
    wanted_image: ImageSpec,
    monkeypatch: pytest.MonkeyPatch,
    record_property: Callable[[str, object], None],
) -> None:
    _build_from_local_image(client, link_proxy, monkeypatch)
    puller = Puller(silent_registry, print, failed_registries={})
    started_at = time.monotonic()

    ensure([wanted_image], registry=None, say=print, puller=puller)
    first = time.monotonic() - started_at
    assert puller.pull("debian:trixie-slim") is None
    second = time.monotonic() - started_at - first

    assert require_present([wanted_image])
    assert first < 25
    assert "no progress for 20 s" in puller.failed_registries[silent_registry]
    assert second < 1
    record_property("seconds_until_given_up_and_built", round(first, 1))


def test_stalled_download_is_abandoned(client: docker.DockerClient, stalling: str) -> None:
    puller = Puller(stalling, print, stall_timeout=3, failed_registries={})
    started_at = time.monotonic()

    assert puller.pull("team/half:1") is None

    assert 2.5 < time.monotonic() - started_at < 8
    assert "no progress for 3 s" in puller.failed_registries[stalling]


def test_refusing_registry_causes_no_delay(
    client: docker.DockerClient, link_proxy: ImageSpec, wanted_image: ImageSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    _build_from_local_image(client, link_proxy, monkeypatch)
    started_at = time.monotonic()

    ensure([wanted_image], registry=None, say=print, puller=Puller("127.0.0.1:9", print, failed_registries={}))

    assert require_present([wanted_image])
    assert time.monotonic() - started_at < 10


def test_checking_for_an_image_never_pulls_it(registry: str, link_proxy: ImageSpec) -> None:
    user_image = replace(link_proxy, tag=f"{registry}/team/own:1", override=f"{registry}/team/own:1")
    with pytest.raises(UserInputError, match=r"got no .* on the engine"):
        require_present([user_image])
