"""Asks the running brokers of a copy which of the user's plugins and files they lack.

A broker starts without a plugin that it cannot find, and reads many files only when it needs them. Whatever dropped
the part, be it the image, a mount or ``rmqha collect``, the broker shows the result. What the run has replaced on
purpose, such as a private key, is present and therefore not reported.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.copy.site_settings import locate_line
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, find_file
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSettings, read_settings
from pytest_rmqha.formats.rabbitmq.plugins import read_enabled_plugins
from pytest_rmqha.formats.references import find_absolute_includes, find_erlang_strings, find_paths_in_value
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, make_missing_part
from pytest_rmqha.stack.node import Node

ADD_PLUGIN = (
    "Name an image that has the plugin with --rmq-image, and for an upgrade with --rmq-upgrade-via and "
    "--rmq-upgrade-to. If your brokers do not run it, remove it from the list."
)
ADD_FILE = "Add the file to the tested folder, or name an image that has it with --rmq-image."

# Erlang that returns the version, the running applications, the plugins in the broker's own list, which an image or a
# start script may have written, and the positions of the absent PATHS. Each answer is a tuple of a tag and a word.
INSPECT = (
    "{ok, File} = application:get_env(rabbit, enabled_plugins_file), "
    "Paths = [base64:decode(Path) || Path <- [PATHS]], "
    "[{version, rabbit_misc:version()}] "
    "++ [{running, Name} || {Name, _, _} <- application:which_applications(30000)] "
    "++ [{enabled, Name} || Name <- rabbit_plugins:read_enabled(File)] "
    "++ [{absent, N} || {N, Path} <- lists:zip(lists:seq(0, length(Paths) - 1), Paths), not filelib:is_file(Path)]."
)
_ANSWER = re.compile(r"""\{(version|running|enabled|absent),\s*['"]?([^'"}]+)['"]?\}""")
"""Matches ``{running,rabbit}`` and ``{version,"4.3.6"}``."""
_LOG_KEY = re.compile(r"(?<![a-z])(?:logs?|logger|lager|syslog)(?![a-z])")
"""Matches in ``log.dir`` and ``kernel.logger.handler.file``. The copy logs to the console instead."""
_USER_CHOSEN_NAME = re.compile(r"(signing_keys|shovels|resource_servers|oauth_providers)\.(?!map$)[^.]+")
"""Matches ``signing_keys.log-in``, whose last part says nothing about the setting. A ``map`` holds a key itself."""
_OUTPUT_KEY = re.compile(
    r"(?:data|wal|mnesia|core|expand|dump|tmp|temp|cache|backup|output)[._]dir(?:ectory)?$"
    r"|tracing\.dir(?:ectory)?$"
    r"|(?:pid|dump|output|feature_flags)_file$"
)
"""Matches in ``ra.wal_data_dir`` and ``mnesia.dir``: the folders and files that a broker creates."""
_URL_KEY = re.compile(r"(?:prefix|ws_path|endpoint_path|endpoint|url|prometheus\.path)$")
"""Matches in ``management.path_prefix`` and ``web_stomp.ws_path``."""
_TEXT_KEY = re.compile(
    r"vhost|virtual_host|_query\b|\bqueries\b|permissions|_tags\b"
    r"|(?<![a-z])(?:name|user|username|queue|exchange|topic|routing_key|address|pattern)$"
    r"|(?<![a-z])(?:pass|password|passcode|passphrase|secret|secret_key|token|cookie|map)$"
)
"""Matches in ``mqtt.vhost`` and ``default_pass``: names and secrets, which may begin with a slash."""
_KUBERNETES_KEY = re.compile(r"^cluster_formation\.k8s\.|peer_discovery_k8s\.")
"""Matches in ``cluster_formation.k8s.token_path``. Only Kubernetes supplies that file, and it is outside the stack."""
_KEYS_WITHOUT_INPUT = (_LOG_KEY, _OUTPUT_KEY, _URL_KEY, _TEXT_KEY, _KUBERNETES_KEY)


def record_missing_parts(stack: Parts) -> None:
    """Add what each broker lacks to ``stack.missing_parts``. All brokers must be running."""
    for node in stack.nodes:
        for part in find_missing_parts(node, stack.config_files[node.service]):
            if part not in stack.missing_parts:
                stack.missing_parts.append(part)


def find_missing_parts(node: Node, files: Sequence[ConfigFile]) -> Iterator[Difference]:
    """Yield the enabled plugins that do not run on a broker, and the absent files that its settings name."""
    references = _list_named_files(files)
    answers = _inspect(node, [reference.text for reference in references])
    version = answers["version"][0]

    stated_plugins, _ = read_enabled_plugins(files) or (set(), "")
    enabled = {name.strip("'") for name in stated_plugins}.union(answers["enabled"]) - {"", "ALL"}
    for plugin in sorted(enabled.difference(answers["running"])):
        yield make_missing_part(DifferenceKind.PLUGIN, plugin, _locate_plugin(plugin, files), broker_version=version)

    for position in answers["absent"]:
        file, line, path = references[int(position)]
        location = locate_line(file, line, f"the copy does not have {path}", fix=ADD_FILE)
        yield make_missing_part(DifferenceKind.FILE, path, location, broker_version=version)


def _list_named_files(files: Sequence[ConfigFile]) -> list[SourceLine]:
    """Return the paths that the broker's settings tell it to read. The key decides, and the folder does not."""
    settings = read_settings(files)
    references = []
    for file, line, key, value in _iter_values(settings):
        if _may_name_input(key):
            references += [SourceLine(file, line, path) for path in find_paths_in_value(value)]
    for file in settings.files:
        references += find_absolute_includes(file)
    return references


