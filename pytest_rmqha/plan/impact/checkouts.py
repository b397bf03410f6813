"""Compares what lies beside the files in their two checkouts: the agreement, and the files that pin this package."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.model.change_selection import Area

PINNING_FILES = (
    "*.lock",
    "requirements*.txt",
    "constraints*.txt",
    "requirements/*.txt",
    "Pipfile",
    "pyproject.toml",
    "pytest.ini",
    "tox.ini",
    "Makefile",
    "Jenkinsfile",
    "azure-pipelines.yml",
    "bitbucket-pipelines.yml",
    ".circleci/config.yml",
    ".gitlab-ci.yml",
    ".gitlab/**/*.yml",
    ".github/workflows/*",
    ".github/actions/*/action.yml",
)
"""Such a file can choose the version of this package, its images and its options, if ``_OUR_NAME`` is in it."""
_OUR_NAME = b"rmqha"
_OUR_LOCK = "rmqha.lock"


@dataclass(frozen=True)
class Checkouts:
    """The checkout of the tested files, and as much of the deployed one as is at hand."""

    tested: Path
    """Its Git repository or, without one, the last of ``folders``."""
    folders: tuple[tuple[Path, Path], ...]
    """The tested and the deployed folder, and then each pair of their parents that correspond."""

    @staticmethod
    def around(tested: Path, deployed: Path) -> Checkouts:
        """Find the checkouts of two folders. ``config`` and ``deployed/config`` are in ``.`` and ``deployed``."""
        tested = tested.resolve()
        deployed = deployed.resolve()
        repository = next((folder for folder in (tested, *tested.parents) if (folder / ".git").exists()), None)
        folders = [(tested, deployed)]
        while tested != repository and tested.name == deployed.name and tested.parent != deployed.parent:
            tested = tested.parent
            deployed = deployed.parent
            folders.append((tested, deployed))
        return Checkouts(repository or tested, tuple(folders))

    def holds(self, file: Path) -> bool:
        return file.is_relative_to(self.tested)

    def find_deployed(self, file: Path) -> Path | None:
        """Return where the deployed checkout would have a file of the tested one, or None if that part is missing."""
        tested, deployed = self.folders[-1]
        return deployed / file.relative_to(tested) if file.is_relative_to(tested) else None

    def compare_agreement(self, agreement: Path) -> set[Area]:
        """Compare an agreement that the tested checkout ``holds`` with its deployed copy."""
        deployed = self.find_deployed(agreement)
        if deployed is None or not deployed.is_file():
            return {Area.UNKNOWN_AGREEMENT}
        return set() if _read(agreement) == _read(deployed) else {Area.AGREEMENT}

    def list_pins(self) -> set[Path]:
        """Return the path in the tested checkout of each file that pins this package in either checkout."""
        pins = set(_find_pins(self.tested))
        for tested, deployed in self.folders:
            pins.update(_find_pins(tested))
            pins.update(tested / file.relative_to(deployed) for file in _find_pins(deployed))
        return pins

    def compare_pins(self) -> set[Area]:
        areas = set()
        for pin in self.list_pins():
            deployed = self.find_deployed(pin)
            if deployed is None or not deployed.is_file():
                areas.add(Area.UNKNOWN_HARNESS)
            elif _read(pin) != _read(deployed):
                areas.add(Area.HARNESS)
        return areas


def _find_pins(folder: Path) -> Iterator[Path]:
    for pattern in PINNING_FILES:
        for file in folder.glob(pattern):
            if file.name == _OUR_LOCK or _OUR_NAME in _read(file):
                yield file


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes() if file.is_file() else b""
    except OSError:  # such a file has not pinned anything for this run either
        return b""
