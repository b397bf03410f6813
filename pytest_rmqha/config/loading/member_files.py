"""Which files of its folders one member gets, and where each stands: what its programs read, and what those files name."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.keepalived.parser import paths_read
from pytest_rmqha.config.loading.tree import Tree, files_below
from pytest_rmqha.config.rabbitmq.env_conf import env_conf_of
from pytest_rmqha.config.source.config_file import BROKER_TARGETS, DROP_INS, TARGETS, ConfigFile, read_file
from pytest_rmqha.config.source.patterns import WILD
from pytest_rmqha.config.source.references import HaproxyPaths, haproxy_paths, language_of, of_crt_list, references

SCRIPT_FOLDER = "/etc/keepalived"
SHARED = "conf.d"
"""RabbitMQ and keepalived both have a folder of this name."""


def layered(
    folders: Sequence[Path],
    member: str,
    role: str,
    hostname: str = "",
    own: Path | None = None,
    members: Collection[str] = (),
    environment: Mapping[str, str] | None = None,
) -> Mapping[str, ConfigFile]:
    """Files of a member of a role ("broker" or "balancer"); a later folder (a line, a variant, the user's) wins.

    Our settings of a broker go with one another only (``own``: the folder that is judged): our advanced.config beside their
    rabbitmq.conf would hide how late their own stack notices, and our rabbitmq.conf beside settings that they have elsewhere
    what these lack. A file of ours that is missing in ``own`` stands where ours stands, never at another place that a file of
    theirs names.
    Within a folder the member's own file wins over everybody's; ``members``: names of all members, whose folders are theirs
    alone; ``environment``: the member's variables. The key is the file's name; a second one of that name has its path as key.
    """
    return dealt({folder: files_below(folder) for folder in folders}, member, role, hostname, own, members, environment)


def dealt(
    folders: Mapping[Path, Mapping[str, Path]],
    member: str,
    role: str,
    hostname: str = "",
    own: Path | None = None,
    members: Collection[str] = (),
    environment: Mapping[str, str] | None = None,
) -> Mapping[str, ConfigFile]:
    """``layered`` of folders whose files are known: path within the folder -> file."""
    layers: list[dict[str, Path]] = []
    others = {"broker": {"keepalived"}, "balancer": {"rabbitmq"}}[role]
    judged = [folders[own]] if own is not None and own in folders else folders.values()
    if role == "broker" and any(name.endswith("keepalived.conf") for files in judged for name in files):
        others.add("unclear")  # a part of a block of it, as auth_pass
    for folder, files in folders.items():
        brought = _brought(files, member, hostname, members)
        if folder == own and role == "broker":
            for name in _replaced(Tree(brought), others):
                layers = [{key: path for key, path in layer.items() if key != name} for layer in layers]
        layers += brought
    return _Dealt(Tree(layers), role, own, others, environment or {}).files(hostname.partition(".")[0])


def _brought(files: Mapping[str, Path], member: str, hostname: str, members: Collection[str]) -> list[dict[str, Path]]:
    """What a folder has for everybody, and then for the member, under its host name and its service's."""
    names = dict.fromkeys(name for name in (hostname, member) if name)
    everybodys = {key: path for key, path in files.items() if key.partition("/")[0] not in {*members, *names}}
    inside = ({k.removeprefix(f"{n}/"): path for k, path in files.items() if k.startswith(f"{n}/")} for n in names)
    return [everybodys, *inside]


def _replaced(theirs: Tree, others: Collection[str]) -> tuple[str, ...]:
    """Which settings of ours are not filled in beside theirs."""
    more = (read_file(path, target) for target, path in theirs.matching(DROP_INS["broker"]).items())
    if theirs.at(BROKER_TARGETS["rabbitmq.config"]) or any(language_of(file) not in {"", *others} for file in more):
        return "rabbitmq.conf", "advanced.config"
    return ("advanced.config",) if theirs.at(BROKER_TARGETS["rabbitmq.conf"]) else ()


class _Dealt:
    """One member's files, found by what its programs read and what those files name."""

    def __init__(
        self, tree: Tree, role: str, own: Path | None, others: Collection[str], environment: Mapping[str, str]
    ) -> None:
        self.tree, self.role, self.own, self.others, self.environment = tree, role, own, others, environment
        self.found: dict[str, ConfigFile] = {}
        self.targets: set[str] = set()
        self.asked: set[tuple[str, bool]] = set()

    def files(self, host: str) -> dict[str, ConfigFile]:
        usual = {target: path for target in TARGETS[self.role].values() if (path := self.tree.at(target))}
        unread = self._take(usual) + self._take(self.tree.matching(DROP_INS[self.role]))
        is_balancer = self.role == "balancer"
        haproxy = haproxy_paths(list(self.found.values()), self.environment) if is_balancer else HaproxyPaths()
        is_theirs = any(file.name.endswith(".cfg") and self._is_theirs(file.origin) for file in self.found.values())
        unread += [new for path in haproxy.named for new in self._named(path, is_theirs)]
        self._follow(unread, haproxy)
        while more := self._worked_out(host):
            self._follow(more, haproxy)
        if is_balancer:
            for place in (*self._folders_of_scripts(), SCRIPT_FOLDER):
                self._follow(self._take(self.tree.matching(f"{place}/*.sh"), only_new=True), haproxy)
        return self.found

    def _worked_out(self, host: str) -> list[ConfigFile]:
        """The next files whose path a program puts together. One path at a time: its files may decide the next one."""
        files = list(self.found.values())
        paths = paths_read(files, host) if self.role == "balancer" else env_conf_of(files, self.environment).sourced
        return next(filter(None, (self._named(path, self._is_theirs(file.origin)) for file, path in paths)), [])

    def _folders_of_scripts(self) -> list[str]:
        """A script may read others that stand beside it, by names that only a shell understands."""
        scripts = (file for file in self.found.values() if file.content.startswith(b"#!"))
        return sorted({str(PurePosixPath(file.target).parent) for file in scripts} - {SCRIPT_FOLDER})

    def _follow(self, unread: list[ConfigFile], haproxy: HaproxyPaths) -> None:
        """What ``unread`` names, what that names, and so on."""
        while unread:
            file = unread.pop()
            paths = of_crt_list(file, haproxy) if file.target in haproxy.lists else references(file, self.environment)
            for path in paths:
                unread += self._named(path, self._is_theirs(file.origin))

    def _named(self, path: str, by_theirs: bool) -> list[ConfigFile]:
        """What a file names is found once. What a file of theirs names is theirs."""
        if (path, by_theirs) in self.asked:
            return []
        self.asked.add((path, by_theirs))
        one = self.tree.at(path)
        if one is None and WILD.search(path):
            places = self._matching(path)
        else:
            places = {path: one} if one else self.tree.below(path)
        return self._take({at: file for at, file in places.items() if self._is_theirs(file) or not by_theirs})

    def _matching(self, pattern: str) -> dict[str, Path]:
        try:
            return self.tree.matching(pattern)
        except ValueError:  # the reader of that file says that it did not follow it
            return {}

    def _take(self, places: Mapping[str, Path], only_new: bool = False) -> list[ConfigFile]:
        taken = []
        for target, path in places.items():
            if target in self.targets or (only_new and path in {file.origin for file in self.found.values()}):
                continue
            file = read_file(path, target)
            if self._is_the_others(file):
                continue
            self.found[target if file.name in self.found else file.name] = file
            self.targets.add(target)
            taken.append(file)
        return taken

    def _is_the_others(self, file: ConfigFile) -> bool:
        """A file of a ``conf.d`` that brokers and balancers share, in the language of the other ones."""
        key = f"{SHARED}/{file.name}"
        is_shared = file.origin.suffix == ".conf" and any(layer.get(key) == file.origin for layer in self.tree.layers)
        return is_shared and language_of(file) in self.others

    def _is_theirs(self, path: Path) -> bool:
        return self.own is not None and path.is_relative_to(self.own)
