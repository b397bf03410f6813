"""``python -m scripts.apps [NAME ...]`` builds the images of the example applications in examples/apps.

The libraries are fetched on the host, because a build may reach nothing but Debian's mirror.
"""

from __future__ import annotations

import argparse
import os
import platform
import shutil
import sys
import tempfile
from pathlib import Path

from pytest_rmqha.backends.containers.docker import engine_check
from pytest_rmqha.backends.containers.images.building import build, run_tool
from pytest_rmqha.backends.containers.images.pulling import Puller
from pytest_rmqha.backends.containers.images.store import ensure, ensure_base
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.model.releases import REFERENCE
from pytest_rmqha.settings.image_spec import ImageSpec, image_specs

EXAMPLES = Path(__file__).resolve().parent.parent / "examples" / "apps"
PYTHON_APPS = ("pika", "aio-pika", "celery")
APPS = (*PYTHON_APPS, "java", "node")
IMAGE_PYTHON = "3.11"
COPY_DEPENDENCIES = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"


def report(text: str) -> None:
    print(f"apps: {text}", flush=True)


def list_fetch_commands(folder: Path) -> list[list[str]]:
    """Return the commands that put an application's libraries into its build context."""
    lib = folder / "lib"
    if (folder / "requirements.txt").exists():
        machine = platform.machine().replace("arm64", "aarch64")
        pip = [sys.executable, "-m", "pip", "install"]
        platforms = [f"--platform={tag}_{machine}" for tag in ("manylinux_2_28", "manylinux2014")]
        options = [f"--python-version={IMAGE_PYTHON}", "--only-binary=:all:", "--no-compile", f"--target={lib}"]
        return [[*pip, *platforms, *options, f"-r{folder}/requirements.txt"]]
    if (folder / "package.json").exists():
        return [["npm", "install", f"--prefix={folder}", "--ignore-scripts", "--no-audit", "--no-fund"]]
    if (folder / "pom.xml").exists():
        sources = sorted(map(str, folder.glob("*.java")))
        return [
            ["mvn", "-B", "-q", "-f", f"{folder}/pom.xml", COPY_DEPENDENCIES, f"-DoutputDirectory={lib}"],
            ["javac", "--release", "17", "-cp", f"{lib}/*", "-d", f"{folder}/classes", *sources],
        ]
    return []


def stage(name: str, parent: Path) -> Path:
    """Write an application's build context into a new folder under ``parent``, and return that folder."""
    folder = parent.resolve() / name
    if folder.exists():
        raise UserInputError("build context", f"{folder}, which exists", "a new folder", "remove it or name another")
    shutil.copytree(EXAMPLES / name, folder, ignore=shutil.ignore_patterns("*.yaml", "__pycache__"))
    for command in list_fetch_commands(folder):
        if shutil.which(command[0]) is None:
            raise UserInputError(
                command[0], "not installed", f"a program that the {name} example needs", "install it, or set APPS"
            )
        run_tool(command)
    return folder


def build_image(name: str) -> str:
    """Build an application's image and return its tag. The Python applications extend the shipped client image."""
    engine = engine_check.client(600)
    registry = os.environ.get("RMQ_REGISTRY")
    client = next(spec for spec in image_specs(REFERENCE, {}) if spec.role == "client")
    if name in PYTHON_APPS:
        base = ensure([client], registry=registry, say=report)["client"]
    else:
        base = ensure_base(engine, client, Puller(registry, report), report)
    with tempfile.TemporaryDirectory(prefix="rmqha-app-") as parent:
        folder = stage(name, Path(parent))
        files = [file for file in folder.rglob("*") if file.is_file()]
        context = {file.relative_to(folder).as_posix(): file.read_bytes() for file in files}
    spec = ImageSpec("example", f"rmqha/example-{name}", client.suite, context)
    build(engine, spec, {}, {"BASE": base})
    return spec.tag


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m scripts.apps", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"{', '.join(APPS)} (default: all)")
    parser.add_argument("--stage-only", type=Path, metavar="DIR", help="write the build contexts there; build nothing")
    options = parser.parse_args()
    unknown = [name for name in options.names if name not in APPS]
    if unknown:
        parser.error(f"no example is named {', '.join(unknown)}; choose from {', '.join(APPS)}")
    try:
        for name in options.names or APPS:
            if options.stage_only:
                folder = stage(name, options.stage_only)
                report(f"{folder} is ready")
            else:
                tag = build_image(name)
                report(f"{tag} is ready")
    except (ToolFailed, UserInputError, OSError) as error:
        print(f"apps: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
