"""The deployed files show what a change does to the queues, and which of them lose their dead-letter route."""

import json
from pathlib import Path

import pytest

from pytest_rmqha.model.queues.changes import DEAD_LETTERS, SOURCE, UNROUTABLE
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.known_draft import format_draft
from pytest_rmqha.report.wording.queue_changes import MAX_CHANGES, describe_queue_changes
from pytest_rmqha.results.known.comparison import compare, has_new
from pytest_rmqha.rules.changes.cut_routes import find_cut_routes
from pytest_rmqha.rules.changes.effective_queues import EffectiveQueues
from pytest_rmqha.rules.changes.queues import compare_queues
from tests.support.inputs.balancer_pair import write_pair
from tests.support.inputs.read_folders import read_stack
from tests.support.known_failures import append_draft, read_baseline
from tests.support.reports import (
    list_figures,
    list_missing,
)

LOST = "definitions.lost-dead-letter-route"
UNBOUND = "definitions.unbound-dead-letter-route"
ROUTE = {"dead-letter-exchange": "dlx", "dead-letter-routing-key": "failed"}


def build_queue(name, queue_type="quorum", settings=None):
    arguments = {f"x-{key}": value for key, value in (settings or {}).items()}
    return {"vhost": "/", "name": name, "durable": True, "arguments": {"x-queue-type": queue_type, **arguments}}


def build_policy(name, pattern, definition, priority=0):
    return {"vhost": "/", "name": name, "pattern": pattern, "definition": definition, "priority": priority}


def build_binding(source, queue, key):
    return {"vhost": "/", "source": source, "destination": queue, "destination_type": "queue", "routing_key": key}


WORK = [build_queue("work.a"), build_queue("work.b")]
FAILED = build_queue("failed")
MAIL = build_queue("mail", settings=ROUTE)
POLICY = build_policy("work", "^work", ROUTE)
TO_FAILED = build_binding("dlx", "failed", "failed")
TO_MAIL = build_binding("amq.direct", "mail", "mail")
EXPORT = {
    "rabbit_version": "4.0.5",
    "vhosts": [{"name": "/"}],
    "exchanges": [{"vhost": "/", "name": "dlx", "type": "direct", "durable": True}],
    "policies": [POLICY],
    "queues": [*WORK, FAILED, MAIL],
    "bindings": [TO_FAILED, TO_MAIL],
}


def write_stack(folder, sections):
    export = json.dumps(EXPORT | sections, indent=1)
    return write_pair(folder, [("rmqha.yaml", "3.13", "4.0"), ("export.json", "", export)])


def read_queues(folder, sections):
    stack = read_stack(write_stack(folder, sections))
    return EffectiveQueues(stack.files, stack.settings.series)


@pytest.fixture
def change(tmp_path):
    """Return a function that returns the queues before and after a change of the export's sections."""

    def read_both(sections, deployed=None):
        deployed = deployed or {}
        return read_queues(tmp_path / "old", deployed), read_queues(tmp_path / "new", deployed | sections)

    return read_both


def list_changes(stacks):
    """Return the queues of each change, with the old and the new value of each setting."""
    changes = []
    for change in compare_queues(*stacks):
        settings = {setting.setting: (setting.before, setting.after) for setting in change.settings}
        changes.append(([queue.name for queue in change.queues], settings))
    return changes


def list_cut_routes(change):
    return [setting.setting for setting in change.settings if setting.cuts_route]


def quote(line):
    file = Path(line.file)
    return file.parent.name, file.read_text().splitlines()[line.line - 1].strip(" ,")


def adopt(tmp_path, agreement=""):
    """Return the terms of the draft. Only a stack with a defect has one, so this one has a classic queue."""
    queues = [*EXPORT["queues"], build_queue("single", "classic")]
    baseline = read_baseline(write_stack(tmp_path / "base", {"queues": queues}))
    return append_draft(tmp_path / "agreement.yaml", agreement + format_draft(baseline, compare(baseline)))


