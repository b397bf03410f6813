"""The links from a report's scenario ids to the manual."""

from __future__ import annotations

import pytest

from pytest_rmqha.report.html import manual
from pytest_rmqha.report.html.manual import to_web_url


@pytest.mark.parametrize(
    ("cloned", "page"),
    [
        ("https://git.example.org/team/rmqha.git", "https://git.example.org/team/rmqha"),
        ("https://ci:tok3n@git.example.org:8443/team/rmqha/", "https://git.example.org:8443/team/rmqha"),
        ("git@git.example.org:team/rmqha.git", "https://git.example.org/team/rmqha"),
        ("ssh://git@git.example.org/team/rmqha.git", "https://git.example.org/team/rmqha"),
        ("/srv/git/rmqha.git", ""),
        ("file:///srv/git/rmqha.git", ""),
        ("", ""),
        ("https://[bad", ""),
    ],
)
def test_clone_url_maps_to_its_web_page_without_credentials(cloned: str, page: str) -> None:
    assert to_web_url(cloned) == page


@pytest.mark.parametrize(("source", "address"), [(("", ""), ""), (("https://a.example/b", "abc"), "#N1")])
def test_only_a_known_id_links_to_a_row(monkeypatch: pytest.MonkeyPatch, source: tuple[str, str], address: str) -> None:
    monkeypatch.setattr(manual, "_find_source", lambda: source)

    assert manual.build_url("N1").endswith(address)
    assert manual.build_url("N1").startswith(source[0])
