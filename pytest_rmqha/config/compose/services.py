"""Applies ``env_file`` and ``profiles`` to services as ``docker compose config`` does, without Docker."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from pytest_rmqha.config.compose.env_files import read_env_file
from pytest_rmqha.errors import UserInputError

PROFILES = "COMPOSE_PROFILES"


def resolve_services(config: Mapping[str, Any], file: Path, known: Mapping[str, str]) -> dict[str, Any]:
    """Return ``config`` with only the active services, and with their env files merged into their environment.

    ``known`` holds the variables available to the Compose file. Malformed entries are left unchanged. Raise
    UserInputError if a required env file is missing or unreadable.
    """
    services = config.get("services")
    if not isinstance(services, Mapping):
        return dict(config)
    active = {name.strip() for name in known.get(PROFILES, "").split(",")}
    found = {
        name: _merge_environment(body, str(name), file, known) if isinstance(body, Mapping) else body
        for name, body in services.items()
        if not isinstance(body, Mapping) or _is_active(body.get("profiles"), active)
    }
    return {**config, "services": found}


def _is_active(profiles: object, active: set[str]) -> bool:
    return not isinstance(profiles, list) or not profiles or "*" in active or not active.isdisjoint(map(str, profiles))


def _merge_environment(service: Mapping[str, Any], name: str, file: Path, known: Mapping[str, str]) -> dict[str, Any]:
    """Merge the env files in order, then ``environment``. A name without a value takes its value from ``known``."""
    declared = service.get("environment") or {}
    if not isinstance(declared, Mapping):
        texts = [str(entry) for entry in declared]
        declared = {key: value if sign else None for key, sign, value in (text.partition("=") for text in texts)}
    own = {str(key): known.get(str(key)) if value is None else _format_scalar(value) for key, value in declared.items()}
    set_here = {key: value for key, value in own.items() if value is not None}
    from_files: dict[str, str] = {}
    for path, is_required in _list_env_files(service.get("env_file"), file.parent):
        if path.is_file():
            from_files |= read_env_file(path, from_files, {**set_here, **known})
        elif is_required:
            what = f"env_file of service {name} in Compose file {file}"
            raise UserInputError(what, path, "a file", "create it, or remove the entry")
    return {**service, "environment": {**from_files, **set_here}}


def _list_env_files(declared: object, folder: Path) -> Iterator[tuple[Path, bool]]:
    """Yield each env file and whether it is required."""
    for entry in declared if isinstance(declared, list) else [declared] if declared else []:
        if isinstance(entry, Mapping):
            yield folder / str(entry.get("path")), entry.get("required") is not False
        else:
            yield folder / str(entry), True


def _format_scalar(value: object) -> str:
    """Format a YAML scalar as Compose does."""
    return str(value).lower() if isinstance(value, bool) else str(value)
