"""The fields of an agreement file, shared by its reader, its JSON schema and the manual."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from pytest_rmqha.model.budgets import BUDGETS
from pytest_rmqha.model.findings.assumptions import CONFIRMED
from pytest_rmqha.model.findings.known_failures import BOUND_ROUTES, MADE_FOR
from pytest_rmqha.model.objectives import SITUATIONS

# The top-level keys. Each holds a list of entries, except for the load.
OBJECTIVES = "objectives"
DEVIATIONS = "deviations"
LOSSY_QUEUES = "lossy_queues"
RECOVERY_POINTS = "recovery_points"
KNOWN_FAILURES = "known_failures"
LOAD = "load"

SAFETY = "no exception is possible for a lost message, a second leader or a second VIP holder"

FIELDS: Mapping[str, Mapping[str, str]] = {
    OBJECTIVES: {
        "situation": "what happens to the stack",
        "measure": "the metric that the objective limits",
        "seconds": "the limit, which replaces the default",
    },
    DEVIATIONS: {
        "scenario": "id of the scenario whose failure is accepted",
        "measure": "the metric that exceeds its limit",
        "seconds": "the worst value that is accepted",
        "owner": "who is responsible for it",
        "reason": "why it is accepted",
        "expires": "the last day on which it applies, such as 2027-03-31",
    },
    LOSSY_QUEUES: {
        "pattern": "a regular expression for queue names, in Python's syntax",
        "vhost": "the vhost of these queues; without it, every vhost",
        "reason": "why they may lose messages",
    },
    RECOVERY_POINTS: {
        "pattern": "a regular expression for queue names, in Python's syntax",
        "vhost": "the vhost of these queues; without it, every vhost",
        "seconds": "how long before the cut a lost message may have been published",
        "reason": "why this loss is accepted",
    },
    KNOWN_FAILURES: {
        "cause": "id of the rule that names the cause, or of the scenario whose failure no rule explains",
        "subjects": "the queues, ports, VIPs or roles that have the defect",
        "effects": "the checks that fail because of it",
        MADE_FOR: "what the stack had when the list was made; a stack that has less fails the check",
        BOUND_ROUTES: "the dead-letter routes that led to a queue, and their queues; cutting one fails the check",
        CONFIRMED: "the assumptions of a change that the owner has checked on the hosts, as the draft names them",
        "rule": "id of the rule that finds the defect in the files",
        "scenario": "id of the scenario that fails",
        "test": "one test of that scenario; without it, all of them",
        "check": "the check that fails",
        "subject": "the queue, balancer or other part that it concerns, as the draft names it",
        "blocked_by": "id of the scenario whose known failure leaves this one undecided",
        "owner": "who is responsible for it",
        "reason": "why it is not repaired yet",
        "expires": "the last day on which it applies, such as 2027-03-31",
    },
}
"""The fields of each list's entries, with their descriptions."""
DEFECT = "defect"
NEVER = "never"
DEFECT_FIELDS = {
    DEFECT: "id of the rule whose defect is accepted; a loss or an outage that a fault shows still fails",
    "subjects": "the queues, policies or other subjects that it may concern; without this field, all of them",
    "owner": "who is responsible for it",
    "reason": "why it is accepted",
    "expires": f"the last day on which it applies, such as 2027-03-31, or {NEVER}",
}
"""The fields of a deviation that accepts a defect of the files, instead of a missed time limit."""
REQUIRED_DEFECT_FIELDS = [field for field in DEFECT_FIELDS if field != "subjects"]
CONFIRMATION_FIELDS = {CONFIRMED: FIELDS[KNOWN_FAILURES][CONFIRMED], "owner": "who has checked them"}
HOSTS = "how many hosts have it; without this field, all of them"
SUBJECT_FIELDS = {
    "subject": "the queue, port, VIP or role, as the draft names it",
    "value": "the defective setting, or the quantity that has a bound",
    "at_most": "the highest value that is accepted",
    "at_least": "the lowest value that is accepted",
    "ceiling": "for a slow timer, the longest wait that it explains, in seconds",
    "hosts": HOSTS,
}
SAME_SUBJECTS = "those of the cause"
EFFECT_FIELDS = {
    "scenario": "id of the scenario that fails",
    "test": "one test of that scenario; without it, all of them",
    "check": "the check that fails",
    "subjects": f"a list of what the check fails for, or '{SAME_SUBJECTS}'",
    "hosts": HOSTS,
    "seconds": "the longest time that is accepted",
    "at_least": "the fewest connections that are accepted",
    "messages": "the most messages that may be lost, unread or otherwise harmed; without this field, any number",
    "cut_short": "true if the run stops waiting for the outage to end, so that its length is not known",
    "until_repaired": "true if the outage does not end until the fault is repaired, or the stack stays unhealthy",
}


class LoadField(NamedTuple):
    """What a field of the load counts, and its valid range."""

    description: str
    minimum: int
    maximum: int


