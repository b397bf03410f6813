"""``python -m scripts.public_names`` adds new exports and shipped tests to the lists of public names.

It never changes or removes a line, so the tests of those lists still notice a name that has gone.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from pytest_rmqha import testing
from pytest_rmqha.results.former_names import to_present_nodeid
from pytest_rmqha.session.markers import MARKS
from scripts.scenarios import collect_tests

LISTS = Path(__file__).resolve().parents[1] / "tests" / "unit" / "project"
NAMES = LISTS / "public_testing_names.txt"
SIGNATURES = LISTS / "public_signatures.txt"
NODE_IDS = LISTS / "public_node_ids.txt"


def read_lines(file: Path) -> list[str]:
    return file.read_text(encoding="utf-8").splitlines()


def append_lines(file: Path, lines: Sequence[str]) -> None:
    with file.open("a", encoding="utf-8") as output:
        for line in lines:
            print(line, file=output)
            print(f"{file.name}: added {line}")


def format_signature(name: str, function: Callable[..., object]) -> str:
    words = [f"testing:{name}"]
    for parameter in inspect.signature(function).parameters.values():
        words.append(f"{parameter.name}=" if parameter.kind is parameter.KEYWORD_ONLY else parameter.name)
    return " ".join(words)


def format_new_tests() -> Iterator[str]:
    known = {to_present_nodeid(line.split(maxsplit=2)[2]) for line in read_lines(NODE_IDS)}
    for test in collect_tests():
        if test.nodeid not in known:
            marks = test.stash[MARKS]
            yield f"{','.join(marks.ids)} {marks.kind} {test.nodeid}"


def main() -> None:
    new_names = sorted(set(testing.__all__) - set(read_lines(NAMES)))
    functions = inspect.getmembers(testing, inspect.isfunction)
    append_lines(NAMES, new_names)
    append_lines(SIGNATURES, [format_signature(name, function) for name, function in functions if name in new_names])
    append_lines(NODE_IDS, list(format_new_tests()))


if __name__ == "__main__":
    main()
