"""When definitions are imported, in which order, and what happens to large or rejected ones."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.clients.management import NoAnswer, Rejected
from pytest_rmqha.backends.containers.backend import validate_files
from pytest_rmqha.backends.containers.startup.definitions import import_file, split_into_batches
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.deployment.origin import find_boot_definitions
from pytest_rmqha.errors import DefinitionsRejected, NoVerdict, ToolFailed, UserInputError
from pytest_rmqha.model.queues.limit import MAX_QUEUES
from pytest_rmqha.rules.definitions.queue_settings import locate_settings
from tests.support.inputs.definitions import bind, export, inventory, policy, queue
from tests.support.inputs.read_folders import format_findings, read


def configured(folder, *entries, settings=None):
    (folder / "definitions.json").write_text(json.dumps(export(*entries), indent=1))
    if settings is not None:
        (folder / "rabbitmq.conf").write_text(settings)
    return read(folder, line="4.3")[1]


@pytest.mark.parametrize(
    ("settings", "at_boot"),
    [(None, False), ("heartbeat = 20\n", False), ("load_definitions = /etc/rabbitmq/definitions.json\n", True)],
)
def test_only_the_users_own_settings_load_definitions_at_boot(tmp_path, settings, at_boot):
    files = configured(tmp_path, queue("q"), settings=settings)

    assert [bool(find_boot_definitions(broker_files)) for broker_files in files.brokers.values()] == [at_boot] * 3
    assert (files.export is None) == at_boot
    assert [file.origin for file in files.definitions] == [tmp_path / "definitions.json"]
    assert ("single replica" in format_findings(tmp_path, line="4.3")) == at_boot


def test_batches_contain_each_entry_once_with_shovels_after_queues():
    parameters = [("parameters", {"component": name}) for name in ("shovel", "operator_policy")]
    definitions = export(*(queue(f"q{n}") for n in range(120)), bind("x", "q0"), *parameters)

    progress, bodies = zip(*split_into_batches(definitions), strict=True)

    assert "queues 101 to 120 of 120" in progress
    assert [entry for body in bodies for entry in body.get("queues", ())] == definitions["queues"]
    assert [body["parameters"][0]["component"] for body in (bodies[0], bodies[-1])] == ["operator_policy", "shovel"]


@pytest.mark.parametrize(
    ("failure", "error", "text"),
    [(NoAnswer("ReadTimeout"), NoVerdict, "too slow"), (ToolFailed("503"), ToolFailed, "definitions.json failed: 503")],
)
def test_slow_or_failed_import_does_not_blame_the_definitions(tmp_path, failure, error, text):
    def ask(*_, **__):
        raise failure

    with pytest.raises(error, match=text):
        import_file(SimpleNamespace(ask=ask), configured(tmp_path).export, Timeline())


@pytest.mark.slow
def test_more_queues_than_the_limit_are_refused_without_an_engine(tmp_path):
    queues = [queue(f"q{n}") for n in range(MAX_QUEUES + 1)]
    validate_files(configured(tmp_path, *queues[1:]))

    with pytest.raises(UserInputError, match="got 2001; expected at most 2000"):
        validate_files(configured(tmp_path, *queues))


def test_only_the_lines_of_the_failing_queue_and_its_own_policy_are_named(tmp_path):
    policies = policy("own", "^q$", expires=5), policy("others", "^other$", expires=5)
    entries = queue("other", delivery_limit=0), queue("q", delivery_limit=0), *policies
    (file,) = configured(tmp_path, *entries).definitions

    places = locate_settings([file], inventory(*entries).queues[1], ["delivery-limit", "expires"], "", "fix")

    limits, timers = ([n for n, line in enumerate(file.lines, 1) if key in line] for key in ("-limit", "expires"))
    assert [f"{place.line}: {place.text}" for place in places] == [
        f'{limits[1]}: "x-delivery-limit": 0',
        f'{timers[0]}: "expires": 5',
    ]


@pytest.mark.parametrize("answer", ["timeout", "{noproc,{gen_server,call,[rabbit_vhost_sup]}}", "operation timed out"])
def test_failure_of_the_broker_with_status_400_is_undecided(tmp_path, answer):
    def ask(*_, **__):
        rejected = Rejected("400", 400)
        rejected.answer = answer
        raise rejected

    with pytest.raises(NoVerdict, match="not ready to import"):
        import_file(SimpleNamespace(ask=ask), configured(tmp_path).export, Timeline())


def test_queue_named_timeout_is_no_failure_of_the_broker(tmp_path):
    def ask(*_, **__):
        rejected = Rejected("400", 400)
        rejected.answer = "cannot declare queue 'orders.timeout': queue limit in vhost '/' (1) is reached"
        raise rejected

    with pytest.raises(DefinitionsRejected):
        import_file(SimpleNamespace(ask=ask), configured(tmp_path).export, Timeline())
