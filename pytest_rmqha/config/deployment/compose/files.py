"""Reads and merges Compose files as ``docker compose config`` does, without Docker.

The result has the long syntax and absolute paths. The rules follow "Merge" and "Include" in the Compose specification.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from pytest_rmqha.config.compose.env_files import (
    PROJECT,
    derive_project_name,
    find_env_files,
    load_variables,
    read_env_file,
)
from pytest_rmqha.config.compose.interpolation import NAME, interpolate_tree
from pytest_rmqha.config.compose.secrets import register_project_secrets
from pytest_rmqha.config.source.config_file import convert_to_utf8
from pytest_rmqha.config.source.yaml_loader import TabTolerantLoader
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import learn
from pytest_rmqha.masking.words import find_secrets_in_data

STANDARD_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
FOLDER, UNSET, INHERITED, READ, INACTIVE, MISSING, EXAMPLES = (
    f"x-rmqha-{key}" for key in ("folder", "unset", "inherited", "read", "inactive", "missing", "examples")
)
"""Added keys. A project has its folder, the variables that it uses without a value, those that it takes from this
process, the files that were read, and the services of inactive profiles. A service has its missing env files, and the
example files that stand in for missing ones."""
MAX_BYTES, MAX_VALUES, MAX_DEPTH = 1_000_000, 200_000, 20
RESET, OVERRIDE = "!reset", "!override"
REPLACED = ("command", "entrypoint", "test")
_PLAIN_VARIABLE = re.compile(rf"\$\$|\$({NAME})|\$\{{({NAME})\}}")
_VARIABLE = re.compile(rf"\$\$|\$\{{?({NAME})")
Tree = dict[str, Any]
Keys = tuple[str, ...]


class _Loader(TabTolerantLoader):
    """Reads scalars as YAML 1.2 does, in which ``no``, ``22:22`` and dates are strings. A tag becomes a key."""

    def construct_object(self, node: Any, deep: bool = False) -> Any:
        kind = node.tag.rpartition(":")[2]
        if node.tag in (RESET, OVERRIDE):
            tag = self.resolve(type(node), node.value, (not getattr(node, "style", None), False))  # type: ignore[no-untyped-call]
            return {node.tag: self.construct_object(type(node)(tag, node.value, node.start_mark, node.end_mark), True)}
        is_word = kind == "bool" and node.value.lower() not in ("true", "false")
        if is_word or kind in ("timestamp", "value") or (kind in ("int", "float") and ":" in node.value):
            return node.value
        return super().construct_object(node, deep)


def add_override_file(file: Path) -> tuple[Path, ...]:
    """Return the file and the override file that Compose adds to it when no file is named with ``-f``."""
    beside = (file.with_name(f"{file.stem}.override{suffix}") for suffix in (".yml", ".yaml"))
    return (file, *[path for path in beside if file.name in STANDARD_NAMES and path.is_file()][:1])


def read_project(files: Sequence[Path], variables: Mapping[str, str] = {}, *, strict: bool = True) -> Tree:
    """Merge the files in order. ``variables`` override the environment, which overrides the ``.env`` file.

    ``PWD`` is the project's folder, where its owners run Compose. Unless ``strict``, an example such as ``.env.example``
    replaces a missing env file, and one without an example is only listed under its service, which may never start.
    """
    folder = _locate(Path.cwd(), files[0]).parent
    for file in files:
        register_project_secrets(file)
    given = {**os.environ, "PWD": str(folder), **variables}
    known = load_variables(files[0], given, Path.cwd())
    if example := None if strict or find_env_files(files[0], given, Path.cwd()) else find_example(folder / ".env"):
        known = {**read_env_file(example, {}, given), **known}
    name = interpolate_tree(load_file(files[0])[0].get("name"), known, files[0], "name")
    known.setdefault(PROJECT, derive_project_name(files[0], name))
    reader = _ServiceFileReader()
    project = reader.merge_files(files, folder, known, 0)
    for body in () if strict else project["services"].values():
        _replace_missing_env_files(body, [str(example)] if example else [])
    declared, active = project["services"], {name.strip() for name in known.get("COMPOSE_PROFILES", "").split(",")}
    project["services"] = {
        name: {**body, "environment": _merge_environment(body, name, files[0], known)}
        for name, body in declared.items()
        if _is_active(body.get("profiles"), active)
    }
    learn(find_secrets_in_data(project))
    project[INACTIVE] = {name: body for name, body in declared.items() if name not in project["services"]}
    project[INHERITED], project[READ] = sorted(reader.used & os.environ.keys() - {"PWD"}), reader.files
    return {"name": known[PROJECT], **project, FOLDER: str(folder), UNSET: sorted(reader.unset)}


def _is_active(profiles: object, active: set[str]) -> bool:
    return not isinstance(profiles, list) or not profiles or "*" in active or not active.isdisjoint(map(str, profiles))


def _merge_environment(service: Tree, name: str, file: Path, known: Mapping[str, str]) -> dict[str, str]:
    """Merge the env files in order, then ``environment``. A name without a value takes its value from ``known``."""
    own = {key: known.get(key) if value is None else value for key, value in service.get("environment", {}).items()}
    set_here = {key: _format_scalar(value) for key, value in own.items() if value is not None}
    from_files: dict[str, str] = {}
    for entry in service.get("env_file", ()):
        if (path := Path(entry["path"])).is_file():
            from_files |= read_env_file(path, from_files, {**set_here, **known})
        elif entry.get("required") is not False:
            what = f"env_file of service {name} in Compose file {file}"
            raise UserInputError(what, path, "a file", "create it, or remove the entry")
    return {**from_files, **set_here}


def _format_scalar(value: object) -> str:
    """Format a YAML scalar as Compose does."""
    return str(value).lower() if isinstance(value, bool) else str(value)


def find_example(path: Path) -> Path | None:
    """Return the file that a project ships in place of one that each user creates, such as ``.env.example``."""
    forms = ["{0}{1}{2}{3}", "{0}{2}{3}{1}", *(["{3}{0}", "env{2}{3}"] if path.name == ".env" else [])]
    words = ("example", "sample", "dist", "template")
    names = (form.format(path.stem, path.suffix, sign, word) for form in forms for word in words for sign in ".-_")
    return next(filter(os.path.isfile, (path.parent / name for name in names)), None)


def _replace_missing_env_files(body: Tree, examples: list[str]) -> None:
    declared = body.get("env_file", ())
    body |= {"env_file": [], MISSING: [], EXAMPLES: examples}
    for one in declared:
        if one.get("required") is False or Path(one["path"]).is_file():
            body["env_file"].append(one)
        elif example := find_example(Path(one["path"])):
            body["env_file"].append({"path": str(example)})
            examples.append(str(example))
        else:
            body[MISSING].append(one["path"])


def load_file(file: Path) -> tuple[Tree, list[Keys]]:
    """Return a file's content before interpolation, and the keys that it resets or overrides."""
    tagged: list[Keys] = []
    try:
        if file.stat().st_size > MAX_BYTES:
            raise ValueError(f"it is larger than {MAX_BYTES} bytes")
        loaded = yaml.load(convert_to_utf8(file.read_bytes()), _Loader)  # noqa: S506 - a SafeLoader
        config = _strip_tags(loaded, (), tagged, iter(range(MAX_VALUES)))
    except (OSError, ValueError, RecursionError, yaml.YAMLError) as error:
        raise UserInputError("compose file", str(file), "a readable Compose file", f"correct it: {error}") from None
    if not isinstance(config, dict):
        expected = "a mapping with services and networks"
        raise UserInputError("compose file", str(file), expected, "specify a Compose file")
    old = {name: body for name, body in config.items() if isinstance(body, dict) and not name.startswith("x-")}
    is_version_1 = "services" not in config and any({"image", "build"} & body.keys() for body in old.values())
    return {"services": old} if is_version_1 else config, tagged


