"""The public surface: names, signatures, options and identifiers that users' programs and stored runs depend on.

Add to it when something new is documented. Never remove an entry: keep an alias instead.
"""

from __future__ import annotations

import contextlib
import importlib
import inspect
import io
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_rmqha import cli
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.results import exit_code
from pytest_rmqha.results.former_names import to_present_nodeid
from pytest_rmqha.runs.settings import OPTIONS
from pytest_rmqha.session import hookspecs
from pytest_rmqha.session.capabilities import CAPABILITIES
from pytest_rmqha.session.markers import MARKERS
from pytest_rmqha.workload.workload import Workload

HERE = Path(__file__).parent
SIGNATURES = (HERE / "public_signatures.txt").read_text().splitlines()
"""One line per name: ``module:name``, or ``module:Class.member``, followed by the parameters of a callable."""
STACK = "cluster config_files engine folders front imported load_password timeline topology worn"
FIXTURES = (
    "rmq_balancers rmq_budget rmq_chaos rmq_cluster rmq_links rmq_observe rmq_random rmq_settings rmq_stack rmq_stage "
    "rmq_timeline rmq_topology rmq_vip rmq_workload rmq_amqp_url rmq_app"
)
MARKED = {
    "rmq_scenario": "ids kind",
    "rmq_fresh_cluster": "",
    "rmq_requires": "capabilities",
    "rmq_slo": "budgets",
    "rmq_allows_log": "pattern reason",
    "rmq_variant": "name",
    "rmq_profile": "name",
    "rmq_safety_checks": "",
}
REQUIRED = (
    "majority all_disc balancers five_nodes khepri links mirrors mnesia no_mirrors one_disc quorum ram reference single three_nodes "
    "two_balancers two_discs two_nodes two_rams vip vip_amqp vip_management haproxy proxy_amqp no_vip_pair app"
)
HOOKS = "capabilities manifest scenario_ended scenarios topology"
SETTINGS = (
    "topology version store image balancer_image client_image toxiproxy_image config config_base profile seed deadline keep reuse reports "
    "budget_scale dump shard resume lang plan agreement upgrade_to deployment app"
)
COMMANDS = {
    "verify": "--install-engine",
    "config export": "DIR --version --store",
    "config check": "DIR --deployment --topology --broker-image --balancer-image --version --store",
    "up": "--deployment --topology --version --store --image --balancer-image --client-image --toxiproxy-image --config --reports",
    "down": "RUN",
    "images": "list build verify --deployment --version --line --all-lines --runner --registry --broker-image --balancer-image --toxiproxy-image --client-image",
    "clean": "--run --all",
    "doctor": "",
    "init": "DIR",
    "run": "--engine-socket --registry",
    "report merge": "RUN --into --reports",
    "report verdict": "RUN --lang --into --reports",
    "report annotations": "RUN --format --reports",
    "report compare": "--reports",
    "report matrix": "RUN --into --reports",
    "report summary": "RUN --lang --reports",
}


@pytest.mark.parametrize("module", sorted({line.partition(":")[0] for line in SIGNATURES}))
def test_names_and_parameters_stay(module: str) -> None:
    for line in (line for line in SIGNATURES if line.startswith(f"{module}:")):
        path, *frozen = line.partition(":")[2].split()
        owner = importlib.import_module(f"pytest_rmqha.{module}")
        if "." in path:
            owner = getattr(owner, path.partition(".")[0])
        name = path.rpartition(".")[2]
        assert name in {*dir(owner), *getattr(owner, "__dataclass_fields__", ())}, line
        if frozen:
            parameters = inspect.signature(getattr(owner, name)).parameters.values()
            positional = [one.name for one in parameters if one.kind is not one.KEYWORD_ONLY]
            in_order = [word for word in frozen if not word.endswith("=")]
            assert positional[: len(in_order)] == in_order, line
            assert {word.rstrip("=") for word in frozen} <= {one.name for one in parameters}, line


def test_node_ids_and_their_scenario_ids_stay() -> None:
    """Resumed and merged runs, and users' selections, match tests by node id."""
    code = (
        "from scripts.scenarios import MARKS, collect_tests\n"
        "for test in collect_tests(): print(','.join(test.stash[MARKS].ids), test.stash[MARKS].kind, test.nodeid)"
    )
    root = Path(cli.__file__).parents[1]
    found = subprocess.run([sys.executable, "-c", code], cwd=root, capture_output=True, text=True, check=True).stdout

    frozen = (line.rpartition(" ") for line in (HERE / "public_node_ids.txt").read_text().splitlines())
    assert {f"{marks} {to_present_nodeid(nodeid)}" for marks, _, nodeid in frozen} - set(found.splitlines()) == set()


def test_exit_codes_stay() -> None:
    names = ("SAFE", "UNSAFE", "INTERRUPTED", "NO_VERDICT", "WRONG_USE", "NOTHING_RAN")

    assert [getattr(exit_code, name) for name in names] == [0, 1, 2, 3, 4, 5]


def test_the_fakes_that_the_manual_imported_stay() -> None:
    from tests.support.fakes import Answer, World

    assert len(World().nodes) == 3 and Answer().code == 0


def test_the_stack_has_what_plays_ask_it_for() -> None:
    made = (
        set(Parts.__post_init__.__code__.co_names)
        | set(Parts.assemble.__code__.co_names)
        | set(Parts._make_handles.__code__.co_names)
    )
    known = set(dir(Parts)) | set(Parts.__annotations__) | made
    assert set(STACK.split()) - known == set()
    assert {"wire", "queues", "running", "publish_some", "collect", "history"} <= set(dir(Workload)) | set(
        Workload.__annotations__
    )


def test_fixtures_stay(pytestconfig: pytest.Config) -> None:
    found: set[str] = set()
    for name in ("stack_fixture", "stage_fixture", "fixtures"):
        module = importlib.import_module(f"pytest_rmqha.session.{name}")
        found |= {
            name
            for name, value in vars(module).items()
            if "fixture" in type(value).__name__.lower()
            or hasattr(value, "_pytestfixturefunction")  # before pytest 8.4
        }

    assert set(FIXTURES.split()) - found == set()


def test_markers_and_what_they_take_stay() -> None:
    for name, parameters in MARKED.items():
        assert list(inspect.signature(MARKERS[name]).parameters)[: len(parameters.split())] == parameters.split()
    assert set(REQUIRED.split()) - set(CAPABILITIES) == set()


def test_hooks_stay() -> None:
    assert [name for name in HOOKS.split() if not hasattr(hookspecs, f"pytest_rmqha_{name}")] == []


def test_settings_stay_in_all_three_places() -> None:
    known = {(knob.option, knob.environment, knob.ini) for knob in OPTIONS}

    for name in SETTINGS.split():
        assert (f"--rmq-{name.replace('_', '-')}", f"RMQ_{name.upper()}", f"rmq_{name}") in known


@pytest.mark.parametrize("command", COMMANDS)
def test_commands_and_their_options_stay(command: str) -> None:
    said = io.StringIO()
    with contextlib.redirect_stdout(said), pytest.raises(SystemExit) as ended:
        cli.main([*command.split(), "--help"])

    assert ended.value.code == 0
    assert [word for word in COMMANDS[command].split() if word not in said.getvalue()] == []
