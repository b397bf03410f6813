"""What a run's stack stood on, as its manifest has it: images and programs. Two runs on other ones are not of one thing.

Machines that build the same image give it different ids, so the tags of images are compared: ours end with a digest of
what they are built from. Any other tag may stand for something else on the next machine or the next day: there the ids
count, too. What ran inside is compared by the programs' own versions.
"""

from __future__ import annotations

import hashlib
import os
import re
import sysconfig
from collections.abc import Iterable, Mapping, Sequence
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path, PurePosixPath
from typing import Any

import pytest_rmqha
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source import shipped
from pytest_rmqha.images.spec import wanted
from pytest_rmqha.runs.manifest import Manifest, setting
from pytest_rmqha.runs.settings import Settings, image_overrides
from pytest_rmqha.topology import Topology

OURS = "pytest-rmqha"
INSTALLED = frozenset({"site-packages", "dist-packages"})
MOST = 5
DIGEST = "config_digest"
CODE = "code_sha256"
SAME = (
    *("topology", "version", "store", "image", "upgrade_to", "balancer_image", "client_image", "toxiproxy_image"),
    *("profile", "budget_scale", "seed"),
)

ASKED, IMAGES, TAGS, STACK, MADE_OF = "images_asked", "images", "image_tags", "stack", "made_of"
OF_A_STACK, SETTLED_ON = (IMAGES, TAGS, STACK, MADE_OF), "settled_on"
PROGRAMS = ("rabbitmq", "erlang", "haproxy", "keepalived", "toxiproxy")
TAG_OF_OURS = re.compile(r"rmqha/[a-z]+:\S+-[0-9a-f]{12}")

Row = tuple[str, object, object]
"""What it is, how it is in the first run, how in the other."""


def asked(settings: Settings, topology: Topology) -> dict[str, str]:
    """role -> the tag of the image that a session with these settings takes. Known without an engine."""
    return {spec.role: spec.tag for spec in wanted(settings.version, image_overrides(settings, topology))}


def noted(manifest: Manifest, key: str) -> Mapping[str, Any]:
    found = manifest.get(key)
    return found if isinstance(found, Mapping) else {}


def taken_over(manifest: Manifest) -> dict[str, Mapping[str, Any]]:
    """What the verdicts of that run rest on, for the manifest of a run that takes them over: its own stack may never stand.

    Of a run that took some over itself it is what those rest on: its own stack is made of the same, or it was refused.
    """
    before = noted(manifest, SETTLED_ON)
    return {key: before.get(key) or found for key in OF_A_STACK if (found := noted(manifest, key)) or before.get(key)}


def compared(first: Manifest, other: Manifest) -> list[Row]:
    """Of a run whose stack never stood there is nothing: it has no verdict that could be of another one."""
    return [*_compared_images(first, other), *_compared_programs(first, other), *_compared_compose(first, other)]


def compared_asked(first: Mapping[str, Any], other: Mapping[str, Any]) -> list[Row]:
    """The tags of each role that both have."""
    return [(f"the {role} image", first[role], other[role]) for role in first if role in other]


def _compared_images(first: Manifest, other: Manifest) -> list[Row]:
    """Tags of the members that both had, and the ids where a tag does not name its content; those alike in one row."""
    here, there = noted(first, TAGS), noted(other, TAGS)
    ids_here, ids_there = noted(first, IMAGES), noted(other, IMAGES)
    said = {True: "noted", False: "not noted"}
    rows: list[Row] = []
    if ids_here and ids_there:
        rows.append(("the tags of the images", said[bool(here)], said[bool(there)]))
    members: dict[Row, list[str]] = {}
    for service in sorted(here.keys() & there.keys()):
        members.setdefault(("the image", here[service], there[service]), []).append(service)
    for service in sorted(ids_here.keys() & ids_there.keys()):
        if not all(TAG_OF_OURS.fullmatch(str(tags.get(service, ""))) for tags in (here, there)):
            members.setdefault(("the image id", ids_here[service], ids_there[service]), []).append(service)
    return rows + [(f"{what} of {', '.join(names)}", a, b) for (what, a, b), names in members.items()]


def _compared_compose(first: Manifest, other: Manifest) -> list[Row]:
    """What ``docker compose config`` made of the members, with all that their file includes and that variables fill in."""
    here, there = noted(first, MADE_OF), noted(other, MADE_OF)
    return [("the compose file with what it includes", here[k], there[k]) for k in here.keys() & there.keys()]


