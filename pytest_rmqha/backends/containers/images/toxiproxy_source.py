"""Builds the Toxiproxy server from its Go module, for a machine that cannot pull the official image."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from pytest_rmqha.backends.containers.images.building import run_tool
from pytest_rmqha.backends.containers.images.pulling import Log
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.settings.image_spec import TOXIPROXY, TOXIPROXY_IMAGE, TOXIPROXY_MODULE

GO_FALLBACK = "/usr/local/go/bin/go"
GO_REQUIRED = (1, 23)  # by Toxiproxy's go.mod
GO_TOOLCHAIN = "1.23.12"
GO_VERSION = re.compile(r"\bgo(\d+)\.(\d+)")
"""Matches the release in ``go version go1.19.8 linux/amd64``."""


def toxiproxy_server(say: Log, *, may_install: bool = False) -> bytes:
    """Build the server for this machine's architecture, statically linked because its image holds nothing else."""
    go = _find_go(say, may_install=may_install)
    say("toxiproxy: building from its Go module")
    with tempfile.TemporaryDirectory(prefix="rmqha-go-") as folder:
        environment = {**os.environ, "CGO_ENABLED": "0", "GOBIN": folder}
        if not _is_recent_go(go):
            root = _download_toolchain(go, folder, say)
            environment["GOROOT"] = str(root)
            go = str(root / "bin" / "go")
        flags = f"-X github.com/Shopify/toxiproxy/v2.Version={TOXIPROXY}"
        run_tool([go, "install", "-ldflags", flags, TOXIPROXY_MODULE], environment)
        return (Path(folder) / "server").read_bytes()


def _find_go(say: Log, *, may_install: bool) -> str:
    """Return the path of Go, preferring a recent one. If there is none, install it if that is allowed."""
    candidates = [shutil.which("go"), shutil.which(GO_FALLBACK)]
    installed = [path for path in candidates if path]
    for path in installed:
        if _is_recent_go(path):
            return path
    if installed:
        return installed[0]

    if may_install and os.geteuid() == 0 and shutil.which("apt-get"):
        say("go: installing from packages")
        environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
        run_tool(["apt-get", "update", "-qq"], environment)
        run_tool(["apt-get", "install", "-y", "-qq", "--no-install-recommends", "golang-go"], environment)
    go = shutil.which("go")
    if go is None:
        raise _explain_unusable_go("not installed")
    return go


def _explain_unusable_go(problem: str) -> UserInputError:
    major, minor = GO_REQUIRED
    expected = f"Go {major}.{minor} or later, or a registry to pull {TOXIPROXY_IMAGE} from"
    remedy = "install Go from https://go.dev/dl, or name such a registry in RMQ_REGISTRY"
    return UserInputError("go", problem, expected, remedy)


def _query_go(go: str, *arguments: str) -> str:
    """Return the output of a Go command. It runs in the root folder, where no go.mod selects another toolchain."""
    try:
        result = subprocess.run([go, *arguments], capture_output=True, text=True, timeout=60, cwd="/")
    except (OSError, subprocess.TimeoutExpired) as error:
        raise _explain_unusable_go(f"{go}, which cannot be run ({error})") from error
    return result.stdout.strip()


def _is_recent_go(go: str) -> bool:
    release = GO_VERSION.search(_query_go(go, "version"))
    return release is not None and (int(release[1]), int(release[2])) >= GO_REQUIRED


def _download_toolchain(go: str, empty_folder: str, say: Log) -> Path:
    """Let an old Go download and verify a newer toolchain, as Go does by itself from 1.21, and return its root."""
    version = _query_go(go, "version") or go
    cache = _query_go(go, "env", "GOMODCACHE")
    if not cache:  # before Go 1.15
        raise _explain_unusable_go(version)
    selection = os.environ.get("GOTOOLCHAIN") or _query_go(go, "env", "GOTOOLCHAIN") or "auto"
    if not selection.endswith("auto"):
        raise _explain_unusable_go(f"{version}, and GOTOOLCHAIN={selection} forbids downloading another")
    platform = _query_go(go, "env", "GOHOSTOS", "GOHOSTARCH").replace("\n", "-")
    module = f"golang.org/toolchain@v0.0.1-go{GO_TOOLCHAIN}.{platform}"
    root = Path(cache, module)
    say(f"go: downloading Go {GO_TOOLCHAIN} (80 MB), because {version} is too old")
    try:
        run_tool([go, "mod", "download", module], {**os.environ, "GO111MODULE": "on"}, folder=empty_folder)
        for program in (*root.glob("pkg/tool/*/*"), *root.glob("bin/*")):
            program.chmod(0o555)  # modules do not record modes
    except (ToolFailed, OSError) as error:
        raise _explain_unusable_go(f"{version}, which could not download a newer Go ({error})") from error
    return root
