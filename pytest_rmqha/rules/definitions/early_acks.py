"""Diagnosis rules for shovels and federation links that acknowledge a message before its destination has it."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.formats.definitions.declared_queues import get_name, get_object
from pytest_rmqha.formats.definitions.definitions import Entry, find_entry_line
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.model.queues.shovel import EARLY_ACKS, find_vhost
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.entries import list_defined, quote_member
from pytest_rmqha.rules.engine.examples import Example, FileTexts, definitions_json
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule

_UNSAFE_MODES = ("on-publish", "no-ack")
_KINDS = {"shovel": "shovel", "federation-upstream": "federation upstream"}
_STATIC_MODE = re.compile(r"\{\s*ack_mode\s*,\s*(?P<mode>on_publish|no_ack)\s*\}")
"""Matches ``{ack_mode, no_ack}`` in a static shovel."""
_HARM = "can lose the messages that are under way when a broker or the link fails"


def _build_shovel(ack_mode: str) -> FileTexts:
    value = {"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out", "ack-mode": ack_mode}
    return definitions_json(parameters=[{"vhost": "/", "component": "shovel", "name": "move", "value": value}])


@finder_rule(
    id=EARLY_ACKS,
    title="A shovel or a federation link acknowledges messages too early",
    source="rabbitmq.com/docs/shovel-dynamic",
    harm=Severity.LOSS,
    pattern=r'.*"ack-mode"',
    claims={Certainty.DEFECT: always},
    message=f"unless it waits for the confirm, it {_HARM}",
    fix=(
        "Set ack-mode to on-confirm, or in a static shovel ack_mode to on_confirm. On a running cluster, also set the "
        "whole parameter with 'rabbitmqctl set_parameter'; a static shovel changes when its broker restarts."
    ),
    example=Example(before=_build_shovel("on-publish"), after=_build_shovel("on-confirm")),
)
def find_early_acknowledgements(context: Context) -> Iterator[Place]:
    yield from _find_in_parameters(context)
    yield from _find_in_static_shovels(context)


def _find_in_parameters(context: Context) -> Iterator[Place]:
    for parameter in list_defined(context, "parameters"):
        kind = _KINDS.get(str(parameter.entry.get("component")))
        mode = get_object(parameter.entry, "value").get("ack-mode")
        if kind is None or mode not in _UNSAFE_MODES:
            continue
        name = describe(kind, *get_name(parameter.entry))
        yield Place(
            file=parameter.file,
            number=find_entry_line(parameter.file, "parameters", parameter.entry, "ack-mode"),
            text=quote_member("ack-mode", mode),
            detail=f"{name} has ack-mode {mode}, so it {_HARM}",
            subject=_name_own_destination(parameter.entry) or name,
            depends_on="" if kind == "shovel" else "whether a link uses this upstream",
        )


def _name_own_destination(parameter: Entry) -> str:
    """Return the destination queue of a shovel in this cluster, which the agreement may list among its lossy queues."""
    settings = get_object(parameter, "value")
    uri = settings.get("dest-uri")
    vhost = find_vhost(uri, hosts=()) if isinstance(uri, str) else None
    if vhost is None or "dest-queue" not in settings:
        return ""
    return describe("queue", vhost, str(settings["dest-queue"]))


def _find_in_static_shovels(context: Context) -> Iterator[Place]:
    for file in context.settings.files:
        for number, text in file.bare_lines:
            if setting := _STATIC_MODE.search(text):
                detail = f"a static shovel has ack_mode {setting['mode']}, so it {_HARM}"
                yield Place(file=file, number=number, text=setting[0], detail=detail, subject="static shovel")