def test_queues_with_the_same_change_share_a_line_that_cites_the_changed_key(change):
    stacks = change({"policies": [build_policy("work", "^work", ROUTE | {"max-length": 9})]})

    assert list_changes(stacks) == [(["work.a", "work.b"], {"max-length": ("", "9"), "overflow": ("", "drop-head")})]
    (queue_change,) = compare_queues(*stacks)
    assert list(map(quote, queue_change.lines)) == [("new", '"max-length": 9')]
    (text,) = describe_queue_changes(ENGLISH, [queue_change])
    assert list_missing(text, "work.a", "work.b", "max-length", "drop-head", "export.json:") == []


def test_setting_that_moves_from_a_policy_to_arguments_is_no_change(change):
    queues = [build_queue("work.a", settings=ROUTE), build_queue("work.b", settings=ROUTE), FAILED, MAIL]

    assert list_changes(change({"policies": [], "queues": queues})) == []


@pytest.mark.parametrize(
    ("queue", "effect"),
    [
        (
            build_queue("failed", "classic"),
            {"type": ("quorum", "classic"), "replicas": ("3", "1"), "delivery-limit": ("20", "")},
        ),
        (build_queue("failed", settings={"quorum-initial-group-size": 1}), {"replicas": ("3", "1")}),
        (build_queue("failed", settings={"message-ttl": 500}), {"message-ttl": ("", "500 ms")}),
        (build_queue("failed", settings={"delivery-limit": -1}), {"delivery-limit": ("20", "")}),
    ],
)
def test_effective_settings_include_the_defaults(change, queue, effect):
    stacks = change({"queues": [*WORK, queue, MAIL]})

    assert list_changes(stacks) == [(["failed"], effect)]


def test_removed_last_binding_is_cited_in_the_deployed_file(change):
    stacks = change({"bindings": [TO_FAILED]})

    (queue_change,) = compare_queues(*stacks)
    assert list_cut_routes(queue_change) == [SOURCE]
    assert ENGLISH("queue_no_source") in describe_queue_changes(ENGLISH, [queue_change])[0]
    assert [quote(line)[0] for line in queue_change.lines] == ["old"]


def test_long_list_is_cut_and_keeps_the_lost_route_first(change):
    added = [build_queue(f"new.{number}", settings={"max-length": number}) for number in range(20)]
    changes = compare_queues(*change({"queues": [*added, *WORK, FAILED, build_queue("mail")]}))

    texts = describe_queue_changes(ENGLISH, changes)

    assert list_missing(texts[0], "mail", ENGLISH("queue_no_dead_letters")) == []
    assert [list_figures(text) for text in texts[MAX_CHANGES:]] == [[21 - MAX_CHANGES]]


@pytest.mark.parametrize(
    ("sections", "rule"),
    [
        pytest.param({"policies": [POLICY, build_policy("cap", ".*", {"max-length": 10**6}, 9)]}, LOST, id="displaced"),
        pytest.param({"policies": []}, LOST, id="policy removed"),
        pytest.param({"policies": [build_policy("work", "^job", ROUTE)]}, LOST, id="pattern changed"),
        pytest.param({"queues": [*WORK, FAILED, build_queue("mail")]}, LOST, id="argument removed"),
        pytest.param({"exchanges": []}, UNBOUND, id="exchange removed"),
        pytest.param({"bindings": [TO_MAIL]}, UNBOUND, id="binding removed"),
    ],
)
def test_lost_route_is_shown_and_fails_with_the_draft_alone_until_it_is_accepted(change, tmp_path, sections, rule):
    stacks = change(sections)
    assert DEAD_LETTERS in list_cut_routes(compare_queues(*stacks)[0])
    assert compare_queues(*stacks)[0].lines

    baseline = read_baseline(tmp_path / "new", adopt(tmp_path))
    items = compare(baseline)
    assert rule in {item.key.rule for item in items if item.standing == "new"}

    terms = append_draft(tmp_path / "agreement.yaml", format_draft(baseline, items))
    assert not has_new(compare(read_baseline(tmp_path / "new", terms)))


