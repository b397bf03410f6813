"""Parses one Compose file, and expands its short syntax to the long one."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any

import yaml

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.keys import SERVICE_KEYS, TOP_LEVEL_KEYS
from pytest_rmqha.formats.yaml_errors import describe_error, locate_error
from pytest_rmqha.formats.yaml_loader import compose_document

Tree = dict[str, Any]
"""A mapping of a Compose file, such as the whole project or the body of a service."""
KeyPath = tuple[str, ...]
"""The keys that lead to a value, such as ``("services", "mq1", "ports")``."""

MAX_BYTES = 1_000_000
MAX_SERVICES = 500
"""Services are compared with each other, so their number needs a limit of its own."""
RESET_TAG = "!reset"
OVERRIDE_TAG = "!override"
NAME_A_DEPLOYMENT = "name a Compose file, a file of Kubernetes resources, or the folder that holds the deployment"

_REMOTE_CONTEXT = re.compile(r"\w+://|git@")
"""Matches the start of ``https://example.org/repo.git``, a build context that must not be resolved as a path."""
_MOUNT_SEPARATOR = re.compile(r"(?<!^[A-Z]):")
"""Matches the colons in ``C:/conf:/etc/rabbitmq:ro``, except that of the Windows drive."""
_HOST_PATH = re.compile(r"^[.~]|[/\\]")
"""Matches ``./conf``, ``~`` or ``/srv/conf``. Any other source of a mount is the name of a volume."""
_HOST_SEPARATOR = re.compile("[=:]")
"""Matches the sign in ``mq1=198.18.0.1`` and in ``mq1:198.18.0.1``. Compose accepts both."""


class _Constructor(yaml.constructor.SafeConstructor, yaml.resolver.Resolver):
    """Reads scalars as YAML 1.2 does, and turns ``!reset VALUE`` or ``!override VALUE`` into ``{TAG: VALUE}``."""

    def __init__(self) -> None:
        yaml.constructor.SafeConstructor.__init__(self)
        yaml.resolver.Resolver.__init__(self)

    def construct_object(self, node: Any, deep: bool = False) -> Any:
        if node.tag in (RESET_TAG, OVERRIDE_TAG):
            return {node.tag: self.construct_object(self._remove_tag(node), deep=True)}
        if _is_string_in_yaml_1_2(node):
            return node.value
        try:
            return super().construct_object(node, deep)
        except (ValueError, LookupError):  # such as "!!int text", whose error quotes the text
            raise yaml.MarkedYAMLError(problem="no value of its tag", problem_mark=node.start_mark) from None

    def _remove_tag(self, node: Any) -> Any:
        """Return the node with the type that YAML would infer without the tag: an integer for ``!override 5``."""
        node_class = type(node)
        is_unquoted = not getattr(node, "style", None)
        implicit_tag = self.resolve(node_class, node.value, (is_unquoted, False))  # type: ignore[no-untyped-call]
        return node_class(implicit_tag, node.value, node.start_mark, node.end_mark)


def _is_string_in_yaml_1_2(node: yaml.Node) -> bool:
    """Return whether only YAML 1.1 gives the scalar another type, as with ``no``, ``22:22``, ``=`` and dates."""
    kind = node.tag.rpartition(":")[2]  # tag:yaml.org,2002:bool
    if kind == "bool":
        return node.value.lower() not in ("true", "false")
    if kind in ("int", "float"):
        return ":" in node.value
    return kind in ("timestamp", "value")


class _TagStripper:
    """Copies a loaded tree without its tags, and records in ``tagged`` where they were."""

    def __init__(self) -> None:
        self.tagged: list[KeyPath] = []

    def strip(self, value: Any, path: KeyPath = ()) -> Any:
        if isinstance(value, list):
            return [self.strip(item, (*path, "")) for item in value]  # an item has no key
        if not isinstance(value, dict):
            return value

        stripped = {}
        for key, child in value.items():
            child_path = (*path, str(key))
            if _has_tag(child, RESET_TAG):  # the key is removed
                self.tagged.append(child_path)
            elif _has_tag(child, OVERRIDE_TAG):
                self.tagged.append(child_path)
                stripped[str(key)] = self.strip(child[OVERRIDE_TAG], child_path)
            else:
                stripped[str(key)] = self.strip(child, child_path)
        return stripped


def _has_tag(value: object, tag: str) -> bool:
    return isinstance(value, dict) and tag in value


@lru_cache(maxsize=16)  # a file is read several times while its project is found and loaded
def _parse_yaml(content: bytes) -> Any:
    """Return the parsed file. The result is shared, so the caller must copy it, as ``_TagStripper`` does."""
    root = compose_document(decode_text(content, errors="strict"))  # Compose refuses an invalid byte too
    return None if root is None else _Constructor().construct_document(root)


