"""Imports definitions into a cluster that has formed, in batches, so that a large export shows progress."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any
from urllib.parse import quote

from pytest_rmqha.backends.clients.management import Rejected
from pytest_rmqha.base.timeline import BRING_UP, Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import DefinitionsRejected, NoAnswer, NoVerdict, ToolFailed, UnsupportedSetting, UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import parse_definitions
from pytest_rmqha.formats.definitions.leftovers import NO_LEFTOVERS, Leftovers
from pytest_rmqha.model.protocols import BrokerApi
from pytest_rmqha.rules.definitions.rejections import explain_rejection

BATCH_SIZES = {"queues": 50, "exchanges": 500, "bindings": 500, "parameters": 500}
"""The sections are imported in this order. Parameters are last because a shovel declares missing queues."""
BATCH_WITHIN = seconds(120)
MARKER = "marker rmq_vhost_like"
OPERATOR_POLICY = "operator_policy"
NEEDED_BY_QUEUES = (OPERATOR_POLICY, "vhost-limits")  # the parameters that must exist before any queue
QUOTED_NAME = re.compile(r"'[^']*'")  # 'orders.timeout'
BROKER_UNAVAILABLE = re.compile(r"(?<![\w-])(timeout|timed out|noproc|nodedown|noconnection|cluster_not_formed)\b")
"""The API answers 400 to its own failures too, as in ``{timeout,{gen_server,call,...}}``."""


def import_file(api: BrokerApi, file: ConfigFile, timeline: Timeline, leftovers: Leftovers = NO_LEFTOVERS) -> None:
    """Import one file. Raise DefinitionsRejected if the broker rejects it, and NoVerdict if the import times out.

    A missing plugin raises UnsupportedSetting, because the cluster that exported the file may well have it.
    """
    __tracebackhide__ = True  # definitions hold passwords
    for progress, body in split_into_batches(leftovers.omit_from(parse_definitions(file))):
        with timeline.waiting(f"{BRING_UP} importing {file.name}: {progress}"):
            try:
                api.ask("POST", "definitions", body, timeout=BATCH_WITHIN.seconds)
            except NoAnswer as error:
                raise NoVerdict(
                    f"the broker did not import {progress} of {file.name} within {BATCH_WITHIN}. "
                    "This machine is probably too slow for these definitions: "
                    f"use more cores, or --rmq-budget-scale ({error})"
                ) from None
            except ToolFailed as error:
                raise _explain_failed_import(error, file, progress) from None


def _explain_failed_import(error: ToolFailed, file: ConfigFile, progress: str) -> Exception:
    """Return the error to raise, which depends on whether the broker or the definitions are at fault."""
    __tracebackhide__ = True
    if not isinstance(error, Rejected) or not error.answer:
        return ToolFailed(f"the import of {progress} of {file.origin} failed: {error}")

    rejection = explain_rejection([file], error.answer)
    if not rejection.is_recognised and BROKER_UNAVAILABLE.search(QUOTED_NAME.sub("", error.answer)):
        return NoVerdict(
            f"the broker was not ready to import {progress} of {file.name} ({error.reason}). "
            "Repeat the run on a less busy machine"
        )
    if rejection.needs_plugin:
        return UnsupportedSetting("the definitions need a plugin that the tested brokers lack", [rejection.location])
    return DefinitionsRejected("the broker rejects the definitions", [rejection.location])


def copy_vhost(api: BrokerApi, source: str, target: str, timeline: Timeline) -> None:
    """Give the vhost ``target`` the default queue type, policies, exchanges, queues and bindings of ``source``."""
    _copy_queue_type(api, source, target, asked_by="label rmqha.vhost")
    copies = _read_as(api, source, target, ("policies", "parameters", "queues", "exchanges", "bindings"))
    copies["parameters"] = [entry for entry in copies["parameters"] if entry.get("component") in NEEDED_BY_QUEUES]

    with timeline.waiting(f"a copy of vhost {source}"):
        for _, body in split_into_batches(copies):
            api.ask("POST", "definitions", body, timeout=BATCH_WITHIN.seconds)


def copy_policies(api: BrokerApi, source: str, target: str, *, asked_by: str = MARKER) -> None:
    """Give the vhost ``target`` the default queue type, the policies and the operator policies of ``source``."""
    _copy_queue_type(api, source, target, asked_by=asked_by)
    copies = _read_as(api, source, target, ("policies", "parameters"))
    copies["parameters"] = [entry for entry in copies["parameters"] if entry.get("component") == OPERATOR_POLICY]
    api.ask("POST", "definitions", copies, timeout=BATCH_WITHIN.seconds)


def _copy_queue_type(api: BrokerApi, source: str, target: str, *, asked_by: str) -> None:
    vhosts = {vhost["name"]: vhost for vhost in api.get("vhosts", 15) if vhost["name"] != target}
    if source not in vhosts:
        raise UserInputError(asked_by, source, f"a vhost of the stack ({', '.join(vhosts)})", "correct the name")
    queue_type = vhosts[source].get("default_queue_type", "undefined")
    if queue_type != "undefined":
        api.ask("PUT", f"vhosts/{quote(target, safe='')}", {"default_queue_type": queue_type}, timeout=15)


def _read_as(api: BrokerApi, source: str, target: str, sections: Sequence[str]) -> dict[str, list[dict[str, Any]]]:
    """Return the entries of the vhost ``source`` in these sections, as if they were those of ``target``."""
    definitions = api.definitions()
    copies = {}
    for section in sections:
        originals = [entry for entry in definitions.get(section, ()) if entry.get("vhost") == source]
        copies[section] = [{**entry, "vhost": target} for entry in originals]
    return copies


def split_into_batches(definitions: Mapping[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Split definitions into requests, each with a description of what it holds."""
    parameters = definitions.get("parameters") or []
    early_parameters = [entry for entry in parameters if entry.get("component") in NEEDED_BY_QUEUES]
    late_parameters = [entry for entry in parameters if entry.get("component") not in NEEDED_BY_QUEUES]
    unbatched = {key: value for key, value in definitions.items() if key not in BATCH_SIZES}
    yield "users, vhosts and policies", {**unbatched, "parameters": early_parameters}

    remaining = {**definitions, "parameters": late_parameters}
    for section, size in BATCH_SIZES.items():
        entries = remaining.get(section) or []
        for first in range(0, len(entries), size):
            batch = entries[first : first + size]
            yield f"{section} {first + 1} to {first + len(batch)} of {len(entries)}", {section: batch}
