"""The images of each series, and their tags."""

from __future__ import annotations

import pytest

from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.model.releases import PACKAGED
from pytest_rmqha.settings import image_spec as spec
from pytest_rmqha.settings.image_spec import ROLES, find_haproxy_series, image_specs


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


def test_tag_changes_with_the_names_and_contents_of_the_files(monkeypatch: pytest.MonkeyPatch) -> None:
    def make_tag(**files: bytes) -> str:
        monkeypatch.setattr(spec, "read_client_files", lambda: files)
        return image_specs("3.10", {})[ROLES.index("client")].tag

    assert len({make_tag(a=b"1"), make_tag(a=b"2"), make_tag(b=b"1"), make_tag(a=b"1", b=b"")}) == 4
    assert make_tag(a=b"1", b=b"2") == make_tag(b=b"2", a=b"1")


def test_digest_changes_with_the_suite() -> None:
    digests = {image_specs(series, {})[0].tag.rpartition("-")[2] for series in PACKAGED}
    assert len(digests) == len(PACKAGED)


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


def test_unknown_series_error_lists_the_known_ones() -> None:
    with pytest.raises(UserInputError, match=r"got 3\.7; expected 3\.8, 3\.9, 3\.10, .*4\.2, 4\.3"):
        image_specs("3.7", {})
    with pytest.raises(UserInputError, match=r"got 3\.99; expected"):
        image_specs("3.99", {})


@pytest.mark.parametrize("haproxy", ["3.3", "3.4.7", "3.5"])
def test_recent_haproxy_is_added_to_the_newest_packaged_balancer(haproxy: str) -> None:
    [packaged] = image_specs("4.3", {}, roles=["balancer"])

    [recent] = image_specs("3.10", {}, haproxy=haproxy, roles=["balancer"])

    assert (find_haproxy_series(recent.tag), recent.version, recent.suite) == ("3.4", "3.4.", packaged.suite)
    assert b"-t experimental haproxy" in recent.context["Dockerfile"].removeprefix(packaged.context["Dockerfile"])


def test_an_unknown_role_is_named() -> None:
    with pytest.raises(UserInputError, match=r"got proxy; expected broker, balancer, toxiproxy, client"):
        image_specs("3.10", {"proxy": "x"})
