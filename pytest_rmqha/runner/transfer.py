"""What a run in a runner container needs of this machine, and what it gives back.

Every file stands there at the very path that it has here, and pytest starts in the same folder: arguments, settings, ini
files and messages mean the same in both places, and nothing is translated.
"""

from __future__ import annotations

import itertools
import os
import re
import shlex
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest_rmqha
from pytest_rmqha.config.compose.env_files import DISABLED, FILES, env_files
from pytest_rmqha.config.loading.tree import files_below
from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.runner import rootdir
from pytest_rmqha.runner.ini_file import IniFile
from pytest_rmqha.runner.rootdir import Root
from pytest_rmqha.runs.folder import MANIFEST

LIMIT, MOST_FILES = 64 * 2**20, 10_000
"""Bytes and files. A project with its scenarios and configuration stays far below."""
OUTPUTS = ("--junitxml", "--junit-xml", "--alluredir", "--report-log", "--log-file", "--html")
"""Options that name what pytest writes. What it writes anywhere else stays inside and goes with the container."""
INPUTS = ("topology", "config", "config_base", "agreement", "resume")
GENERATED = ("__pycache__", "node_modules")
PASSED_ON = (
    "PYTEST_ADDOPTS",
    "CI",
    "NO_COLOR",
    "FORCE_COLOR",
    "PY_COLORS",
    "TERM",
    "COLUMNS",
    "LINES",
    "TZ",
    FILES,
    DISABLED,
)
OURS_ALONE = ("RMQHA_RUNNER", "RMQHA_RUNNER_OWNER")


@dataclass(frozen=True)
class Parcel:
    """``files``: absolute paths, each once. ``start``: where pytest starts. ``outputs``: absolute, without what is below
    another of them. ``environment``: variables that go along.
    """

    start: Path
    files: tuple[Path, ...]
    reports: Path
    outputs: tuple[Path, ...]
    environment: Mapping[str, str]


def pack(arguments: Sequence[str], environment: Mapping[str, str], here: Path) -> Parcel:
    """``arguments``: pytest's. UserInputError when it is more than a project, such as somebody's whole home."""
    given = [*shlex.split(environment.get("PYTEST_ADDOPTS", "")), *arguments]
    root = rootdir.look(given, here)
    ini = root.ini
    words = [*ini.addopts, *given]
    reports = _setting("reports", words, environment, ini, here) or here / "reports"
    outputs = [reports, *(here / Path(text).expanduser() for option in OUTPUTS for text in _given(option, words))]
    written = tuple(Path(os.path.normpath(path)) for path in outputs)
    named = [*_named(words, here), *_inputs(words, environment, ini, here)]
    agreed = os.path.normpath(_setting("agreement", words, environment, ini, here) or here)
    topologies = [p for p in named if p.suffix in (".yaml", ".yml") and p.is_file() and str(p) != agreed]
    configurations = [_setting(name, words, environment, ini, here) for name in ("config", "config_base")]
    configured = [path for folder in configurations for path in _configured(folder)]
    wanted = [*_project(root, here), *_package(), *named, *configured]
    composed = [path for file in topologies for path in (file, *_beside(file))]
    for file in (*topologies, shipped.topology_file("3node")):  # COMPOSE_ENV_FILES counts for a shipped one, too
        composed += [path for path in env_files(file, environment, here) if path.is_file()]
    wanted += composed
    files = {*_bounded(wanted, written), *written[0].glob(f"*/{MANIFEST}")}
    return Parcel(here, tuple(sorted(files)), written[0], _outermost(written), _environment(environment, composed))


def _given(option: str, words: Sequence[str]) -> list[str]:
    """Values of an option, as ``--x=value`` or ``--x value``."""
    apart = [after for word, after in itertools.pairwise(words) if word == option]
    return [*(word.partition("=")[2] for word in words if word.startswith(f"{option}=")), *apart]


def _there(word: str, here: Path) -> Path | None:
    """What a word names, if there is such a thing; a test's id names its file."""
    text = word.partition("::")[0]
    path = Path(os.path.normpath(here / Path(text).expanduser())) if text else None
    try:
        return path if path is not None and path.exists() else None
    except OSError:
        return None


def _named(words: Sequence[str], here: Path) -> list[Path]:
    """Every path that words name and that is there, but not what pytest writes, nor a whole home that bounds its search."""
    left = {text for option in (*OUTPUTS, "--rmq-reports") for text in _given(option, words)}
    bounds = (text for option in ("--rootdir", "--confcutdir") for text in _given(option, words))
    left |= {text for text in bounds if _is_everybodys(rootdir.absolute(text, here))}
    texts = [word.partition("=")[2] if word.startswith("-") else word for word in words]
    return [path for text in texts if text not in left and (path := _there(text, here)) is not None]