def _strip_tags(value: Any, keys: Keys, tagged: list[Keys], budget: Iterator[int]) -> Any:
    if next(budget, None) is None:
        raise ValueError(f"its anchors expand to more than {MAX_VALUES} values")
    if isinstance(value, list):
        return [_strip_tags(one, (*keys, ""), tagged, budget) for one in value]
    if not isinstance(value, dict):
        return value
    kept = {}
    for key, one in value.items():
        if isinstance(one, dict) and one.keys() & {RESET, OVERRIDE}:
            tagged.append((*keys, str(key)))
            if RESET in one:
                continue
            one = one[OVERRIDE]
        kept[str(key)] = _strip_tags(one, (*keys, str(key)), tagged, budget)
    return kept


class _ServiceFileReader:
    def __init__(self) -> None:
        self.unset: set[str] = set()
        self.used: set[str] = set()
        self.files: list[str] = []

    def merge_files(self, files: Sequence[Path], folder: Path, known: Mapping[str, str], depth: int) -> Tree:
        project: Tree = {"services": {}}
        for file in files:
            config, tagged = self._read(file, folder, known, depth)
            own = config["services"]
            config["services"] = {name: self._extend(name, own, tagged, file, known, depth) for name in own}
            for entry in config.pop("include"):
                inner = _locate(folder, entry.get("project_directory") or entry["path"][0].parent)
                values: dict[str, str] = {}
                for path in entry["env_file"] or filter(Path.is_file, [inner / ".env"]):
                    values = read_env_file(path, values, known)
                included = self.merge_files(entry["path"], inner, {**values, **known}, depth + 1)
                config = _merge({key: one for key, one in included.items() if key != "name"}, config)
            project = _merge(project, config, tagged)
        return project

    def _read(self, file: Path, folder: Path, known: Mapping[str, str], depth: int) -> tuple[Tree, list[Keys]]:
        _limit_depth(file, depth)
        register_project_secrets(file)
        raw, tagged = load_file(file)
        self.files.append(str(_locate(Path.cwd(), file)))
        self.used |= {*_VARIABLE.findall(str(raw))}
        self.unset |= {a or b for a, b in _PLAIN_VARIABLE.findall(str(raw))} - {"", *known}
        config: Tree = {key: interpolate_tree(value, known, file, key) for key, value in raw.items()}
        with _expecting_syntax("services", file):
            services = dict((config.get("services") or {}).items())
        for name, body in services.items():
            with _expecting_syntax(f"service {name}", file):
                services[name] = _expand_service(body or {}, folder)
                passed = {key for key, value in services[name].get("environment", {}).items() if value is None}
                self.used, self.unset = self.used | passed, self.unset | (passed - {*known})
                arguments = services[name].get("build", {}).get("args", {})
                arguments |= {key: known.get(key) for key, value in arguments.items() if value is None}
        with _expecting_syntax("configs, secrets or include", file):
            for one in (*(config.get("configs") or {}).values(), *(config.get("secrets") or {}).values()):
                if one and one.get("file"):
                    one["file"] = str(_locate(folder, one["file"]))
                elif one and one.get("environment") in known:
                    one["content"] = known[one["environment"]]
            include: list[Tree] = [
                {"path": one} if isinstance(one, str) else one for one in as_list(config.get("include"))
            ]
            for one in include:
                one["env_file"] = [_locate(folder, path) for path in as_list(one.get("env_file"))]
                one["path"] = [_locate(folder, path) for path in as_list(one["path"]) or [""]]
        return {**config, "services": services, "include": include}, tagged

    def _extend(
        self, name: str, services: Tree, tagged: Sequence[Keys], file: Path, known: Mapping[str, str], depth: int
    ) -> Any:
        _limit_depth(file, depth)
        if name not in services:
            expected = f"a service of {file}"
            raise UserInputError("service named by extends", name, expected, "correct the name or the file")
        body = dict(services[name])
        if not (parent := body.pop("extends", None)):
            return body
        own = [keys[2:] for keys in tagged if keys[:2] == ("services", name)]
        if parent.get("file"):
            file = Path(parent["file"])
            config, tagged = self._read(file, file.parent, known, depth)
            services = config["services"]
        return _merge(self._extend(str(parent.get("service")), services, tagged, file, known, depth + 1), body, own)


