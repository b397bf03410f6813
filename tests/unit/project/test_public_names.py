"""The public surface: names, signatures, options and identifiers that users' programs and stored runs depend on.

Add to it when something new is documented. Never remove an entry: keep an alias instead.
"""

from __future__ import annotations

import argparse
import inspect
import pkgutil
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock, create_autospec

import pytest

from pytest_rmqha import cli, testing
from pytest_rmqha.backends.containers import parts
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.commands import verify
from pytest_rmqha.commands.words import expand_short_options
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.deployment.loader import load_deployment
from pytest_rmqha.model.expectations.series import Series
from pytest_rmqha.results import exit_code
from pytest_rmqha.results.former_names import to_present_nodeid
from pytest_rmqha.session import hookspecs
from pytest_rmqha.session.collection.capabilities import CAPABILITIES
from pytest_rmqha.session.markers import MARKERS
from pytest_rmqha.settings.settings import OPTIONS
from pytest_rmqha.workload.workload import Access, Workload
from tests.support.inputs.small_deployments import write_deployment

HERE = Path(__file__).parent
SIGNATURES = (HERE / "public_signatures.txt").read_text().splitlines()
"""One line per name: ``module:name``, or ``module:Class.member``, followed by the parameters of a callable."""
WORKLOAD_ATTRIBUTES = "collect history publish_some queues running wire"
STACK_ATTRIBUTES = (
    "cluster config_files engine folders front imported line load_password read_state series timeline topology worn"
)
FIXTURES = (
    "rmq_amqp_url rmq_app rmq_balancers rmq_budget rmq_chaos rmq_cluster rmq_diagnose rmq_links rmq_note rmq_observe "
    "rmq_random rmq_series rmq_settings rmq_stack rmq_stage rmq_timeline rmq_topology rmq_vip rmq_workload "
    "rmq_client_link rmq_broker_urls rmq_vhost_factory"
)
MARKER_PARAMETERS = {
    "rmq_scenario": "ids kind",
    "rmq_fresh_cluster": "",
    "rmq_requires": "capabilities",
    "rmq_slo": "budgets",
    "rmq_allows_log": "pattern reason",
    "rmq_variant": "name",
    "rmq_profile": "name",
    "rmq_safety_checks": "",
    "rmq_ordinary_clients": "",
    "rmq_on_servers": "several_members",
    "rmq_vhost_like": "name",
    "rmq_default_queue_type": "name",
}
CAPABILITY_NAMES = (
    "all_disc app balancers campaign disks disposable five_nodes haproxy khepri links majority mirroring_policy "
    "mirrors mnesia no_mirrors no_stranded_publishers no_vip_pair one_disc proxy_amqp quorum ram reference replay "
    "rollout safe_dead_lettering servers single stranded_publishers streams three_nodes two_balancers two_discs "
    "two_nodes two_rams unsynced_classic_queues upgrade vip vip_amqp vip_management"
)
HOOKS = "capabilities manifest scenario_ended scenarios topology"
SETTINGS = (
    "agreement allow_clients app balancer_image budget_scale campaign campaign_disks client_host client_image config "
    "config_base confirm deadline deployment disks dump image keep lang new_config plan profile replay reports resume "
    "reuse rollout scenario seed servers shard shrink store topology toxiproxy_image upgrade_first upgrade_to "
    "upgrade_via version alerts"
)
COMMANDS = dict(line.split(":") for line in (HERE / "public_commands.txt").read_text().splitlines())
"""The options, operands and choices of each command. ``verify`` has no parser of its own, and takes the settings."""
PRINT_NODE_IDS = """
from scripts.scenarios import MARKS, collect_tests
for test in collect_tests():
    print(",".join(test.stash[MARKS].ids), test.stash[MARKS].kind, test.nodeid)
"""


