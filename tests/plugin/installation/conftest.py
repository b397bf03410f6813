"""Provides the installed wheel. The tests that use it are in the xdist group "wheel", so that it is built once."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.installed import install_wheel
from tests.support.warm_command import WarmCommand, start_warm_command


@pytest.fixture(scope="session")
def fresh(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Provide the bin folder of a new environment in which the wheel is installed."""
    return install_wheel(tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="session")
def installed_command(fresh: Path) -> Iterator[WarmCommand]:
    """Provide the ``rmqha`` of that environment, for tests that run it many times."""
    with start_warm_command(fresh) as command:
        yield command