def _setting(name: str, words: Sequence[str], environment: Mapping[str, str], ini: IniFile, here: Path) -> Path | None:
    """The path that a setting names, from the first place that has it, as ``settings`` reads it."""
    given = _given("--rmq-" + name.replace("_", "-"), words)
    text = given[-1] if given else environment.get("RMQ_" + name.upper(), "").strip()
    if text:
        return here / Path(text).expanduser()
    written = ini.values.get(f"rmq_{name}", "").strip()
    return ini.path.parent / Path(written).expanduser() if written and ini.path is not None else None


def _inputs(words: Sequence[str], environment: Mapping[str, str], ini: IniFile, here: Path) -> Iterator[Path]:
    for name in INPUTS:
        path = _setting(name, words, environment, ini, here)
        if path is not None and path.exists():
            yield Path(os.path.normpath(path))


def _configured(configuration: Path | None) -> list[Path]:
    """The files of a configuration, also behind links to folders: a tree is walked without them. A link to nothing is told
    here, for it can't travel and would be filled in from the reference.
    """
    if configuration is None or not configuration.is_dir():
        return []
    files = sorted(files_below(Path(os.path.normpath(configuration))).values())
    for path in (path for path in files if not path.exists()):
        raise UserInputError("configuration file", str(path), "a readable file", "make it readable (a link to nothing)")
    return files


def _project(root: Root, here: Path) -> list[Path]:
    """The folder whose ini file speaks of pytest, or where pytest starts; and every folder above a test whose conftest.py is
    loaded, for that may import what is beside it. Of a folder that is nobody's project, such files alone.
    """
    loaded = [*root.loaded()]
    ini = root.ini
    stated = ini.path.parent if ini.path is not None and not ini.is_bare else here
    folders = [here if _is_everybodys(stated) else stated, *root.starts, *(file.parent for file in loaded)]
    return [*root.marks, *loaded, *_outermost([folder for folder in folders if not _is_everybodys(folder)])]


def _is_everybodys(folder: Path) -> bool:
    home = Path.home()
    return folder in (home, *home.parents, Path(tempfile.gettempdir()))


def _package() -> tuple[Path, ...]:
    return Path(pytest_rmqha.__file__).parent, shipped.compose_folder(), shipped.suites_folder()


def _beside(compose_file: Path) -> list[Path]:
    """Files that a compose file's text names by a relative path."""
    folder = compose_file.parent
    words = re.findall(r"[\w./-]*\w\.\w+", compose_file.read_text(encoding="utf-8", errors="replace"))
    return [path for word in dict.fromkeys(words) if (path := folder / word).is_file()]


def _bounded(wanted: Sequence[Path], written: Sequence[Path]) -> set[Path]:
    files: set[Path] = set()
    size = 0
    for place in (place for place in wanted if place not in written):
        for path in [place] if place.is_file() else _below(place, written):
            if path in files or path in written:
                continue
            files.add(path)
            size += path.stat().st_size
            if size > LIMIT or len(files) > MOST_FILES:
                raise UserInputError(
                    "what the run needs",
                    f"more than {LIMIT // 2**20} MiB or {MOST_FILES} files, {place} among it",
                    "a folder with scenarios and configuration, small enough to be copied into a container",
                    "start the run in a folder of its own, or hide what it does not need (.NAME)",
                )
    return files


def _below(folder: Path, written: Sequence[Path]) -> Iterator[Path]:
    """Files of a tree without what is hidden, generated, an environment of python or written by a run."""
    for root, folders, names in os.walk(folder):
        at = Path(root)
        folders[:] = [
            name
            for name in sorted(folders)
            if not name.startswith(".")
            and name not in GENERATED
            and not (at / name / "pyvenv.cfg").exists()
            and at / name not in written
        ]
        yield from (at / name for name in sorted(names) if not name.startswith(".") and (at / name).is_file())


def _outermost(paths: Sequence[Path]) -> tuple[Path, ...]:
    return tuple(dict.fromkeys(p for p in paths if not any(other in p.parents for other in paths)))


def _environment(environment: Mapping[str, str], composed: Sequence[Path]) -> dict[str, str]:
    """Settings, what pytest's look depends on, and what compose fills its files in with."""
    filled = {name for file in composed for name in re.findall(r"\$\{?(\w+)", file.read_text(errors="replace"))}
    return {
        name: value
        for name, value in environment.items()
        if (name.startswith(("RMQ_", "RMQHA_")) or name in PASSED_ON or name in filled) and name not in OURS_ALONE
    }