def _limit_depth(file: Path, depth: int) -> None:
    if depth > MAX_DEPTH:
        expected = f"at most {MAX_DEPTH} levels of include and extends"
        raise UserInputError("compose file", f"{file}, which refers to itself", expected, "remove the cycle")


@contextlib.contextmanager
def _expecting_syntax(what: str, file: Path) -> Iterator[None]:
    try:
        yield
    except (AttributeError, KeyError, TypeError, ValueError):
        remedy = "correct it; 'docker compose config' names the key"
        raise UserInputError(f"{what} in Compose file {file}", "a malformed value", "Compose syntax", remedy) from None


def _expand_service(declared: Tree, folder: Path) -> Tree:
    """Return a service with the long syntax and absolute paths, so that it can be merged with one of another folder."""
    body = {key: value for key, value in declared.items() if value is not None}
    for key in body.keys() & {"environment", "labels", "sysctls", "networks", "depends_on"}:
        body[key] = _as_mapping(body[key])
    for key in body.keys() & {"ports", "expose", "links", "tmpfs", "volumes_from"}:
        body[key] = as_list(body[key])
    for key in body.keys() & {"deploy", "healthcheck", "ulimits"}:
        body[key] = dict(body[key].items())
    for key in body.keys() & {"networks", "depends_on"}:
        default = {"condition": "service_started"} if key == "depends_on" else {}
        body[key] = {name: {**default, **(one or {})} for name, one in body[key].items()}
    for key in body.keys() & {"configs", "secrets"}:
        entries = [{"source": one} if isinstance(one, str) else one for one in body[key]]
        body[key] = [{"target": ("/" if key == "configs" else "") + one["source"], **one} for one in entries]
    if "volumes" in body:
        body["volumes"] = [_expand_mount(one, folder) for one in as_list(body["volumes"])]
    if "env_file" in body:
        entries = [one if isinstance(one, dict) else {"path": one} for one in as_list(body["env_file"])]
        body["env_file"] = [{**one, "path": str(_locate(folder, one["path"]))} for one in entries]
    if "extends" in body:
        parent = {"service": body["extends"]} if isinstance(body["extends"], str) else body["extends"]
        body["extends"] = {**parent, "file": parent.get("file") and str(_locate(folder, parent["file"]))}
    if "build" in body:
        build = {"context": body["build"]} if isinstance(body["build"], str) else dict(body["build"].items())
        if "context" in build and not re.match(r"\w+://|git@", build["context"]):
            build["context"] = str(_locate(folder, build["context"]))
        build |= {"dockerfile": body.pop("dockerfile")} if "dockerfile" in body else {}
        body["build"] = {**build, "args": _as_mapping(build.get("args") or {})}
    return body


