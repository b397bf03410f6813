"""Selects the files that a host's programs read, and generates the few that a run needs besides."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.deployment.generated import PLUGINS, make_file, make_plugins_file
from pytest_rmqha.config.deployment.listing import read_head
from pytest_rmqha.config.deployment.manual_setup import is_export
from pytest_rmqha.config.deployment.servers.layout import MAIN_FILES, NGINX_CONF, Layout
from pytest_rmqha.config.haproxy.parser import Section
from pytest_rmqha.config.loading.member_files import Collector
from pytest_rmqha.config.loading.origin import find_boot_definitions
from pytest_rmqha.config.loading.tree import Tree
from pytest_rmqha.config.rabbitmq.broker_environment import get_variable
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.definitions import parse_definitions
from pytest_rmqha.config.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.config.rabbitmq.plugins import require_management_plugin
from pytest_rmqha.config.source.config_file import ConfigFile, Export, MemberFiles, find_file, read_file
from pytest_rmqha.errors import UserInputError

NONLOCAL_BIND = "net.ipv4.ip_nonlocal_bind"
_OF_THE_SYSTEM = re.compile(
    r"/etc/(?:passwd|g?shadow|group|hosts|hostname|resolv\.conf|nsswitch\.conf|localtime|os-release|profile|bash.*|ld\.so.*"
    r"|ssh|sudoers.*|pam\.d|security|alternatives|init\.d|rc\.d|systemd|sysctl.*|(?:default|sysconfig)/haproxy)(?:/.*)?"
    r"|/(?:usr/)?s?bin/(?:haproxy|keepalived|rabbitmq[\w-]*|nginx|hostname)|/(?:proc|sys|dev)/.*"
)
"""Files that belong to the image or to the run, even if a script names them."""
_EXISTING_FOLDERS = ("/", "/run", "/tmp", "/var", "/var/lib", "/var/log", "/var/tmp", "/etc", "/dev")  # noqa: S108
_FOLDER_VARIABLES = ("MNESIA_BASE", "MNESIA_DIR", "LOG_BASE", "PID_FILE")
_NONLOCAL_BIND = re.compile(r"^[ \t-]*net[./]ipv4[./]ip_nonlocal_bind\s*=\s*(\d)", re.MULTILINE)


class HostFiles(Tree):
    """The files that are available to one host. ``used`` collects those that were read."""

    def __init__(self, layout: Layout, host: str, used: set[Path]) -> None:
        super().__init__(layout.build_layers(host))
        self.folder, self.used = layout.listing.folder, used
        self._scripts: set[Path] = set()

    def at(self, target: str) -> Path | None:
        """Also find a script or certificate that is kept in another folder, such as ``scripts/``, by its name."""
        if _OF_THE_SYSTEM.fullmatch(target):
            return None
        found, name = super().at(target), PurePosixPath(target).name
        if found is None and re.search(r"\.(?:sh|py|pem|crt|key|json)$", name) and name != "definitions.json":
            for layer in self.layers:
                same = [path for key, path in layer.items() if key.endswith(f"/{name}") and not key.startswith("etc/")]
                found = same[0] if len(same) == 1 else found
        self._scripts |= {found} if found and name.endswith(".sh") else set()
        return found

    def below(self, target: str) -> dict[str, Path]:
        """Leave out the folders that HAProxy only resolves names in: ``crt-base`` may hold all of the host's keys."""
        main = super().at(MAIN_FILES["haproxy.cfg"])
        words = re.findall(rf"(?<!\S)(\S+)[ \t]+{re.escape(target)}/?(?!\S)", read_head(main)) if main else []
        is_base = bool(words) and {*words} <= {"ca-base", "crt-base", "key-base", "chroot"}
        return {} if is_base or target.count("/") < 2 or _OF_THE_SYSTEM.fullmatch(target) else super().below(target)

    def matching(self, pattern: str) -> dict[str, Path]:
        """Take a script's neighbours only if it names them, because a flat folder also holds installation scripts."""
        found = super().matching(pattern)
        if not pattern.endswith("/*.sh"):
            return found
        text = "".join(map(read_head, self._scripts))
        return {target: path for target, path in found.items() if path.name in text}

    def select(self, role: str, hostname: str, environment: Mapping[str, str]) -> MemberFiles:
        """Return the files that a "broker" or a "balancer" reads."""
        others = {"keepalived", "unclear"} if role == "broker" else {"rabbitmq"}
        short, known = hostname.partition(".")[0], {"HOSTNAME": hostname, **environment}
        files = Collector(self, role, self.folder, others, known).files(short).values()
        moved = self._find_moved_settings([*files], known) if role == "broker" else {}
        if moved:  # collect again, to follow the references in these files
            self.layers = [*self.layers, {standard[1:]: path for standard, (_, path) in moved.items()}]
            files = Collector(self, role, self.folder, others, known).files(short).values()
        by_target = {}
        for file in reversed(files):  # the standard files come first, and win
            target = moved[file.target][0] if file.target in moved else file.target
            by_target[target] = replace(file, target=target)
        self.used |= {file.origin for file in files}
        return MemberFiles(reversed(by_target.values()), short, environment=known)

    def _find_moved_settings(
        self, files: Sequence[ConfigFile], environment: Mapping[str, str]
    ) -> dict[str, tuple[str, Path]]:
        """Return the stated path and the file for each standard path that rabbitmq-env.conf replaces (rabbit_env.erl)."""
        found = {}
        for variable, stem in (("CONFIG_FILE", "rabbitmq"), ("ADVANCED_CONFIG_FILE", "advanced")):
            stated, where = get_variable(variable, files, environment)
            if not stated or stated.startswith(f"/etc/rabbitmq/{stem}.") or stated == f"/etc/rabbitmq/{stem}":
                continue
            targets = (stated,) if stated.endswith((".conf", ".config")) else (f"{stated}.conf", f"{stated}.config")
            target, path = next(((one, path) for one in targets if (path := self.at(one))), ("", None))
            if path is None:
                raise UserInputError(f"{variable} in {where}", stated, "a file in the folder", "add that file")
            found[f"/etc/rabbitmq/{stem}{PurePosixPath(target).suffix}"] = (target, path)
        return found

    def select_nginx(self) -> MemberFiles:
        """Return nginx's files if it proxies TCP streams."""
        main = self.at(MAIN_FILES[NGINX_CONF])
        paths = {**self.below("/etc/nginx"), MAIN_FILES[NGINX_CONF]: main} if main else {}
        if not any(re.search(r"^[ \t]*stream\s*\{", read_head(path), re.MULTILINE) for path in paths.values()):
            return MemberFiles()
        self.used |= {*paths.values()}
        return MemberFiles(replace(read_file(p, at), name=PurePosixPath(at).name) for at, p in paths.items())

    def read_system_file(self, *targets: str) -> ConfigFile | None:
        """Return the first of these files, which describe the host and are not copied."""
        for target in targets:
            if path := super().at(target):
                self.used.add(path)
                return read_file(path, target)
        return None

    def read_haproxy_variables(self) -> dict[str, str]:
        file = self.read_system_file("/etc/default/haproxy", "/etc/sysconfig/haproxy")
        made = read_env_conf([replace(file, name="rabbitmq-env.conf")], {}).last if file else {}  # both are shell
        return {name: one.value for name, one in made.items()}

    def read_nonlocal_bind(self) -> str | None:
        """Return the sysctl's value: "" if the files do not set it, and None if there is no sysctl file."""
        targets = [*sorted(self.matching("/etc/sysctl.d/*.conf")), "/etc/sysctl.conf"]
        files = [file for target in targets if (file := self.read_system_file(target))]
        return ["", *(value for file in files for value in _NONLOCAL_BIND.findall(file.text))][-1] if files else None


