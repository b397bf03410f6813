"""The names under which an image is pulled, and when a pull is abandoned."""

from __future__ import annotations

import time
from unittest.mock import Mock

import docker
import pytest

from pytest_rmqha.backends.containers.images.pulling import (
    Puller,
    is_exact,
    is_image_error,
    parse_registry,
)
from pytest_rmqha.settings import image_spec as spec
from tests.support.doubles.fake_images import NO_HOST, FakeImageEngine


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeImageEngine:
    return FakeImageEngine(monkeypatch)


@pytest.mark.parametrize(
    ("prefix", "image", "name"),
    [
        (None, "debian:bookworm-slim", "debian:bookworm-slim"),
        ("mirror.example/hub/", "debian:bookworm-slim", "mirror.example/hub/debian:bookworm-slim"),
        ("mirror.example/hub", "ghcr.io/shopify/toxiproxy:2", "mirror.example/hub/shopify/toxiproxy:2"),
        ("localhost:5000", "docker.io/library/debian", "localhost:5000/library/debian"),
        ("mirror.example", "shopify/toxiproxy:2", "mirror.example/shopify/toxiproxy:2"),
    ],
)
def test_prefix_replaces_the_registry(prefix: str | None, image: str, name: str) -> None:
    assert Puller(prefix, print).name(image) == name


@pytest.mark.parametrize(
    ("image", "host"),
    [
        ("debian", "docker.io"),
        ("rabbitmq:4.2", "docker.io"),
        ("shopify/toxiproxy", "docker.io"),
        ("ghcr.io/shopify/toxiproxy:2", "ghcr.io"),
        ("localhost/x", "localhost"),
        ("127.0.0.1:5000/x:1", "127.0.0.1:5000"),
    ],
)
def test_registry_is_derived_from_the_image_name(image: str, host: str) -> None:
    assert parse_registry(image) == host


@pytest.mark.parametrize(
    ("image", "halves"),
    [
        ("rabbitmq", ("rabbitmq", "latest")),
        ("rabbitmq:4.2", ("rabbitmq", "4.2")),
        ("127.0.0.1:5000/rabbitmq", ("127.0.0.1:5000/rabbitmq", "latest")),
        ("rabbitmq@sha256:ab", ("rabbitmq", "sha256:ab")),
    ],
)
def test_pull_requests_a_single_tag(image: str, halves: tuple[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    post = Mock(side_effect=OSError("not sent"))
    monkeypatch.setattr(docker.APIClient, "version", Mock(return_value={"ApiVersion": "1.41"}))
    monkeypatch.setattr(docker.APIClient, "post", post, raising=False)
    monkeypatch.setattr(docker.auth, "load_config", lambda *_, **__: docker.auth.AuthConfig({}))

    Puller(None, print, failed_registries={}).pull(image)

    parameters = post.call_args.kwargs["params"]
    assert (parameters["fromImage"], parameters["tag"]) == halves


def test_prefix_does_not_apply_to_a_name_with_a_registry_or_digest() -> None:
    assert is_exact("quay.example/team/rabbitmq:1")
    assert is_exact("rabbitmq@sha256:ab")
    assert not is_exact("team/rabbitmq:1")


@pytest.mark.parametrize(
    ("refusal", "alone"),
    [
        ("manifest unknown: manifest unknown", True),
        ("pull access denied for x, repository does not exist", True),
        ("manifest for debian:x not found", True),
        (NO_HOST, False),
        ("dial tcp 127.0.0.1:9: connect: connection refused", False),
        ("timeout: no progress for 20 s", False),
        ("toomanyrequests: rate limit", False),
    ],
)
def test_pull_errors_are_classified(refusal: str, alone: bool) -> None:
    assert is_image_error(refusal) is alone


@pytest.mark.parametrize(("wrappers", "is_cut"), [(1, False), (20, True)])
def test_pull_error_says_whether_its_start_is_left_out(engine: FakeImageEngine, wrappers: int, is_cut: bool) -> None:
    puller = engine.make_puller(
        None, {"debian:trixie-slim": "failed to do request: " * wrappers + "connection refused"}
    )

    puller.pull("debian:trixie-slim")

    [message] = engine.messages
    assert ("[...]" in message) is is_cut
    assert message.endswith("connection refused)")


def test_unreachable_registry_is_tried_once(engine: FakeImageEngine) -> None:
    puller = engine.make_puller(None, {"debian:bullseye-slim": NO_HOST})
    assert [puller.pull(f"debian:{suite}-slim") for suite in ("bullseye", "bookworm", "trixie")] == [None] * 3
    assert engine.asked == ["debian:bullseye-slim"]
    assert puller.pull("ghcr.io/shopify/toxiproxy:2.12.0") == "ghcr.io/shopify/toxiproxy:2.12.0"


def test_registry_that_lacks_one_image_is_still_tried_for_others(engine: FakeImageEngine) -> None:
    names = ["mirror.example/debian:forky-slim", "mirror.example/library/debian:forky-slim"]
    puller = engine.make_puller("mirror.example", dict.fromkeys(names, "manifest unknown"))
    assert puller.pull("debian:forky-slim") is None
    assert puller.pull("debian:trixie-slim") == "mirror.example/debian:trixie-slim"
    assert "manifest unknown" in engine.messages[0]


@pytest.mark.parametrize(("answer", "pulled"), [("manifest unknown", spec.TOXIPROXY_IMAGE), (NO_HOST, None)])
def test_toxiproxy_comes_from_its_registry_only_if_the_mirror_lacks_it(
    engine: FakeImageEngine, answer: str, pulled: str | None
) -> None:
    puller = engine.make_puller("mirror.example", {f"mirror.example/shopify/toxiproxy:{spec.TOXIPROXY}": answer})
    assert puller.pull(spec.TOXIPROXY_IMAGE) == pulled


def test_failed_registries_are_remembered_by_the_process() -> None:
    assert Puller(None, print).failed_registries is Puller("mirror.example", print).failed_registries


def advance_clock_per_reading(monkeypatch: pytest.MonkeyPatch, step: float) -> None:
    now = iter(step * n for n in range(10_000))
    monkeypatch.setattr(time, "monotonic", lambda: next(now))


def test_slow_pull_continues_while_it_makes_progress(engine: FakeImageEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    advance_clock_per_reading(monkeypatch, 15.0)
    engine.pull_events = [{"id": "l", "status": "Downloading", "progressDetail": {"current": n}} for n in range(50)]
    assert engine.make_puller().pull("debian") == "debian"


@pytest.mark.parametrize("status", ["Retrying in 5 seconds", "Waiting", "Downloading"])
def test_stalled_pull_is_abandoned(engine: FakeImageEngine, monkeypatch: pytest.MonkeyPatch, status: str) -> None:
    advance_clock_per_reading(monkeypatch, 1.0)
    engine.pull_events = [{"id": "l", "status": status, "progressDetail": {"current": 7}} for _ in range(100)]
    assert engine.make_puller().pull("debian") is None
    assert "no progress for 20 s" in engine.messages[0]


def test_an_error_in_the_stream_is_a_refusal(engine: FakeImageEngine) -> None:
    engine.pull_events = [{"error": "no space left"}]
    assert engine.make_puller().pull("debian") is None
    assert "no space left" in engine.messages[0]
