"""Specifies the runner's image, which contains the Python packages that are installed in this environment.

Only sources are copied; packages with compiled parts (such as charset-normalizer, PyYAML and wrapt) work without them.
So nothing is downloaded, the versions match, and the engine's architecture does not matter.
The exception is pydantic, which needs its compiled core: the Dockerfile installs Debian's build.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping
from importlib.metadata import Distribution, PackageNotFoundError, distribution, distributions
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.images.spec import ImageSpec, _digest, _folder

ROLE, SUITE, PYTHON = "runner", "trixie", "3.13"
PACKAGE = "pytest-rmqha"
MARKERS: Mapping[str, str] = {
    "extra": "",
    "implementation_name": "cpython",
    "os_name": "posix",
    "platform_system": "Linux",
    "python_full_version": f"{PYTHON}.0",
    "python_version": PYTHON,
    "sys_platform": "linux",
}
"""Requirement markers are evaluated against this description of the runner."""
REQUIREMENTS = (
    "allure-pytest",
    "docker",
    "Jinja2",
    "packaging",
    "pika",
    "pytest",
    "pytest-xdist",
    "PyYAML",
    "requests",
    "testcontainers",
    "toxiproxy-python",
)
"""These requirements apply if the package is not installed, as in a checkout on PYTHONPATH."""
FROM_DEBIAN = frozenset({"pydantic", "pydantic-core"})
COMPILED = (".so", ".pyd", ".dylib", ".pyc")
INSTALLER_FILES = ("INSTALLER", "REQUESTED", "direct_url.json")


@functools.cache
def runner_spec() -> ImageSpec:
    """Return the image. Raise UserInputError if a required package is missing or has no list of its files."""
    context = _folder(ROLE) | read_site_files(required_packages())
    tag = f"rmqha/{ROLE}:py{PYTHON}-{_digest(context, ROLE, SUITE)}"
    return ImageSpec(ROLE, tag, SUITE, context, None, f"{PYTHON}.")


def required_packages() -> tuple[Distribution, ...]:
    """Return the plugin's requirements, and the other installed pytest plugins that are pure Python."""
    found: dict[str, Distribution] = {}
    for requirement in _requirements():
        _add(requirement, found)
    for plugin in distributions():
        if any(entry.group == "pytest11" for entry in plugin.entry_points) and _key(plugin) not in (*found, PACKAGE):
            required: dict[str, Distribution] = {}
            try:
                _add(Requirement(plugin.name), required)
            except UserInputError:
                continue
            if all(key in found or _is_pure(one) for key, one in required.items()):
                found |= required
    return tuple(found[key] for key in sorted(found))


def _requirements() -> list[Requirement]:
    try:
        return [Requirement(text) for text in distribution(PACKAGE).requires or []]
    except PackageNotFoundError:
        return [Requirement(name) for name in REQUIREMENTS]


def _add(requirement: Requirement, found: dict[str, Distribution]) -> None:
    """Add a package and its requirements in the runner to ``found``."""
    extras = requirement.extras or {""}
    if requirement.marker is not None and not requirement.marker.evaluate(dict(MARKERS)):
        return
    key = canonicalize_name(requirement.name)
    if key in FROM_DEBIAN:
        return
    try:
        package = distribution(requirement.name)
    except PackageNotFoundError:
        problem = f"{requirement.name}, which is not installed"
        raise UserInputError("python package", problem, "every package that the runner needs", "install it") from None
    if key in found and not requirement.extras:
        return
    found[key] = package
    for text in package.requires or []:
        needed = Requirement(text)
        if needed.marker is None or any(needed.marker.evaluate({**MARKERS, "extra": extra}) for extra in extras):
            _add(Requirement(text.partition(";")[0]), found)


def _key(package: Distribution) -> str:
    return canonicalize_name(package.name)


def _is_pure(package: Distribution) -> bool:
    return "Root-Is-Purelib: true" in (package.read_text("WHEEL") or "")


def read_site_files(installed: Iterable[Distribution]) -> dict[str, bytes]:
    """Return the sources, data and metadata of the packages, without their scripts, by path in the build context."""
    found: dict[str, bytes] = {}
    for package in installed:
        paths = {
            f"site/{file.as_posix()}": Path(str(file.locate()))
            for file in package.files or []
            if ".." not in file.parts and file.suffix not in COMPILED and file.name not in INSTALLER_FILES
        }
        contents = {target: path.read_bytes() for target, path in paths.items() if path.is_file()}
        if not any(target.endswith(".py") for target in contents):
            raise UserInputError(
                "python package",
                f"{package.name}, which is installed without a list of its files",
                "a package installed by pip",
                f"install it with pip (pip install --force-reinstall {package.name})",
            )
        found |= contents
    return found


def plugin_metadata(folder: str) -> dict[str, bytes]:
    """Return the package metadata below ``folder`` through which pytest discovers the plugin in the runner."""
    try:
        version = distribution(PACKAGE).version
    except PackageNotFoundError:
        version = "0"
    dist_info = f"{folder}/{PACKAGE.replace('-', '_')}-{version}.dist-info"
    return {
        f"{dist_info}/METADATA": f"Metadata-Version: 2.1\nName: {PACKAGE}\nVersion: {version}\n".encode(),
        f"{dist_info}/entry_points.txt": b"[pytest11]\nrmqha = pytest_rmqha.plugin\n",
    }
