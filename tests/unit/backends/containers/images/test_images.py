"""The images of each series, their tags and registries, and when a pull is abandoned."""

from __future__ import annotations

import tarfile
import time
from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import docker
import pytest

from pytest_rmqha import cli
from pytest_rmqha.backends.containers.images import building
from pytest_rmqha.backends.containers.images import store as image_store
from pytest_rmqha.backends.containers.images.pulling import (
    Puller,
    PullFailed,
    is_exact,
    is_image_error,
    parse_registry,
)
from pytest_rmqha.commands import images
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.settings import image_spec as spec
from pytest_rmqha.settings.image_spec import PACKAGED, ROLES, image_specs

NO_HOST = 'Get "https://registry-1.docker.io/v2/": dial tcp: lookup registry-1.docker.io: no such host'


def discard_progress(_text: str) -> None:
    """Discard a progress message."""


class ScriptedPuller(Puller):
    """A puller without a network. Registries respond as in ``answers``; any other pull succeeds."""

    def __init__(self, registry: str | None, answers: dict[str, str]) -> None:
        self.messages: list[str] = []
        super().__init__(registry, self.messages.append, failed_registries={})
        self.answers, self.asked = answers, list[str]()

    def _pull(self, name: str) -> None:
        self.asked.append(name)
        if name in self.answers:
            raise PullFailed(self.answers[name])


@pytest.mark.parametrize("series", PACKAGED)
def test_series_needs_an_image_for_each_role(series: str) -> None:
    specs = image_specs(series, {})
    assert tuple(image.role for image in specs) == ROLES
    for image in specs:
        name, _, tag = image.tag.partition(":")
        assert name == f"rmqha/{image.role}"
        assert len(tag.rpartition("-")[2]) == 12


def test_series_share_only_the_client_and_link_proxy_images() -> None:
    tags = {series: {image.role: image.tag for image in image_specs(series, {})} for series in PACKAGED}
    assert (
        len({by_role["client"] for by_role in tags.values()})
        == len({by_role["toxiproxy"] for by_role in tags.values()})
        == 1
    )
    assert (
        len({by_role["broker"] for by_role in tags.values()})
        == len({by_role["balancer"] for by_role in tags.values()})
        == len(PACKAGED)
    )


def test_broker_and_balancer_use_the_same_debian_suite() -> None:
    assert {image.suite for image in image_specs("4.0", {}) if image.role in ("broker", "balancer")} == {"trixie"}
    assert {image.base for image in image_specs("4.0", {})} == {"debian:trixie-slim", "debian:bookworm-slim", None}


def test_only_the_expired_suite_skips_the_date_check() -> None:
    excused = {series for series in PACKAGED if any(image.apt_options for image in image_specs(series, {}))}
    assert excused == {"4.3"}


def test_the_digest_changes_with_content_names_and_arguments() -> None:
    digests = {
        spec._digest({"a": b"1"}, "x"),
        spec._digest({"a": b"2"}, "x"),
        spec._digest({"b": b"1"}, "x"),
        spec._digest({"a": b"1", "b": b""}, "x"),
        spec._digest({"a": b"1"}, "y"),
        spec._digest({"a": b"1"}, "x", "y"),
    }
    assert len(digests) == 6
    assert spec._digest({"a": b"1", "b": b"2"}, "x") == spec._digest({"b": b"2", "a": b"1"}, "x")


def test_the_client_image_holds_the_program_and_the_installed_library() -> None:
    context = next(image.context for image in image_specs("3.10", {}) if image.role == "client")
    assert {"Dockerfile", "client/__main__.py", "client/ledger.py", "site/pika/__init__.py"} <= set(context)


