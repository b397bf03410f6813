"""Every diagnosis rule finds its defect in the files of its example before the correction, and not after it."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.deployment.files.folder import load_member_files
from pytest_rmqha.formats.config_file import MemberFiles, read_file
from pytest_rmqha.model.balancer_system import BalancerSystem
from pytest_rmqha.model.findings.finding import UNCHECKED, Finding
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import ALL_RULES, RULES, WARNING_RULES
from pytest_rmqha.rules.definitions.import_problems import ImportDefect
from pytest_rmqha.rules.engine.examples import (
    BASE_STACK,
    BROKERS,
    LB1_ADDRESS,
    LB2_ADDRESS,
    VIP,
    FileTexts,
    policy_json,
)
from pytest_rmqha.rules.engine.rule import DECLARED, START_SCRIPTS, Certainty, Match, Rule, always
from pytest_rmqha.rules.engine.stack_check import check_importable, make_warning
from pytest_rmqha.rules.engine.stack_context import TopologyFacts
from pytest_rmqha.rules.engine.suspects import find_matches, find_suspects, locate_match
from pytest_rmqha.rules.keepalived.edits import stop_preempting
from tests.support.static_checks import check_members

BALANCER_ADDRESSES = {"lb1": LB1_ADDRESS, "lb2": LB2_ADDRESS}
SYSTEMS = {LB1_ADDRESS: BalancerSystem("Debian 12", "2.2.7"), LB2_ADDRESS: BalancerSystem("Debian 13", "2.3.3")}
FACTS = TopologyFacts(BALANCER_ADDRESSES, VIP, movable_brokers=frozenset(BROKERS), systems=SYSTEMS)
BY_ID = {rule.id: rule for rule in ALL_RULES}
MEMBER_RULES = [rule for rule in ALL_RULES if rule.program != "deployment"]  # test_deployment_rules.py has the others
each_rule = pytest.mark.parametrize("rule", MEMBER_RULES, ids=lambda rule: rule.id)
each_warning_rule = pytest.mark.parametrize("rule", WARNING_RULES, ids=lambda rule: rule.id)


def load_example(rule: Rule, files: FileTexts, folder: Path) -> dict[str, MemberFiles]:
    """Write the base stack with these files to the folder, and return each member's files."""
    for name, text in (BASE_STACK | files).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")

    members = {}
    for name in BROKERS:
        broker_files = list(load_member_files([folder], name, "broker").values())
        if rule.file == START_SCRIPTS:  # only a Compose file can name such a script
            broker_files.append(read_file(folder / "start.sh", "/start.sh"))
        if "topology.json" in files:  # it is imported, and so is none of a broker's own files
            broker_files.append(read_file(folder / "topology.json", "/topology.json"))
        members[name] = MemberFiles(broker_files, name, is_broker=True)
    third_balancer = {"lb3": "198.18.0.3"} if "lb3/keepalived.conf" in files else {}
    for name, address in (BALANCER_ADDRESSES | third_balancer).items():
        members[name] = MemberFiles(load_member_files([folder], name, "balancer").values(), name, address)
    return members


def match_example(rule: Rule, files: FileTexts, folder: Path, facts: TopologyFacts | None = FACTS) -> list[Match]:
    members = load_example(rule, files, folder)
    return find_matches([rule], members.values(), Series(rule.example.series), facts=facts)


def list_findings(rule: Rule, files: FileTexts, folder: Path) -> list[Finding]:
    """Return all findings of ``rmqha config check`` on the rule's release series."""
    members = load_example(rule, files, folder)
    brokers = {name: members[name] for name in BROKERS}
    balancers = {name: members[name] for name in BALANCER_ADDRESSES}
    return check_members(brokers, balancers, BALANCER_ADDRESSES, rule.example.series, vip=VIP)


def check_example(rule: Rule, files: FileTexts, folder: Path) -> list[Finding]:
    """Return the findings of ``rmqha config check`` that come from the rule."""
    return [finding for finding in list_findings(rule, files, folder) if finding.rule == rule.id]


def test_every_rule_has_a_unique_id() -> None:
    assert len(BY_ID) == len(DECLARED)


def test_a_default_is_reported_for_a_broker_without_any_settings_file() -> None:
    (suspect,) = find_suspects([Symptom.HEALED], [MemberFiles([], "rmq1", is_broker=True), MemberFiles([], "lb1")])

    assert suspect.position == "rabbitmq.conf"
    assert suspect.text == "cluster_partition_handling is not set on the brokers that have no such file"


def test_every_symptom_has_a_rule() -> None:
    assert all(RULES.values())


@each_rule
def test_the_failing_example_is_reported_with_a_fix(rule: Rule, tmp_path: Path) -> None:
    locations = [locate_match(match) for match in match_example(rule, rule.example.before, tmp_path)]

    fix = rule.choose_fix(location.fix for location in locations)
    assert {(location.why, location.fix) for location in locations} == {(rule.message, fix)}
    if rule.symptoms:  # the others give only warnings, which may concern a whole file
        assert all(location.line or location.text.endswith(rule.absence or " is not set") for location in locations)


@each_rule
def test_the_passing_example_is_not_reported(rule: Rule, tmp_path: Path) -> None:
    assert match_example(rule, rule.example.after, tmp_path) == []


@each_rule
def test_a_failure_with_any_of_its_symptoms_lists_the_rule(rule: Rule, tmp_path: Path) -> None:
    members = load_example(rule, rule.example.before, tmp_path).values()

    for symptom in rule.symptoms:
        suspects = find_suspects([symptom], members, Series(rule.example.series), facts=FACTS)
        assert rule.id in [location.rule for location in suspects]


