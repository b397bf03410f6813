"""Finds policies, definitions and settings that a deployment gets from a job, a script or an operator."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.importers.common.listing import list_near_top, read_head
from pytest_rmqha.importers.overrides import FILE_NAME

NOT_APPLIED = (
    "the policies or definitions set there are MISSING from the run, so its verdict on replication and message loss "
    "may not hold for your queues. Run rabbitmqctl export_definitions, and name the file under 'definitions:' in "
    f"{FILE_NAME}"
)
_POLICIES_NOT_APPLIED = (
    "the policies set there are MISSING from the run. If a queue needs one to keep its messages, the scenarios about "
    "your queues are undecided. Run rabbitmqctl export_definitions, and name the file under 'definitions:' in "
    f"{FILE_NAME}"
)
_SCRIPT_NAME = re.compile(
    r"(?i)makefile|justfile|vagrantfile|[^.]*(?:init|setup)[^.]*|setup.*\.ya?ml|.*\.(?:(?:ba)?sh|ps1|bat|cmd|py)"
)
"""Matches ``Makefile``, ``init-cluster`` or ``policies.sh``: the files that someone may run after the start."""
_INSTRUCTIONS_NAME = re.compile(r"(?i)readme.*")
"""Matches ``README.md``, which may tell the operator to set a policy by hand."""
_POLICY_COMMAND = re.compile(
    r"^(?![ \t]*#).*?"  # a line that is not a comment
    r"(?:(?:set|clear)_(?:operator_)?policy"  # rabbitmqctl set_policy
    r"|rabbitmqadmin.*(?:declare.*policy|policies declare)"  # rabbitmqadmin declare policy
    r"|rabbitmq_policy:"  # Ansible's module
    r"|api/policies)",  # curl http://mq1:15672/api/policies/%2f/ha
    re.MULTILINE,
)
_IMPORT_COMMAND = re.compile(
    r"^(?![ \t]*#).*?(?:import_definitions|rabbitmqadmin.*import|api/definitions)", re.MULTILINE
)
"""Matches ``rabbitmqctl import_definitions`` or ``curl http://mq1:15672/api/definitions``, unless it is a comment."""
_SETTINGS_EDIT = re.compile(
    r"^[^#\n]*?(?:>[ \t]*|\b(?:tee|sed -i)[^\n|]*? )[\"']?"
    r"/etc/(?:rabbitmq/(?:rabbitmq|advanced|conf\.d/)|haproxy/haproxy\.cfg|keepalived/keepalived\.conf)",
    re.MULTILINE,
)
"""Matches ``echo heartbeat = 5 >> /etc/rabbitmq/rabbitmq.conf``, and the same with ``tee`` or ``sed -i``."""
_SETTINGS_COPY = re.compile(r"\b(?:cp|mv|ln) [^\n;&|]{1,200} [\"']?/etc/rabbitmq(?!/enabled_plugins)")
"""Matches ``cp /config/prod.conf /etc/rabbitmq/rabbitmq.conf``."""
_EXPORT_KEY = re.compile(
    r'"(?:rabbit(?:mq)?_version"\s*:\s*"\d|(?:vhosts|queues|exchanges|policies|permissions)"\s*:\s*\[)'
)
"""Matches ``"rabbit_version": "3`` or ``"queues": [``. An export may have any name, so its content decides."""
_DEFINITIONS_NAME = re.compile(
    r"(?:.*[-_.])?(?:definitions|defs)(?:[-_.].*)?\.json"  # prod-definitions.json
    r"|(?:(?:rabbit|rmq|mq).*[-_.])?export\.json"  # rabbit_mq1_export.json
    r"|rabbit_.+_\d{4}-\d+-\d+\.json"  # a download from the management UI
    r"|topology\.json",
    re.IGNORECASE,
)
_MINOR_KEY = re.compile(r'"(?:users|bindings|(?:global_)?parameters)"\s*:\s*\[|"vhost"\s*:')
"""Matches ``"users": [`` or ``"vhost":``. Other programs have such keys too."""
_CLUSTER_COMMAND = re.compile(r"join_cluster|import_definitions|queue[-_]type|ha-mode\W*(?:[:=]|all|exactly|nodes)")
"""Matches in a command that joins brokers or may replicate queues, such as ``"ha-mode":``, but not ``grep ha-mode``."""
_AGREEMENT_KEY = re.compile(r"^(?:known_failures|deviations):", re.MULTILINE)
"""Matches a key of an agreement, whose entries quote the lines of defects."""
_RECIPE_NAME = re.compile(r"(?i).*dockerfile.*|.*\.(?:ya?ml|tf)")
"""Matches ``Dockerfile`` or ``compose.yaml``: the files that may have commands in them, without being scripts."""
_RUNS_CONTAINER = re.compile(r"\b(?:docker|podman) (?:container )?(?:run|create)\s")
"""Matches the start of ``docker run -d haproxy:2.8``."""
_HAPROXY_IMAGE = re.compile(r"[\s/]haproxy(?:-alpine|-debian|-ubuntu)?(?:[:@\s]|$)")
"""Matches the end of ``docker run haproxy``, but not that of ``docker run prom/haproxy-exporter``."""
_HOST_NETWORK_OR_CHECK = re.compile(r"""--net(?:work)?[= ]["']?host\b|\s-c(?: -[fV]|\s*$)""")
"""Matches ``--network host``, and the option in ``haproxy -c -f FILE``, which only checks a file."""
_CONTINUATION = re.compile(r"\\\r?\n")
"""Matches a backslash at the end of a line."""


