"""Determines the files and variables that are copied into a runner, and the outputs that are copied back.

Every file keeps its path and pytest starts in the same folder, so no argument, setting or message needs translating.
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
from pytest_rmqha.config.compose.env_files import DISABLED, FILES, find_env_files
from pytest_rmqha.config.compose.services import PROFILES
from pytest_rmqha.config.loading.tree import list_files
from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.runner import rootdir
from pytest_rmqha.runner.deployment_files import DeploymentFiles
from pytest_rmqha.runner.ini_file import IniFile
from pytest_rmqha.runner.rootdir import Root
from pytest_rmqha.runs.folder import MANIFEST

LIMIT, MAX_FILES = 64 * 2**20, 10_000  # bytes and files; a typical project is far smaller
OUTPUTS = ("--junitxml", "--junit-xml", "--alluredir", "--report-log", "--log-file", "--html")
"""These options name pytest's output files. Any other output is discarded with the container."""
INPUTS = ("deployment", "topology", "config", "config_base", "app", "agreement", "replay", "resume")
GENERATED = ("__pycache__", "node_modules")
DISPLAY = ("NO_COLOR", "FORCE_COLOR", "PY_COLORS", "TERM", "COLUMNS", "LINES", "TZ")
FORWARDED = ("PYTEST_ADDOPTS", "CI", *DISPLAY, FILES, DISABLED, PROFILES)
RUNNER_VARIABLES = ("RMQHA_RUNNER", "RMQHA_RUNNER_OWNER")


@dataclass(frozen=True)
class Transfer:
    """The inputs and outputs of a runner. Paths are absolute and unique; no output lies below another."""

    start: Path
    files: tuple[Path, ...]
    reports: Path
    outputs: tuple[Path, ...]
    environment: Mapping[str, str]
    links: Mapping[Path, Path]


def plan_transfer(arguments: Sequence[str], environment: Mapping[str, str], cwd: Path) -> Transfer:
    """Plan the transfer for pytest's arguments. Raise UserInputError if it is too large, as a home folder is."""
    given = [*shlex.split(environment.get("PYTEST_ADDOPTS", "")), *arguments]
    root = rootdir.find_root(given, cwd)
    ini = root.ini
    words = [*ini.addopts, *given]
    reports = _setting("reports", words, environment, ini, cwd) or cwd / "reports"
    outputs = [reports, *(cwd / Path(text).expanduser() for option in OUTPUTS for text in _values_of(option, words))]
    written = tuple(Path(os.path.normpath(path)) for path in outputs)
    named = [*_named_paths(words, cwd), *_inputs(words, environment, ini, cwd)]
    agreement = os.path.normpath(_setting("agreement", words, environment, ini, cwd) or cwd)
    topologies = [p for p in named if p.suffix in (".yaml", ".yml") and p.is_file() and str(p) != agreement]
    config, base, tested = (
        _setting(name, words, environment, ini, cwd) for name in ("config", "config_base", "deployment")
    )
    deployed = DeploymentFiles()
    for path in (tested, base) if tested else ():
        if path is not None and path.exists():
            deployed.add(path.resolve())
    if (app := _setting("app", words, environment, ini, cwd)) and app.is_file():
        deployed.add_application(app := app.resolve())
        if not _is_shared(app.parent):
            deployed.add_folder(app.parent)
    configured = [path for folder in (() if tested else (config, base)) for path in _config_files(folder)]
    configured += [path for path in deployed.files if not any(path.is_relative_to(output) for output in written)]
    topologies += [path for path in deployed.files if path.suffix in (".yaml", ".yml") and "compose" in path.name]
    wanted = [*_project_paths(root, cwd), *_package_paths(), *named, *configured]
    composed = [path for file in topologies for path in (file, *_referenced_files(file))]
    for file in (*topologies, shipped.topology_file("3node")):  # COMPOSE_ENV_FILES also applies to shipped files
        composed += [path for path in find_env_files(file, environment, cwd) if path.is_file()]
    wanted += composed
    files = {*_collect_files(wanted, written), *written[0].glob(f"*/{MANIFEST}")}
    files = {path for path in files if deployed.links.keys().isdisjoint((path, *path.parents))}
    variables = _environment(environment, composed, deployed.variables)
    return Transfer(cwd, tuple(sorted(files)), written[0], _outermost(written), variables, deployed.links)


def _values_of(option: str, words: Sequence[str]) -> list[str]:
    """Return the values of an option, given as ``--x=value`` or ``--x value``."""
    apart = [after for word, after in itertools.pairwise(words) if word == option]
    return [*(word.partition("=")[2] for word in words if word.startswith(f"{option}=")), *apart]


def _existing_path(word: str, cwd: Path) -> Path | None:
    """Return the existing path that an argument or a test id names, or None."""
    text = word.partition("::")[0]
    path = Path(os.path.normpath(cwd / Path(text).expanduser())) if text else None
    try:
        return path if path is not None and path.exists() else None
    except OSError:
        return None