def _compared_programs(first: Manifest, other: Manifest) -> list[Row]:
    """Versions that the programs of both stacks told of themselves."""
    here, there = noted(first, STACK), noted(other, STACK)
    return [(name, here[name], there[name]) for name in PROGRAMS if name in here and name in there]


def code_digest(modules: Iterable[object], root: Path) -> dict[str, str]:
    """``modules``: all that were imported, ``root``: what names are relative to, as node ids are. Ours is one entry."""
    files = [file for folder in _folders(modules) for file in sorted(folder.glob("*.py"))]
    found = {PurePosixPath(os.path.relpath(file, root)).as_posix(): _sum(file) for file in files}
    return {**found, OURS: _own()}


def changed(was: Mapping[str, str], here: Mapping[str, str]) -> list[str]:
    """Names of what is not the same, of what both have: a run of other paths has other files.

    A conftest.py that only one has counts where both have its folder: pytest takes it in though nothing imports it.
    """
    folders = {PurePosixPath(name).parent for name in was} & {PurePosixPath(name).parent for name in here}
    one_sided = [
        name
        for name in was.keys() ^ here.keys()
        if PurePosixPath(name).name == "conftest.py" and PurePosixPath(name).parent in folders
    ]
    return sorted([*(name for name in was.keys() & here.keys() if was[name] != here[name]), *one_sided])


def told(names: Sequence[str]) -> str:
    """The first few, and how many more."""
    return ", ".join(names[:MOST]) + (f" and {len(names) - MOST} more" if len(names) > MOST else "")


def _folders(modules: Iterable[object]) -> list[Path]:
    """Those that something was imported from and that are read. Sifted as text: there are a thousand modules."""
    named = [getattr(module, "__dict__", {}).get("__file__") for module in tuple(modules)]
    passed_over = (str(_package()) + os.sep, *_standard_library())
    files = [
        Path(name)
        for name in named
        if isinstance(name, str) and name.endswith(".py") and not name.startswith(passed_over)
    ]
    return sorted({file.parent for file in files if not INSTALLED & set(file.parts) and file.is_file()})


def _standard_library() -> tuple[str, ...]:
    return tuple(sysconfig.get_path(name) + os.sep for name in ("stdlib", "platstdlib"))


def _package() -> Path:
    return Path(pytest_rmqha.__file__).parent


def _own() -> str:
    """One sum over the package's own ``*.py``, the suites that are installed with it among them."""
    package = _package()
    made = hashlib.sha256()
    for file in sorted(package.rglob("*.py")):
        made.update(f"{file.relative_to(package).as_posix()} {_sum(file)}\n".encode())
    return made.hexdigest()


def _sum(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


def config_digest(settings: Settings, files: Configuration) -> str:
    """SHA-256 over what is judged and by what, known without docker: compose file, members' files, variants, agreement."""
    made = hashlib.sha256(settings.topology_file.read_bytes())
    for member, its in files.members.items():
        for file in its:
            made.update(f"{member} {file.target} {file.mode} {file.sha256}\n".encode())
    more = [folder / "topology.json" for folder in files.folders]
    more += [path for name in shipped.variants() for path in sorted(shipped.variant_folder(name).rglob("*"))]
    more += [settings.agreement] if settings.agreement else []
    for path in more:
        if path.is_file():
            made.update(path.name.encode() + path.read_bytes())
    return made.hexdigest()


def _compared(first: Manifest, other: Manifest) -> list[tuple[str, object, object]]:
    def version(manifest: Manifest) -> object:
        versions = manifest.get("versions")
        return versions.get("pytest-rmqha") if isinstance(versions, Mapping) else None

    rows = [(name, setting(first, name), setting(other, name)) for name in SAME]
    rows.append(("the digest of the configuration", first.get(DIGEST), other.get(DIGEST)))
    said = {True: "noted", False: "not noted"}
    rows.append(("the digest of the code", said[CODE in first], said[CODE in other]))
    return [
        *rows,
        ("pytest-rmqha", version(first), version(other)),
        *compared(first, other),
    ]


def our_version() -> str:
    try:
        return version("pytest-rmqha")
    except PackageNotFoundError:
        return "not installed"
