"""A remedy works on the running system, in the user's syntax and release, and is the same in every report."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from pytest_rmqha.deployment.files.folder import load_member_files
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.report.locales.translator import CHINESE
from pytest_rmqha.report.terminal.findings import format_problems
from pytest_rmqha.report.wording.causes import describe_cause
from pytest_rmqha.results.model import Check, Manifest
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.rules.catalogue import ALL_RULES, RULES_BY_ID
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import BROKERS, LB1_ADDRESS, LB2_ADDRESS
from pytest_rmqha.rules.engine.rule import Match
from pytest_rmqha.rules.engine.stack_check import make_warning
from pytest_rmqha.rules.engine.stack_context import StackContext
from pytest_rmqha.rules.engine.suspects import find_matches, locate_match
from tests.support.summaries import make_failed_record

TOO_EARLY = RULES_BY_ID["definitions.declared-before-clustering"]
QUORUM_QUEUE = '{"queues": [{"vhost": "/", "name": "q", "durable": true, "arguments": {"x-queue-type": "quorum"}}]}'
TERMS = '[{rabbit, [{load_definitions, "/etc/rabbitmq/definitions.json"}SETTINGS]}].'
CONF = "load_definitions = /etc/rabbitmq/definitions.json\n"

CONF_SYNTAX = re.compile(r"rabbitmq\.conf\b|\b[a-z_]+\.[a-z_]+\.[a-z_]+|\b[a-z]+_[a-z]+\.[a-z]+_|\w = \w")
"""Matches ``rabbitmq.conf``, ``raft.adaptive_failure_detector.poll_interval`` or ``proxy_protocol = true``."""
CONF_IS_RIGHT = {
    "rabbitmq.no-import-backend",  # it is reported only in rabbitmq.conf
    "rabbitmq.not-a-setting",  # it is reported only in that file
    "deployment.standby-cannot-bind",  # a line of sysctl.conf
    "deployment.overlapping-update",  # a key of the Compose file
}
HEDGE = re.compile(r"\b(if|unless|whether) (your|the|this) (release|version|series)", re.IGNORECASE)


def list_wordings(rule):
    return [rule.fix, *rule.fix_variants.values()]


def load_members(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    return [MemberFiles(load_member_files([folder], name, "broker").values(), name, is_broker=True) for name in BROKERS]


def match_early_queue(folder, settings_files, series):
    members = load_members(folder, {"definitions.json": QUORUM_QUEUE, **settings_files})
    return find_matches([TOO_EARLY], members, Series(series))


def fail_at(matches):
    check = Check("replicas", "failed", "one replica", locations=tuple(map(locate_match, matches)))
    return Manifest(run="r", settings={}, scenarios=[make_failed_record("G3", check)], left_out=[])


@pytest.mark.parametrize("series", SERIES)
@pytest.mark.parametrize("name", ["rabbitmq.config", "advanced.config"])
def test_no_remedy_for_erlang_terms_has_the_syntax_of_rabbitmq_conf(tmp_path, name, series):
    members = load_members(tmp_path, {name: TERMS.replace("SETTINGS", "")})
    context = Context(StackContext(members, Series(series)), members[0])
    matches = [Match(rule=rule, context=context, file=None, number=0, text="") for rule in ALL_RULES]

    fixes = {match.rule.id: locate_match(match).fix for match in matches}

    assert {rule_id for rule_id, fix in fixes.items() if CONF_SYNTAX.search(fix)} == CONF_IS_RIGHT


def test_no_remedy_hedges_about_the_release():
    assert [rule.id for rule in ALL_RULES if any(map(HEDGE.search, list_wordings(rule)))] == []


def test_no_remedy_deletes_a_queue_that_was_not_emptied():
    for rule in ALL_RULES:
        for fix in list_wordings(rule):
            if "queue" in fix and re.search(r"\bdelete\b", fix, re.IGNORECASE):
                assert re.search("consumers (empty|have emptied)", fix), rule.id


@pytest.mark.parametrize(
    ("files", "series", "advice"),
    [
        ({"rabbitmq.conf": CONF}, "4.2", "Set cluster_formation.target_cluster_size_hint"),
        ({"rabbitmq.conf": CONF, "advanced.config": "[]."}, "4.2", "Set cluster_formation.target_cluster_size_hint"),
        ({"rabbitmq.config": TERMS.replace("SETTINGS", "")}, "4.2", "Add {target_cluster_size_hint, N}"),
        ({"rabbitmq.config": TERMS.replace("SETTINGS", "")}, "3.9", "Take the queues out"),
        ({"rabbitmq.conf": CONF}, "3.8", "Take the queues out"),
    ],
)
def test_plan_and_run_give_the_same_remedy_for_the_syntax_and_release(tmp_path, files, series, advice):
    matches = match_early_queue(tmp_path, files, series)

    manifest = fail_at(matches)
    (cause,) = assess(manifest).causes
    fix = cause.fix
    plan = format_problems([make_warning(match) for match in matches], verbose=False)

    assert fix.startswith(advice)
    assert "rabbitmq-queues grow NODE all" in fix
    assert f"Fix: {fix}" in " ".join(" ".join(plan).split())
    assert describe_cause(CHINESE, manifest, cause).fix == CHINESE.remedy(TOO_EARLY.id, fix) != fix


def test_the_advised_term_repairs_the_defect(tmp_path):
    before = match_early_queue(tmp_path, {"rabbitmq.config": TERMS.replace("SETTINGS", "")}, "4.2")
    term = re.search(r"set (\{.*\}) to wait", before[0].detail)[1]

    after = match_early_queue(tmp_path, {"rabbitmq.config": TERMS.replace("SETTINGS", f", {term}")}, "4.2")

    assert term == "{cluster_formation, [{target_cluster_size_hint, 3}]}"
    assert after == []


def format_instances(priorities):
    blocks = []
    for number, priority in enumerate(priorities, 1):
        settings = f"virtual_router_id {number}\npriority {priority}\nvirtual_ipaddress {{\n198.18.0.{number}\n}}"
        blocks.append(f"vrrp_instance VI_{number} {{\n{settings}\n}}\n")
    return "".join(blocks)


@pytest.mark.parametrize(
    ("first", "second", "is_divided"),
    [([150, 100], [100, 150], True), ([150, 150], [100, 100], False), ([150], [100], False), ([100], [100], False)],
)
def test_nopreempt_is_said_to_end_the_division_of_vips(tmp_path, first, second, is_divided):
    members = []
    for name, address, priorities in [("lb1", LB1_ADDRESS, first), ("lb2", LB2_ADDRESS, second)]:
        (tmp_path / name).mkdir()
        (tmp_path / name / "keepalived.conf").write_text(format_instances(priorities))
        members.append(MemberFiles(load_member_files([tmp_path], name, "balancer").values(), name, address))

    matches = find_matches([RULES_BY_ID["keepalived.preemption"]], members)

    assert {"no longer divide the VIPs" in locate_match(match).fix for match in matches} == {is_divided}


def test_text_of_a_stored_run_or_of_a_check_does_not_replace_the_remedy():
    assert TOO_EARLY.choose_fix(["Set it, if your release has that setting."]) == TOO_EARLY.fix


def test_variant_without_a_translation_stays_in_english():
    variant = TOO_EARLY.fix_variants[remedies.ERLANG_TERMS]

    assert CHINESE.remedy(TOO_EARLY.id, variant).startswith("在 rabbit 的列表中")
    assert replace(CHINESE, fix_variants={}).remedy(TOO_EARLY.id, variant) == variant
