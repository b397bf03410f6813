"""Drafts a playbook that renders the files of the brokers and proxies on the user's machine.

The draft repeats only the ``template`` and ``copy`` tasks for those files, with their conditions and loops, and writes
below one folder. It gets each role's variables from a copy of the role without tasks, so that they keep their
precedence. There is no draft if a task sets a variable that the files may use.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from pytest_rmqha.base.advice import Advice, Command, NewFile, advise, quote_path
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.masking.words import SUBSTITUTE
from pytest_rmqha.config.source.yaml_reader import parse_nodes
from pytest_rmqha.deployment.listing import read_head
from pytest_rmqha.deployment.manual_setup import has_setup_command
from pytest_rmqha.deployment.servers.main_files import BROKER_KINDS, MAIN_FILES
from pytest_rmqha.deployment.versions import UNKNOWN_SERIES, choose_testable_series, find_named_version
from pytest_rmqha.model.notes import format_list

RENDERED_FOLDER = "rendered"
PLAYBOOK = "rmqha-render.yml"
RENDERING_NOTE = (
    "The playbook contacts no host. It takes host names and addresses from the inventory, and has substitutes for "
    "the passwords of a play. If Ansible reports an undefined variable, pass it with -e"
)
MAX_DEPTH = 8
MAX_NODES = 20_000
LOCAL_OPTIONS = (
    "-e ansible_connection=local -e ansible_become=false -e 'ansible_python_interpreter={{ansible_playbook_python}}'"
)
"""These win over the inventory, unlike ``--connection``."""
NO_FACT_CACHE = "ANSIBLE_CACHE_PLUGIN=memory"
"""Keeps the draft's facts out of the user's cache, from which a real run would read them."""
_HOST_FOLDER = "{{ playbook_dir }}/" + RENDERED_FOLDER + "/{{ inventory_hostname }}"
_ROLES_FOLDER = f"{RENDERED_FOLDER}/.roles"
_FIRST_PLAY = """\
- hosts: all
  gather_facts: false
  vars:
    ipv4: "^[0-9.]+$"
    stated: "{{ ansible_host | default(inventory_hostname, true) }}"
    chosen: "198.18.60.{{ 11 + groups.all.index(inventory_hostname) }}"
    host: "{{ 'host-' ~ inventory_hostname | replace('.', '-') if inventory_hostname is match(ipv4) else inventory_hostname }}"
  tasks:
  - set_fact:
      cacheable: true
      ansible_hostname: "{{ host.split('.')[0] }}"
      ansible_nodename: "{{ host }}"
      ansible_fqdn: "{{ host }}"
      ansible_default_ipv4: {address: "{{ stated if stated is match(ipv4) and stated != '127.0.0.1' else chosen }}", interface: eth0}