SIZE = "message_size"
LOAD_FIELDS: Mapping[str, LoadField] = {
    "rate": LoadField("messages per second", minimum=20, maximum=20_000),
    SIZE: LoadField("bytes per message", minimum=64, maximum=262_144),
    "backlog": LoadField("messages that wait in queues", minimum=0, maximum=500_000),
    "connections": LoadField("idle client connections", minimum=0, maximum=2000),
}
MOST_BYTES = {"rate": 10_000_000, "backlog": 200_000_000}
"""The limits of these fields multiplied by the message size. All brokers share one machine's disk and memory."""
KEYS = (*FIELDS, LOAD)
OPTIONAL = frozenset({"vhost"})
KNOWN_FAILURE_TERMS = ("owner", "reason", "expires")
KNOWN_FAILURE_FORMS = (("rule", "subject"), ("scenario", "check"), ("scenario", "blocked_by"))
"""Beside its terms, a single entry needs the fields of one of these."""
CAUSE_FIELDS = ("cause", "subjects", "effects", *KNOWN_FAILURE_TERMS)
SINGLE_FIELDS = ("rule", "scenario", "test", "check", "subject", "blocked_by", *KNOWN_FAILURE_TERMS)
LISTS: Mapping[str, str] = {
    OBJECTIVES: "your own service levels, which replace the defaults",
    DEVIATIONS: f"missed time limits and defects of the files that are accepted; {SAFETY}",
    LOSSY_QUEUES: "queues that lose messages by design; the report lists them, but they are not tested",
    RECOVERY_POINTS: "queues that may lose their latest messages in a power cut, and in no other fault",
    KNOWN_FAILURES: "defects and failures that --fail-on-new lets pass for a limited time; the verdict stays",
}
WITH_UNIT = r"^([0-9][0-9. _]*[A-Za-z]+ ?)+$"  # 1m 30s, or 4 KiB
SHAPES: Mapping[str, Mapping[str, Any]] = {
    "situation": {"enum": list(SITUATIONS)},
    "measure": {"enum": list(BUDGETS)},
    "seconds": {"type": ["number", "string"], "exclusiveMinimum": 0, "pattern": WITH_UNIT},
    SIZE: {"type": ["integer", "string"], "pattern": WITH_UNIT},
    "expires": {"type": "string", "format": "date"},
    "at_most": {"type": "number", "minimum": 0},
    "at_least": {"type": "number", "minimum": 0},
    "ceiling": {"type": ["number", "string"], "exclusiveMinimum": 0, "pattern": WITH_UNIT},
    "hosts": {"type": "integer", "minimum": 1},
    "messages": {"type": "integer", "minimum": 0},
    "cut_short": {"type": "boolean"},
    "until_repaired": {"type": "boolean"},
    MADE_FOR: {"type": "object", "minProperties": 1, "additionalProperties": {"type": "integer", "minimum": 0}},
}
"""The JSON schema of each field that is not plain ``TEXT``."""
TEXT: Mapping[str, Any] = {"type": "string", "minLength": 1}


def list_required(name: str) -> list[str]:
    """Return the fields that every entry of a list must have."""
    return [field for field in FIELDS[name] if field not in OPTIONAL]


def schema() -> dict[str, Any]:
    """Return the JSON schema for editors. The reader also accepts any case, spaces for ``_`` and quoted numbers."""
    properties = {name: _build_list_schema(name) for name in FIELDS}
    properties[LOAD] = _build_load_schema()
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Objectives and deviations agreed for a RabbitMQ stack (pytest --rmq-agreement)",
        "type": "object",
        "additionalProperties": False,
        "minProperties": 1,
        "properties": properties,
    }


def _build_load_schema() -> dict[str, Any]:
    properties = {}
    for name, field in LOAD_FIELDS.items():
        properties[name] = {
            "description": field.description,
            "type": "integer",
            "minimum": field.minimum,
            "maximum": field.maximum,
            **SHAPES.get(name, {}),
        }
    return {
        "description": "the load under which outages are measured",
        "type": "object",
        "additionalProperties": False,
        "minProperties": 1,
        "properties": properties,
    }


def _build_list_schema(name: str) -> dict[str, Any]:
    entry = _build_known_schema() if name == KNOWN_FAILURES else _build_entry_schema(FIELDS[name], list_required(name))
    if name == DEVIATIONS:
        subjects = {"type": "array", "items": TEXT}
        of_defect = _build_entry_schema(DEFECT_FIELDS, REQUIRED_DEFECT_FIELDS, subjects=subjects, expires=TEXT)
        entry = {"anyOf": [entry, of_defect]}
    return {"description": LISTS[name], "type": "array", "items": entry}


def _build_known_schema() -> dict[str, Any]:
    subject = _build_entry_schema(SUBJECT_FIELDS, ["subject"])
    subjects_of_effect = {"anyOf": [{"const": SAME_SUBJECTS}, {"type": "array", "items": TEXT}]}
    effect = _build_entry_schema(EFFECT_FIELDS, ["scenario", "check"], subjects=subjects_of_effect)
    entry = _build_entry_schema(
        FIELDS[KNOWN_FAILURES],
        [],
        subjects={"type": "array", "items": {"anyOf": [TEXT, subject]}},
        effects={"type": "array", "items": effect},
        bound_routes={"type": "array", "items": TEXT},
        confirmed={"type": "array", "items": TEXT},
    )
    forms = [[MADE_FOR], [BOUND_ROUTES], list(CONFIRMATION_FIELDS), ["cause", "subjects"], ["cause", "effects"]]
    forms += [[*form, *KNOWN_FAILURE_TERMS] for form in KNOWN_FAILURE_FORMS]
    return entry | {"anyOf": [{"required": form} for form in forms]}


def _build_entry_schema(fields: Mapping[str, str], required: list[str], **own_shapes: Any) -> dict[str, Any]:
    shapes = {**SHAPES, **own_shapes}
    return {
        "type": "object",
        "additionalProperties": False,
        "required": required,
        "properties": {field: {"description": text, **shapes.get(field, TEXT)} for field, text in fields.items()},
    }
