"""The files of the load client, which go into an image or onto a host."""

from __future__ import annotations

from importlib.metadata import files
from pathlib import Path

from pytest_rmqha.errors import ToolFailed


def read_client_files() -> dict[str, bytes]:
    """Return the client program and the locally installed pika, so that nothing is downloaded."""
    source = Path(__file__).parents[1] / "client"
    program = {}
    for path in sorted(source.rglob("*.py")):
        program[f"client/{path.relative_to(source).as_posix()}"] = path.read_bytes()

    library = {}
    for file in files("pika") or []:
        if file.parts[0] == "pika" and file.suffix == ".py":
            library[f"site/{file.as_posix()}"] = Path(str(file.locate())).read_bytes()
    if not library:
        raise ToolFailed("pika is installed without a list of its files: reinstall it with pip")
    return program | library
