"""Imports definitions into a cluster that has formed, in batches, so that a large export shows progress."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import quote

from pytest_rmqha.adapters.management import Rejected
from pytest_rmqha.config.diagnosis.rejections import explain_rejection
from pytest_rmqha.config.rabbitmq.definitions import parse_definitions
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import DefinitionsRejected, NoAnswer, NoVerdict, ToolFailed, UnsupportedSetting, UserInputError
from pytest_rmqha.outside import BrokerApi
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.waiting import seconds

BATCH_SIZES = {"queues": 50, "exchanges": 500, "bindings": 500, "parameters": 500}
"""The sections are imported in this order. Parameters are last because a shovel declares missing queues."""
BATCH_WITHIN = seconds(120)
NEEDED_BY_QUEUES = ("operator_policy", "vhost-limits")
BROKER_UNAVAILABLE = re.compile(r"(?<![\w-])(timeout|timed out|noproc|nodedown|noconnection|cluster_not_formed)\b")
"""The API answers 400 to its own failures too, as in ``{timeout,{gen_server,call,...}}``."""


def import_file(api: BrokerApi, file: ConfigFile, timeline: Timeline) -> None:
    """Import one file. Raise DefinitionsRejected if the broker rejects it, and NoVerdict if the import times out.

    A missing plugin raises UnsupportedSetting, because the cluster that exported the file may well have it.
    """
    __tracebackhide__ = True  # definitions hold passwords
    for progress, body in split_into_batches(parse_definitions(file)):
        with timeline.waiting(f"bring-up: importing {file.name}: {progress}"):
            try:
                api.ask("POST", "definitions", body, timeout=BATCH_WITHIN.seconds)
            except NoAnswer as error:
                raise NoVerdict(
                    f"the broker did not import {progress} of {file.name} within {BATCH_WITHIN}. This machine is probably "
                    f"too slow for these definitions: use more cores, or --rmq-budget-scale ({error})"
                ) from None
            except ToolFailed as error:
                if not isinstance(error, Rejected) or not error.answer:
                    raise ToolFailed(f"the import of {progress} of {file.origin} failed: {error}") from None
                rejection = explain_rejection([file], error.answer)
                if not rejection.is_recognised and BROKER_UNAVAILABLE.search(error.answer):
                    raise NoVerdict(
                        f"the broker was not ready to import {progress} of {file.name} ({error.reason}). "
                        "Repeat the run on a less busy machine"
                    ) from None
                if rejection.needs_plugin:
                    message = "the definitions need a plugin that the tested brokers lack"
                    raise UnsupportedSetting(message, [rejection.location]) from None
                raise DefinitionsRejected("the broker rejects the definitions", [rejection.location]) from None


def copy_vhost(api: BrokerApi, source: str, target: str, timeline: Timeline) -> None:
    """Give the vhost ``target`` the policies, exchanges, queues and bindings of ``source``, and its default queue type."""
    definitions = api.definitions()
    if (vhost := next((one for one in api.get("vhosts", 15) if one["name"] == source), None)) is None:
        known = ", ".join(one["name"] for one in definitions["vhosts"] if one["name"] != target)
        raise UserInputError("label rmqha.vhost", source, f"a vhost of the stack ({known})", "correct the label")
    if (queue_type := vhost.get("default_queue_type", "undefined")) != "undefined":
        api.ask("PUT", f"vhosts/{quote(target, safe='')}", {"default_queue_type": queue_type}, timeout=15)
    copies = {
        section: [{**one, "vhost": target} for one in definitions.get(section, ()) if one.get("vhost") == source]
        for section in ("policies", "parameters", "queues", "exchanges", "bindings")
    }
    copies["parameters"] = [one for one in copies["parameters"] if one.get("component") in NEEDED_BY_QUEUES]
    with timeline.waiting(f"a copy of vhost {source}"):
        for _, body in split_into_batches(copies):
            api.ask("POST", "definitions", body, timeout=BATCH_WITHIN.seconds)


def split_into_batches(definitions: Mapping[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Split definitions into requests, each with a description of what it holds."""
    parameters = definitions.get("parameters") or []
    early = [one for one in parameters if one.get("component") in NEEDED_BY_QUEUES]
    late = [one for one in parameters if one.get("component") not in NEEDED_BY_QUEUES]
    rest = {key: value for key, value in definitions.items() if key not in BATCH_SIZES}
    yield "users, vhosts and policies", {**rest, "parameters": early}
    for section, size in BATCH_SIZES.items():
        entries = late if section == "parameters" else definitions.get(section) or []
        for first in range(0, len(entries), size):
            batch = entries[first : first + size]
            yield f"{section} {first + 1} to {first + len(batch)} of {len(entries)}", {section: batch}