"""  # noqa: E501
_HOSTS_LINE = "{{ ansible_default_ipv4.address }} {{ ansible_fqdn }} {{ ansible_hostname }}"
_WRITING_MODULES = ("template", "copy")
_EDITING_MODULES = ("lineinfile", "blockinfile", "replace", "ini_file", "assemble", "shell", "command")
_INCLUDING_MODULES = ("include", "include_tasks", "import_tasks")
_REPEATED_KEYS = ("loop", "with_items", "with_dict", "loop_control", "vars")
_PROGRAM_FOLDER = re.compile(r"/etc/(?:rabbitmq|haproxy|keepalived)\b")
_SETTINGS_NAME = re.compile(
    r"(?:rabbit(?!mqadmin)|rmq|haproxy|keepalived|advanced)[\w.\['-]*(?:cfg|conf)"
    r"|(?:rabbitmq|haproxy|keepalived)\.j2|enabled_plugins|definitions"
)
"""Matches in ``rabbitmq-config.j2``, ``haproxy.cfg`` or ``{{ rabbitmq_conf }}``."""
_UNNEEDED_FILE = re.compile(
    r"systemd|\.service|limits|logrotate|sysctl|syslog|cookie|\.(?:pem|crt|key|ez)\b|/(?:ssl|tls|certs?|errors)\b"
)
"""Matches the files that the run generates or does not need."""
_CONFIDENTIAL_NAME = re.compile(
    r"(?:pass(?:word|wd|phrase)?|pwd?|secret|cookie|token|(?<!ssl)(?<!tls)_key)s?(?![a-z])", re.IGNORECASE
)
"""Matches in ``admin_pw`` or ``vault_secrets``, but not in ``passive_nodes``."""
_VARIABLE_FOLDERS = frozenset({"defaults", "group_vars", "host_vars"})
_TOP_LEVEL_KEY = re.compile(r"^(\w+):", re.MULTILINE)
_KEY_AND_VALUE = re.compile(r"""(\w+)=((?:\{\{.*?\}\}|"[^"]*"|'[^']*'|\S)+)""")
"""Matches ``dest={{ folder }}/haproxy.cfg`` in the short form of a task."""
_INVENTORY_NAME = re.compile(r"(?:hosts|inventory)(?:\.(?:ini|ya?ml|txt|cfg))?")
_HOSTS_FILE_LINE = re.compile(r"^[\d.]+[ \t]+[\w.-]+(?:\s|$)", re.MULTILINE)
"""Matches ``127.0.0.1 localhost`` in a copy of /etc/hosts. In an inventory, only variables follow an address."""


class NotRenderable(Exception):
    """A task writes the settings in a way that the draft would miss. The message is the reason."""


@dataclass
class _Play:
    """A play of the draft."""

    hosts: object
    variables: dict[str, Any] = field(default_factory=dict)
    """The keys ``vars`` and ``vars_files``."""
    roles: dict[Path, dict[str, Any]] = field(default_factory=dict)
    """The parameters of each role."""
    tasks: list[dict[str, Any]] = field(default_factory=list)


def advise_rendering(folder: Path, files: Mapping[str, Path]) -> Advice | None:
    """Return how to render the files of every broker and proxy, or None if Ansible writes none.

    Raise NotRenderable if the draft might miss one.
    """
    project = _Project(folder, files)
    plays = project.list_plays()
    if not any(re.search("rabbit|haproxy", str(play.tasks)) for play in plays):  # keepalived alone serves other things
        return None

    base = project.base
    rendered = base / RENDERED_FOLDER
    lines = [f"mkdir -p {quote_path(rendered)}"]
    for role in dict.fromkeys(role for play in plays for role in play.roles):
        stub = quote_path(base / _ROLES_FOLDER / role.name)
        parts = " ".join(quote_path(part) for part in _list_variable_folders(role))
        lines.append(f"mkdir -p {stub} && cp -R {parts} {stub}")
    for number, path in enumerate(project.list_setup_files(), start=1):  # so that the plan names the missing policies
        lines.append(f"cp {quote_path(path)} {quote_path(rendered / f'setup-{number}.yml')}")
    run_playbook = f"ansible-playbook -i {project.find_inventory()} {LOCAL_OPTIONS} {quote_path(base / PLAYBOOK)}"
    lines.append(f"{NO_FACT_CACHE} {run_playbook}")

    when = "to render them into a folder per host"
    series = UNKNOWN_SERIES
    if named := find_named_version(files):
        series = choose_testable_series(named.version)
        when += f" and test them on RabbitMQ {series} ({named.place} names {named.version})"
    lines.append(f"rmqha verify {quote_path(rendered)} --version={series}")
    text = _FIRST_PLAY + "".join(_format_play(play) for play in plays)
    if clean(text) != text:  # the user would copy a draft that masking has damaged
        raise NotRenderable("it would contain a secret")
    return advise(NewFile(os.path.relpath(base / PLAYBOOK, folder), text), Command("\n".join(lines)), when=when)


