"""``rmqha upgrade --plan`` as a user types it: the steps, the gate that follows them, and the refusals."""

import json
import os
import re

import pytest

from tests.plugin.bad_input import machine
from tests.support.upgrades import define_queue, write_cluster

STEP = re.compile(r"^upgrade step \d+: (.*); about [\d.]+ min$", re.MULTILINE)


@pytest.fixture
def plan(tmp_path):
    write_cluster(tmp_path / "shop", queues=[define_queue(arguments={"x-queue-type": "quorum"})])

    def run(arguments, changes=(machine.keep_interpreter,)):
        return machine.run("rmqha", ["upgrade", *arguments.split(), "--plan"], tmp_path, os.environ, *changes)

    return run


def assert_refused(result, message):
    assert result.code == pytest.ExitCode.USAGE_ERROR, result.text
    assert message in " ".join(result.text.split())
    assert "RabbitMQ HA plan" not in result.text


@pytest.mark.slow
def test_plan_has_every_step_and_then_the_gate_of_the_target(plan):
    result = plan("shop --to 4.3 -v", changes=())

    assert result.code == 0, result.text
    assert STEP.findall(result.out) == [
        "prepare on 3.13",
        "upgrade from 3.13 to 4.2",
        "migrate from Mnesia to Khepri on 4.2",
        "upgrade from 4.2 to 4.3",
    ]
    output = pytest.LineMatcher(result.out.splitlines())
    output.fnmatch_lines(["  1 R9  scenario; *(from the steps)*", "* P3  scenario; *isolate_metadata_leader_silently"])
    output.fnmatch_lines(["deselected *: requires mirrored queues (*not 4.3)"])


@pytest.mark.slow
def test_via_adds_series_and_images_and_each_step_is_a_test(plan):
    result = plan("shop --via 4.0 --via rabbitmq:4.1-management --to 4.2 --scenario R9")

    assert result.code == 0, result.text
    assert STEP.findall(result.out) == [
        "prepare on 3.13",
        "upgrade from 3.13 to 4.0",
        "upgrade from 4.0 to 4.1 with rabbitmq:4.1-management",
        "upgrade from 4.1 to 4.2",
        "migrate from Mnesia to Khepri on 4.2",
    ]
    assert "6 tests, about" in result.out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("shop", "required: --to"),
        ("shop --to latest", "one of the series 3.8, 3.9, 3.10"),
        ("shop --to newest", "one of the series 3.8, 3.9, 3.10"),
        ("shop --to 3.12", "downgrades are not supported"),
        ("shop --to 4.3 --via 4.2 --via 4.1", "via: got 4.1, from 4.2"),
        ("shop --to 4.3 --alerts shop/definitions.json", "definitions.json:1: keys: got no 'groups'"),
        ("shop --to 4.3 --alerts a.yaml --alerts=b.yaml", "--alerts: got 'a.yaml' and 'b.yaml'"),
        ("shop --to 4.3 -n 2", "omit -n"),
        ("shop --to 4.3 --shard 1/2", "omit --shard"),
        ("shop --to 4.3 --scenario N1", "got no R9"),
        ("--servers shop --to 4.3", "--servers: got"),
        ("--to 4.3 --new-config shop", "--new-config: got no deployment"),
    ],
)
def test_wrong_use_is_refused(plan, arguments, message):
    assert_refused(plan(arguments), message)


def test_two_brokers_are_refused(plan, tmp_path):
    write_cluster(tmp_path / "pair", brokers=2)

    assert_refused(plan("pair --to 4.3"), "three or more disc nodes")


@pytest.mark.slow
def test_new_config_may_change_settings(plan, tmp_path):
    write_cluster(tmp_path / "new", "heartbeat = 17\ndefault_pass = example-only-41\n")

    result = plan("shop --to 4.3 --new-config new")

    assert result.code == 0, result.text
    assert "+ heartbeat: 17" in result.out
    assert "+ default_pass: ***" in result.out
    assert "example-only-41" not in result.text


def test_new_config_with_a_preflight_error_is_refused(plan, tmp_path):
    write_cluster(tmp_path / "new", bindings="none")

    assert_refused(plan("shop --to 4.3 --new-config new"), "bindings: expected a list of objects")


@pytest.mark.slow
def test_plan_says_that_a_patch_release_selects_only_its_series(plan, tmp_path):
    overrides = tmp_path / "shop/rmqha.yaml"
    overrides.write_text(overrides.read_text().replace('"3.13"', "v3.13.2"))

    result = plan("shop --via 4.2.x --to v4.3.6")

    assert STEP.findall(result.out)[-1] == "upgrade from 4.2 to 4.3"
    assert re.findall(r"ASSUMED: RabbitMQ (\S+) was asked for", result.out) == ["3.13.2", "4.3.6"]


@pytest.mark.slow
def test_unknown_feature_flag_is_refused_unless_an_image_may_add_it(plan, tmp_path):
    with (tmp_path / "shop/rmqha.yaml").open("a") as overrides:
        overrides.write("feature_flags: {mqtt_v5: true, rabbitmq_4.0.0: true, from_own_plugin: true}\n")

    assert_refused(plan("shop --to 4.3"), "from_own_plugin")
    assert plan("shop --to 4.3 --image shop/rabbitmq:3.13").code == 0


def test_new_config_with_other_members_is_refused(plan, tmp_path):
    write_cluster(tmp_path / "new", brokers=5)

    assert_refused(plan("shop --to 4.3 --new-config new"), "which changes the members")


def test_new_config_without_definitions_is_refused(plan, tmp_path):
    folder = write_cluster(tmp_path / "new")
    (folder / "definitions.json").unlink()

    assert_refused(plan("shop --to 4.3 --new-config new"), "the definitions, of which it has none")


@pytest.mark.slow
def test_plan_names_a_blocker_without_changing_its_exit_code(plan, tmp_path):
    write_cluster(tmp_path / "old", "classic_queue.default_version = 1\n")

    result = plan("old --to 4.3 --json")

    document = json.loads(result.out)
    [blocker] = document["upgrade_blockers"]
    assert (blocker["id"], blocker["file"], blocker["line"]) == ("classic_version_setting", "rabbitmq.conf", 1)
    assert (result.code, document["obstacles"]) == (0, [])
    assert f"rabbitmq.conf:1: classic_version_setting: {blocker['message']}" in " ".join(result.text.split())


@pytest.mark.slow
def test_last_lines_of_the_plan_count_a_blocker(plan, tmp_path):
    write_cluster(tmp_path / "old", "classic_queue.default_version = 1\n")

    text = " ".join(plan("old --to 4.3").text.split())

    assert "The files show 1 upgrade blocker, " in text
    assert "The rehearsal is expected to fail." in text
    assert "unknown until a run" not in text


@pytest.mark.slow
def test_plan_without_a_blocker_leaves_the_verdict_open(plan):
    text = " ".join(plan("shop --to 4.3").text.split())

    assert "Expected verdict: unknown until a run." in text
    assert "upgrade blocker" not in text


def test_refusal_names_the_option_as_it_was_typed(plan):
    result = plan("shop --to 3.13")

    assert result.code == pytest.ExitCode.USAGE_ERROR
    assert result.err.startswith("rmqha upgrade: --to: got 3.13")
