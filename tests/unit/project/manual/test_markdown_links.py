"""Every relative link in the repository's Markdown leads to an existing file and anchor."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).resolve().parents[4]
DOCS = ROOT / "docs"
FOLDERS = ("compose", "docs", "examples", "pytest_rmqha", "scripts", "suites", "tests")
PATTERNS = ("*.md", "reports/README.md", *(f"{folder}/**/*.md" for folder in FOLDERS))
PAGES = sorted(page for pattern in PATTERNS for page in ROOT.glob(pattern))
CODE_BLOCK = re.compile(r"^ *```.*?^ *```$", re.MULTILINE | re.DOTALL)
NAMED_PAGE = re.compile(r"'([^'\n]+)' in the manual")
"""Matches ``'Upgrading' in the manual``."""


def read_prose(page: Path) -> str:
    return CODE_BLOCK.sub("", page.read_text(encoding="utf-8"))


def find_anchors(page: Path) -> set[str]:
    """Return the explicit anchors of a page, and those that GitHub derives from its headings."""
    text = read_prose(page)
    headings = re.findall(r"^#+ (.+)$", text, re.MULTILINE)
    derived = {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}
    return derived.union(re.findall(r'<a id="([^"]+)"', text))


def list_relative_links(page: Path) -> list[str]:
    return re.findall(r"\]\((?!\w+:)([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", read_prose(page)))


def find_broken_links(page: Path) -> list[str]:
    broken = []
    for link in list_relative_links(page):
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        if not target.exists() or (anchor and target.suffix == ".md" and anchor not in find_anchors(target)):
            broken.append(link)
    return broken


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_relative_links_resolve(page: Path) -> None:
    assert find_broken_links(page) == []


def test_the_readme_links_to_every_page() -> None:
    linked = set(re.findall(r"\(docs/([\w-]+\.md)\)", read_prose(ROOT / "README.md")))

    assert linked == {page.name for page in ROOT.glob("docs/*.md")}


def test_the_guide_for_contributors_links_to_each_of_its_pages() -> None:
    index = DOCS / "contributing" / "index.md"

    assert set(list_relative_links(index)) == {page.name for page in index.parent.glob("*.md") if page != index}


def test_the_site_lists_the_users_pages_and_the_guide_for_contributors() -> None:
    navigation = yaml.safe_load((ROOT / "mkdocs.yml").read_text(encoding="utf-8"))["nav"]
    listed = re.findall(r"[\w/-]+\.md", str(navigation))

    assert sorted(listed) == sorted([*(page.name for page in DOCS.glob("*.md")), "contributing/index.md"])


@pytest.mark.parametrize("page", sorted(DOCS.rglob("*.md")), ids=lambda page: page.relative_to(DOCS).as_posix())
def test_no_link_leaves_the_manual(page: Path) -> None:
    paths = [link.partition("#")[0] for link in list_relative_links(page)]

    assert [path for path in paths if not (page.parent / path).resolve().is_relative_to(DOCS)] == []


def test_every_page_that_the_code_names_exists() -> None:
    """Messages name pages too, and stored reports keep those names."""
    sources = (file for folder in ("pytest_rmqha", "suites", "scripts") for file in ROOT.glob(f"{folder}/**/*.py"))
    mentioned_pages = {
        name for file in sources for name in re.findall(r"\bdocs/[\w/-]+\.md", file.read_text(encoding="utf-8"))
    }

    assert "docs/scenarios.md" in mentioned_pages
    assert [name for name in mentioned_pages if not (ROOT / name).exists()] == []


def test_a_missing_file_or_anchor_is_found(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        '## A `b` (C)\n<a id="N1"></a>\n```\n# comment\n[x](in-code.md)\n```\n'
        "[1](#a-b-c) [2](page.md#N1) [3](https://example.org/x) [4](gone.md) [5](#comment)\n"
    )

    assert find_broken_links(page) == ["gone.md", "#comment"]


def test_messages_name_pages_of_the_manual_by_their_titles() -> None:
    """An installed package has no folder docs, so a message cannot give a path."""
    titles = {read_prose(page).partition("\n")[0].removeprefix("# ") for page in DOCS.glob("*.md")}
    named = set()
    for folder in ("pytest_rmqha", "suites"):
        for source in (ROOT / folder).rglob("*.py"):
            named.update(NAMED_PAGE.findall(source.read_text(encoding="utf-8")))

    assert named
    assert named <= titles
