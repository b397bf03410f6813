"""The plan judges a change of the queues and their routes as a run would."""

import copy
import json
import re

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.queues import limit
from pytest_rmqha.report.wording.known_draft import format_draft
from pytest_rmqha.results.known.comparison import compare
from tests.support.inputs.balancer_pair import HAPROXY, list_all_findings, write_pair
from tests.support.known_failures import append_draft, read_baseline

UNBOUND = "definitions.unbound-dead-letter-route"
LOSSY = "lossy_queues:\n  - {pattern: '^cache[.]', reason: disposable}\n"


def build_queue(name, queue_type="quorum", **arguments):
    arguments = {f"x-{key.replace('_', '-')}": value for key, value in arguments.items()}
    arguments["x-queue-type"] = queue_type
    return {"vhost": "/", "name": name, "durable": True, "auto_delete": False, "arguments": arguments}


def build_retry_queue(name="retry", key="orders"):
    return build_queue(name, message_ttl=30000, dead_letter_exchange="requeue", dead_letter_routing_key=key)


def build_binding(queue, key):
    return {"vhost": "/", "source": "requeue", "destination": queue, "destination_type": "queue", "routing_key": key}


ORDERS = build_queue("orders")
MAIL = build_queue("mail", "classic")
EXPORT = {
    "rabbit_version": "4.0.5",
    "vhosts": [{"name": "/"}],
    "exchanges": [{"vhost": "/", "name": "requeue", "type": "direct", "durable": True, "auto_delete": False}],
    "queues": [ORDERS, MAIL, build_retry_queue()],
    "bindings": [build_binding("orders", "orders")],
}


def write_stack(folder, *changes, **sections):
    export = json.dumps(copy.deepcopy(EXPORT) | sections, indent=1)
    return write_pair(folder, [("rmqha.yaml", "3.13", "4.0"), ("export.json", "", export), *changes])


@pytest.fixture
def plan(tmp_path):
    """Return a function that plans a change under the draft of the unchanged stack, and returns what is new."""

    def plan_change(*changes, agreement="", **sections):
        baseline = read_baseline(write_stack(tmp_path / "base"))
        terms = append_draft(tmp_path / "agreement.yaml", agreement + format_draft(baseline, compare(baseline)))
        items = compare(read_baseline(write_stack(tmp_path / "changed", *changes, **sections), terms))
        return sorted({(item.key.rule, item.listed_as.subject) for item in items if item.standing == "new"})

    return plan_change


@pytest.mark.parametrize(
    ("sections", "key"),
    [
        ({"bindings": [build_binding("orders", "placed")]}, "orders"),
        ({"bindings": []}, "orders"),
        ({"queues": [ORDERS, MAIL, build_retry_queue(key="order")]}, "order"),
        ({"queues": [ORDERS, MAIL, build_retry_queue(name="again")], "bindings": []}, "orders"),
    ],
)
def test_route_that_the_change_has_cut_is_the_only_new_defect(plan, sections, key):
    assert plan(**sections) == [(UNBOUND, f"key {key} of exchange requeue in vhost /")]


def test_route_that_never_had_a_binding_is_a_risk_that_does_not_blame_the_ttl(plan, tmp_path):
    assert plan(queues=[*EXPORT["queues"], build_retry_queue("later", "unbound")]) == []

    findings = [finding for finding in list_all_findings(tmp_path / "changed") if "later" in finding.text]
    assert [(finding.rule, finding.kind) for finding in findings] == [(UNBOUND, "risk")]


@pytest.mark.parametrize(("pattern", "count"), [("^requeue$", 0), ("^other$", 1)])
def test_only_an_alternate_exchange_on_the_route_may_replace_its_binding(plan, pattern, count):
    policy = {"vhost": "/", "name": "rest", "pattern": pattern, "definition": {"alternate-exchange": "rest"}}

    assert len(plan(bindings=[], policies=[policy])) == count


@pytest.mark.parametrize(("published_key", "count"), [("orders", 0), ("later", 1)])
def test_route_without_a_key_is_judged_by_the_keys_that_lead_to_its_queue(plan, published_key, count):
    retry = build_queue("retry", message_ttl=30000, dead_letter_exchange="requeue")
    bindings = [*EXPORT["bindings"], build_binding("retry", published_key) | {"source": "amq.direct"}]

    assert len(plan(queues=[ORDERS, MAIL, retry], bindings=bindings)) == count


