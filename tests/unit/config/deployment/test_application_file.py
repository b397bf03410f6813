from __future__ import annotations

import json

import pytest

from pytest_rmqha.config.deployment.application import EXAMPLE_VARIABLES, MAX_SERVICES, read_application
from pytest_rmqha.errors import UserInputError

WORKER = {"image": "shop/worker", "labels": {"rmqha.role": "app"}}


@pytest.fixture
def read(tmp_path):
    def read_services(**services):
        file = tmp_path / "app.yaml"
        file.write_text(json.dumps({"services": services}))
        return read_application(file, lambda name: {**EXAMPLE_VARIABLES, "AMQP_USER": f"for-{name}"})

    return read_services


def label(**labels):
    return {**WORKER, "labels": {"rmqha.role": "app", **{f"rmqha.{key}": text for key, text in labels.items()}}}


def test_each_service_gets_its_own_variables_and_only_labelled_ones_are_judged(read):
    environment = {"LOGIN": "${AMQP_USER}", "AMQP_URL": "amqp://elsewhere.test"}
    file = read(worker={**WORKER, "environment": environment}, db={"image": "postgres"})
    found = file.services["worker"].settings["environment"]
    assert (file.judged, set(file.services)) == (("worker",), {"worker", "db"})
    assert (found["LOGIN"], found["AMQP_URL"]) == ("for-worker", EXAMPLE_VARIABLES["AMQP_URL"])


def test_the_file_s_own_broker_is_replaced_by_the_stack(read):
    file = read(worker={**WORKER, "depends_on": ["mq"]}, mq={"image": "rabbitmq:4"})
    assert (list(file.services), file.broker_names) == (["worker"], ("mq",))
    assert file.services["worker"].settings["depends_on"] == {}


def test_one_label_alone_is_noted(read):
    assert any("only rmqha.sent is set" in note for note in read(worker=label(sent=r"sent (\d+)")).notes)


@pytest.mark.parametrize(
    ("services", "message"),
    [
        ({"worker": {"image": "shop/worker"}}, "at least one service with the label rmqha.role: app"),
        ({"worker": WORKER, "other": label(role="ap")}, "label rmqha.role of service other"),
        ({"worker": label(send="x")}, "rmqha.send"),
        ({"worker": label(sent="(")}, "unterminated subpattern"),
        ({"worker": label(sent="(a)(b)")}, "write other groups as"),
        ({"worker": label(sent="a*")}, "at least one character"),
        ({f"worker{number}": WORKER for number in range(MAX_SERVICES + 1)}, f"at most {MAX_SERVICES}"),
    ],
)
def test_a_mistake_is_named(read, services, message):
    with pytest.raises(UserInputError, match=message):
        read(**services)
