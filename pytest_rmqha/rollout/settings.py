"""Reads the settings that a broker runs with: its applications' environments, its plugins and its runtime's limits."""

from __future__ import annotations

import re
from typing import Any

from pytest_rmqha.node import Node

# Other applications, such as mnesia and amqp_client, change their environment as they run, and so does dist_auto_connect.
# A string may be a secret, so only numbers and atoms leave the broker; anything else is replaced by its hash.
LIST_SETTINGS = (
    'Own = [A || {A, _, _} <- application:which_applications(), lists:prefix("rabbit", atom_to_list(A))], '
    "Apps = Own ++ [kernel, ra, aten, osiris, syslog, sysmon_handler], "
    "All = [{A, K, V} || A <- Apps, {K, V} <- application:get_all_env(A), K =/= dist_auto_connect] "
    "++ [{plugins, A, running} || A <- rabbit_plugins:active()] "
    "++ [{erlang, K, erlang:system_info(K)} || K <- [process_limit, port_limit, atom_limit, schedulers]], "
    '[case (is_number(V) or is_atom(V)) and (re:run(atom_to_list(K), "pass|secret|token|key|cookie") =:= nomatch) of '
    "true -> {A, K, shown, V}; false -> {A, K, hashed, erlang:phash2(V, 1 bsl 32)} end || {A, K, V} <- All]."
)
SETTING = re.compile(r"\{(\w+),\s*([^,\s]+),\s*(shown|hashed),\s*([^}]+)\}")


def read_settings(node: Node) -> dict[str, dict[str, Any]]:
    """Return the settings by their description, which names the broker: each is compared only with itself."""
    return {
        f"setting {application}.{key} of {node}": {
            "broker": node.service,
            "running value" if form == "shown" else "value": int(value) if value.isdigit() else value,
        }
        for application, key, form, value in SETTING.findall(node.evaluate(LIST_SETTINGS))
    }
