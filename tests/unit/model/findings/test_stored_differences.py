"""A difference keeps its stored form, and its effect, in a manifest and in a plan."""

import pytest
from pydantic import TypeAdapter

from pytest_rmqha.base.masking import known
from pytest_rmqha.model.findings.difference import Effect
from pytest_rmqha.model.findings.stored_differences import StoredAsAssumption, StoredAsMissingPart
from tests.support.manifests import manifest, parse, scenario

ASSUMPTION = {
    "kind": "user",
    "subject": "monitor",
    "text": "the run creates the user monitor",
    "host": "mq1",
    "file": "/srv/stack/lb1/haproxy.cfg",
    "line": 12,
    "position": "lb1/haproxy.cfg:12",
    "is_essential": True,
    "is_invented": True,
    "command": "rabbitmqctl list_users",
    "precondition": "as root",
    "remedy": "Declare the user.",
    "confirmed_by": "operations",
}


@pytest.mark.parametrize(
    ("is_essential", "is_invented", "effect"),
    [
        (False, False, Effect.NAMED_IF_NEW),
        (False, True, Effect.NAMED),
        (True, False, Effect.UNDECIDED_IF_NEW),
        (True, True, Effect.UNDECIDED),
    ],
)
def test_assumption_keeps_its_effect(is_essential, is_invented, effect):
    stored = ASSUMPTION | {"is_essential": is_essential, "is_invented": is_invented, "confirmed_by": ""}
    adapter = TypeAdapter(StoredAsAssumption)

    difference = adapter.validate_python(stored)

    assert (difference.effect, difference.is_blocking) == (effect, is_essential)
    assert adapter.dump_python(difference, mode="json") == stored


@pytest.mark.parametrize(("line", "position"), [(12, "lb1/haproxy.cfg:12"), (0, "lb1/haproxy.cfg"), (0, "")])
def test_assumption_keeps_its_position(line, position):
    stored = ASSUMPTION | {"line": line, "position": position}
    adapter = TypeAdapter(StoredAsAssumption)

    assert adapter.dump_python(adapter.validate_python(stored), mode="json") == stored


def test_missing_part_keeps_its_form_and_makes_a_run_incomplete():
    location = {"file": "enabled_plugins", "line": 1, "why": "the image lacks it"}
    stored = {"kind": "plugin", "name": "my_plugin", "version": "4.3.6", "location": location}
    adapter = TypeAdapter(StoredAsMissingPart)

    difference = adapter.validate_python(stored)

    assert difference.effect is Effect.INCOMPLETE
    assert adapter.dump_python(difference, mode="json", exclude_defaults=True) == stored


def test_masking_reaches_the_differences_of_a_manifest():
    secret = "Zq7hunter2Zq7"
    part = {"kind": "file", "name": f"/etc/{secret}", "version": "", "location": {"file": "a.conf", "fix": secret}}
    assumption = ASSUMPTION | {"text": f"it logs in with {secret}", "command": f"login {secret}"}
    run = parse(manifest("a", scenario("test_a"), format=3, missing_parts=[part], unconfirmed=[assumption]))
    assert str(run.as_dict()).count(secret) >= 4

    known.learn([secret])

    assert secret not in str(known.masked_data(run.as_dict()))