def test_a_library_without_a_list_of_files_is_an_error_not_an_empty_image(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pytest_rmqha.settings.client_files.files", lambda _name: None)
    with pytest.raises(ToolFailed, match="pika"):
        image_specs("3.10", {})


def test_overriding_image_is_used_unchanged() -> None:
    broker = image_specs("4.0", {"broker": "rabbitmq:4.2-management"})[0]
    assert (broker.tag, broker.override, broker.version) == ("rabbitmq:4.2-management", "rabbitmq:4.2-management", None)


@pytest.mark.parametrize(
    ("line", "nearest_series"),
    [("3.9", "3.8"), ("3.11", "3.10"), ("3.12", "3.10"), ("3.13", "3.10"), ("4.1", "4.0"), ("4.2", "4.0")],
)
def test_series_without_packages_uses_the_official_image_and_an_older_balancer(line: str, nearest_series: str) -> None:
    broker, balancer, *others = image_specs(line, {})

    assert (broker.tag, broker.is_official, broker.version) == (f"rabbitmq:{line}-management", True, f"{line}.")
    assert [image.tag for image in (balancer, *others)] == [image.tag for image in image_specs(nearest_series, {})[1:]]


def test_official_image_is_pulled_and_keeps_its_name(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(image_store, "_engine", lambda _timeout: None)
    monkeypatch.setattr(image_store, "_exists", lambda _client, _tag: False)
    registry = ScriptedPuller(None, {})

    provided = image_store.ensure(image_specs("3.13", {})[:1], registry=None, say=discard_progress, puller=registry)

    assert (provided, registry.asked) == ({"broker": "rabbitmq:3.13-management"}, ["rabbitmq:3.13-management"])


def test_unavailable_official_image_is_reported_with_a_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(image_store, "_engine", lambda _timeout: None)
    monkeypatch.setattr(image_store, "_exists", lambda _client, _tag: False)
    empty_registry = ScriptedPuller(None, {"rabbitmq:4.1-management": NO_HOST})

    with pytest.raises(UserInputError) as caught:
        image_store.ensure(image_specs("4.1", {})[:1], registry=None, say=discard_progress, puller=empty_registry)

    assert str(caught.value) == (
        "image of RabbitMQ 4.1: got rabbitmq:4.1-management, which could not be pulled; "
        "expected the official image, because no "
        "Debian package provides that release series. To do: name a registry that has it "
        "(RMQ_REGISTRY), load it with 'docker load', or use one "
        "of the series 3.8, 3.10, 4.0, 4.3."
    )


def test_series_without_images_is_reported_with_the_build_command(monkeypatch: pytest.MonkeyPatch) -> None:
    specs = image_specs("4.1", {})
    monkeypatch.setattr(image_store, "find_missing", lambda _specs: specs[:1])

    with pytest.raises(
        UserInputError, match=r"no rabbitmq:4\.1-management on the engine; .*'rmqha images build --version 4\.1'"
    ):
        image_store.require_present(specs)


def test_unknown_series_error_lists_the_known_ones() -> None:
    with pytest.raises(UserInputError, match=r"got 3\.7; expected 3\.8, 3\.9, 3\.10, .*4\.2, 4\.3"):
        image_specs("3.7", {})
    with pytest.raises(UserInputError, match=r"got 4\.9; expected"):
        image_specs("4.9", {})


@pytest.mark.parametrize(
    ("arguments", "environment", "line"),
    [
        ((), "", "3.10"),
        ((), "4.3", "4.3"),
        (("--broker-image=rabbitmq:4.2-management",), "", "4.2"),
        (("--broker-image=rabbitmq:4.2-management",), "4.0", "4.0"),
        (("--broker-image=rabbitmq:4.2-management", "--line=4.1"), "", "4.1"),
        (("--broker-image=team/rabbit:1",), "", "3.10"),
    ],
)
def test_images_beside_a_custom_broker_match_its_series(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    arguments: tuple[str, ...],
    environment: str,
    line: str,
) -> None:
    def empty_registry(_timeout: int) -> None:
        raise ToolFailed("no engine")

    monkeypatch.setenv("RMQ_VERSION", environment)
    monkeypatch.setattr(image_store, "_engine", empty_registry)
    monkeypatch.setattr(images, "find_missing", lambda _specs: ())

    assert cli.main(["images", "list", *arguments]) == 0
    assert {output.split()[0] for output in capsys.readouterr().out.splitlines()} == {line}


def test_an_unknown_role_is_named() -> None:
    with pytest.raises(UserInputError, match=r"got proxy; expected broker, balancer, toxiproxy, client"):
        image_specs("3.10", {"proxy": "x"})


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
    assert Puller(prefix, discard_progress).name(image) == name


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
    monkeypatch.setattr(docker.APIClient, "_retrieve_server_version", lambda _: "1.41")
    monkeypatch.setattr(docker.APIClient, "post", post, raising=False)
    monkeypatch.setattr(Puller, "_find_credentials", lambda *_: {})

    Puller(None, discard_progress, failed_registries={}).pull(image)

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
def test_pull_error_says_whether_its_start_is_left_out(wrappers: int, is_cut: bool) -> None:
    puller = ScriptedPuller(None, {"debian:trixie-slim": "failed to do request: " * wrappers + "connection refused"})

    puller.pull("debian:trixie-slim")

    [message] = puller.messages
    assert ("[...]" in message) is is_cut
    assert message.endswith("connection refused)")


def test_unreachable_registry_is_tried_once() -> None:
    puller = ScriptedPuller(None, {"debian:bullseye-slim": NO_HOST})
    assert [puller.pull(f"debian:{suite}-slim") for suite in ("bullseye", "bookworm", "trixie")] == [None] * 3
    assert puller.asked == ["debian:bullseye-slim"]
    assert puller.pull("ghcr.io/shopify/toxiproxy:2.12.0") == "ghcr.io/shopify/toxiproxy:2.12.0"


def test_registry_that_lacks_one_image_is_still_tried_for_others() -> None:
    names = ["mirror.example/debian:forky-slim", "mirror.example/library/debian:forky-slim"]
    puller = ScriptedPuller("mirror.example", dict.fromkeys(names, "manifest unknown"))
    assert puller.pull("debian:forky-slim") is None
    assert puller.pull("debian:trixie-slim") == "mirror.example/debian:trixie-slim"
    assert "manifest unknown" in puller.messages[0]


def test_base_image_is_found_in_the_library_of_a_mirror(monkeypatch: pytest.MonkeyPatch) -> None:
    puller = ScriptedPuller("mirror.example", {"mirror.example/debian:forky-slim": "manifest unknown"})
    monkeypatch.setattr(image_store, "_exists", lambda *_: False)
    monkeypatch.setattr(image_store, "prepare_base", lambda _client, _spec, name, _say: name)

    base = image_store.ensure_base(Mock(), image_specs("4.3", {})[0], puller, discard_progress)

    assert base == "mirror.example/library/debian:forky-slim"


@pytest.mark.parametrize(("answer", "pulled"), [("manifest unknown", spec.TOXIPROXY_IMAGE), (NO_HOST, None)])
def test_toxiproxy_comes_from_its_registry_only_if_the_mirror_lacks_it(answer: str, pulled: str | None) -> None:
    puller = ScriptedPuller("mirror.example", {f"mirror.example/shopify/toxiproxy:{spec.TOXIPROXY}": answer})
    assert puller.pull(spec.TOXIPROXY_IMAGE) == pulled


def test_failed_registries_are_remembered_by_the_process() -> None:
    assert (
        Puller(None, discard_progress).failed_registries is Puller("mirror.example", discard_progress).failed_registries
    )


def advance_clock_per_reading(monkeypatch: pytest.MonkeyPatch, step: float) -> None:
    now = iter(step * n for n in range(10_000))
    monkeypatch.setattr(time, "monotonic", lambda: next(now))


def events(*entries: dict[str, Any]) -> Iterator[dict[str, Any]]:
    return iter(entries)


def test_slow_pull_continues_while_it_makes_progress(monkeypatch: pytest.MonkeyPatch) -> None:
    advance_clock_per_reading(monkeypatch, 15.0)
    progressing = [{"id": "l", "status": "Downloading", "progressDetail": {"current": n}} for n in range(50)]
    assert len(list(Puller(None, discard_progress)._watch_progress(events(*progressing)))) == 50


@pytest.mark.parametrize("status", ["Retrying in 5 seconds", "Waiting", "Downloading"])
def test_stalled_pull_is_abandoned(monkeypatch: pytest.MonkeyPatch, status: str) -> None:
    advance_clock_per_reading(monkeypatch, 1.0)
    stalled = [{"id": "l", "status": status, "progressDetail": {"current": 7}} for _ in range(100)]
    with pytest.raises(PullFailed, match="no progress for 20 s"):
        list(Puller(None, discard_progress)._watch_progress(events(*stalled)))


def test_an_error_in_the_stream_is_a_refusal() -> None:
    with pytest.raises(PullFailed, match="no space left"):
        list(Puller(None, discard_progress)._watch_progress(events({"error": "no space left"})))


def test_missing_images_are_named_with_the_command_that_makes_them(monkeypatch: pytest.MonkeyPatch) -> None:
    specs = image_specs("3.10", {})
    monkeypatch.setattr(image_store, "find_missing", lambda _specs: specs[:1])
    with pytest.raises(UserInputError, match=r"no rmqha/broker:3\.10-\w{12} on the engine; .*'rmqha images build'"):
        image_store.require_present(specs)


def test_a_missing_override_is_named_with_its_option(monkeypatch: pytest.MonkeyPatch) -> None:
    specs = image_specs("3.10", {"broker": "rabbitmq:4.2"})
    monkeypatch.setattr(image_store, "find_missing", lambda _specs: specs[:1])
    with pytest.raises(UserInputError, match=r"'rmqha images build --broker-image rabbitmq:4\.2'"):
        image_store.require_present(specs)


class ScriptedImage:
    """An image with scripted output."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, code: int, text: str) -> None:
        monkeypatch.setattr(image_store, "_engine", lambda _timeout: None)
        monkeypatch.setattr(image_store, "_run", lambda _client, _spec, _command: (code, text))


def test_suite_with_a_newer_version_is_rejected_for_its_former_series(monkeypatch: pytest.MonkeyPatch) -> None:
    ScriptedImage(monkeypatch, 0, "4.4.0\nErlang 29")
    with pytest.raises(ToolFailed, match=r"expected version 4\.3, found 4\.4\.0"):
        image_store.check_programs(image_specs("4.3", {})[:1])


def test_matching_version_is_accepted_and_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    ScriptedImage(monkeypatch, 0, "3.10.8\nErlang 25")
    assert image_store.check_programs(image_specs("3.10", {})[:1]) == {"broker": "3.10.8 / Erlang 25"}


def test_programs_that_do_not_start_are_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    ScriptedImage(monkeypatch, 127, "rabbitmqctl: not found")
    with pytest.raises(ToolFailed, match="exited with code 127: rabbitmqctl: not found"):
        image_store.check_programs([replace(image_specs("3.10", {})[0], version=None)])


def test_build_context_keeps_executable_bits() -> None:
    with tarfile.open(fileobj=building.context_archive({"start-broker": b"#!", "Dockerfile": b"FROM x"})) as archive:
        assert {entry.name: entry.mode for entry in archive} == {"Dockerfile": 0o644, "start-broker": 0o755}


def test_a_tool_that_fails_is_quoted() -> None:
    with pytest.raises(ToolFailed, match="exited with code 3: no such suite"):
        building.run_tool(["sh", "-c", "echo no such suite; exit 3"])


def test_hanging_tool_is_killed() -> None:
    with pytest.raises(ToolFailed, match="sleep did not finish within 0 s"):
        building.run_tool(["sleep", "30"], limit=0.2)


class Debian:
    """Simulates builds from a suite with this RabbitMQ version, or without packages.

    ``images`` maps tags to origins.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch, version: str | None) -> None:
        self.version, self.images = version, dict[str, bytes]()
        client = SimpleNamespace(images=SimpleNamespace(remove=lambda tag, force: self.images.pop(tag)))
        monkeypatch.setattr(image_store, "_engine", lambda _timeout: client)
        monkeypatch.setattr(image_store, "_exists", lambda _client, tag: tag in self.images)
        monkeypatch.setattr(image_store, "_run", lambda *_: (0, f"{version}\nErlang 29"))
        monkeypatch.setattr(image_store, "build", self.build)
        monkeypatch.setattr(building, "build", self.build)

    def build(self, _client: object, image: spec.ImageSpec, files: dict[str, bytes], *_: object) -> None:
        if not files and self.version is None:
            raise ToolFailed("no Release file")
        self.images[image.tag] = files.get("Dockerfile", b"packages")


@pytest.mark.parametrize("version", ["4.3.6", "4.4.0", "4.30.1", None])
def test_the_official_image_is_used_if_debian_lacks_the_series(
    monkeypatch: pytest.MonkeyPatch, version: str | None
) -> None:
    debian, broker = Debian(monkeypatch, version), image_specs("4.3", {})[0]
    image_store.ensure([broker], registry=None, say=discard_progress, puller=ScriptedPuller("mirror.example", {}))
    origin = b"packages" if version == "4.3.6" else b"FROM mirror.example/rabbitmq:4.3-management\n"
    assert debian.images == {broker.tag: origin}


def test_without_a_registry_no_image_of_another_series_remains(monkeypatch: pytest.MonkeyPatch) -> None:
    debian, puller = Debian(monkeypatch, "4.4.0"), ScriptedPuller(None, {"rabbitmq:4.3-management": NO_HOST})
    with pytest.raises(ToolFailed, match=r"(?s)forky.*--registry.*4\.4\.0"):
        image_store.ensure(image_specs("4.3", {})[:1], registry=None, say=discard_progress, puller=puller)
    assert debian.images == {}


def test_a_balancer_that_cannot_be_built_names_the_option(monkeypatch: pytest.MonkeyPatch) -> None:
    Debian(monkeypatch, None)
    with pytest.raises(ToolFailed, match=r"(?s)no Release file.*bullseye.*--rmq-balancer-image"):
        image_store.ensure(
            image_specs("3.8", {})[:2], registry=None, say=discard_progress, puller=ScriptedPuller(None, {})
        )


def test_output_of_a_build_appears_only_in_its_error_and_without_colour_codes(capsys):
    client = Mock()
    client.api.build.return_value = [{"stream": "\x1b[91mE: no such package\n\x1b[0m"}, {"error": "code 100"}]

    with pytest.raises(ToolFailed, match=r"failed: code 100\nE: no such package\n$"):
        building.build(client, image_specs("3.10", {})[0], {}, {})

    assert capsys.readouterr() == ("", "")
