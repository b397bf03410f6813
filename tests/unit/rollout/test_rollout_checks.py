"""Rollout scenarios need evidence, do not blame a queue for its limits, and restore a member that has exited."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.checkers.messages.delivery import nothing_confirmed_is_lost
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.release import Release
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.formats.definitions.leftovers import CLASSIC_ONLY_KEY
from pytest_rmqha.importers.compose.selection.files import read_project
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.model.findings.notes import CONDITION
from pytest_rmqha.model.queues.plan import Inventory, make_plan
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.rollout import round_trip_checks, step_checks, traffic
from pytest_rmqha.rollout.comparison import compare_states
from pytest_rmqha.rollout.containers import Rollout
from pytest_rmqha.rollout.rollout_pass import roll_back
from pytest_rmqha.rollout.steps import PROXIES, RolloutStep
from pytest_rmqha.stack.state import LOGIN, list_definitions
from pytest_rmqha.workload.history import History, Stream, TrafficGap
from suites.resources.test_heavy_load import require_all_confirmed
from tests.support.doubles.fakes import World
from tests.support.inputs.configurations import read_configuration
from tests.support.stages import make_stage, stub

DAY = 86_400_000
REJECTING = {"max-length": 10, "overflow": "reject-publish"}


def queue(policy, name="orders"):
    entry = {"vhost": "shop", "name": name, "type": "quorum", "durable": True, "members": ["a", "b", "c"]}
    return Queue.from_api({**entry, "effective_policy_definition": policy})


@pytest.fixture
def assess():
    """Assess a backlog of 1,000 messages that waited for 100 s, while the queue's slow publisher stalled."""

    def run(old, new=None, *, confirmed=1000, delivered=1000):
        targets = make_plan(Inventory([queue(old)])).targets
        taken = Bitmap.first(confirmed)
        stream = Stream("backlog.0", "orders", 1000, taken, Bitmap.first(1000) - taken)
        streams = replace(stream, delivered=Bitmap.first(min(confirmed, delivered))), Stream("live.0", "orders", 900)
        workload = Mock(history=History(streams, gaps=(TrafficGap("live.0", "publish", 1, 99),)))
        stage = make_stage()
        stub(stage, "workload", return_value=workload)
        load = traffic.QueueLoad(stage, targets)
        return traffic.assess_backlogs(load, targets, [queue(old if new is None else new)], (), 100)

    return run


@pytest.mark.parametrize(
    ("policy", "confirmed", "outcome"),
    [
        ({}, 1000, "HELD"),
        ({}, 0, "UNDECIDED"),
        ({}, 999, "UNDECIDED"),
        (REJECTING, 10, "HELD"),
        (REJECTING, 0, "UNDECIDED"),
    ],
)
def test_a_queue_must_confirm_the_backlog_that_fits_into_it(assess, policy, confirmed, outcome):
    _, backlogs, _ = assess(policy, confirmed=confirmed)

    assert step_checks.check_backlogs(backlogs).word == outcome


@pytest.mark.parametrize(
    ("limit", "is_judged"),
    [
        ({"message-ttl": DAY}, True),
        ({"expires": DAY}, True),
        ({"max-length": 1_000_000}, True),
        (REJECTING, True),
        ({"message-ttl": 60_000}, False),
        ({"expires": 60_000}, False),
        ({"max-length": 1500}, False),
        ({"max-length-bytes": 64_000}, False),
        ({"max-length": 10, "overflow": "reject-publish-dlx"}, False),
    ],
)
@pytest.mark.parametrize("is_new", [False, True])
def test_only_a_limit_that_can_drop_messages_in_the_rollout_exempts_a_queue(assess, limit, is_judged, is_new):
    history, _, exempt = assess(*(({}, limit) if is_new else (limit, {})), delivered=5)

    assert (nothing_confirmed_is_lost(history).word == "BROKEN", not exempt) == (is_judged, is_judged)


@pytest.mark.parametrize(("old", "new", "stalls"), [({}, {}, 1), (REJECTING, {}, 0), ({}, REJECTING, 0)])
def test_only_a_full_queue_may_reject_its_publisher(assess, old, new, stalls):
    assert len(assess(old, new)[0].gaps) == stalls


def test_the_queues_that_can_keep_a_backlog_are_filled():
    policies = {
        "hour": {"message-ttl": 3_600_000},
        "day": {"message-ttl": DAY},
        "second": {"message-ttl": 1000},
        "rejecting": REJECTING,
        "closed": {**REJECTING, "max-length": 0},
        "dropping": {"max-length": 10},
    }
    plan = make_plan(Inventory([queue(policy, name) for name, policy in policies.items()]))

    assert [target.queue.name for target in traffic.choose_filled(plan.kinds)] == ["rejecting", "day"]


