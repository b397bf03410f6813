"""Reads ``servers.yaml``, in which ``rmqha collect`` records how to reach each host and what it found there."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal

import yaml
from pydantic import BaseModel, ConfigDict, Field, ValidationError

from pytest_rmqha.config.source.config_file import read_file
from pytest_rmqha.errors import UserInputError

FILE_NAME = "servers.yaml"
MAX_BYTES = 100_000
# OpenSSH passes these through a shell for ProxyCommand and ProxyJump.
Word = Annotated[str, Field(pattern=r"^([\w\[][\w.@:,/\[\]-]*)?$")]


class _Record(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", defer_build=True, coerce_numbers_to_str=True)


class Access(_Record):
    """How to reach a host. What is empty is left to ``ssh_config``."""

    ssh: Word = Field(min_length=1)
    user: Word = ""
    port: int | None = Field(None, gt=0, lt=65536)
    identity: str = ""
    jump: Word = ""


class CollectedHost(Access):
    address: str
    system: str = ""
    versions: dict[str, str] = {}


class Collected(_Record):
    """``substitutes`` has a sentence for each thing that stayed on the servers."""

    cluster: str
    members: list[str] = []
    ssh_config: str = Field("", pattern=r"^(/.*)?$")
    hosts: dict[str, CollectedHost] = Field(min_length=1)
    store: Literal["", "mnesia", "khepri"] = ""
    feature_flags: dict[str, bool] = {}
    substitutes: list[str] = []


def describe_invalid(error: ValidationError) -> str:
    return "; ".join(f"{'.'.join(map(str, one['loc'])) or 'the top level'}: {one['msg']}" for one in error.errors()[:3])


def read_collected(folder: Path) -> Collected | None:
    """Return None unless the folder was collected. A file of this name may also be the user's own, such as an inventory."""
    path, remedy = folder / FILE_NAME, "correct it, or write a new folder with rmqha collect"
    if (
        not path.is_file()
        or path.stat().st_size > MAX_BYTES
        or "rmqha collect" not in (text := read_file(path, "").text)
    ):
        return None
    try:
        if any(isinstance(event, yaml.AliasEvent) for event in yaml.parse(text)):
            raise yaml.YAMLError("an alias")
        return Collected.model_validate(yaml.safe_load(text))
    except (yaml.YAMLError, RecursionError) as error:
        raise UserInputError(str(path), " ".join(str(error).split())[:200], "plain YAML", remedy) from None
    except ValidationError as error:
        raise UserInputError(str(path), describe_invalid(error), "what rmqha collect writes", remedy) from None


def require_collected(folder: Path) -> Collected:
    if (found := read_collected(folder)) is None:
        got = f"no {FILE_NAME} that begins with the comment of rmqha collect"
        raise UserInputError(str(folder), got, "a collected folder", "write one with: rmqha collect HOST... --into DIR")
    if found.ssh_config and (folder / found.ssh_config).resolve().is_relative_to(folder.resolve()):
        expected = "a file outside the folder, because it can name commands and the folder may come from someone else"
        raise UserInputError(f"ssh_config in {folder / FILE_NAME}", found.ssh_config, expected, "read it, and move it")
    return found