def describe_skipped_setup(deployment: Deployment) -> str:
    """Return what follows from the deployment's ``skipped_setup``, and what to do."""
    return _POLICIES_NOT_APPLIED if deployment.is_imported_by_setup else NOT_APPLIED


def list_setup_commands(deployment: Deployment) -> Iterator[SourceLine]:
    """Yield the commands that join brokers or may replicate queues, from scripts, recipes and instructions."""
    paths = []
    for service in deployment.services.values():
        paths += [file.origin for file in service.files if file.is_script]
    for path in list_near_top(deployment.folder):
        is_other_project = "compose" in path.name and path.suffix in (".yml", ".yaml")
        has_commands = any(name.fullmatch(path.name) for name in (_SCRIPT_NAME, _INSTRUCTIONS_NAME, _RECIPE_NAME))
        if has_commands and not is_other_project:
            paths.append(path)
    paths += deployment.project_files
    paths += [container.line.file.origin for container in deployment.containers.values()]

    for path in dict.fromkeys(paths):
        text = read_head(path)
        if _CLUSTER_COMMAND.search(text) and not _AGREEMENT_KEY.search(text):
            file = ConfigFile(
                name=path.name, origin=path, target="", content=text.encode(), mode=0o644, folder=deployment.folder
            )
            yield from _select_cluster_commands(file)


def _select_cluster_commands(file: ConfigFile) -> Iterator[SourceLine]:
    # An application's own declaration says nothing about the queues that others declare without a type.
    is_program = file.name.endswith(".py")
    for number, line in enumerate(file.lines, 1):
        code = line.strip().partition(" #")[0]
        if code.startswith("#") or (is_program and "x-queue-type" in code):
            continue
        if _CLUSTER_COMMAND.search(code):
            yield SourceLine(file, number, code)


def find_isolated_haproxy(deployment: Deployment) -> str:
    """Return the name of a script or a note that starts a server's HAProxy outside the server's network, if any."""
    if deployment.containers or not deployment.topology.vip:
        return ""
    for path in list_near_top(deployment.folder):
        for line in _CONTINUATION.sub(" ", read_head(path)).splitlines():
            if line.lstrip().startswith("#") or not _RUNS_CONTAINER.search(line):
                continue
            if _HAPROXY_IMAGE.search(line) and not _HOST_NETWORK_OR_CHECK.search(line):
                return path.name
    return ""


def edits_settings(script: str) -> bool:
    """Return whether a script writes, edits or replaces a file of settings."""
    return bool(_SETTINGS_EDIT.search(script) or _SETTINGS_COPY.search(script))


def find_settings_edits(files: Mapping[str, Path]) -> list[str]:
    """Return the first place in each script that writes or edits the settings of a broker or a proxy."""
    places = []
    for name, path in files.items():
        text = read_head(path) if _SCRIPT_NAME.fullmatch(path.name) else ""
        if edit := _SETTINGS_EDIT.search(text):
            line = text.count("\n", 0, edit.end()) + 1
            places.append(f"{name}:{line}")
    return places


def has_setup_command(text: str) -> bool:
    """Return whether the text has a command that sets a policy or imports definitions."""
    return has_policy_command(text) or has_import_command(text)


def has_policy_command(text: str) -> bool:
    return _POLICY_COMMAND.search(_CONTINUATION.sub(" ", text)) is not None


def has_import_command(text: str) -> bool:
    return _IMPORT_COMMAND.search(text) is not None


def has_definitions_name(path: Path) -> bool:
    return _DEFINITIONS_NAME.fullmatch(path.name) is not None


def is_export(path: Path) -> bool:
    """Return whether the file is meant as definitions. Other text, such as a comment, may precede the JSON."""
    head = read_head(path)
    if path.name == "definitions.json" and _MINOR_KEY.search(head):
        return True
    if _EXPORT_KEY.search(head) is None:
        return False
    is_about_vhosts = path.suffix.lower() == ".json" and '"vhost' in head
    return head.lstrip().startswith("{") or is_about_vhosts or has_definitions_name(path)


def find_setup_files(unused: Mapping[str, Path], *, has_definitions: bool) -> list[str]:
    """Return the names of the files that set up the brokers. A README counts only if there are no definitions."""
    names = []
    for name, path in unused.items():
        is_script = _SCRIPT_NAME.fullmatch(path.name)
        is_instructions = not has_definitions and _INSTRUCTIONS_NAME.fullmatch(path.name)
        if (is_script or is_instructions) and has_setup_command(read_head(path)):
            names.append(name)
    return names