def _named_paths(words: Sequence[str], cwd: Path) -> list[Path]:
    """Return the existing paths in the arguments, except outputs and a shared folder that only bounds the search."""
    excluded = {text for option in (*OUTPUTS, "--rmq-reports") for text in _values_of(option, words)}
    bounds = (text for option in ("--rootdir", "--confcutdir") for text in _values_of(option, words))
    excluded |= {text for text in bounds if _is_shared(rootdir.absolute(text, cwd))}
    texts = [word.partition("=")[2] if word.startswith("-") else word for word in words]
    return [path for text in texts if text not in excluded and (path := _existing_path(text, cwd)) is not None]


def _setting(name: str, words: Sequence[str], environment: Mapping[str, str], ini: IniFile, cwd: Path) -> Path | None:
    """Return the path that a setting names, with the same precedence as in ``settings``."""
    given = _values_of("--rmq-" + name.replace("_", "-"), words)
    text = given[-1] if given else environment.get("RMQ_" + name.upper(), "").strip()
    if text:
        return cwd / Path(text).expanduser()
    written = ini.values.get(f"rmq_{name}", "").strip()
    return ini.path.parent / Path(written).expanduser() if written and ini.path is not None else None


def _inputs(words: Sequence[str], environment: Mapping[str, str], ini: IniFile, cwd: Path) -> Iterator[Path]:
    for name in INPUTS:
        path = _setting(name, words, environment, ini, cwd)
        if path is not None and path.exists():
            yield Path(os.path.normpath(path))


def _config_files(configuration: Path | None) -> list[Path]:
    """Return the files of a configuration, following links to folders, which ``os.walk`` does not.

    A broken link is an error: it cannot be copied, and the reference configuration would silently replace it.
    """
    if configuration is None or not configuration.is_dir():
        return []
    files = sorted(list_files(Path(os.path.normpath(configuration))).values())
    for path in (path for path in files if not path.exists()):
        raise UserInputError("configuration file", str(path), "a readable file", "repair or remove the broken link")
    return files


def _project_paths(root: Root, cwd: Path) -> list[Path]:
    """Return the project folder, and each folder with a loaded conftest.py, which may import its neighbours.

    From a shared folder, such as the home folder, only the files that pytest loads are returned.
    """
    loaded = [*root.loaded()]
    ini = root.ini
    project = ini.path.parent if ini.path is not None and not ini.is_bare else cwd
    folders = [cwd if _is_shared(project) else project, *root.starts, *(file.parent for file in loaded)]
    return [*root.marks, *loaded, *_outermost([folder for folder in folders if not _is_shared(folder)])]


def _is_shared(folder: Path) -> bool:
    home = Path.home()
    return folder in (home, *home.parents, Path(tempfile.gettempdir()))


def _package_paths() -> tuple[Path, ...]:
    return Path(pytest_rmqha.__file__).parent, shipped.compose_folder(), shipped.suites_folder()


def _referenced_files(compose_file: Path) -> list[Path]:
    """Return the files that a Compose file names by a relative path."""
    folder = compose_file.parent
    words = re.findall(r"[\w./-]*\w\.\w+", compose_file.read_text(encoding="utf-8", errors="replace"))
    return [path for word in dict.fromkeys(words) if (path := folder / word).is_file()]


def _collect_files(wanted: Sequence[Path], written: Sequence[Path]) -> set[Path]:
    files: set[Path] = set()
    size = 0
    for source in (source for source in wanted if source not in written):
        for path in [source] if source.is_file() else _walk(source, written):
            if path in files or path in written:
                continue
            files.add(path)
            size += path.stat().st_size
            if size > LIMIT or len(files) > MAX_FILES:
                raise UserInputError(
                    "files for the runner",
                    f"more than {LIMIT // 2**20} MiB or {MAX_FILES} files, including {source}",
                    "a folder with scenarios and configuration, small enough to be copied into a container",
                    "start the run in a dedicated folder, or hide the files that it does not need (.NAME)",
                )
    return files


def _walk(folder: Path, written: Sequence[Path]) -> Iterator[Path]:
    """Yield the files of a tree, except hidden or generated files, virtual environments and outputs."""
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


def _environment(environment: Mapping[str, str], composed: Sequence[Path], more: set[str]) -> dict[str, str]:
    """Return the settings, pytest's display variables, and the variables that the Compose files use."""
    referenced = {name for file in composed for name in re.findall(r"\$\{?(\w+)", file.read_text(errors="replace"))}
    return {
        name: value
        for name, value in environment.items()
        if (name.startswith(("RMQ_", "RMQHA_")) or name in FORWARDED or name in referenced or name in more)
        and name not in RUNNER_VARIABLES
    }
