"""Every relative link in the repository's Markdown leads to an existing file and anchor."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
FOLDERS = ("compose", "docs", "examples", "pytest_rmqha", "scripts", "suites", "tests")
PATTERNS = ("*.md", "reports/README.md", *(f"{folder}/**/*.md" for folder in FOLDERS))
PAGES = sorted(page for pattern in PATTERNS for page in ROOT.glob(pattern))
CODE_BLOCK = re.compile(r"^ *```.*?^ *```$", re.MULTILINE | re.DOTALL)


def read_prose(page: Path) -> str:
    return CODE_BLOCK.sub("", page.read_text(encoding="utf-8"))


def find_anchors(page: Path) -> set[str]:
    """Return the explicit anchors of a page, and those that GitHub derives from its headings."""
    text = read_prose(page)
    headings = re.findall(r"^#+ (.+)$", text, re.MULTILINE)
    derived = {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}
    return derived.union(re.findall(r'<a id="([^"]+)"', text))


def find_broken_links(page: Path) -> list[str]:
    broken = []
    for link in re.findall(r"\]\((?!\w+:)([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", read_prose(page))):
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


def test_every_page_that_the_code_names_exists() -> None:
    """Messages name pages too, and stored reports keep those names."""
    sources = (file for folder in ("pytest_rmqha", "suites", "scripts") for file in ROOT.glob(f"{folder}/**/*.py"))
    named = {name for file in sources for name in re.findall(r"\bdocs/[\w-]+\.md", file.read_text(encoding="utf-8"))}

    assert "docs/scenarios.md" in named
    assert [name for name in named if not (ROOT / name).exists()] == []


def test_a_missing_file_or_anchor_is_found(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        '## A `b` (C)\n<a id="N1"></a>\n```\n# comment\n[x](in-code.md)\n```\n'
        "[1](#a-b-c) [2](page.md#N1) [3](https://example.org/x) [4](gone.md) [5](#comment)\n"
    )

    assert find_broken_links(page) == ["gone.md", "#comment"]