def _iter_values(settings: BrokerSettings) -> Iterator[tuple[ConfigFile, int, str, str]]:
    """Yield the file, line, key and text of each value."""
    # The effective settings lack the strings in nested Erlang terms, and in a file that cannot be parsed.
    erlang_files = [file for file in settings.files if file.target.endswith(".config")]
    for setting in settings.values.values():
        if setting.file not in erlang_files:
            yield setting.file, setting.line, setting.key, setting.value
    for file in erlang_files:
        for line, key, text in find_erlang_strings(file):
            yield file, line, key, text


def _may_name_input(key: str) -> bool:
    general_key = _USER_CHOSEN_NAME.sub(r"\1", key)
    return not any(pattern.search(general_key) for pattern in _KEYS_WITHOUT_INPUT)


def _inspect(node: Node, paths: Sequence[str]) -> dict[str, list[str]]:
    """Return the broker's answers to ``INSPECT`` by tag. Raise NoVerdict if they cannot be read."""
    encoded_paths = [base64.b64encode(path.encode()).decode() for path in paths]  # so that none is read as Erlang
    output = node.evaluate(INSPECT.replace("PATHS", ", ".join(f'"{path}"' for path in encoded_paths)))

    answers: dict[str, list[str]] = {"version": [], "running": [], "enabled": [], "absent": []}
    for tag, word in _ANSWER.findall(output):
        answers[tag].append(word)
    if not answers["version"] or "rabbit" not in answers["running"]:
        raise NoVerdict(f"{node} did not say which plugins it runs; its answer was: {output[:200]}")
    return answers


def _locate_plugin(plugin: str, files: Sequence[ConfigFile]) -> Location:
    why = f"{plugin} does not run in the copy"
    mention = re.compile(rf"\b{re.escape(plugin)}\b")
    for file in (find_file(files, "rabbitmq-env.conf"), find_file(files, "enabled_plugins")):
        if file is None:
            continue
        for number, line in file.bare_lines:
            if mention.search(line):
                return locate_line(file, number, why, fix=ADD_PLUGIN)
    return Location("enabled_plugins", text="the broker's image or environment enables it", why=why, fix=ADD_PLUGIN)
