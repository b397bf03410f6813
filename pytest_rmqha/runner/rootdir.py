"""Determines the root directory and the ``conftest.py`` files by pytest's rules, without importing pytest."""

from __future__ import annotations

import glob
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.runner import command_line, ini_file
from pytest_rmqha.runner.command_line import CommandLine
from pytest_rmqha.runner.ini_file import IniFile


@dataclass(frozen=True)
class Root:
    """The root ``folder``, the files that mark it, the confcutdir (``cut``) and the collected paths (``starts``)."""

    folder: Path
    ini: IniFile
    marks: tuple[Path, ...]
    cut: Path
    starts: tuple[Path, ...]

    def loaded(self) -> Iterator[Path]:
        """Yield each conftest.py and __init__.py at or above a collected path. Those below it are copied with it."""
        for start in self.starts:
            at = start if start.is_dir() else start.parent
            for folder in (at, *at.parents):
                names = ("__init__.py",) if folder in self.cut.parents else ("conftest.py", "__init__.py")
                yield from (folder / name for name in names if (folder / name).is_file())


def find_root(arguments: Sequence[str], cwd: Path) -> Root:
    """Return the root for PYTEST_ADDOPTS and the arguments, to which the ini file's ``addopts`` are prepended."""
    parsed = command_line.read(arguments)
    folder, ini, marks = _determine_root(parsed, cwd)
    parsed = command_line.read([*ini.addopts, *arguments])
    if parsed.confcutdir is not None:
        cut = absolute(parsed.confcutdir, cwd)
    else:
        cut = ini.path.parent if ini.path is not None else folder
    starts = _existing_paths(parsed.tests, cwd)
    if not parsed.tests and cwd == folder:
        found = (glob.glob(path, root_dir=cwd, recursive=True) for path in ini.testpaths)  # noqa: PTH207 - may be absolute
        starts = [absolute(path, cwd) for paths in found for path in paths]
    return Root(folder, ini, marks, cut, tuple(starts) or (cwd,))


def absolute(text: str, cwd: Path) -> Path:
    return Path(os.path.normpath(cwd / text))


def _existing_paths(tests: Sequence[str], cwd: Path) -> list[Path]:
    """Return the existing paths that the test ids name."""
    paths = (absolute(text.partition("::")[0], cwd) for text in tests)
    return [path for path in paths if os.path.exists(path)]  # noqa: PTH110 - Path.exists raises on a very long word


def _determine_root(parsed: CommandLine, cwd: Path) -> tuple[Path, IniFile, tuple[Path, ...]]:
    folders = [path if path.is_dir() else path.parent for path in _existing_paths(parsed.tests, cwd)] or [cwd]
    common = Path(os.path.commonpath(folders))
    given = absolute(os.path.expandvars(parsed.rootdir), cwd) if parsed.rootdir else None
    if parsed.config_file:
        file = absolute(parsed.config_file, cwd)
        ini = ini_file.read(file) or IniFile(file, is_bare=True)
        fallback = cwd if common == Path(common.anchor) else common
        return given or (file.parent if file.is_file() else fallback), ini, (file,) if file.is_file() else ()
    ini = ini_file.find([common])
    if ini.path is not None:
        return given or ini.path.parent, ini, (ini.path,)
    if given is not None:
        return given, ini, ()
    for folder in (common, *common.parents):
        if (folder / "setup.py").is_file():
            return folder, ini, (folder / "setup.py",)
    ini = ini_file.find(folders)
    if ini.path is not None:
        return ini.path.parent, ini, (ini.path,)
    shared = Path(os.path.commonpath([cwd, common]))
    return common if shared == Path(shared.anchor) else shared, ini, ()