def _list_variable_folders(role: Path) -> list[Path]:
    return [role / name for name in ("defaults", "vars") if (role / name).is_dir()]


def _format_play(play: _Play) -> str:
    body: dict[str, Any] = {"hosts": play.hosts, "gather_facts": False, **play.variables}
    if play.roles:
        body["roles"] = [{"role": f"{_ROLES_FOLDER}/{role.name}", **words} for role, words in play.roles.items()]
    make_folders = {
        "file": {"path": _HOST_FOLDER + "/etc/{{ item }}", "state": "directory"},
        "loop": ["rabbitmq/conf.d", "haproxy/conf.d", "keepalived"],
    }
    write_address = {"copy": {"content": _HOSTS_LINE, "dest": f"{_HOST_FOLDER}/etc/hosts"}}
    body["tasks"] = [make_folders, write_address, *play.tasks]
    return yaml.safe_dump([body], sort_keys=False, default_flow_style=None, width=1000)


class _Project:
    """The playbooks and roles in a folder."""

    def __init__(self, folder: Path, files: Mapping[str, Path]) -> None:
        self._folder = folder
        self._paths = [path for name, path in files.items() if not _is_part_of_draft(Path(name))]
        self._documents = {path: _read_list(path) for path in self._paths if path.suffix in (".yml", ".yaml")}
        self._playbooks = [path for path, items in self._documents.items() if any("hosts" in item for item in items)]
        self._playbooks = [path for path in self._playbooks if not _is_test_of_role(path.relative_to(folder))]
        parents = [path.parent for path in self._paths]
        self._roles = list(dict.fromkeys(parent.parent for parent in parents if _is_part_of_role(parent)))
        self._visited: set[Path] = set()
        self._task_variables: set[str] = set()
        """The variables that tasks set while they run. The draft lacks them."""
        self.base = min((path.parent for path in self._playbooks), key=lambda path: len(path.parts), default=folder)
        """The folder of the draft. Ansible looks for ``group_vars`` there."""

    def list_plays(self) -> list[_Play]:
        """Return the plays that write settings. A role that no playbook names gets a play for the user to complete."""
        plays = []
        for playbook in self._playbooks:
            plays += [self._read_play(playbook, item) for item in self._documents[playbook] if "hosts" in item]
        for role in self._roles:
            if role not in self._visited:
                play = _Play("BROKER_GROUP")
                self._add_role(play, role, {})
                if "rabbit" not in str([task.get("template") for task in play.tasks]):
                    play.hosts = "PROXY_GROUP"
                if "rabbit" in str(play.tasks) or "haproxy" in str(play.tasks):
                    plays.append(play)

        if not self._playbooks and not self._roles:
            plays += self._list_plays_of_loose_templates()

        for path, tasks in self._documents.items():
            is_unreached = path not in self._visited and "tasks" in path.parent.parts[-2:]
            if is_unreached and any(self._list_tasks(path, tasks, path.parent.parent, [], depth=0)):
                raise NotRenderable(f"no playbook of the folder reaches the tasks in {self._name(path)}")
        self._require_all_templates(plays)
        self._refuse_task_variables()
        return [play for play in plays if play.tasks]

    def _name(self, path: Path) -> str:
        return os.path.relpath(path, self._folder)

    def _list_plays_of_loose_templates(self) -> list[_Play]:
        brokers = _Play("BROKER_GROUP")
        proxies = _Play("PROXY_GROUP")
        templates = [path for path in self._paths if _is_standard_template(path)]
        if len({path.name for path in templates}) < len(templates):  # they are for several environments
            raise NotRenderable("it is unknown which of the templates with the same name apply")
        for path in templates:
            play = brokers if path.stem in BROKER_KINDS else proxies
            play.tasks.append(self._build_standard_task(path))
        return [brokers, proxies] if "haproxy" in str(proxies.tasks) else [brokers]

    def _build_standard_task(self, template: Path) -> dict[str, Any]:
        source = os.path.relpath(template, self.base)
        return {"template": {"src": source, "dest": _HOST_FOLDER + MAIN_FILES[template.stem]}}

    def _require_all_templates(self, plays: Sequence[_Play]) -> None:
        """Raise NotRenderable if RabbitMQ or HAProxy has templates, but the draft writes none of its files."""
        tasks = [task for play in plays for task in play.tasks]
        for program in ("rabbitmq", "haproxy"):
            names = [path.name for path in self._paths if path.suffix == ".j2" and program in path.name]
            if any(_SETTINGS_NAME.search(name) for name in names) and program not in str(tasks):
                raise NotRenderable(f"no task that writes the files of {program} was understood")

    def _refuse_task_variables(self) -> None:
        """Raise NotRenderable if a task sets a variable that has a default, which the draft would silently use."""
        for path in self._paths:
            if path.suffix == ".j2" or not _VARIABLE_FOLDERS.isdisjoint(path.parts):
                words = set(re.findall(r"\w+", read_head(path)))
                if set_variables := sorted(words & self._task_variables):
                    raise NotRenderable(
                        f"a task sets {format_list(set_variables)}, which {self._name(path)} also mentions"
                    )

    def _list_task_variables(self, task: Mapping[str, Any]) -> Iterator[str]:
        if "set_fact" in task:
            yield from _read_arguments(task, "set_fact").keys() - {"cacheable"}
        if "block" in task or not task.keys().isdisjoint(_INCLUDING_MODULES):
            yield from _as_mapping(task.get("vars"))
        if "include_vars" in task:  # the name of its file is often a template
            for path in self._paths:
                is_candidate = path.parent.name == "vars" and path.stem != "main"
                if is_candidate or path.name in str(task["include_vars"]):
                    yield from _TOP_LEVEL_KEY.findall(read_head(path))

    def list_setup_files(self) -> list[Path]:
        return [path for path in self._documents if path in self._visited and has_setup_command(read_head(path))]

    def find_inventory(self) -> str:
        """Return the only inventory as a word of a command, or else a placeholder."""
        candidates = []
        for path in self._paths:
            is_other_file = self._documents.get(path) or _is_part_of_role(path.parent)
            if _INVENTORY_NAME.fullmatch(path.name) and not is_other_file and path.parent.name != "tests":
                candidates.append(path)
        candidates = [path for path in candidates if not _HOSTS_FILE_LINE.search(read_head(path))]
        return quote_path(candidates[0]) if len(candidates) == 1 else "INVENTORY"

    def _read_play(self, playbook: Path, source: Mapping[str, Any]) -> _Play:
        self._visited.add(playbook)
        play = _Play(source["hosts"], {key: source[key] for key in ("vars", "vars_files") if source.get(key)})
        play.tasks += self._list_tasks(playbook, source.get("pre_tasks"), playbook.parent, [], depth=0)
        for entry in _as_list(source.get("roles")):
            parameters = dict(entry) if isinstance(entry, dict) else {"role": entry}
            name = Path(str(parameters.pop("role", "") or parameters.pop("name", ""))).name
            role = next((role for role in self._roles if role.name == name), None)
            if role is not None:
                self._add_role(play, role, parameters)
            elif re.search("rabbit|haproxy", name):  # from Ansible Galaxy
                raise NotRenderable(f"the role {name} is not in the folder")
        for key in ("tasks", "post_tasks"):
            play.tasks += self._list_tasks(playbook, source.get(key), playbook.parent, [], depth=0)
        if play.tasks and playbook.parent != self.base:  # it has other group_vars
            raise NotRenderable("the playbooks are in several folders")
        return play

    def _add_role(self, play: _Play, role: Path, parameters: Mapping[str, Any]) -> None:
        self._visited.add(role)
        conditions = _as_list(parameters.get("when"))
        main_files = [path for path in self._documents if path.parent == role / "tasks" and path.stem == "main"]
        tasks: list[dict[str, Any]] = []
        for path in main_files:
            self._visited.add(path)
            tasks += self._list_tasks(path, self._documents[path], role, conditions, depth=0)
        tasks += self._list_unnamed_templates(role)

        # The parameters of a role apply only to its own tasks.
        variables = {key: value for key, value in parameters.items() if key not in ("when", "tags", "become", "vars")}
        variables |= _as_mapping(parameters.get("vars"))
        for task in tasks:
            if variables:
                task["vars"] = {**_as_mapping(task.get("vars")), **variables}
        play.tasks += tasks
        if _list_variable_folders(role):
            play.roles[role] = {}

    def _list_unnamed_templates(self, role: Path) -> Iterator[dict[str, Any]]:
        """Yield a task for each template of a main file, if the role has no task that would show which are used."""
        texts = [str(items) for path, items in self._documents.items() if role in path.parents]
        if any(re.search(r"\btemplate'", text) for text in texts):
            return
        for path in self._paths:
            if path.parent == role / "templates" and _is_standard_template(path):
                yield self._build_standard_task(path)

    def _list_tasks(
        self, path: Path, tasks: object, owner: Path, conditions: Sequence[object], *, depth: int
    ) -> Iterator[dict[str, Any]]:
        """Yield the draft's task for each one that writes settings. ``owner`` is the folder of the role or playbook."""
        if depth > MAX_DEPTH:
            raise NotRenderable(f"the tasks in {self._name(path)} are nested too deeply")
        for entry in _as_list(tasks):
            task = {key.removeprefix("ansible.builtin."): value for key, value in _as_mapping(entry).items()}
            self._task_variables.update(self._list_task_variables(task))
            all_conditions = [*conditions, *_as_list(task.get("when"))]
            yield from self._list_tasks(path, task.get("block"), owner, all_conditions, depth=depth + 1)
            for module in task.keys() & _INCLUDING_MODULES:
                name = _read_arguments(task, module).get("file") or str(task[module]).partition(" ")[0]
                included = Path(os.path.normpath(path.parent / str(name)))
                if included in self._documents:
                    self._visited.add(included)
                    yield from self._list_tasks(
                        included, self._documents[included], owner, all_conditions, depth=depth + 1
                    )
            if any(_edits_settings(task, module) for module in task.keys() & _EDITING_MODULES):
                raise NotRenderable(f"a task in {self._name(path)} edits the settings in place")
            for module in task.keys() & _WRITING_MODULES:
                if repeated := self._repeat_task(task, module, owner):
                    yield {**repeated, "when": all_conditions} if all_conditions else repeated

    def _repeat_task(self, task: Mapping[str, Any], module: str, owner: Path) -> dict[str, Any] | None:
        arguments = _read_arguments(task, module)
        source = str(arguments.get("src", ""))
        destination = str(arguments.get("dest", ""))
        repeated_keys = {key: task[key] for key in _REPEATED_KEYS if key in task}
        names = f"{source} {destination} {repeated_keys}"
        may_be_settings = "{{" in destination and _SETTINGS_NAME.search(names)
        if not (_PROGRAM_FOLDER.search(names) or may_be_settings) or _UNNEEDED_FILE.search(f"{source} {destination}"):
            return None
        if ".." in destination or arguments.get("remote_src") or "delegate_to" in task:
            raise NotRenderable(f"the task for {source or destination} depends on the servers")

        target = f"{_HOST_FOLDER}/{destination.lstrip('/')}"
        if not source:
            return {module: {"content": arguments.get("content", ""), "dest": target}, **repeated_keys}
        usual_folder = owner / ("templates" if module == "template" else "files")
        is_beside_owner = owner / source in self._paths or not usual_folder.is_dir()
        source_path = (owner if is_beside_owner else usual_folder) / source
        if "{{" not in source and not source_path.exists():  # Ansible finds it elsewhere, or another task creates it
            raise NotRenderable(f"{self._name(source_path)} does not exist")
        return {module: {"src": os.path.relpath(source_path, self.base), "dest": target}, **repeated_keys}


