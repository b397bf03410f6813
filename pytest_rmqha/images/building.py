"""Builds images, and the base file system and Toxiproxy server for them if these cannot be pulled."""

from __future__ import annotations

import io
import os
import shutil
import subprocess
import tarfile
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO

import docker
import docker.errors
import requests

from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.images.pulling import PROGRESS_INTERVAL, Log
from pytest_rmqha.images.spec import TOXIPROXY, TOXIPROXY_IMAGE, TOXIPROXY_MODULE, ImageSpec

TOOL_LIMIT = 600.0
MIRROR = os.environ.get("RMQHA_DEBIAN_MIRROR", "http://deb.debian.org/debian")
GO_FALLBACK = "/usr/local/go/bin/go"


def build(
    client: docker.DockerClient, spec: ImageSpec, more: Mapping[str, bytes], arguments: Mapping[str, str], say: Log
) -> None:
    """Build one image, reusing cached layers and reporting progress. Its base must be on the engine."""
    # The SDK would run every credential helper of the user, and fail if one does. It has no option to prevent that.
    client.api._set_auth_headers = lambda _headers: None  # type: ignore[attr-defined]
    output: list[str] = []
    last = time.monotonic()
    try:
        for event in client.api.build(
            fileobj=context_archive({**spec.context, **more}),
            custom_context=True,
            tag=spec.tag,
            rm=True,
            forcerm=True,
            timeout=int(TOOL_LIMIT),  # between two chunks of output; the SDK sets no limit
            decode=True,
            buildargs=dict(arguments),
            labels={"rmqha.image": spec.role},
        ):
            if "error" in event:
                raise ToolFailed(f"building {spec.tag} failed: {event['error']}\n{''.join(output[-15:])}")
            output.append(str(event.get("stream", "")))
            if time.monotonic() - last > PROGRESS_INTERVAL:
                last = time.monotonic()
                say(f"{spec.role}: still building ({' '.join(''.join(output[-3:]).split())[-70:]})")
    except (docker.errors.DockerException, requests.exceptions.RequestException) as error:
        raise ToolFailed(f"building {spec.tag} failed: {error}\n{''.join(output[-15:])}") from error


def context_archive(context: Mapping[str, bytes]) -> io.BytesIO:
    """Return a build context. Times and owners are zero, so that the same files give the same layer everywhere."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name in sorted(context):
            entry = tarfile.TarInfo(name)
            entry.size = len(context[name])
            entry.mode = 0o755 if name.startswith(("start-", "toxiproxy")) else 0o644
            archive.addfile(entry, io.BytesIO(context[name]))
    buffer.seek(0)
    return buffer


def build_base(client: docker.DockerClient, spec: ImageSpec, say: Log) -> str:
    """Build the suite's minimal root file system with mmdebstrap and import it as an image."""
    if shutil.which("mmdebstrap") is None:
        raise UserInputError(
            "mmdebstrap",
            "not installed",
            f"mmdebstrap, or a registry to pull {spec.base} from",
            "install mmdebstrap (as root on Debian: make engine) or use --registry",
        )
    say(f"base {spec.suite}: building from packages (about 30 s)")
    options = ['--aptopt=Acquire::Check-Valid-Until "false"'] if spec.apt_options else []
    with tempfile.TemporaryDirectory(prefix="rmqha-base-") as folder:
        archive = Path(folder) / "root.tar"
        run_tool(["mmdebstrap", "--variant=minbase", *options, spec.suite, str(archive), MIRROR], say)
        name, _, suite = spec.own_base.partition(":")
        try:
            client.api.import_image(src=str(archive), repository=name, tag=suite, changes=["LABEL rmqha.image=base"])
        except (docker.errors.DockerException, requests.exceptions.RequestException, OSError) as error:
            raise ToolFailed(f"the engine could not import {spec.own_base}: {str(error)[:300]}") from error
    return spec.own_base


def toxiproxy_server(say: Log) -> bytes:
    """Build the server for this machine's architecture, statically linked because its image holds nothing else."""
    go = _find_go(say)
    say("toxiproxy: building from its Go module")
    with tempfile.TemporaryDirectory(prefix="rmqha-go-") as folder:
        environment = {**os.environ, "CGO_ENABLED": "0", "GOBIN": folder}
        flags = f"-X github.com/Shopify/toxiproxy/v2.Version={TOXIPROXY}"
        run_tool([go, "install", "-ldflags", flags, TOXIPROXY_MODULE], say, environment)
        return (Path(folder) / "server").read_bytes()


def _find_go(say: Log) -> str:
    found = shutil.which("go") or shutil.which(GO_FALLBACK)
    if found is None and os.geteuid() == 0 and shutil.which("apt-get"):
        say("go: installing from packages")
        environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
        run_tool(["apt-get", "update", "-qq"], say, environment)
        run_tool(["apt-get", "install", "-y", "-qq", "--no-install-recommends", "golang-go"], say, environment)
        found = shutil.which("go")
    if found is None:
        raise UserInputError(
            "go",
            "not installed",
            f"the Go tool chain (1.21 or later), or a registry to pull {TOXIPROXY_IMAGE} from",
            "install Go (https://go.dev/dl or Debian's golang-go) or use --registry",
        )
    return found


def run_tool(
    command: Sequence[str], say: Log, environment: Mapping[str, str] | None = None, limit: float = TOOL_LIMIT
) -> None:
    """Run a program and report progress. If it fails, raise ToolFailed with the end of its output."""
    began = time.monotonic()
    name = Path(command[0]).name
    with tempfile.TemporaryFile() as output:
        try:
            process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, env=environment
            )
        except OSError as error:
            raise ToolFailed(f"could not run {name}: {error.strerror}") from error
        try:
            while process.poll() is None:
                elapsed = time.monotonic() - began
                if elapsed > limit:
                    raise ToolFailed(f"{name} did not finish within {limit:.0f} s. {_read_tail(output)}")
                try:
                    process.wait(min(PROGRESS_INTERVAL, limit - elapsed + 0.1))
                except subprocess.TimeoutExpired:
                    say(f"{name}: still running after {time.monotonic() - began:.0f} s")
        finally:
            if process.poll() is None:
                process.terminate()
                try:
                    process.wait(10)
                except subprocess.TimeoutExpired:
                    process.kill()
                    process.wait()
        if process.returncode != 0:
            raise ToolFailed(f"{' '.join(command[:2])} exited with code {process.returncode}: {_read_tail(output)}")


def _read_tail(output: IO[bytes]) -> str:
    output.seek(0)
    return output.read().decode(errors="replace").strip()[-600:]
