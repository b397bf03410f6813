"""Reads the code blocks and the tables of names in the manual."""

from __future__ import annotations

import dataclasses
import pkgutil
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


def list_api_entries(page: Path) -> list[str]:
    """Return the code in the first column of each table. A member, such as ``.inject``, gets its heading's class."""
    entries = []
    owner = ""
    for line in page.read_text(encoding="utf-8").splitlines():
        if line.startswith("### `"):
            owner = line.split("`")[1]
        elif line.startswith("| `"):
            for code in re.findall(r"`(.*?)`", line.split(" | ")[0]):
                entries.append(owner + code if code.startswith(".") else code)
    return entries


def can_import(path: str) -> bool:
    """Return whether a dotted name from the manual is a module, or something within one."""
    owner_path, _, name = path.rpartition(".")
    try:
        pkgutil.resolve_name(path)
    except ImportError:
        return False
    except AttributeError:  # a field without a default is no attribute of its class
        owner = pkgutil.resolve_name(owner_path)
        return dataclasses.is_dataclass(owner) and name in {field.name for field in dataclasses.fields(owner)}
    return True