def _is_part_of_draft(path: Path) -> bool:
    """Return whether the user has created this file by following an earlier draft."""
    is_copied_playbook = path.parent.name == RENDERED_FOLDER and path.match("setup-*.yml")
    return path.name == PLAYBOOK or is_copied_playbook or _ROLES_FOLDER in path.as_posix()


def _is_standard_template(path: Path) -> bool:
    return path.suffix == ".j2" and path.stem in MAIN_FILES and path.stem != "nginx.conf"


def _is_part_of_role(folder: Path) -> bool:
    if folder.name not in ("tasks", "templates", "defaults", "files"):
        return False
    role = folder.parent
    return role.parent.name == "roles" or any((role / "tasks" / name).is_file() for name in ("main.yml", "main.yaml"))


def _is_test_of_role(path: Path) -> bool:
    return not {"tests", "molecule"}.isdisjoint(path.parts)


def _edits_settings(task: Mapping[str, Any], module: str) -> bool:
    if module in ("shell", "command"):
        text = str(task[module])
        return bool(re.search(r">|\b(?:sed|tee|cp|mv)\b", text) and _PROGRAM_FOLDER.search(text))
    arguments = _read_arguments(task, module)
    destination = str(arguments.get("path") or arguments.get("dest"))
    is_in_other_folder = destination.startswith("/") and not _PROGRAM_FOLDER.search(destination)
    return not is_in_other_folder and bool(_SETTINGS_NAME.search(destination) or _PROGRAM_FOLDER.search(destination))