def test_dead_letter_queues_are_read_once_although_they_were_not_filled():
    retry = {"message-ttl": 30_000, "dead-letter-exchange": "", "dead-letter-routing-key": "orders"}
    plan = make_plan(Inventory([queue(retry, "first"), queue(retry, "second"), queue({})]))
    filled = [target for kind in plan.kinds for target in kind if target.queue.name != "orders"]

    assert [read.name for read in traffic.list_read_queues(filled)] == ["first", "second", "orders"]


def test_a_rejected_part_of_the_large_backlog_is_undecided():
    with pytest.raises(NoVerdict, match="confirmed 0 of the 2000"):
        require_all_confirmed(SimpleNamespace(progress=lambda: {"missed": (0, 0)}), "missed", 2000)


OBJECTS = {"vhost shop": {"section": "vhosts"}}
OLD, NEW = ({**OBJECTS, "heartbeat": {"broker": "mq1", "running value": value}} for value in (20, 30))


@pytest.mark.parametrize(
    ("states", "restarted", "outcome", "reason"),
    [
        ((OLD, NEW, NEW), ["mq1"], "HELD", "1 change, 0 unchanged settings and the existence of 1 unchanged object"),
        ((OLD, NEW, OLD), ["mq1"], "BROKEN", "20 instead of 30"),
        ((OLD, NEW, {}), ["mq1"], "BROKEN", "vhost shop is missing"),
        ((OBJECTS, OBJECTS, OBJECTS), ["mq1"], "UNDECIDED", "settings of mq1 could not be read"),
        (({}, {}, {}), [], "UNDECIDED", "nothing that could be compared"),
    ],
)
def test_the_end_state_passes_only_if_it_was_compared(states, restarted, outcome, reason):
    verdict = round_trip_checks.check_applied(compare_states(*states, restarted=restarted))

    assert verdict.word == outcome
    assert reason in verdict.reason


HASHING = {"vhost": "shop", "name": "shards", "type": "x-consistent-hash"}
LIMIT = {"vhost": "shop", "name": "limit", "priority": 5, "definition": {"max-length": 9}}
ONLY_MIRRORED = {"vhost": "shop", "name": "ha-all", "definition": CLASSIC_ONLY_KEY}
KEPT = {"vhosts": [{"name": "shop"}], "users": [{"name": "web"}], "exchanges": [HASHING], "policies": [LIMIT]}
BINDING = {"vhost": "shop", "source": "events", "destination": "scans", "destination_type": "queue", "arguments": {}}


def compare_with_import(dropped):
    """Compare after an import of the kept objects, which leaves the dropped ones in place."""
    old = {section: [*KEPT.get(section, ()), *dropped.get(section, ())] for section in {*KEPT, *dropped}}
    return compare_states(*(dict(list_definitions(export)) for export in (old, KEPT, old)))


@pytest.mark.parametrize(
    "dropped",
    [
        {"bindings": [{**BINDING, "routing_key": "scan.*"}]},
        {"queues": [{"vhost": "shop", "name": "scans"}], "exchanges": [{"vhost": "shop", "name": "events"}]},
        {"users": [{"name": "batch"}], "permissions": [{"vhost": "shop", "user": "batch"}]},
        {"vhosts": [{"name": "old"}], "policies": [{"vhost": "old", "name": "cap"}]},
        {"policies": [{**ONLY_MIRRORED, "priority": 0}]},
    ],
)
def test_retired_objects_that_remain_are_a_condition(dropped):
    comparison = compare_with_import(dropped)

    verdict = round_trip_checks.check_applied(comparison)
    notes = round_trip_checks.list_compared(SimpleNamespace(results=()), comparison)

    assert verdict.word == "HELD"
    assert "retired object" in verdict.reason
    (condition,) = [note for note in notes if note.kind == CONDITION]
    assert set(condition.names) == {name for name, _entry in list_definitions(dropped)}


@pytest.mark.parametrize(
    "dropped",
    [
        {"policies": [{**LIMIT, "name": "cap", "priority": 0}]},
        {"policies": [{**ONLY_MIRRORED, "priority": 5}]},
        {"permissions": [{"vhost": "shop", "user": "web"}]},
        {"vhosts": [{"name": "old"}], "parameters": [{"vhost": "old", "name": "mover", "component": "shovel"}]},
        {"parameters": [{"vhost": "shop", "name": "mover", "component": "shovel"}]},
        {"bindings": [{**BINDING, "source": "shards", "destination": "shard3", "routing_key": "1"}]},
    ],
)
def test_removed_rule_that_still_governs_what_stays_fails_beside_a_retirement(dropped):
    comparison = compare_with_import({**dropped, "queues": [{"vhost": "shop", "name": "scans"}]})

    verdict = round_trip_checks.check_applied(comparison)
    notes = round_trip_checks.list_compared(SimpleNamespace(results=()), comparison)

    assert verdict.word == "BROKEN"
    assert "still exists" in verdict.reason
    assert "queue scans" not in verdict.reason
    assert CONDITION not in [note.kind for note in notes]


