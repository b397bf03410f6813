"""The file that a set-up job imports is imported, and the policies that the job sets decide nothing."""

import json
from contextlib import nullcontext
from unittest.mock import MagicMock, Mock

import pytest
import yaml

from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.describe import describe
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.plan.selection.tests import Marks
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.stash import INPUTS, SETTINGS
from pytest_rmqha.rules.definitions.missing_policies import find_unjudged_queues
from tests.support.advice import write_files

IMPORT = "rabbitmqctl import_definitions /in/topology.json\n"
POLICY = """rabbitmqctl set_policy ha '.' '{"ha-mode": "all"}'\n"""
QUORUM = {"x-queue-type": "quorum"}
ARGUMENTS = {
    "plain.1": {},
    "quorum": QUORUM,
    "expiring": {**QUORUM, "x-message-ttl": 1000},
    "delayed": {**QUORUM, "x-message-ttl": 1000, "x-dead-letter-exchange": ""},
}
QUEUES = [{"name": name, "vhost": "/", "durable": True, "arguments": ARGUMENTS[name]} for name in ARGUMENTS]
JOB = {"image": "rabbitmq:3.13", "entrypoint": ["sh", "/in/prepare.sh"], "volumes": ["./init:/in"]}


def load(folder, script, files=None, job=JOB, **sections):
    broker = {"image": "rabbitmq:3.13-management", "volumes": ["./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf"]}
    services = {name: {**broker, "hostname": name} for name in "abc"}
    project = {
        "compose.yaml": yaml.safe_dump({"services": {**services, "prepare": job}}),
        "rabbitmq.conf": "",
        "init/prepare.sh": script,
        "init/topology.json": json.dumps({"queues": QUEUES, **sections}),
    }
    write_files(folder, {**project, **(files or {})})
    return load_deployment(folder)


def list_unjudged(deployment, series="3.13"):
    patterns = find_unjudged_queues(Configuration.of_deployment(deployment), Series(series))
    return [name for name in [*ARGUMENTS, "plain-1"] if any(pattern.matches("/", name) for pattern in patterns)]


def test_job_that_only_imports_leaves_nothing_missing(tmp_path):
    deployment = load(tmp_path, IMPORT, {"staging.json": json.dumps({"queues": []})})

    assert deployment.imported.origin == tmp_path / "init/topology.json"
    assert "The run imports init/topology.json, in place of init/prepare.sh." in deployment.substitutions
    assert (deployment.skipped_setup, list_unjudged(deployment)) == ((), [])


def test_file_is_found_under_the_name_that_the_job_gives_it(tmp_path):
    command = "curl -T /defs.json http://a:15672/api/definitions"
    job = {"image": "curlimages/curl", "command": command, "volumes": ["./init/topology.json:/defs.json"]}

    assert load(tmp_path, "", job=job).imported.origin.name == "topology.json"


@pytest.mark.parametrize(
    ("script", "sections"),
    [
        (POLICY, {}),
        ("# once topology.json\nrabbitmqctl import_definitions /secrets/live.json\n", {}),
        ("curl http://a:15672/api/definitions >/in/topology.json\n", {}),
        (IMPORT + IMPORT.replace("topology", "more"), {}),
        (IMPORT, {"exchanges": [{"name": "x", "vhost": "added-by-the-job"}]}),
        (IMPORT, {"permissions": [{"user": "added-by-the-job", "vhost": "/"}]}),
        (IMPORT, {"users": [{"name": "app", "password_hash": "${HASH}"}]}),
    ],
    ids=["not-named", "comment", "export", "two-files", "vhost", "user", "placeholder"],
)
def test_file_that_may_not_work_alone_stays_missing(tmp_path, script, sections):
    deployment = load(tmp_path, script, {"init/more.json": json.dumps({"queues": []})}, **sections)

    assert deployment.imported is None
    assert "init/topology.json" in deployment.skipped_setup


@pytest.mark.parametrize(
    ("series", "settings", "names"),
    [
        ("3.13", "", ["plain.1", "expiring"]),
        ("3.12", "default_queue_type = quorum\n", ["expiring"]),
        ("4.1", "", ["expiring"]),
    ],
)
def test_only_queues_that_the_missing_policy_could_protect_are_unjudged(tmp_path, series, settings, names):
    deployment = load(tmp_path, IMPORT + POLICY, {"rabbitmq.conf": settings})

    assert describe(deployment).assumptions[0].startswith("init/prepare.sh: the policies set there are MISSING")
    assert list_unjudged(deployment, series) == names


@pytest.mark.parametrize("command", ["rabbitmqctl clear_policy ha\n", "rabbitmqadmin \\\n declare policy name=ha\n"])
def test_other_change_of_a_policy_stays_missing(tmp_path, command):
    assert load(tmp_path, IMPORT + command).skipped_setup == ("init/prepare.sh",)


def test_stated_export_has_every_queue_judged(tmp_path):
    deployment = load(tmp_path, IMPORT + POLICY, {"rmqha.yaml": "definitions: init/topology.json"})

    assert (deployment.is_imported_by_setup, deployment.skipped_setup, list_unjudged(deployment)) == (False, (), [])


def test_stage_exempts_the_unjudged_queues_besides_those_of_the_agreement(tmp_path, monkeypatch):
    stack = Mock(configuration=Configuration.of_deployment(load(tmp_path, IMPORT + POLICY)), series=Series("4.1"))
    agreement = AgreementTerms(lossy_queues=(LossyQueues("quorum", "a cache"),))
    config = Mock(stash={SETTINGS: Mock(), INPUTS: Mock(agreement=agreement)})
    item = Mock(config=config, stash={MARKS: Marks()})
    monkeypatch.setattr(stage_fixture, "open_stage", lambda *_, **__: nullcontext(MagicMock()))
    for name in ("get_objectives", "may_mirror", "is_scenario"):
        monkeypatch.setattr(stage_fixture, name, Mock())

    with stage_fixture._open_stage_of(item, stack, "test", is_loaded=False) as stage:
        exempt = [name for name in ARGUMENTS if any(each.matches("/", name) for each in stage.lossy_queues)]

    assert exempt == ["quorum", "expiring"]
