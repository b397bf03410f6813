"""A broker's rejection leads to the entry's line.

The answers in ``rejections.jsonl`` were recorded from RabbitMQ 4.2.5.
"""

import json
from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.rules.definitions.rejections import explain_rejection
from tests.support.rewritten import file

CASES = [json.loads(line) for line in Path(__file__).with_name("rejections.jsonl").read_text().splitlines()]
SOUND = {"vhost": "shop", "name": "sound"}


def make_definitions(body: object) -> ConfigFile:
    return file("definitions.json", json.dumps(body, indent=1), "/etc/rabbitmq/definitions.json")


@pytest.mark.parametrize("at_boot", [False, True])
@pytest.mark.parametrize("case", CASES, ids=lambda case: case["line"])
def test_rejection_names_the_line_and_the_reason_in_words(case, at_boot):
    definitions = make_definitions({case["section"]: [SOUND, case["entry"], SOUND]})
    answer = f"{{error,<<{json.dumps(case['answer'])}>>}}" if at_boot else case["answer"]

    rejection = explain_rejection([definitions], answer)

    location = rejection.location
    assert rejection.is_recognised
    assert location.line is not None
    assert case["line"] in definitions.lines[location.line - 1]
    assert case["why"] in location.why
    assert not set("<>{}[]\\") & set(location.why)
    assert "secret" not in str(location)


@pytest.mark.parametrize("answer", ["function_clause", "invalid arg 'x' for queue 'other' in vhost 'shop'"])
def test_no_line_is_guessed(answer):
    location = explain_rejection([make_definitions({"queues": [SOUND]})], answer).location

    assert (location.line, location.why) == (None, answer)


def test_missing_queue_is_not_confused_with_an_exchange_of_its_name():
    bindings = [{"vhost": "shop", "source": "jobs", "destination": queue} for queue in ("audit", "jobs")]
    answer = '{resources_missing,[{not_found,{resource,<<"shop">>,queue,<<"jobs">>}}]}'

    rejection = explain_rejection([make_definitions({"bindings": bindings})], answer)

    assert rejection.location.text == "binding from jobs to jobs in vhost shop"