def bind(source, destination, key, destination_type="queue"):
    ends = {"source": source, "destination": destination, "destination_type": destination_type}
    return {**BINDING, **ends, "routing_key": key}


def declare(name, **attributes):
    return {"vhost": "shop", "name": name, "type": "topic", **attributes}


REJECTING = {"x-max-length": 9, "x-overflow": "reject-publish"}
ROUTING = {
    "exchanges": [
        declare("events"),
        declare("guarded", arguments={"alternate-exchange": "unrouted"}),
        declare("unrouted", type="fanout"),
    ],
    "queues": [declare("orders"), declare("strays")],
    "policies": [{**LIMIT, "pattern": "^capped", "definition": {"max-length": 9, "overflow": "reject-publish"}}],
    "bindings": [
        bind("events", "orders", "*.new"),
        bind("guarded", "orders", "order.#"),
        bind("unrouted", "strays", ""),
    ],
}


@pytest.mark.parametrize(
    ("queue", "bindings", "blocking"),
    [
        (declare("old"), [bind("events", "old", "order.*")], []),
        (declare("old", arguments=REJECTING), [bind("events", "old", "order.*")], ["events"]),
        (declare("capped"), [bind("events", "capped", "order.*")], ["events"]),
        (declare("capped"), [bind("retired", "capped", "#")], []),
        (declare("capped"), [bind("events", "retired", "#", "exchange"), bind("retired", "capped", "a.*")], ["events"]),
        (declare("old"), [bind("guarded", "old", "scan.*")], ["guarded"]),
        (declare("old"), [bind("guarded", "old", "#")], ["guarded"]),
        (declare("old"), [bind("guarded", "orders", "order.*.*")], []),
    ],
)
def test_leftover_binding_may_stay_unless_it_disturbs_a_kept_exchange(queue, bindings, blocking):
    dropped = {"exchanges": [declare("retired")], "queues": [queue], "bindings": bindings}
    wanted = dict(list_definitions(ROUTING))
    old = {**wanted, **dict(list_definitions(dropped))}

    comparison = compare_states(old, wanted, old)

    not_retired = [difference for difference in comparison.differences if difference.name not in comparison.retired]
    assert [difference.found["source"] for difference in not_retired] == blocking


def test_default_login_goes_with_a_retired_user():
    old = {**OBJECTS, "user guest": {"section": "users"}, LOGIN: {}}

    assert compare_states(old, OBJECTS, old).retired == (LOGIN, "user guest")
    assert compare_states({**OBJECTS, LOGIN: {}}, OBJECTS, {**OBJECTS, LOGIN: {}}).retired == ()


def test_reload_gets_the_certificates_that_the_new_files_name(monkeypatch):
    supply = Mock()
    monkeypatch.setattr("pytest_rmqha.backends.containers.members.member_files.supply_named_files", supply)
    stack = Mock(config_files={"lb1": []})

    Rollout(stack, Mock(), Mock(), {}, {}).install(RolloutStep(PROXIES, "lb1", (), reloads=("haproxy",)))

    supply.assert_called_once_with(stack, stack.topology.member("lb1"), [])


@pytest.mark.parametrize("removed", [(), ("/etc/haproxy/conf.d/new.cfg",)])
@pytest.mark.parametrize("state", ["exited", "restarting"])
def test_files_of_an_exited_proxy_are_restored_before_it_starts(monkeypatch, state, removed):
    reference, world = shipped.compose_folder() / "reference", World()
    topology = from_compose(read_project([shipped.topology_file("3node")]), "3node")
    old, actions = Release(read_configuration(topology, [reference], reference), {}), world.containers.done
    stack = Mock(config_files={"lb1": []}, engine=Mock(state=world.containers.state))
    stack.project.replace.side_effect = lambda member: actions.append(f"recreate {member}")
    monkeypatch.setattr("pytest_rmqha.backends.containers.members.adaptation.equip_clients", lambda _stack: None)
    monkeypatch.setattr(
        "pytest_rmqha.backends.containers.members.member_files.copy_files",
        lambda _stack, only: actions.append(f"copy {only[0]}"),
    )
    monkeypatch.setattr("pytest_rmqha.rollout.applying._hold", lambda *_: 0.0)
    monkeypatch.setattr("pytest_rmqha.rollout.rollout_pass.read_state", Mock())
    stage = make_stage(world, rollout=Rollout(stack, old, old, {}, {}))
    world.containers.states["lb1"] = state

    step = RolloutStep(PROXIES, "lb1", (), removed=removed, reloads=("haproxy",))
    run = roll_back(stage, Mock(), [step], old, judges_outages=False)

    assert actions == ["stop lb1", *(["recreate lb1"] if removed else []), "copy lb1", "start lb1"]
    assert stack.config_files["lb1"] == old.configuration.members["lb1"]
    assert not run.results[0].problem and not run.results[0].step.reloads