@each_warning_rule
def test_config_check_warns_of_the_failing_example_only(rule: Rule, tmp_path: Path) -> None:
    warning = check_example(rule, rule.example.before, tmp_path / "before")[0]

    assert warning.source == rule.source
    assert clean(warning.text) == warning.text, "masking takes a word of the warning for a secret"
    assert check_example(rule, rule.example.after, tmp_path / "after") == []


@each_warning_rule
def test_every_warning_and_error_names_its_rule(rule: Rule, tmp_path: Path) -> None:
    findings = list_findings(rule, rule.example.before, tmp_path)

    defects = [finding for finding in findings if finding.severity != UNCHECKED]
    assert defects
    assert all(finding.rule in BY_ID for finding in defects)


@pytest.mark.parametrize("defect", ImportDefect)
def test_imported_definitions_get_the_same_findings_as_those_of_a_broker(defect: ImportDefect, tmp_path: Path) -> None:
    rule = BY_ID[defect]
    at_boot = check_example(rule, rule.example.before, tmp_path)

    imported = check_importable(read_file(tmp_path / "definitions.json", target=""), rule.example.series)

    assert imported == at_boot
    assert {finding.rule for finding in imported} == {rule.id}


@pytest.mark.parametrize("rule", ALL_RULES, ids=lambda rule: rule.id)
def test_a_rule_is_well_formed(rule: Rule) -> None:
    assert re.fullmatch(r"[a-z]+\.[a-z]+(-[a-z]+)*", rule.id)
    for fix in (rule.fix, *rule.fix_variants.values()):
        assert re.fullmatch(r"[A-Z].*\.", fix)
        assert clean(fix) == fix, "masking takes a word of the fix for a secret"
    assert rule.symptoms or rule.claims or rule.predicts
    assert rule.pattern or rule.required or rule.finder
    assert bool(rule.setting) == bool(rule.required)
    assert rule.source or not rule.can_claim(Certainty.WARNING)
    if rule.finder:
        assert not any((rule.required, rule.only_if)), "these have no effect"


def test_a_shared_file_is_matched_for_each_member_but_gets_one_warning(tmp_path: Path) -> None:
    rule = BY_ID["rabbitmq.heartbeat-off"]

    matches = match_example(rule, rule.example.before, tmp_path)

    assert tuple(match.context.member.host for match in matches) == BROKERS
    assert len(check_example(rule, rule.example.before, tmp_path)) == 1


def test_misplaced_policies_on_one_line_are_named_together(tmp_path: Path) -> None:
    rule = BY_ID["definitions.policy-in-another-vhost"]
    definitions = json.loads(rule.example.before["definitions.json"])
    [policy] = definitions["policies"]
    definitions["policies"] = [policy | {"name": "first"}, policy | {"name": "second"}]

    matches = match_example(rule, rule.example.before | {"definitions.json": json.dumps(definitions)}, tmp_path)

    [location] = {locate_match(match) for match in matches}
    assert "policy first" in location.subject
    assert "policy second" in location.subject


def test_a_difference_is_matched_on_both_balancers_but_gets_one_warning(tmp_path: Path) -> None:
    rule = BY_ID["keepalived.peer-mismatch"]

    first, second = match_example(rule, rule.example.before, tmp_path)

    assert first.supports(Certainty.WARNING)
    assert second.supports(Certainty.WARNING)
    assert check_example(rule, rule.example.before, tmp_path) == [make_warning(first)]


@pytest.mark.parametrize("rule_id", ["rabbitmq.no-peers", "rabbitmq.unknown-peer"])
def test_peer_lists_do_not_matter_if_the_brokers_are_joined_by_hand(rule_id: str, tmp_path: Path) -> None:
    rule = BY_ID[rule_id]

    assert match_example(rule, rule.example.before, tmp_path, replace(FACTS, is_joined_by_hand=True)) == []


def test_a_broker_without_a_heartbeat_setting_has_the_default(tmp_path: Path) -> None:
    rule = BY_ID["haproxy.short-idle-timeout"]
    files = rule.example.before | {"rmq1/rabbitmq.conf": "heartbeat = 2\n"}

    (warning,) = check_example(rule, files, tmp_path)

    assert "a heartbeat every 30 s" in warning.text


def test_a_warning_rule_without_a_finder_quotes_the_line(tmp_path: Path) -> None:
    rule = replace(BY_ID["haproxy.http-mode"], claims={Certainty.WARNING: always})

    match = match_example(rule, rule.example.before, tmp_path)[0]

    assert match.supports(Certainty.WARNING)
    assert make_warning(match).text == "mode http: AMQP needs mode tcp"


def test_advice_that_enables_nopreempt_mentions_the_weights_that_it_disables():
    rules = [rule for rule in ALL_RULES if rule.edit is stop_preempting]
    assert rules
    assert all("weight" in rule.fix for rule in rules)


@pytest.mark.parametrize(
    "files",
    [policy_json({"ha-mode": "exactly", "ha-params": 1}), policy_json({"ha-mode": "all"}, pattern="^other$")],
    ids=["policy asks for one copy", "policy matches no queue"],
)
def test_race_of_the_boot_is_no_suspect_where_the_policy_explains_the_missing_mirrors(files, tmp_path):
    assert match_example(BY_ID["definitions.mirrored-during-boot"], files, tmp_path) == []


def test_each_cause_has_one_title_and_one_fix():
    titles = [rule.title for rule in DECLARED if not rule.part_of]
    assert all(titles) and len(set(titles)) == len(titles)
    assert [title for title in titles if clean(title) != title] == []

    for rule in DECLARED:
        if rule.part_of:
            assert not rule.title and not rule.fix and not BY_ID[rule.part_of].part_of, rule.id