def add_management_plugin(files: Sequence[ConfigFile]) -> tuple[list[ConfigFile], dict[str, str]] | None:
    """Return the files and the variables that enable the management plugin, or None if it is enabled."""
    own = find_file(files, PLUGINS)
    if get_variable("ENABLED_PLUGINS", files, {})[0]:
        require_management_plugin(files)
        return None
    stated = get_variable("ENABLED_PLUGINS_FILE", files, {})[0]
    target = stated or (f"/run/rmqha/{PLUGINS}" if own else MAIN_FILES[PLUGINS])
    if (generated := make_plugins_file(target, own)) is None:
        return None
    variables = {"RABBITMQ_ENABLED_PLUGINS_FILE": target} if own and not stated else {}
    return [*(file for file in files if file.name != PLUGINS), generated], variables


def list_haproxy_folders(sections: Sequence[Section]) -> Iterator[ConfigFile]:
    """Return the folders that a package or an operator creates on a server, and without which HAProxy does not start."""
    paths = []
    for words in (words for section in sections for _, _, words in section.lines):
        match words:
            case ["chroot", path, *_]:
                paths.append(PurePosixPath(path))
            case ["pidfile" | "bind", path, *_] | ["stats", "socket", path, *_]:
                paths.append(PurePosixPath(path.removeprefix("unix@")).parent)
    return _make_folders(paths, 0o755)