def test_binding_of_a_server_named_queue_is_no_defect(plan):
    assert plan(bindings=[*EXPORT["bindings"], build_binding("amq.gen-Jz3x", "events")]) == []


def test_route_may_be_removed_with_its_queue(plan):
    assert plan(queues=[ORDERS, MAIL], bindings=[]) == []


def test_binding_to_a_missing_queue_is_a_defect(plan):
    new = plan(bindings=[*EXPORT["bindings"], build_binding("gone", "gone")])

    assert new == [("definitions.binding-without-queue", "binding from requeue to queue gone in vhost /")]


@pytest.mark.parametrize(("agreement", "count"), [("", 2), (LOSSY, 0)])
def test_lossy_queue_may_have_one_copy_and_a_short_ttl(plan, agreement, count):
    cache = build_queue("cache.prices", "classic", message_ttl=1000)

    assert len(plan(queues=[*EXPORT["queues"], cache], agreement=agreement)) == count


@pytest.mark.parametrize("name", ["mail ", " mail", "mail\N{NO-BREAK SPACE}", "mail\N{ZERO WIDTH SPACE}"])
def test_name_that_differs_only_in_white_space_is_new_and_can_be_listed(plan, name, tmp_path):
    assert len(plan(queues=[*EXPORT["queues"], build_queue(name, "classic")])) == 1

    baseline = read_baseline(tmp_path / "changed")
    terms = append_draft(tmp_path / "second.yaml", format_draft(baseline, compare(baseline)))
    assert {item.standing for item in compare(read_baseline(tmp_path / "changed", terms))} == {"known"}


def test_same_lines_behind_a_further_port_are_not_new(plan):
    assert plan((HAPROXY, "bind :5672", "bind :5672\n    bind :5673")) == []


def test_backup_that_patch_has_left_is_not_a_second_export(plan):
    assert plan(("export.json.orig", "", json.dumps(EXPORT | {"bindings": []}))) == []


def test_export_over_a_limit_gets_one_error(tmp_path):
    policies = [{"vhost": "/", "name": f"policy-{number}", "pattern": "x", "definition": {}} for number in range(2001)]
    folder = write_stack(tmp_path, ("rmqha.yaml", 'version: "4.0"', ""), policies=policies)

    with pytest.raises(UserInputError, match="2001 policies") as raised:
        read_baseline(folder)

    assert "version" not in str(raised.value).replace(str(tmp_path), "")


@pytest.mark.slow
def test_draft_for_thousands_of_queues_is_accepted(tmp_path, monkeypatch):
    monkeypatch.setattr(limit, "MAX_QUEUES", 10_000)  # it limits a run, and not a plan
    names = [f"notifications.customer.{number:05}.outbound" for number in range(6300)]
    folder = write_stack(tmp_path / "stack", queues=[build_queue(name, "classic", message_ttl=1000) for name in names])
    baseline = read_baseline(folder)
    draft = format_draft(baseline, compare(baseline))

    terms = append_draft(tmp_path / "agreement.yaml", draft)

    assert len(draft) > 1_000_000
    assert {item.standing for item in compare(read_baseline(folder, terms))} == {"known"}


@pytest.mark.parametrize(
    ("server_port", "is_kept", "passes"), [(15672, True, True), (15672, False, False), (5672, True, False)]
)
def test_only_the_management_ui_may_move_to_another_port(tmp_path, server_port, is_kept, passes):
    def write_listener(folder, port, *, is_complete=True):
        file = write_stack(folder) / HAPROXY
        addresses = list(dict.fromkeys(re.findall(r"server \S+ (\S+):5672", file.read_text())))
        lines = ["", "listen further", f"    bind :{port}"]
        for number, address in enumerate(addresses if is_complete else addresses[1:]):
            lines.append(f"    server broker{number} {address}:{server_port} check")
        file.write_text(file.read_text() + "\n".join(lines) + "\n")
        return folder

    baseline = read_baseline(write_listener(tmp_path / "base", 15672))
    terms = append_draft(tmp_path / "agreement.yaml", format_draft(baseline, compare(baseline)))
    items = compare(read_baseline(write_listener(tmp_path / "moved", 443, is_complete=is_kept), terms))

    assert any("made_for" in item.causes for item in items) is not passes
