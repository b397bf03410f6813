"""The commands of a rollout name the services of the user's Compose file."""

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.rollout.steps import plan_steps
from tests.support.inputs.replicated_services import BROKERS, PROXY, TWO, load, make_haproxy


def test_no_deployment_command_names_a_replica(tmp_path):
    services = {**BROKERS, "edge": {**PROXY, **TWO}}
    old = load(tmp_path / "old", services)
    new = load(tmp_path / "new", services, {"haproxy.cfg": make_haproxy() + "  option redispatch\n"})

    steps = plan_steps(Configuration.of_deployment(old), Configuration.of_deployment(new))

    assert [(step.member, step.recreates) for step in steps] == [("edge", True), ("edge-2", True)]
    assert [command[:10] for step in steps for command in step.commands] == ["# Recreate"] * 2
