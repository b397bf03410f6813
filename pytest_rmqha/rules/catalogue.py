"""Lists every diagnosis rule, in the order in which suspects are reported."""

from dataclasses import replace
from importlib import import_module

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.engine.rule import DECLARED, MAIN_FILES, Certainty, Rule

TOPICS = (
    "text.characters",
    "definitions.queues",
    "definitions.dead_lettering",
    "definitions.dropping",
    "definitions.importing",
    "definitions.policies",
    "definitions.routes",
    "definitions.streams",
    "definitions.users",
    "deployment.compose",
    "deployment.pods",
    "deployment.redundancy",
    "deployment.replication",
    "deployment.start",
    "haproxy.empty_disk",
    "haproxy.checks",
    "haproxy.httpchk",
    "haproxy.start",
    "haproxy.stats",
    "haproxy.traffic",
    "text.ignored_text",
    "keepalived.addresses",
    "keepalived.commands",
    "keepalived.failing_checks",
    "keepalived.notify",
    "keepalived.stopping",
    "keepalived.takeover",
    "keepalived.vrrp",
    "rabbitmq.known_losses",
    "rabbitmq.quorum_size",
    "rabbitmq.settings",
    "rabbitmq.boot",
    "rabbitmq.default_user",
    "rabbitmq.formation",
    "rabbitmq.listeners",
    "rabbitmq.partitions",
    "rabbitmq.peers",
    "rabbitmq.streams",
    "text.structure",
)
"""The modules that declare rules. Their order decides between rules of the same rank and program."""


def _share_titles_and_fixes() -> list[Rule]:
    by_id = {rule.id: rule for rule in DECLARED}
    rules = []
    for rule in DECLARED:
        cause = by_id[rule.cause]
        rules.append(replace(rule, title=cause.title, fix=cause.fix, fix_variants=cause.fix_variants))
    return rules


def _sort_rules() -> list[Rule]:
    programs = list(MAIN_FILES)
    modules = [import_module(f"{__package__}.{topic}").__name__ for topic in TOPICS]

    def get_position(rule: Rule) -> tuple[int, int, int]:
        return rule.rank, programs.index(rule.program), modules.index(rule.module)

    return sorted(_share_titles_and_fixes(), key=get_position)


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
