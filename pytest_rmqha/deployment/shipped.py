"""Locates the shipped topologies, scenarios and scripts: beside the package in a checkout, under data/ in a wheel."""

from __future__ import annotations

from functools import cache
from importlib.resources import files
from pathlib import Path


@cache
def _folder(name: str) -> Path:
    package = Path(str(files("pytest_rmqha")))
    shipped = package / "data" / name
    return shipped if shipped.is_dir() else package.parent / name


def compose_folder() -> Path:
    """Return the folder with the topologies, the reference configuration and the image build contexts."""
    return _folder("compose")


def reference_agreement() -> Path:
    return compose_folder() / "agreements" / "reference.yaml"


def suites_folder() -> Path:
    return _folder("suites")


def engine_script() -> Path:
    """Return the script that installs and starts a Docker engine."""
    return _folder("scripts") / "engine.sh"


def topologies() -> tuple[str, ...]:
    """Return the sorted names that ``--rmq-topology`` accepts."""
    return tuple(sorted(path.stem for path in compose_folder().glob("*.yaml")))


def topology_file(name: str) -> Path:
    return compose_folder() / f"{name}.yaml"


def variants() -> tuple[str, ...]:
    """Return the names that ``rmq_variant`` accepts. A variant has only the files that differ from the reference."""
    entries = (compose_folder() / "variants").glob("*")
    return tuple(sorted(path.name for path in entries if path.is_dir()))


def variant_folder(name: str) -> Path:
    return compose_folder() / "variants" / name
