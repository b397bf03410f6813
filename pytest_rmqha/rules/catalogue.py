"""Lists every diagnosis rule, in the order in which suspects are reported."""

from dataclasses import replace
from importlib import import_module
from pkgutil import iter_modules

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.engine.rule import DECLARED, MAIN_FILES, Certainty, Rule

FOLDERS = ("definitions", "deployment", "haproxy", "keepalived", "rabbitmq", "text")
"""Every module in these folders is imported, and so declares its rules. None may import names from the catalogue."""
LEADING_TOPICS = (
    "text.characters",
    "definitions.queues",
    "haproxy.empty_disk",
    "haproxy.checks",
    "haproxy.httpchk",
    "haproxy.start",
    "text.ignored_text",
    "rabbitmq.quorum_size",
    "rabbitmq.settings",
)
"""Of rules with the same rank and program, those of these modules come first. The others follow by module name."""


def _import_topics() -> list[str]:
    """Import the modules that may declare rules, and return their full names in the order of their rules."""
    topics = list(LEADING_TOPICS)
    for folder in FOLDERS:
        for module in iter_modules(import_module(f"{__package__}.{folder}").__path__, prefix=f"{folder}."):
            if module.name not in topics:
                topics.append(module.name)
    return [import_module(f"{__package__}.{topic}").__name__ for topic in topics]


def _share_titles_and_fixes() -> list[Rule]:
    by_id = {rule.id: rule for rule in DECLARED}
    rules = []
    for rule in DECLARED:
        cause = by_id[rule.cause]
        rules.append(replace(rule, title=cause.title, fix=cause.fix, fix_variants=cause.fix_variants))
    return rules


def _sort_rules() -> list[Rule]:
    programs = list(MAIN_FILES)
    modules = _import_topics()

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
