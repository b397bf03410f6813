"""Programs written against this package go on working: a frozen copy of what they may use, none of which may go away.

Add to it when something new is documented; take nothing out.
"""

from __future__ import annotations

import contextlib
import importlib
import inspect
import io

import pytest

from pytest_rmqha import cli
from pytest_rmqha.runs.settings import KNOBS
from pytest_rmqha.session import hookspecs
from pytest_rmqha.session.capabilities import CAPABILITIES
from pytest_rmqha.session.markers import MARKERS
from pytest_rmqha.stack.parts import Parts
from pytest_rmqha.workload.history import Stream
from pytest_rmqha.workload.workload import Workload

IMPORTED = {
    "balancers": "Balancer",
    "budgets": "Budgets",
    "capabilities": "Lack",
    "catalogue": "Scenario",
    "clock": "",
    "cluster": "Cluster Node",
    "errors": "BudgetSpent HarnessError InvariantNotUpheld NoVerdict ToolFailed UserInputError",
    "lease": "LOAD_USER Stage",
    "objectives": "BALANCER_FAILOVER BROKER_KILL COLD_START SILENT_PARTITION Objectives SITUATIONS",
    "outside": "BrokerApi Containers",
    "plugin": "",
    "replicas": "Replicas",
    "session_report": "ScenarioRecord",
    "timeline": "Event",
    "topology": "Topology",
    "vip": "Vip",
    "waiting": "Budget await_match seconds with_grace",
    "checkers.availability": "delivery_stalls_for_at_most gaps_under_load new_connections_are_served_within publishing_stalls_for_at_most quiet_clients_are_served_within",
    "checkers.delivery": "nothing_comes_from_nowhere nothing_confirmed_is_lost repeats_say_so",
    "checkers.observed": "loss_is_seen observed",
    "checkers.ordering": "order_is_kept",
    "checkers.patience": "Spell Wait idle_client_survives silent_client_is_noticed spells",
    "checkers.verdict": "Checker Outcome Verdict judge verify",
    "checkers.vip": "interruptions one_holder_outside_transitions stretches",
    "faults.cluster": "killed_whole start_in_order stopped_at_once stopped_whole",
    "faults.combine": "together in_turn",
    "faults.detour": "detoured",
    "faults.fault": "Fault",
    "faults.membership": "another_cookie grow_replicas join_by_hand left_by_reset running_by_itself",
    "faults.network": "isolated one_way_cut pair_cut slowed",
    "faults.node": "app_stopped frozen killed restarted stopped",
    "faults.resource": "memory_alarm",
    "faults.upgrade": "upgraded",
    "faults.vip": "haproxy_frozen haproxy_killed host_killed keepalived_killed keepalived_stopped killed",
    "workload.history": "Connect History PROBER Stream",
    "workload.workload": "Workload",
    "client.ledger": "Bitmap",
    "config.listens": "MANAGEMENT listens",
    "config.origin": "SECONDS loaded_definitions topology_to_import",
    "config.suspects": "suspects",
    "adapters.engine": "FileToPut",
}
OF_A_STREAM = (
    "name queue attempted confirmed nacked returned delivered repeated republished late owed unflagged out_of_order"
)
STACK = "cluster config_files engine folders front imported load_password timeline topology worn"
FIXTURES = (
    "rmq_balancers rmq_budget rmq_chaos rmq_cluster rmq_links rmq_observe rmq_random rmq_settings rmq_stack rmq_stage "
    "rmq_timeline rmq_topology rmq_vip rmq_workload"
)
MARKED = {
    "rmq_scenario": "ids kind",
    "rmq_fresh_cluster": "",
    "rmq_requires": "capabilities",
    "rmq_slo": "budgets",
    "rmq_allows_log": "pattern reason",
    "rmq_variant": "name",
    "rmq_profile": "name",
}
REQUIRED = (
    "all_disc balancers five_nodes khepri links mirrors mnesia no_mirrors one_disc quorum ram reference single three_nodes "
    "two_balancers two_discs two_nodes two_rams vip vip_amqp vip_management"
)
HOOKS = "capabilities manifest scenario_ended scenarios topology"
SETTINGS = (
    "topology version store image balancer_image client_image toxiproxy_image config config_base profile seed deadline keep reuse reports "
    "budget_scale dump shard resume lang plan agreement"
)
COMMANDS = {
    "verify": "--install-engine",
    "config export": "DIR --version --store",
    "config check": "DIR --topology --broker-image --balancer-image --version --store",
    "up": "--topology --version --store --image --balancer-image --client-image --toxiproxy-image --config --reports",
    "down": "RUN",
    "images": "list build verify --version --line --all-lines --runner --registry --broker-image --balancer-image --toxiproxy-image --client-image",
    "clean": "--run --all",
    "doctor": "",
    "run": "--engine-socket --registry",
    "report merge": "RUN --into --reports",
    "report verdict": "RUN --lang --into --reports",
    "report annotations": "RUN --format --reports",
    "report summary": "RUN --lang --reports",
}


def test_a_stream_takes_its_values_in_the_order_in_which_it_was_released() -> None:
    assert list(inspect.signature(Stream).parameters)[: len(OF_A_STREAM.split())] == OF_A_STREAM.split()


@pytest.mark.parametrize("module", IMPORTED)
def test_modules_have_the_names_that_programs_import(module: str) -> None:
    found = importlib.import_module(f"pytest_rmqha.{module}")

    assert [name for name in IMPORTED[module].split() if not hasattr(found, name)] == []


def test_the_stack_has_what_plays_ask_it_for() -> None:
    made = set(Parts.__post_init__.__code__.co_names) | set(Parts._make_handles.__code__.co_names)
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
    known = {(knob.option, knob.environment, knob.ini) for knob in KNOBS}

    for name in SETTINGS.split():
        assert (f"--rmq-{name.replace('_', '-')}", f"RMQ_{name.upper()}", f"rmq_{name}") in known


@pytest.mark.parametrize("command", COMMANDS)
def test_commands_and_their_options_stay(command: str) -> None:
    said = io.StringIO()
    with contextlib.redirect_stdout(said), pytest.raises(SystemExit) as ended:
        cli.main([*command.split(), "--help"])

    assert ended.value.code == 0
    assert [word for word in COMMANDS[command].split() if word not in said.getvalue()] == []
