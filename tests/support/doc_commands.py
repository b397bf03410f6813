"""Reads the commands of the README and the manual, and compares an output with the one that a page quotes."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.doc_blocks import BLOCK, DOCS

ROOT = DOCS.parent
SHELL_LANGUAGES = ("console", "bash", "sh", "shell", "")
RMQHA = re.compile(r"(?:^|[\s(]|bin/)(rmqha(?: [^|)>;&]*)?)(?=$|[|)>;&])")  # 'eval "$(rmqha completion zsh)"'
COMMENT = re.compile(r"(?:^|\s)#.*")  # "  # exits with 1"
EXIT_CODE = re.compile(r"exits with (\d+)")
OMISSION = "..."


@dataclass(frozen=True)
class Line:
    """A line of a page."""

    page: str
    number: int
    text: str

    def __str__(self) -> str:
        return f"{self.page}:{self.number}: {self.text.strip()}"


@dataclass(frozen=True)
class Command:
    """A command of a page, with the output that the page quotes and the exit code that its comment states."""

    line: Line
    quotation: tuple[Line, ...] = ()
    exit_code: int = 0

    @property
    def text(self) -> str:
        """The command without its comment. Of a line that uses the output of ``rmqha``, this is the call alone."""
        code = COMMENT.sub("", self.line.text).strip()
        call = RMQHA.search(code)
        return call[1].strip() if call else code

    @property
    def is_rmqha(self) -> bool:
        return self.text.partition(" ")[0] == "rmqha"


def list_pages() -> list[str]:
    """Return the paths of the pages that have a command of ``rmqha``."""
    files = [ROOT / "README.md", *sorted(DOCS.rglob("*.md")), *sorted(ROOT.glob("examples/*/README.md"))]
    pages = [file.relative_to(ROOT).as_posix() for file in files]
    return [page for page in pages if any(command.is_rmqha for command in read_commands(page))]


def read_commands(page: str, root: Path = ROOT) -> Iterator[Command]:
    """Yield the commands of a page. A block of text directly below a block of commands quotes the last one's output."""
    text = (root / page).read_text(encoding="utf-8")
    for block in BLOCK.finditer(text):
        is_script = block[2].startswith("#!")  # it is saved and run elsewhere
        if block[1] not in SHELL_LANGUAGES or is_script:
            continue
        quotation = ()
        following = BLOCK.search(text, block.end())
        if following and following[1] == "text" and not text[block.end() : following.start()].strip():
            quotation = _read_lines(page, following)
        lines = _read_lines(page, block)
        for line in lines:
            stated_code = EXIT_CODE.search(line.text)
            yield Command(line, quotation if line is lines[-1] else (), int(stated_code[1]) if stated_code else 0)


def _read_lines(page: str, block: re.Match[str]) -> tuple[Line, ...]:
    first_number = block.string.count("\n", 0, block.start(2)) + 1
    numbered = enumerate(block[2].splitlines(), first_number)
    return tuple(Line(page, number, text) for number, text in numbered if text.strip())


def find_contradicted_line(quotation: tuple[Line, ...], output: str) -> Line | None:
    """Return the first quoted line that does not continue the output, or None if the whole quotation is in it.

    Indentation and line breaks do not count, and ``...`` stands for any text.
    """
    printed = _normalise_spaces(output)
    quoted = ""
    for line in quotation:
        quoted = _normalise_spaces(f"{quoted} {line.text}")
        position = 0
        for piece in map(str.strip, quoted.split(OMISSION)):
            position = printed.find(piece, position)
            if position < 0:
                return line
            position += len(piece)
    return None


def _normalise_spaces(text: str) -> str:
    return " ".join(text.split())