def _read_arguments(task: Mapping[str, Any], module: str) -> dict[str, Any]:
    """Return a module's arguments, which may be a mapping or words such as ``src=a.j2``."""
    value = task[module]
    if isinstance(value, dict):
        return value
    words = {key: text.strip("\"'") for key, text in _KEY_AND_VALUE.findall(str(value))}
    return {**_as_mapping(task.get("args")), **words}


def _as_list(value: object) -> list[Any]:
    if value is None:
        return []
    return value if isinstance(value, list) else [value]


def _as_mapping(value: object) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}


def _read_list(path: Path) -> list[dict[str, Any]]:
    """Return the plays or tasks in a file, with substitutes for passwords. Any other file has none."""
    try:
        root = parse_nodes(read_head(path))
    except yaml.YAMLError:
        return []
    remaining = MAX_NODES

    def convert(node: yaml.Node, key: str, depth: int) -> Any:
        nonlocal remaining
        remaining -= 1
        if remaining < 0 or depth > 4 * MAX_DEPTH:  # aliases can make a small file endless
            raise NotRenderable(f"{path.name} is too large")
        if isinstance(node, yaml.MappingNode):
            entries = {}
            for name, value in node.value:
                # The values below a confidential key are confidential too.
                deciding_key = key if _CONFIDENTIAL_NAME.search(key) else str(name.value)
                entries[str(name.value)] = convert(value, deciding_key, depth + 1)
            return entries
        if isinstance(node, yaml.SequenceNode):
            return [convert(item, key, depth + 1) for item in node.value]
        may_be_secret = node.tag.endswith((":str", ":int")) and not node.value.startswith("/")
        if node.tag == "!vault" or (may_be_secret and _CONFIDENTIAL_NAME.search(key)):
            return SUBSTITUTE
        try:
            return yaml.constructor.SafeConstructor().construct_object(node)
        except (yaml.YAMLError, ValueError):
            return node.value

    if not isinstance(root, yaml.SequenceNode):
        return []
    return [item for item in convert(root, "", 0) if isinstance(item, dict)]
