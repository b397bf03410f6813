"""A stack that mirrors nothing is not judged by mirrored queues."""

import json
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.plugin.lifecycle.mirroring import may_mirror
from pytest_rmqha.plugin.runtest import notes
from pytest_rmqha.plugin.stash import INPUTS, SETTINGS
from tests.support.inputs.small_deployments import MINORITY, run_in_checkout, write_deployment

POLICY = {"vhost": "/", "name": "ha", "pattern": "", "definition": {"ha-mode": "all"}}


@pytest.mark.slow
@pytest.mark.parametrize("policies", [[], [POLICY]])
def test_mirror_scenarios_need_a_mirroring_policy(tmp_path, policies):
    export = write_deployment(tmp_path, 3, MINORITY, "quorum") / "export.json"
    export.write_text(json.dumps({**json.loads(export.read_text()), "policies": policies}))

    result = run_in_checkout(tmp_path, "suites/", f"--rmq-deployment={export.parent}", "--rmq-plan", "-v")

    assert ("deselected S10: requires a policy that mirrors queues" in result.out) == (not policies)
    assert ("S10  a queue with ha-mode" in result.out) == bool(policies)


@pytest.mark.parametrize(
    ("is_reference", "running", "expected"),
    [(False, [], False), (False, [POLICY], True), (False, [{**POLICY, "vhost": "rmqha.x"}], False), (True, [], True)],
)
def test_policies_of_the_running_brokers_count(tmp_path, is_reference, running, expected):
    files = Configuration.of_deployment(load_deployment(write_deployment(tmp_path, 3, MINORITY, "quorum")))
    config, stack = SimpleNamespace(stash=pytest.Stash()), Mock(series=Series("3.13"), configuration=files)
    config.stash[SETTINGS] = SimpleNamespace(is_reference=is_reference)
    config.stash[INPUTS] = SimpleNamespace(files=files)
    stack.cluster.any_answering().api.get.return_value = running

    assert may_mirror(config, stack) is expected
    conditions = [note.text for note in config.stash.get(notes._STACK_NOTES, [])]
    assert conditions == (["Mirrored queues can lose confirmed messages"] if expected else [])
