"""Provides the installed wheel. The tests that use it are in the xdist group "wheel", so that it is built once."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.installed import install_wheel


@pytest.fixture(scope="session")
def fresh(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Provide the bin folder of a new environment in which the wheel is installed."""
    return install_wheel(tmp_path_factory.mktemp("wheel"))
