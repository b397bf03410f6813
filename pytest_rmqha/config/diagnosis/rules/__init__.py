"""Collects the diagnosis rules. There is one module per topic, and importing it declares its rules."""

from dataclasses import replace

from pytest_rmqha.config.diagnosis.rule import DECLARED, MAIN_FILES, Certainty, Rule
from pytest_rmqha.config.diagnosis.rules import (  # noqa: F401
    characters,
    definitions,
    definitions_dead_lettering,
    definitions_dropping,
    definitions_import,
    definitions_policies,
    definitions_routes,
    definitions_streams,
    definitions_users,
    deployment_compose,
    deployment_pods,
    deployment_redundancy,
    deployment_replication,
    deployment_start,
    empty_disk,
    haproxy_checks,
    haproxy_httpchk,
    haproxy_start,
    haproxy_stats,
    haproxy_traffic,
    ignored_text,
    keepalived_addresses,
    keepalived_commands,
    keepalived_failing_checks,
    keepalived_notify,
    keepalived_stopping,
    keepalived_takeover,
    keepalived_vrrp,
    known_losses,
    quorum_size,
    rabbitmq,
    rabbitmq_boot,
    rabbitmq_default_user,
    rabbitmq_formation,
    rabbitmq_listeners,
    rabbitmq_partitions,
    rabbitmq_peers,
    rabbitmq_streams,
    structure,
)
from pytest_rmqha.model.expectations.problems import Symptom


def _share_titles_and_fixes() -> list[Rule]:
    by_id = {rule.id: rule for rule in DECLARED}
    rules = []
    for rule in DECLARED:
        cause = by_id[rule.cause]
        rules.append(replace(rule, title=cause.title, fix=cause.fix, fix_variants=cause.fix_variants))
    return rules


def _sort_rules() -> list[Rule]:
    programs = list(MAIN_FILES)
    return sorted(_share_titles_and_fixes(), key=lambda rule: (rule.rank, programs.index(rule.program)))


def _group_by_symptom() -> dict[str, list[Rule]]:
    by_symptom = {}
    for symptom in Symptom:
        by_symptom[symptom.value] = [rule for rule in ALL_RULES if symptom in rule.symptoms]
    return by_symptom


ALL_RULES = _sort_rules()
"""Every rule, in the order in which suspects are reported."""
RULES_BY_ID = {rule.id: rule for rule in ALL_RULES}
RULES = _group_by_symptom()
"""The rules for each symptom, in the same order."""
WARNING_RULES = [rule for rule in ALL_RULES if rule.can_claim(Certainty.WARNING)]
"""The rules whose defects the files alone can prove."""
