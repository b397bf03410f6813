"""The users' manual teaches one way to name a stack."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.doc_blocks import DOCS

ROOT = DOCS.parent
REFERENCE_PAGES = ("api.md", "commands.md", "options.md", "reference-stack.md")
TEACHING_PAGES = [ROOT / "README.md", *sorted(page for page in DOCS.glob("*.md") if page.name not in REFERENCE_PAGES)]

KIND_OPTION = re.compile(r"--(?:rmq-)?(?:config|topology|deployment)(?![\w-])")
"""Matches ``--config`` and ``--rmq-deployment``, but not ``--config-base``."""
PLAIN_PYTEST_OPTION = "--rmq-topology=3node"


def find_kind_options(text: str) -> list[str]:
    return KIND_OPTION.findall(text.replace(PLAIN_PYTEST_OPTION, ""))


@pytest.mark.parametrize("page", TEACHING_PAGES, ids=lambda page: page.name)
def test_only_the_reference_names_the_kind_of_a_folder(page: Path) -> None:
    options = find_kind_options(page.read_text(encoding="utf-8"))

    assert options == [], "write 'rmqha COMMAND DIR', or link to reference-stack.md#naming-the-kind-of-a-folder"


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("rmqha verify --config my-config --topology=1node", ["--config", "--topology"]),
        ("`--rmq-deployment`", ["--rmq-deployment"]),
        ("rmqha verify new --config-base old --new-config newer", []),
        ("pytest suites/ --rmq-topology=3node", []),
    ],
)
def test_only_the_options_for_the_kind_of_a_folder_are_found(text: str, options: list[str]) -> None:
    assert find_kind_options(text) == options