def _expand_mount(mount: Any, folder: Path) -> Tree:
    if isinstance(mount, str):
        source, target, *options = re.split(r"(?<!^[A-Z]):", mount) if ":" in mount else ("", mount)
        kind = "bind" if re.search(r"^[.~]|[/\\]", source) else "volume"
        mount = {"type": kind, "source": source, "target": target, "read_only": "ro" in ",".join(options).split(",")}
    source = {"source": str(_locate(folder, mount["source"]))} if mount.get("type") == "bind" else {}
    return {**mount, **source, "target": os.path.normpath(mount["target"])}


def _locate(folder: Path, path: str | Path) -> Path:
    return Path(os.path.normpath(folder / os.path.expanduser(path)))  # noqa: PTH111 - keeps an unknown ~user


def as_list(value: Any) -> list[Any]:
    """Return a value that Compose accepts alone or in a list as a list."""
    return value if isinstance(value, list) else [value] if value else []


def _as_mapping(value: Any) -> Tree:
    if isinstance(value, dict):
        return value
    return {key: text if sign else None for key, sign, text in (str(one).partition("=") for one in as_list(value))}


def _merge(base: Any, top: Any, tagged: Sequence[Keys] = (), key: str = "") -> Any:
    """Merge mappings by key, mounts by target, and other lists by appending. ``tagged`` keys forget ``base``."""
    if isinstance(base, dict) and isinstance(top, dict):
        merged = {name: one for name, one in base.items() if (name,) not in tagged}
        for name, one in top.items():
            merged[name] = _merge(merged.get(name), one, [keys[1:] for keys in tagged if keys[:1] == (name,)], name)
        return merged
    if isinstance(base, list) and isinstance(top, list) and key not in REPLACED:
        is_mount = key in ("volumes", "configs", "secrets")
        return list({str(one["target"] if is_mount and "target" in one else one): one for one in base + top}.values())
    return base if top is None and isinstance(base, dict) else top