def list_broker_folders(files: MemberFiles) -> Iterator[ConfigFile]:
    """Return the folders for data and logs that the settings name. The broker's user must be able to write to them."""
    values = {key: one.value for key, one in read_settings(files).values.items()}
    values |= {name: get_variable(name, files, files.environment)[0] for name in _FOLDER_VARIABLES}
    paths = [PurePosixPath(values.get(key, "")) for key in ("MNESIA_BASE", "LOG_BASE", "log.dir")]
    paths += [PurePosixPath(values.get(key, "")).parent for key in ("MNESIA_DIR", "PID_FILE", "log.file")]
    own = ("/var/lib/rabbitmq", "/var/log/rabbitmq")
    return _make_folders([path for path in paths if not any(map(path.is_relative_to, own))], 0o777)


def _make_folders(paths: Sequence[PurePosixPath], mode: int) -> Iterator[ConfigFile]:
    for target in dict.fromkeys(re.sub(r"^/var/run\b", "/run", str(path)) for path in paths if path.is_absolute()):
        if target not in _EXISTING_FOLDERS and "$" not in target:
            yield make_file(f"{target}/", "", mode)


def find_export(layout: Layout, stated: str, brokers: Sequence[Sequence[ConfigFile]]) -> tuple[Export | None, str]:
    """Return the definitions that no setting loads at boot, and the RabbitMQ version that any definitions state."""
    folder, loaded = layout.listing.folder, [file for files in brokers for file in find_boot_definitions(files)]
    loose = (path for path in layout.list_loose_files().values() if path.suffix not in (".pem", ".key"))
    paths = [folder / stated] if stated else [path for path in loose if is_export(path)]
    exports = {file.content: file for file in (read_file(path, "") for path in reversed(paths))}
    others = [file for content, file in exports.items() if all(content != one.content for one in loaded)]
    if len(others) > 1:
        got = ", ".join(sorted(str(file.origin.relative_to(folder)) for file in others))
        raise UserInputError("definitions exports", got, "one", "name it in rmqha.yaml, as definitions: FILE")
    versions = []
    for file in (*others, *loaded):
        try:
            body = parse_definitions(file)
        except (ValueError, RecursionError):
            if file in loaded:  # the lints report it
                continue
            raise UserInputError(str(file.origin), "invalid JSON", "a definitions export", "export it again") from None
        versions += [body.get("rabbitmq_version") or body.get("rabbit_version")] if isinstance(body, dict) else []
    numbers = (found[0] for version in versions if (found := re.match(r"\d+\.\d+(?:\.\d+)?", str(version))))
    export = next((Export(file.name, file.origin, "", file.content, file.mode) for file in others), None)
    return export, next(numbers, "")