def _describe_error(error: Exception) -> str:
    """Return an error on one line, without the file's text."""
    if isinstance(error, yaml.MarkedYAMLError):
        line, column = locate_error(error)
        problem = describe_error(error)
        return f"line {line}, column {column} has {problem.found}, so {problem.remedy}"
    return " ".join(str(error).split())


def load_file(file: Path) -> tuple[Tree, list[KeyPath]]:
    """Return a file's content before interpolation, and the keys that it resets or overrides."""
    stripper = _TagStripper()
    try:
        if file.stat().st_size > MAX_BYTES:
            raise ValueError(f"it is larger than {MAX_BYTES} bytes")
        loaded = _parse_yaml(file.read_bytes())
        config = stripper.strip(loaded)
    except (OSError, ValueError, RecursionError, yaml.YAMLError) as error:
        remedy = f"correct it: {_describe_error(error)}"
        raise UserInputError("compose file", str(file), "a readable Compose file", remedy) from None

    if not isinstance(config, dict):
        expected = "a mapping with services and networks"
        raise UserInputError("compose file", str(file), expected, "specify a Compose file")
    config = _upgrade_version_1(config, file)
    services = config.get("services")
    if isinstance(services, dict) and len(services) > MAX_SERVICES:
        remedy = "move the brokers and their proxies into a file of their own, and name that file"
        raise UserInputError(f"compose file {file}", f"{len(services)} services", f"at most {MAX_SERVICES}", remedy)
    return config, stripper.tagged


def _upgrade_version_1(config: Tree, file: Path) -> Tree:
    """Move the services under ``services`` if they are at the top level, as in version 1 of the format."""
    if "services" in config:
        return config
    sections = {name: body for name, body in config.items() if isinstance(body, dict) and not name.startswith("x-")}
    if not any("image" in body or "build" in body for body in sections.values()):
        return config
    # Kubernetes resources, Helm values and CI pipelines also have sections with an image.
    if "compose" not in file.name and (key := next(_list_foreign_keys(config), None)):
        got = f"{file}, which has no services, and has the key {key}"
        raise UserInputError("compose file", got, "the keys of Compose", NAME_A_DEPLOYMENT)
    return {"services": sections}


def _list_foreign_keys(config: Tree) -> Iterator[str]:
    """Yield the keys that a file with its services at the top level cannot have."""
    for name, body in config.items():
        if name.startswith("x-") or name in TOP_LEVEL_KEYS:
            continue
        if not isinstance(body, dict):
            yield name
            continue
        for key in body:
            if key not in SERVICE_KEYS and not key.startswith("x-"):
                yield f"{name}.{key}"
        if isinstance(body.get("image"), dict):
            yield from (f"{name}.image.{key}" for key in body["image"])


@contextlib.contextmanager
def expecting_syntax(what: str, file: Path) -> Iterator[None]:
    """Turn the errors that a value of the wrong shape causes in the block into a UserInputError.

    The functions below rely on this instead of validating each value.
    """
    try:
        yield
    except (AttributeError, KeyError, TypeError, ValueError):
        remedy = "correct it; 'docker compose config' names the key"
        raise UserInputError(f"{what} in Compose file {file}", "a malformed value", "Compose syntax", remedy) from None


def expand_service(declared: Tree, folder: Path) -> Tree:
    """Return a service with the long syntax and absolute paths, so that it can be merged with one of another folder."""
    body = {key: _expand_value(key, value) for key, value in declared.items() if value is not None}
    if "extra_hosts" in body:
        list_extra_hosts(body)  # fails for an entry without an address
    if "volumes" in body:
        body["volumes"] = [_expand_mount(mount, folder) for mount in body["volumes"]]
    if "env_file" in body:
        body["env_file"] = [_expand_env_file(entry, folder) for entry in body["env_file"]]
    if "extends" in body:
        body["extends"] = _expand_extends(body["extends"], folder)
    if "build" in body:
        body["build"] = _expand_build(body["build"], folder)
        if "dockerfile" in body:  # version 1 of the format has it beside the build
            body["build"]["dockerfile"] = body.pop("dockerfile")
    return body


def _expand_value(key: str, value: Any) -> Any:
    match key:
        case "environment" | "labels" | "sysctls":
            return _as_mapping(value)
        case "ports" | "expose" | "dns" | "links" | "tmpfs" | "volumes" | "volumes_from" | "env_file":
            return _as_list(value)
        case "deploy" | "healthcheck" | "ulimits":
            return dict(value.items())  # fails for anything but a mapping
        case "networks":
            return _expand_networks(value)
        case "depends_on":
            return _expand_named_entries(value, defaults={"condition": "service_started"})
        case "configs":
            return [_expand_file_reference(entry, default_folder="/") for entry in value]
        case "secrets":
            return [_expand_file_reference(entry, default_folder="") for entry in value]
        case _:
            return value


