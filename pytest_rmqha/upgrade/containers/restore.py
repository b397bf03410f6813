"""Imports a cluster's export into a new broker, in a short-lived container without a network."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.docker.engine import ENGINE_ERRORS
from pytest_rmqha.backends.containers.members.member_setup import PreflightContainer
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.base.masking.known import clean_log
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.stack.node import Node
from pytest_rmqha.stack.state import NAMES
from pytest_rmqha.upgrade.backup import RejectedEntry

FOLDER = "/rmqha-restore"
BASE_SECONDS = 180
SECONDS_PER_ENTRY = 0.2
MAX_OUTPUT_LENGTH = 400
RESULT = re.compile(r"^rejected: (\[.*\])$", re.MULTILINE)  # rejected: [["policies",0,"Validation failed ..."]]

# The user's own files would make the new broker look for its peers, addresses and boot definitions. So it gets from a
# running broker only what decides whether an entry is accepted. The result is JSON in base64: the files by name.
READ_SETUP = """
Keys = [permit_deprecated_features, default_queue_type],
Settings = [{Key, Value} || {Key, Value} <- application:get_all_env(rabbit), lists:member(Key, Keys)],
Format = fun(Term) -> iolist_to_binary(io_lib:format("~w.~n", [Term])) end,
base64:encode(iolist_to_binary(rabbit_json:encode(#{
  <<"advanced.config">> => Format([{rabbit, Settings}]),
  <<"enabled_plugins">> => Format(rabbit_plugins:active()),
  <<"plugins_dir">> => unicode:characters_to_binary(application:get_env(rabbit, plugins_dir, ""))
}))).
"""

# An import ends at its first error. After one, each entry is therefore imported alone, in the order in which they
# depend on each other. The result has a row for each rejection: the section, the entry's index and the reason.
IMPORT = """
{ok, Text} = file:read_file("export.json"),
Export = rabbit_json:decode(Text),
Import = fun(Definitions) ->
  case catch rabbit_definitions:import_raw(iolist_to_binary(rabbit_json:encode(Definitions))) of
    ok -> [];
    {error, Words} when is_binary(Words) -> [Words];
    Term -> [unicode:characters_to_binary(io_lib:format("~tp", [Term]))]
  end
end,
Version = maps:with([<<"rabbit_version">>, <<"rabbitmq_version">>], Export),
Sections = [
  <<"users">>, <<"vhosts">>, <<"permissions">>, <<"topic_permissions">>, <<"global_parameters">>, <<"policies">>,
  <<"queues">>, <<"exchanges">>, <<"bindings">>, <<"parameters">>
],
ImportEach = fun() ->
  [[Section, Index, Reason] ||
    Section <- Sections,
    Entries <- [maps:get(Section, Export, [])],
    {Index, Entry} <- lists:zip(lists:seq(0, length(Entries) - 1), Entries),
    Reason <- Import(maps:put(Section, [Entry], Version))]
end,
Rows = case Import(Export) of
  [] -> [];
  [Failure] -> [[null, null, Failure] | ImportEach()]
end,
ok = file:write_file("result.json", rabbit_json:encode(Rows)).
"""

SCRIPT = f"""
cd {FOLDER}
for name in $(env | grep -o '^RABBITMQ_[A-Z_]*'); do
  unset "$name"
done
# Debian's wrappers in /usr/sbin would change the user and the folder.
export PATH="/usr/lib/rabbitmq/bin:$PATH:/opt/rabbitmq/sbin"
export HOME="$PWD"
export RABBITMQ_NODENAME=rabbit@localhost
export RABBITMQ_CONF_ENV_FILE="$PWD/rabbitmq-env.conf"
export RABBITMQ_CONFIG_FILE="$PWD/rabbitmq.conf"
export RABBITMQ_CONFIG_FILES="$PWD/conf.d"
export RABBITMQ_ADVANCED_CONFIG_FILE="$PWD/advanced.config"
export RABBITMQ_ENABLED_PLUGINS_FILE="$PWD/enabled_plugins"
export RABBITMQ_PLUGINS_DIR="$(cat plugins_dir)"
export RABBITMQ_MNESIA_BASE="$PWD/data"
export RABBITMQ_LOG_BASE="$PWD/log"
export RABBITMQ_PID_FILE="$PWD/pid"
touch rabbitmq.conf rabbitmq-env.conf

rabbitmq-server >boot.txt 2>&1 &
if ! rabbitmqctl wait "$RABBITMQ_PID_FILE" --timeout 120 >/dev/null 2>&1; then
  tail -n 20 boot.txt
  exit 1
fi
rabbitmqctl eval "file:set_cwd(\\"$PWD\\"), $(cat import.erl)" || exit 1
printf '\\nrejected: '
cat result.json
"""


def restore_export(stack: Parts, node: Node, export: Mapping[str, Any]) -> list[RejectedEntry]:
    """Return what a new broker like ``node`` rejects. Raise NoVerdict if the import could not be tried."""
    __tracebackhide__ = True  # definitions hold passwords
    files = {**_read_setup(node), "export.json": json.dumps(export), "import.erl": IMPORT, ".erlang.cookie": "restore"}
    copies = [FileToPut(f"{FOLDER}/{name}", text.encode(), 0o600) for name, text in files.items()]
    # A plugin may be among the broker's own files.
    copies += [FileToPut(file.target, file.content, file.mode) for file in stack.config_files[node.service]]
    entry_count = sum(len(export.get(section, ())) for section in NAMES)

    broker = next(broker for broker in stack.topology.brokers if broker.service == node.service)
    container = PreflightContainer(
        client=endpoint.connect(timeout=60),
        member=replace(broker, environment=()),
        image=stack.composition.image_of(node.service),
        labels=stack.engine.helper_labels,
        environment={},
        limit=BASE_SECONDS + SECONDS_PER_ENTRY * entry_count,
    )
    try:
        output, _certificates = container.run(SCRIPT, copies, ())
    except ENGINE_ERRORS as error:
        output = f"Docker failed: {error}"
    return read_rejections(output, export)


def _read_setup(node: Node) -> dict[str, str]:
    encoded = node.evaluate(READ_SETUP).strip().strip('<">')
    files: dict[str, str] = json.loads(base64.b64decode(encoded))
    return files


def read_rejections(output: str, export: Mapping[str, Any]) -> list[RejectedEntry]:
    """Return the rejections in the output of ``SCRIPT``. The whole export counts only if no entry is to blame."""
    result = RESULT.search(output)
    if result is None:
        words = truncate(" ".join(clean_log(output).split()), MAX_OUTPUT_LENGTH) or "no output"
        raise NoVerdict(
            f"a new broker did not start, or did not finish importing the brokers' export ({words}). "
            "Repeat the run on a less busy machine"
        )

    rejections = []
    for section, index, reason in json.loads(result[1]):
        if section is None:
            rejections.append(RejectedEntry(reason))
        else:
            rejections.append(RejectedEntry(reason, section, export[section][index]))
    return [rejection for rejection in rejections if rejection.section] or rejections
