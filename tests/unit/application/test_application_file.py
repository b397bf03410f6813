from __future__ import annotations

import json

import pytest

from pytest_rmqha.application.compose_file import EXAMPLE_VARIABLES, MAX_SERVICES, read_application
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
    variables = file.services["worker"].settings["environment"]
    assert (file.judged, set(file.services)) == (("worker",), {"worker", "db"})
    assert (variables["LOGIN"], variables["AMQP_URL"]) == ("for-worker", EXAMPLE_VARIABLES["AMQP_URL"])


def test_broker_in_the_file_is_replaced_by_the_stack(read):
    file = read(worker={**WORKER, "depends_on": ["mq"]}, mq={"image": "rabbitmq:4"})
    assert (list(file.services), file.broker_names) == (["worker"], ("mq",))
    assert file.services["worker"].settings["depends_on"] == {}


def test_label_without_its_counterpart_is_noted(read):
    assert any("only rmqha.sent is set" in note for note in read(worker=label(sent=r"sent (\d+)")).notes)


@pytest.mark.parametrize(
    ("services", "message"),
    [
        ({"worker": {"image": "shop/worker"}}, "at least one service with the label rmqha.role: app"),
        ({"worker": WORKER, "other": label(role="ap")}, "label rmqha.role of service other"),
        ({"worker": label(send="x")}, "rmqha.send"),
        ({"worker": label(sent="(")}, "is the message id. To do: correct it"),
        ({"worker": label(sent="(a)(b)")}, "write other groups as"),
        ({"worker": label(sent="a*")}, "at least one character"),
        ({f"worker{number}": WORKER for number in range(MAX_SERVICES + 1)}, f"at most {MAX_SERVICES}"),
    ],
)
def test_invalid_label_is_named(read, services, message):
    with pytest.raises(UserInputError, match=message):
        read(**services)


@pytest.mark.parametrize("count", [{"deploy": {"replicas": 2}}, {"scale": "2"}])
def test_each_replica_runs_and_is_judged_under_a_user_of_its_own(read, count):
    file = read(api={**label(sent=r"sent (\S+)"), **count}, **{"api-1": {"image": "nginx", "depends_on": ["api"]}})

    assert file.judged == ("api-2", "api-3")
    for name in file.judged:
        assert file.services[name].settings["environment"]["AMQP_USER"] == f"for-{name}"
        assert file.names[name] == (name, "api")
        assert (name, "sent") in file.patterns
    assert tuple(file.services["api-1"].settings["depends_on"]) == file.judged


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"scale": -1}, "replicas of service worker: got -1"),
        ({"scale": 2, "deploy": {"replicas": 3}}, "got 2 and 3"),
        ({"scale": MAX_SERVICES + 1}, "counting each replica"),
        ({"scale": 0}, "it has 0 replicas"),
        ({"profiles": ["jobs"]}, "set COMPOSE_PROFILES=jobs"),
    ],
)
def test_an_application_that_cannot_run_as_stated_is_refused(read, keys, message):
    with pytest.raises(UserInputError, match=message):
        read(worker={**WORKER, **keys})


def test_omissions_are_listed(read, monkeypatch):
    limits = {"resources": {"limits": {"cpus": "1", "memory": "1g"}}}
    api = {**WORKER, "extra_hosts": ["db:198.18.0.9"], "deploy": limits, "depends_on": ["spare", "worker"]}
    services = {"api": api, "worker": {**WORKER, "profiles": ["jobs"]}, "spare": {**WORKER, "scale": 0}}

    file = read(**services)

    assert file.notes == (
        "worker: neither started nor judged, because its profile is inactive; set COMPOSE_PROFILES=jobs.",
        "spare: not started, because it has 0 replicas.",
        "api: the copy ignores extra_hosts.",
        "api: the copy runs without deploy.resources.limits.cpus.",
    )
    assert (file.judged, file.services["api"].settings["depends_on"]) == (("api",), {})
    monkeypatch.setenv("COMPOSE_PROFILES", "jobs")
    assert read(**services).judged == ("api", "worker")


@pytest.mark.parametrize(
    "broker",
    [
        {"build": {"dockerfile_inline": "ARG TAG=4\nFROM rabbitmq:${TAG} AS base\nFROM base"}},
        {"image": "shop/bus", "volumes": ["data:/var/lib/rabbitmq"]},
        {"image": "shop/bus", "ports": ["5673:5672"]},
        {"image": "rabbitmq:4", "profiles": ["local"]},
    ],
)
def test_a_broker_is_recognised_without_the_official_image(read, broker):
    file = read(worker={**WORKER, "links": ["mq:bus"]}, mq=broker)

    assert (list(file.services), file.broker_names) == (["worker"], ("mq", "bus"))


def test_a_client_is_not_taken_for_a_broker(read):
    feeder = {"image": "shop/feeder", "volumes": ["certificates:/etc/rabbitmq/certs"]}

    assert read(worker=WORKER, feeder=feeder, metrics={"image": "shop/rabbitmq-exporter"}).broker_names == ()


def test_an_override_file_is_listed_and_the_advice_applies_it(read, tmp_path):
    (tmp_path / "app.override.yml").write_text("services: {worker: {scale: 2}}")

    (note,) = read(worker=WORKER).notes

    assert note.startswith("app.override.yml is not read")
    (tmp_path / "both.yaml").write_text(note.split("'")[1])
    both = read_application(tmp_path / "both.yaml")
    assert (both.judged, both.notes) == (("worker-1", "worker-2"), ())
