"""Runs pytest or ``rmqha`` in a process with its own working directory, environment, user and mounts.

For speed, each process is forked from a server that has already imported the modules in ``PRELOADED``, and
has run ``warm_up``.
"""

from __future__ import annotations

import ctypes
import gc
import multiprocessing
import os
import resource
import shutil
import stat
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import ModuleType

from _pytest.config import default_plugins

from pytest_rmqha.cli.index import SUMMARIES, get_module_name
from pytest_rmqha.deployment import shipped
from tests.plugin.bad_input.forked_workers import prepare_workers

NOBODY = 65534
CLONE_NEWNS = 0x00020000
MS_RDONLY = 1
MS_BIND = 0x1000
MS_REC = 0x4000
MS_PRIVATE = 1 << 18
PRELOADED = (
    "pytest",
    *(f"_pytest.{name}" for name in default_plugins),
    *(f"pytest_rmqha.{name}" for name in ("plugin", "cli", "testing", "servers.backend")),
    *(
        f"pytest_rmqha.plugin.{name}"
        for name in (
            "hooks",
            "fixtures",
            "output.masked_reports",
            "output.plain_test_risks",
            "output.plain_tracebacks",
            "output.terminal_summary",
            "runtest.leads",
            "lifecycle.stack_fixture",
            "runtest.stage_fixture",
            "collection.collecting",
            "parallel.controller",
            "parallel.worker",
        )
    ),
    *map(get_module_name, SUMMARIES),
    *(f"pytest_rmqha.cli.{name}" for name in ("launcher", "verification", "output.console")),
    *(f"pytest_rmqha.backends.containers.{name}" for name in ("stack", "docker.doctor", "docker.machine")),
    *("xdist.plugin", "xdist.looponfail", "allure_pytest.plugin", "pytest_rerunfailures", "pytest_timeout"),
    *("xdist.dsession", "xdist.remote", "pdb", "unittest"),  # pytest imports these when it is configured
    "unittest.mock",
)
PLUGIN_FOLDERS = tuple(
    Path(path) / "docker/cli-plugins" for path in ("/usr/local/lib", "/usr/local/libexec", "/usr/lib", "/usr/libexec")
)
IGNORE_REWRITE_WARNING = "ignore::pytest.PytestAssertRewriteWarning"  # pytest cannot rewrite the preloaded plugins
WITHOUT_HYPOTHESIS = "-p no:hypothesispytest"  # it imports all of Hypothesis at the end of every session and worker
SHIPPED_SUITES = str(shipped.suites_folder())
SHIPPED_MODULES: dict[str, ModuleType] = {}
"""The modules of that folder, which ``warm_up`` has imported."""

Change = Callable[[], None]
"""A function that prepares the new process, such as ``become_nobody``."""

_server = multiprocessing.get_context("forkserver")
_server.set_forkserver_preload([*PRELOADED, __name__, f"{__package__}.warm_up"])


@dataclass(frozen=True)
class ProcessResult:
    """Exit code and output of one command."""

    code: int | None
    out: str
    err: str

    @property
    def text(self) -> str:
        return self.out + self.err


def run(
    command: str, arguments: Sequence[str], folder: Path, environment: Mapping[str, str], *changes: Change
) -> ProcessResult:
    """Run a command in a new process, after applying ``changes`` there in order. Kill it after a minute.

    ``command`` is one of:

    - ``rmqha``: the command-line tool;
    - ``pytest``: pytest with only this plugin;
    - ``session``: pytest with every installed plugin but that of Hypothesis;
    - ``launcher``: the same, with the exit code of ``rmqha verify``;
    - ``bare``: pytest without plugins.
    """
    with tempfile.TemporaryDirectory(prefix="rmqha-output-") as scratch:
        out = Path(scratch) / "out"
        err = Path(scratch) / "err"
        process = _server.Process(
            target=_run_in_child, args=(command, list(arguments), folder, dict(environment), changes, out, err)
        )
        process.start()
        process.join(60)
        if process.is_alive():
            process.kill()
            process.join()
        return ProcessResult(process.exitcode, out.read_text(errors="replace"), err.read_text(errors="replace"))


def _run_in_child(
    command: str,
    arguments: list[str],
    folder: Path,
    environment: dict[str, str],
    changes: Sequence[Change],
    out: Path,
    err: Path,
) -> None:
    for descriptor, file in ((1, out), (2, err)):
        opened = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o666)
        os.dup2(opened, descriptor)
        os.close(opened)
    gc.freeze()  # keeps the preloaded modules out of pytest's final garbage collections
    sys.path[:] = [path for path in sys.path if path != SHIPPED_SUITES]  # a user lacks our pythonpath setting
    os.chdir(folder)
    os.environ.clear()
    os.environ["XDG_STATE_HOME"] = "/dev/null/state"  # or else the command would keep its key in the real home
    os.environ.update(environment)
    for change in changes:
        change()
    code = _main(command, arguments)
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def _main(command: str, arguments: list[str]) -> int:
    import pytest

    from pytest_rmqha import cli
    from pytest_rmqha.cli import launcher

    if SHIPPED_SUITES in arguments:
        sys.modules.update(SHIPPED_MODULES)
    if command == "launcher":
        prepare_workers(arguments)
        return launcher.main(["-W", IGNORE_REWRITE_WARNING, *WITHOUT_HYPOTHESIS.split(), *arguments])
    if command == "session":
        sys.path.insert(0, "")  # as "python -m pytest" does
        options = os.environ.get("PYTEST_ADDOPTS", "")
        os.environ["PYTEST_ADDOPTS"] = f"{options} -W {IGNORE_REWRITE_WARNING} {WITHOUT_HYPOTHESIS}"
        prepare_workers(arguments)
        return int(pytest.main(arguments))
    if command == "bare":
        sys.path.insert(0, "")
        os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
        return int(pytest.main(arguments))
    if command == "pytest":
        os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
        plugins = ["-p", "pytest_rmqha.plugin", "-p", "no:cacheprovider"]
        return int(pytest.main([*plugins, "-W", IGNORE_REWRITE_WARNING, *arguments]))
    try:
        return cli.main(arguments)
    except SystemExit as end:
        return int(end.code or 0)


