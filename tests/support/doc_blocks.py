"""Reads the code blocks of the manual."""

from __future__ import annotations

import re
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"
BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
NAMED = re.compile(r"# ([\w./-]+\.\w+)\n")
Blocks = dict[str, str]


def blocks(page: str) -> Blocks:
    """Return the code of each Python or YAML block by file name. An unnamed block fails, as it would go untested."""
    files: Blocks = {}
    for language, code in BLOCK.findall((DOCS / page).read_text(encoding="utf-8")):
        name = NAMED.match(code)
        if language in ("python", "yaml"):
            assert name, f"{page}: a block of {language} begins with no file name: {code[:60]!r}"
            files[name[1]] = code
    return files


def list_python_blocks(page: Path) -> list[str]:
    return [code for language, code in BLOCK.findall(page.read_text(encoding="utf-8")) if language == "python"]
