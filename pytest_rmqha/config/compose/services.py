"""What ``docker compose config`` makes of each service besides filling in variables, without docker: its env files are read,
and those of other profiles are left out.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from pytest_rmqha.config.compose.env_files import assigned_in
from pytest_rmqha.errors import UserInputError

PROFILES = "COMPOSE_PROFILES"


def as_composed(config: Mapping[str, Any], file: Path, known: Mapping[str, str]) -> dict[str, Any]:
    """``config`` with these services. ``known``: the variables that compose reads the file with.

    UserInputError where an env file is missing or can't be read. What has another shape than compose takes stays as it is.
    """
    services = config.get("services")
    if not isinstance(services, Mapping):
        return dict(config)
    active = {name.strip() for name in known.get(PROFILES, "").split(",")}
    found = {
        name: _with_environment(body, str(name), file, known) if isinstance(body, Mapping) else body
        for name, body in services.items()
        if not isinstance(body, Mapping) or _is_active(body.get("profiles"), active)
    }
    return {**config, "services": found}


def _is_active(profiles: object, active: set[str]) -> bool:
    return not isinstance(profiles, list) or not profiles or "*" in active or not active.isdisjoint(map(str, profiles))


def _with_environment(service: Mapping[str, Any], name: str, file: Path, known: Mapping[str, str]) -> dict[str, Any]:
    """What it states itself wins over its env files, and of these the later one. A name alone takes the value that is known."""
    stated = service.get("environment") or {}
    if not isinstance(stated, Mapping):
        texts = [str(entry) for entry in stated]
        stated = {key: value if sign else None for key, sign, value in (text.partition("=") for text in texts)}
    own = {str(key): known.get(str(key)) if value is None else _text(value) for key, value in stated.items()}
    set_here = {key: value for key, value in own.items() if value is not None}
    of_files: dict[str, str] = {}
    for path, is_required in _env_files(service.get("env_file"), file.parent):
        if path.is_file():
            of_files |= assigned_in(path, of_files, {**set_here, **known})
        elif is_required:
            raise UserInputError(
                f"env_file of service {name} in compose file {file}", path, "a file", "write it, or take the entry out"
            )
    return {**service, "environment": {**of_files, **set_here}}


def _env_files(stated: object, folder: Path) -> Iterator[tuple[Path, bool]]:
    """Each with whether it has to be there."""
    for entry in stated if isinstance(stated, list) else [stated] if stated else []:
        if isinstance(entry, Mapping):
            yield folder / str(entry.get("path")), entry.get("required") is not False
        else:
            yield folder / str(entry), True


def _text(value: object) -> str:
    """As compose writes what YAML takes for something else than text."""
    return str(value).lower() if isinstance(value, bool) else str(value)