@pytest.mark.parametrize(
    ("sections", "agreement"),
    [
        pytest.param({}, "", id="unchanged"),
        pytest.param({"queues": [FAILED, MAIL], "policies": []}, "", id="queues removed too"),
        pytest.param({"policies": []}, "lossy_queues:\n  - {pattern: ^work, reason: disposable}\n", id="lossy"),
    ],
)
def test_queue_that_needs_no_route_passes(tmp_path, sections, agreement):
    terms = adopt(tmp_path, agreement)

    assert not has_new(compare(read_baseline(write_stack(tmp_path / "new", sections), terms)))


KEYLESS = [FAILED, build_queue("mail", settings={"dead-letter-exchange": "dlx"})]
TWO_KEYS = [TO_MAIL, build_binding("amq.direct", "mail", "failed"), TO_FAILED]
NOWHERE = ROUTE | {"dead-letter-routing-key": "nowhere"}
STRAY = build_queue("stray", settings=NOWHERE)


@pytest.mark.parametrize(
    ("deployed", "sections", "reason"),
    [
        ({}, {"policies": [POLICY, build_policy("cap", "^work.a", {"max-length": 9})]}, "may get the policy cap"),
        ({}, {"queues": [*WORK, FAILED, build_queue("mail", "stream", ROUTE)]}, "becomes a stream"),
        (
            {"queues": [FAILED, STRAY, MAIL]},
            {"queues": [FAILED, STRAY, build_queue("mail", settings=NOWHERE)]},
            "now sends its dead letters to key nowhere",
        ),
        (
            {"queues": KEYLESS, "bindings": [*TWO_KEYS, build_binding("dlx", "failed", "mail")]},
            {"bindings": TWO_KEYS},
            "dead letters with the key mail",
        ),
    ],
)
def test_deployed_files_show_further_losses_of_a_route(change, deployed, sections, reason):
    before, after = change(sections, deployed)

    (finding,) = find_cut_routes(before, after)

    assert reason in finding.text
    assert quote(finding)[0] == "new"
    assert list(find_cut_routes(after, after)) == []


def test_dead_letters_that_no_longer_reach_any_queue_have_lost_their_route(change):
    queue = build_queue("work", settings={"dead-letter-exchange": "dlx"})
    deployed = {"policies": [], "queues": [queue, FAILED], "bindings": [build_binding("dlx", "failed", "work")]}

    stacks = change({"bindings": [build_binding("dlx", "failed", "other")]}, deployed)

    assert [(finding.rule, finding.subject) for finding in find_cut_routes(*stacks)] == [
        (LOST, "queue work in vhost /")
    ]


@pytest.mark.parametrize("is_argument", [True, False])
@pytest.mark.parametrize("has_other_binding", [True, False])
def test_queue_behind_a_former_alternate_exchange_is_shown(is_argument, has_other_binding, change):
    alternate = {"alternate-exchange": "rest"}
    events = {"vhost": "/", "name": "events", "type": "topic", "durable": True}
    exchanges = [*EXPORT["exchanges"], events | {"name": "rest", "type": "fanout"}]
    bindings = [TO_FAILED, TO_MAIL, build_binding("rest", "work.a", "")]
    if has_other_binding:
        bindings.append(build_binding("amq.direct", "work.a", "a"))
    deployed = {"exchanges": [*exchanges, events | {"arguments": alternate}], "bindings": bindings}
    if not is_argument:
        deployed["exchanges"] = [*exchanges, events]
        deployed["policies"] = [POLICY, build_policy("rest", "^events$", alternate)]

    stacks = change({"exchanges": [*exchanges, events], "policies": [POLICY]}, deployed)

    (queue_change,) = compare_queues(*stacks)
    (text,) = describe_queue_changes(ENGLISH, [queue_change])
    assert list_missing(text, "work.a", ENGLISH("queue_no_unroutable", exchanges="events")) == []
    assert UNROUTABLE in list_cut_routes(queue_change)
    assert (SOURCE in {setting.setting for setting in queue_change.settings}) != has_other_binding
