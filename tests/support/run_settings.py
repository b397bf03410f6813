"""Settings that are resolved from options alone."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from pytest_rmqha.settings.settings import Settings, resolve


def make_settings(**options: str) -> Settings:
    return resolve(
        make_option_reader(options), {}, lambda _knob: None, here=Path("/here"), beside_ini=Path("/ini"), draw=lambda: 9
    )


def make_option_reader(options: dict[str, str]) -> Any:
    return lambda setting: options.get(setting.name)