def keep_interpreter() -> None:
    """Make ``rmqha`` run pytest in this process, which has imported the plugin, instead of starting Python again."""
    from pytest_rmqha.cli.commands import verify

    verify._become_pytest = partial(_main, "launcher")


def skip_check_of_machine() -> None:
    """Leave out the preparation of the engine, which a scenario without a stack does not need."""
    from pytest_rmqha.cli.commands import verify

    verify._prepare_machine = lambda *_, **__: None
    keep_interpreter()


def use_suite_without_engine(suites: Path) -> None:
    """Replace the shipped scenarios with one that passes, and leave out the preparation of the engine."""
    from pytest_rmqha.deployment import shipped

    shipped.suites_folder = lambda: suites
    skip_check_of_machine()


def compose_plugin() -> Path | None:
    """Return the folder in which this machine's Docker client finds the Compose plugin."""
    docker_config = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker")
    for folder in (docker_config / "cli-plugins", *PLUGIN_FOLDERS):
        if (folder / "docker-compose").exists():
            return folder.resolve()
    return None


def is_compose_system_wide() -> bool:
    """Return whether every Docker client finds the Compose plugin, regardless of its configuration."""
    return any((path / "docker-compose").exists() for path in PLUGIN_FOLDERS)


def become_nobody() -> None:
    """Switch from root to the user nobody, keeping Python and the Compose plugin readable."""
    needed = [Path(sys.base_prefix)]
    if plugin_folder := compose_plugin():
        needed.append(plugin_folder)
    hidden = [path for path in needed if _find_private_ancestor(path) is not None]
    if hidden:
        unshare_mounts()
        _expose_folders(hidden)
    os.setgroups([])
    os.setgid(NOBODY)
    os.setuid(NOBODY)


def _find_private_ancestor(path: Path) -> Path | None:
    """Return the outermost parent folder that other users cannot enter."""
    for parent in reversed(path.parents):
        if not parent.stat().st_mode & stat.S_IXOTH:
            return parent
    return None


def _expose_folders(hidden: Sequence[Path]) -> None:
    """Make folders with a private ancestor reachable in this process's mount namespace.

    Each folder is mounted at a staging path, its ancestor is covered with an empty tmpfs, and the folder is mounted
    back.
    """
    staging = Path("/media")
    mount("tmpfs", staging, "tmpfs", data="mode=755")
    staged: list[tuple[Path, Path]] = []
    for number, path in enumerate(hidden):
        (staging / str(number)).mkdir()
        mount(str(path), staging / str(number), flags=MS_BIND | MS_REC)
        staged.append((staging / str(number), path))

    ancestors = {_find_private_ancestor(path) for path in hidden}
    for ancestor in ancestors:
        if ancestor is not None:
            mount("tmpfs", ancestor, "tmpfs", data="mode=755")

    for staged_path, path in staged:
        path.mkdir(parents=True, exist_ok=True)
        mount(str(staged_path), path, flags=MS_BIND | MS_REC)


def unshare_mounts() -> None:
    """Enter a private mount namespace, so that later mounts affect only this process and end with it."""
    _check_errno(_libc().unshare(CLONE_NEWNS), "unshare")
    mount("none", Path("/"), flags=MS_REC | MS_PRIVATE)


def mount(source: str, target: Path, kind: str = "", flags: int = 0, data: str = "") -> None:
    code = _libc().mount(source.encode(), str(target).encode(), kind.encode() or None, flags, data.encode() or None)
    _check_errno(code, f"mount {target}")


def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def _check_errno(code: int, operation: str) -> None:
    if code != 0:
        raise OSError(ctypes.get_errno(), f"{operation}: {os.strerror(ctypes.get_errno())}")


def small_disk(path: Path, size: str) -> None:
    unshare_mounts()
    mount("tmpfs", path, "tmpfs", data=f"size={size},mode=777")


def read_only_disk(path: Path) -> None:
    unshare_mounts()
    mount("tmpfs", path, "tmpfs", flags=MS_RDONLY)


def mounts_are_allowed() -> bool:
    """Return whether a child process can create a mount namespace."""
    return _can_apply(unshare_mounts)


def can_become_nobody() -> bool:
    return _can_apply(become_nobody)


def _can_apply(change: Change) -> bool:
    if os.geteuid() != 0 or shutil.which("docker") is None:
        return False
    process = _server.Process(target=_apply_and_exit, args=(change,))
    process.start()
    process.join(30)
    return process.exitcode == 0


def _apply_and_exit(change: Change) -> None:
    try:
        change()
    except OSError:
        os._exit(1)
    os._exit(0)


def small_files() -> None:
    """Limit the files of this process to 4 KiB, which imitates a full disk where mounting is not allowed."""
    resource.setrlimit(resource.RLIMIT_FSIZE, (4096, 4096))
