"""The instructions for a kept stack show the address of each service."""

from __future__ import annotations

import shlex
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_rmqha.backends.containers import kept
from pytest_rmqha.backends.containers.kept import format_access_instructions
from pytest_rmqha.backends.containers.parts import DIGEST
from pytest_rmqha.deployment import shipped
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import DEFAULT_SERVICES
from pytest_rmqha.settings.inputs import import_deployment
from pytest_rmqha.settings.settings import resolve
from pytest_rmqha.stack.steady import SteadyState
from tests.support.doubles.fakes import FakeStack, World
from tests.support.inputs.topologies import make_topology


def test_kept_stack_shows_its_endpoints_shells_and_removal_command() -> None:
    def member(name: str, host: int) -> Any:
        return SimpleNamespace(service=name, address=f"192.0.2.{host}")

    brokers, balancers = [member("rmq1", 1), member("rmq2", 2)], [member("lb1", 11)]
    reference = SimpleNamespace(is_inferred=False, own_folder=None, compose_file=shipped.topology_file("3node"))
    stack = SimpleNamespace(
        run="r7",
        needs_rebuild=False,
        services=DEFAULT_SERVICES,
        series=Series("4.0", "khepri"),
        front="192.0.2.100",
        nodes=brokers,
        balancers=balancers,
        project=SimpleNamespace(name="rmqha-r7"),
        topology=SimpleNamespace(members=[*brokers, *balancers]),
        composition=SimpleNamespace(hosts=SimpleNamespace(has_uplink=lambda: True)),
        configuration=(configuration := SimpleNamespace(deployment=reference)),
        upgrade_path=None,
        tested=SimpleNamespace(configuration=configuration),
    )

    instructions = format_access_instructions(cast(Any, stack))
    assert instructions == [
        "AMQP 192.0.2.100:5672, user rmqha-admin, management http://192.0.2.1:15672, http://192.0.2.2:15672",
        "  its password: docker exec rmqha-r7-rmq1-1 cat /run/rmqha/admin",
        (
            "HAProxy on lb1: http://192.0.2.11:18888/rmqha, user and password: "
            "docker exec rmqha-r7-lb1-1 cat /etc/default/haproxy"
        ),
        "shell: docker exec -it rmqha-r7-rmq1-1 bash",
        "shell: docker exec -it rmqha-r7-rmq2-1 bash",
        "shell: docker exec -it rmqha-r7-lb1-1 bash",
        "reuse it: rmqha verify --reuse=r7 --version=4.0 --store=khepri",
        "remove it: rmqha down r7",
    ]

    stack.needs_rebuild = True
    assert format_access_instructions(cast(Any, stack)) == [
        *instructions[:-2],
        "it cannot be reused: a scenario left it unhealthy",
        instructions[-1],
    ]

    stack.needs_rebuild, stack.composition.hosts.has_uplink = False, lambda: False
    stack.configuration.deployment = SimpleNamespace(is_inferred=True, folder="our files")
    assert format_access_instructions(cast(Any, stack))[-3:-1] == [
        "this machine has no route to these addresses: connect from a shell",
        f"{instructions[-2]} --deployment='our files'",
    ]


def test_queues_of_a_killed_run_are_deleted_before_a_kept_stack_is_checked(monkeypatch: pytest.MonkeyPatch) -> None:
    stack = FakeStack(World())
    api = stack.api
    for vhost in ("rmqha.play", "rmqha.play.next", "orders"):
        api.put_vhost(vhost)
    remaining_vhosts: list[set[str]] = []
    monkeypatch.setattr(
        SteadyState, "problems", lambda _self, **_: remaining_vhosts.append(set(api.objects.vhosts)) or []
    )
    monkeypatch.setattr(kept, "kept_runs", lambda: ("r7",))
    monkeypatch.setattr(kept.bring_up, "settle_limits", lambda _stack: None)
    for name, answer in {"is_dirty": False, "digest": "d", "_start_client": None}.items():
        monkeypatch.setattr(kept, name, lambda _stack, answer=answer: answer)
    attributes = {"run": "r7", "nodes": stack.cluster.nodes, "config_files": {}, "enter_network": bool, "connect": bool}
    attributes["configuration"] = SimpleNamespace(deployment=SimpleNamespace(allows_start_scripts=False))
    engine = SimpleNamespace(container=lambda _service: SimpleNamespace(labels={DIGEST: "d"}), holds=lambda *_: False)
    attributes["disks"] = SimpleNamespace(folders={"rmq1": "/data"}, obstacle="")

    kept.attach(cast(Any, SimpleNamespace(**vars(stack), **attributes, engine=engine)))

    assert remaining_vhosts == [{"/", "orders"}]


@pytest.mark.parametrize("config", ["", "our files"])
@pytest.mark.parametrize("topology", ["3node", "1node", "our stack.yaml", "3node.yaml"])
def test_reuse_command_selects_the_same_topology_and_files(tmp_path, topology, config):
    (tmp_path / "our files").mkdir()
    for name in ("our files/rabbitmq.conf", "our stack.yaml", "3node.yaml"):
        (tmp_path / name).write_text("# no settings\n")
    variables = {"RMQ_TOPOLOGY": topology, "RMQ_CONFIG": config}
    first = resolve(lambda _: None, variables, lambda _: None, here=tmp_path, beside_ini=tmp_path)
    files = SimpleNamespace(deployment=import_deployment(first, make_topology(1, balancers=0)))
    stack = SimpleNamespace(run="r7", series=first.series, upgrade_path=None, needs_rebuild=False, configuration=files)
    stack.tested = stack

    options = dict(word.split("=") for word in shlex.split(kept._format_reuse(stack)) if "=" in word)
    second = resolve(lambda option: options.get(option.short), {}, lambda _: None, here=tmp_path, beside_ini=tmp_path)

    assert (second.topology, second.config) == (first.topology, first.config)