def list_extra_hosts(body: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return (name, address) from a mapping, or from a list of ``NAME=IP`` or ``NAME:IP``."""
    declared = body.get("extra_hosts", {})
    entries: Iterable[Sequence[object]]
    if isinstance(declared, dict):
        entries = declared.items()
    else:
        entries = [_HOST_SEPARATOR.split(entry, maxsplit=1) for entry in declared]

    hosts = []
    for name, address in entries:
        if address is None:
            raise ValueError("an entry of extra_hosts has no address")
        hosts.append((str(name), str(address).strip("[]")))  # an IPv6 address may be in brackets
    return hosts


def _expand_networks(declared: Any) -> Tree:
    networks = _expand_named_entries(declared, defaults={})
    for options in networks.values():
        aliases = options.get("aliases")
        if aliases is not None and not isinstance(aliases, list):
            raise TypeError("aliases is not a list")
    return networks


def _expand_named_entries(value: Any, defaults: Tree) -> Tree:
    return {name: defaults | (options or {}) for name, options in _as_mapping(value).items()}


def _expand_file_reference(declared: Any, default_folder: str) -> Tree:
    entry = _as_entry(declared, "source")
    return {"target": default_folder + entry["source"], **entry}


def _expand_mount(declared: Any, folder: Path) -> Tree:
    mount = _parse_short_mount(declared) if isinstance(declared, str) else dict(declared.items())
    if mount.get("type") == "bind":
        mount["source"] = str(make_absolute(folder, mount["source"]))
    mount["target"] = os.path.normpath(mount["target"])
    return mount


def _parse_short_mount(text: str) -> Tree:
    """Parse ``TARGET``, ``SOURCE:TARGET`` or ``SOURCE:TARGET:ro,z``."""
    if ":" not in text:
        return {"type": "volume", "source": "", "target": text, "read_only": False}
    source, target, *option_lists = _MOUNT_SEPARATOR.split(text)
    kind = "bind" if _HOST_PATH.search(source) else "volume"
    read_only = any("ro" in options.split(",") for options in option_lists)
    return {"type": kind, "source": source, "target": target, "read_only": read_only}


def _expand_env_file(declared: Any, folder: Path) -> Tree:
    entry = _as_entry(declared, "path")
    entry["path"] = str(make_absolute(folder, entry["path"]))
    return entry


def _expand_extends(declared: Any, folder: Path) -> Tree:
    parent = _as_entry(declared, "service")
    file = parent.get("file")
    parent["file"] = str(make_absolute(folder, file)) if file else None
    return parent


def _expand_build(declared: Any, folder: Path) -> Tree:
    build = _as_entry(declared, "context")
    if "context" in build and not _REMOTE_CONTEXT.match(build["context"]):
        build["context"] = str(make_absolute(folder, build["context"]))
    build["args"] = _as_mapping(build.get("args"))
    return build


def expand_includes(declared: Any, folder: Path) -> list[Tree]:
    """Return the entries of ``include``, each with lists of absolute paths under ``path`` and ``env_file``."""
    includes = [_as_entry(entry, "path") for entry in _as_list(declared)]
    for include in includes:
        paths = _as_list(include["path"]) or [""]  # the folder itself, which is then reported as unreadable
        include["path"] = [make_absolute(folder, path) for path in paths]
        include["env_file"] = [make_absolute(folder, path) for path in _as_list(include.get("env_file"))]
    return includes


def make_absolute(folder: Path, path: str | Path) -> Path:
    """Resolve a path of a Compose file against its folder, without following links."""
    return Path(os.path.normpath(folder / os.path.expanduser(path)))  # noqa: PTH111 - keeps an unknown ~user


def _as_entry(value: Any, main_key: str) -> Tree:
    """Return a copy of a mapping whose short syntax is just the text of its ``main_key``."""
    return {main_key: value} if isinstance(value, str) else dict(value.items())


def _as_list(value: Any) -> list[Any]:
    """Return a value that Compose accepts alone or in a list as a list."""
    if isinstance(value, list):
        return value
    return [value] if value else []


def _as_mapping(value: Any) -> Tree:
    """Return a mapping, or a list of ``NAME=value``, as a mapping. A bare name has the value None."""
    if isinstance(value, dict):
        return value
    mapping = {}
    for entry in _as_list(value):
        name, equals_sign, text = str(entry).partition("=")
        mapping[name] = text if equals_sign else None
    return mapping