def run_python(*arguments: str, cwd: Path) -> list[str]:
    result = subprocess.run([sys.executable, *arguments], cwd=cwd, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.splitlines()


def check_signature(line: str) -> None:
    """Check a line of ``SIGNATURES``. A parameter that ends in ``=`` is passed by keyword, and may move."""
    path, *frozen = line.split()
    owner_path, _, name = path.replace(":", ".").rpartition(".")
    owner = pkgutil.resolve_name(f"pytest_rmqha.{owner_path}")
    assert hasattr(owner, name) or name in getattr(owner, "__dataclass_fields__", ()), line
    if not frozen:
        return

    parameters = inspect.signature(getattr(owner, name)).parameters
    positional = [parameter.name for parameter in parameters.values() if parameter.kind is not parameter.KEYWORD_ONLY]
    frozen_positional = [word for word in frozen if not word.endswith("=")]
    assert positional[: len(frozen_positional)] == frozen_positional, line
    assert {word.rstrip("=") for word in frozen} <= set(parameters), line


@pytest.mark.parametrize("module", sorted({line.partition(":")[0] for line in SIGNATURES}))
def test_public_names_and_parameters_are_kept(module: str) -> None:
    for line in SIGNATURES:
        if line.startswith(f"{module}:"):
            check_signature(line)


def test_testing_module_exports_exactly_the_frozen_names() -> None:
    frozen = (HERE / "public_testing_names.txt").read_text().split()

    assert set(testing.__all__) == set(frozen)
    assert [name for name in frozen if not hasattr(testing, name)] == []


@pytest.mark.slow
def test_node_ids_and_their_scenario_ids_are_kept() -> None:
    """Resumed and merged runs, and users' selections, match tests by node id."""
    expected = set()
    for line in (HERE / "public_node_ids.txt").read_text().splitlines():
        scenario_ids, kind, nodeid = line.split(maxsplit=2)
        expected.add(f"{scenario_ids} {kind} {to_present_nodeid(nodeid)}")

    collected = run_python("-c", PRINT_NODE_IDS, cwd=HERE.parents[2])

    assert expected - set(collected) == set()


def test_exit_codes_are_kept() -> None:
    names = ("SAFE", "UNSAFE", "INTERRUPTED", "NO_VERDICT", "WRONG_USE", "NOTHING_RAN")

    assert [getattr(exit_code, name) for name in names] == [0, 1, 2, 3, 4, 5]


def test_formerly_documented_fakes_are_kept() -> None:
    from tests.support.doubles.fakes import Answer, World

    assert len(World().nodes) == 3 and Answer().code == 0


def test_attributes_of_the_stack_are_kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(parts, "Engine", lambda run: Mock(run=run, image_config=lambda _tag: {}))
    monkeypatch.setattr("pytest_rmqha.base.dialling.seal", Mock())  # a seal would outlast this test
    configuration = Configuration.of_deployment(load_deployment(write_deployment(tmp_path, brokers=3)))

    stack = Stack(
        run="run",
        topology=configuration.topology,
        images=dict.fromkeys(("broker", "balancer", "client", "toxiproxy"), "image"),
        configuration=configuration,
        reports=tmp_path / "reports",
        timeline=Timeline(),
        series=Series("3.10"),
    )

    assert [name for name in STACK_ATTRIBUTES.split() if not hasattr(stack, name)] == []


def test_attributes_of_the_workload_are_kept() -> None:
    workload = Workload(Mock(), Timeline(), Access("host", "user", "password"), ("orders",))

    # hasattr would read ``history``, which raises until the workload has ended.
    assert set(WORKLOAD_ATTRIBUTES.split()) - set(dir(workload)) == set()


@pytest.mark.slow
def test_fixtures_stay_available_in_an_empty_project(tmp_path: Path) -> None:
    listing = run_python("-m", "pytest", "--fixtures", cwd=tmp_path)

    available = {line.partition(" ")[0] for line in listing}
    assert set(FIXTURES.split()) - available == set()


def test_markers_and_their_parameters_are_kept() -> None:
    for name, parameters in MARKER_PARAMETERS.items():
        assert list(inspect.signature(MARKERS[name]).parameters)[: len(parameters.split())] == parameters.split()
    assert set(CAPABILITY_NAMES.split()) - set(CAPABILITIES) == set()


def test_hooks_are_kept() -> None:
    assert [name for name in HOOKS.split() if not hasattr(hookspecs, f"pytest_rmqha_{name}")] == []


@pytest.mark.parametrize("name", SETTINGS.split())
def test_setting_keeps_its_options_variable_and_ini_key(name: str, pytestconfig: pytest.Config) -> None:
    dashed = name.replace("_", "-")
    spellings = {(option.option, option.environment, option.ini) for option in OPTIONS}

    assert (f"--rmq-{dashed}", f"RMQ_{name.upper()}", f"rmq_{name}") in spellings
    assert expand_short_options([f"--{dashed}=1"]) == [f"--rmq-{dashed}=1"]

    # Both raise ValueError for a name that pytest's parser does not know.
    pytestconfig.getoption(f"--rmq-{dashed}")
    pytestconfig.getini(f"rmq_{name}")


def list_arguments(parser: argparse.ArgumentParser) -> set[str]:
    """Return the parser's options, and the choices or else the placeholder of each operand."""
    arguments: set[str] = set()
    for action in parser._actions:
        if action.option_strings:
            arguments.update(action.option_strings)
        elif action.choices:
            arguments.update(action.choices)
        else:
            arguments.update(str(action.metavar).split())
    return arguments


@pytest.mark.parametrize("command", COMMANDS)
def test_commands_and_their_options_are_kept(command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """``--help`` only serves to find the parser that handles the command."""
    print_help = create_autospec(argparse.ArgumentParser.print_help)
    monkeypatch.setattr(argparse.ArgumentParser, "print_help", print_help)

    with pytest.raises(SystemExit):
        cli.main([*command.split(), "--help"])

    [parser] = print_help.call_args.args
    assert parser.prog == f"rmqha {command}"
    assert set(COMMANDS[command].split()) - list_arguments(parser) == set()


def test_verify_still_takes_install_engine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    prepare_machine = Mock()
    monkeypatch.setattr(verify, "_prepare_machine", prepare_machine)
    monkeypatch.setattr(verify, "_refuse_unknown_names", Mock())  # it would start pytest in this process
    monkeypatch.setattr(verify, "_become_pytest", Mock(return_value=0))
    monkeypatch.chdir(tmp_path)

    assert cli.main(["verify", "--install-engine"]) == 0
    assert prepare_machine.call_args.kwargs["install_engine"] is True
