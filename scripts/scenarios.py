"""``python -m scripts.scenarios [FILE]``: writes docs/scenarios.md from the tests in suites/. A test holds the page to them.

pytest collects the tests, so their marks are read as a run reads them; nothing is started and docker is not asked.
"""

from __future__ import annotations

import contextlib
import io
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import pytest

from pytest_rmqha import catalogue
from pytest_rmqha.catalogue import CHAPTERS
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source import shipped
from pytest_rmqha.expectations.line import LINES, stretches
from pytest_rmqha.expectations.scenarios import sentence
from pytest_rmqha.expectations.upgrades import PATHS
from pytest_rmqha.runs.settings import PROFILES, Settings, resolve
from pytest_rmqha.session.markers import MARKS, Marks
from pytest_rmqha.session.selection import why_left_out
from pytest_rmqha.stack.from_settings import configuration, declared_topology

FILE = Path(__file__).resolve().parents[1] / "docs" / "scenarios.md"
Stacks = Sequence[tuple[Settings, Configuration]]

HEAD = """# Scenarios

Made from the tests in `suites/` by `make scenarios`; change it there.

Each row is a test: its scenario id, and what must be seen for it to be green.

- **kind**: a *promise* is asked of every stack, yours too; those marked *reference* look at what only our own configuration
  has. A *demonstration* sets or does something unsafe and must see what it costs; it runs on the reference alone.
- **profile**: *gate* runs always, *nightly* with `--rmq-profile=nightly`, and *weekly* with `--rmq-profile=weekly`, which is everything.
- **topology**, **lines**: the shipped topologies and RabbitMQ lines on which it runs, each line on its own metadata store.
  R9 runs where `--rmq-upgrade-to` names a version.

`pytest suites/ --rmq-plan` with the options of your run lists what would run there, and why the rest would not.
"""


class Collector:
    """A pytest plugin that notes every test before the run's settings leave any out."""

    def __init__(self) -> None:
        self.items: list[pytest.Item] = []

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        self.items = list(items)


def collected() -> list[tuple[str, Marks]]:
    """(node id, marks) of every scenario that is shipped; RuntimeError with pytest's words if it can't collect them."""
    found, said = Collector(), io.StringIO()
    with contextlib.redirect_stdout(said), contextlib.redirect_stderr(said):
        arguments = [str(shipped.suites_folder()), "--collect-only", "-q", "-p", "no:cacheprovider"]
        code = pytest.main(arguments, plugins=[found])
    if code != pytest.ExitCode.OK:
        raise RuntimeError(f"pytest could not collect the scenarios:\n{said.getvalue()}")
    return [(item.nodeid, item.stash[MARKS]) for item in found.items if item.stash[MARKS].ids]


def stacks() -> Stacks:
    """The reference on every shipped topology and line, with the largest profile."""
    return [_stack(topology, line) for topology in shipped.topologies() for line in LINES]


def _stack(topology: str, line: str) -> tuple[Settings, Configuration]:
    asked = {"topology": topology, "version": line, "profile": PROFILES[-1]}
    asked |= dict.fromkeys(["upgrade_to"], PATHS[line][0]) if PATHS[line] else {}
    here = Path.cwd()
    settings = resolve(lambda knob: asked.get(knob.name), {}, lambda _: None, here=here, beside_ini=here)
    return settings, configuration(settings, declared_topology(settings, with_docker=False))


def row(name: str, nodeid: str, marks: Marks, among: Stacks, *, is_first: bool = True) -> str:
    """Reports link to the first test of an id."""
    runs = [settings for settings, files in among if not why_left_out(marks, settings, files, {})]
    topologies = ", ".join(dict.fromkeys(settings.topology for settings in runs))
    lines = stretches([settings.version for settings in runs])
    kind = f"{marks.kind}, reference" if "reference" in marks.requires else marks.kind
    anchor = f'<a id="{name}"></a>' if is_first else ""
    return f"| {anchor}{name} | {sentence(nodeid)} | {kind} | {marks.profile} | {topologies} | {lines} |"


def page(tests: Iterable[tuple[str, Marks]], among: Stacks) -> str:
    """The whole of docs/scenarios.md; tests of one id stay in the order in which they are collected."""
    answered = [(scenario, nodeid, marks) for nodeid, marks in tests for scenario in marks.scenarios]
    answered.sort(key=lambda one: catalogue.order(one[0].id))

    def chapters() -> Iterator[str]:
        for chapter, title in CHAPTERS.items():
            here = [test for test in answered if test[0].chapter == chapter]
            rows = [
                row(one.id, nodeid, marks, among, is_first=one.id not in {before.id for before, *_ in here[:number]})
                for number, (one, nodeid, marks) in enumerate(here)
            ]
            if rows:
                yield f"\n## {title}\n"
                yield "| id | what must be seen | kind | profile | topology | lines |"
                yield "|---|---|---|---|---|---|"
                yield from rows

    return "\n".join([HEAD.rstrip("\n"), *chapters()]) + "\n"


def main(arguments: Sequence[str]) -> int:
    file = Path(arguments[0]) if arguments else FILE
    file.write_text(page(collected(), stacks()), encoding="utf-8")
    print(f"scenarios: {file} written")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
