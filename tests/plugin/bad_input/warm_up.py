"""Does once, in the fork server of ``machine``, the work that each of several hundred sessions would repeat.

Only that server may import this module. Nothing here depends on a session's folder, environment or arguments.
"""

from __future__ import annotations

import functools
import gc
import inspect
import sys
from importlib import metadata
from pathlib import Path

from pytest_rmqha.agreement.model import AgreementFile
from pytest_rmqha.base.masking import public
from pytest_rmqha.deployment import shipped
from pytest_rmqha.report.html import rendering
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs import digests, manifest
from tests.plugin.bad_input import machine
from tests.support.warm_command import import_shipped_suites

SUPPORT_FOLDER = Path(__file__).parents[2] / "support"


def set_shipped_suites_aside() -> None:
    """Import them for the sessions that collect them. Any other would count them among its code, and hash them."""
    for name in import_shipped_suites():
        machine.SHIPPED_MODULES[name] = sys.modules.pop(name)


def compile_templates() -> None:
    environment = rendering._build_environment()
    for name in environment.list_templates():
        environment.get_template(name)


def remember_package_digest() -> None:
    """Hash the package once, because every session runs the code that this server has imported."""
    digests._compute_package_digest = functools.cache(digests._compute_package_digest)
    digests._compute_package_digest()


def remember_source_digests() -> None:
    """Mask and hash the shipped suites and the fakes. A digest depends only on the text of its file."""
    digests.compute_source_digest = functools.cache(digests.compute_source_digest)
    for folder in (shipped.suites_folder(), SUPPORT_FOLDER):
        for file in folder.rglob("*.py"):
            digests.compute_source_digest(file.read_bytes())


class _CachedDistribution(metadata.PathDistribution):
    entry_points = functools.cached_property(metadata.Distribution.entry_points.fget)
    files = functools.cached_property(metadata.Distribution.files.fget)
    metadata = functools.cached_property(metadata.Distribution.metadata.fget)


def remember_installed_plugins() -> None:
    """Parse the metadata in which pytest looks for plugins. A session still searches its own ``sys.path``."""
    find_distributions = metadata.distributions
    load = functools.cache(_CachedDistribution)
    metadata.distributions = lambda **query: (load(package._path) for package in find_distributions(**query))
    for package in metadata.distributions():
        if package.entry_points.select(group="pytest11"):
            assert package.files and package.metadata


def index_module_files() -> None:
    """Fill the table of all modules' files, which ``inspect`` builds for the first traceback."""
    inspect.getmodule(index_module_files.__code__)


set_shipped_suites_aside()
compile_templates()
remember_package_digest()
remember_source_digests()
remember_installed_plugins()
index_module_files()
Manifest.model_rebuild()
AgreementFile.model_rebuild()
public._read_own_words()
manifest.tool_versions()
gc.collect()
