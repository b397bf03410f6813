"""Looks up the texts of one language: sentences, and the names of checkers, phases, chapters and scenarios."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.base.text.short_paths import join_copies
from pytest_rmqha.report.locales import breaking_changes_zh, causes_zh, texts_en, texts_zh
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.rule import Circumstance
from pytest_rmqha.scenarios import catalogue


@dataclass(frozen=True)
class Words:
    """The texts of one language. Call it with a key and the values of its placeholders: ``words("minutes", n=12)``."""

    lang: str
    texts: Mapping[str, str]
    checks: Mapping[str, str]
    phases: Mapping[str, str]
    chapters: Mapping[int, str]
    titles: Mapping[str, str]
    situations: Mapping[str, str]
    """What a scenario is about, in a few words that stand beside its id."""
    shared_advice: Mapping[str, str]
    """The paragraphs that the remedies of several rules have, each with the key of its short form."""
    causes: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    """Translations only: the title and the remedy, by the id of the rule."""
    fix_variants: Mapping[tuple[str, Circumstance], str] = field(default_factory=dict)
    """Translations only, by the id of the rule and the circumstance."""
    breaking_changes: Mapping[str, str] = field(default_factory=dict)
    """Translations only: the English texts are in the manifest."""
    untested: Mapping[str, str] = field(default_factory=dict)
    """Translations only, by the code of the item."""
    notes: Mapping[str, str] = field(default_factory=dict)
    """Translations only, by the English text."""

    def __call__(self, key: str, **values: object) -> str:
        return self.texts[key].format(**values)

    def count(self, key: str, number: int) -> str:
        """Return a number with its noun. The singular has the key ``KEY_one``."""
        return self(f"{key}_one" if number == 1 else key, n=number)

    def format_list(self, items: Sequence[str], most: int) -> str:
        """Format the first ``most`` items, and count the rest."""
        shown = ", ".join(items[:most])
        return self("and_more", shown=shown, n=len(items) - most) if len(items) > most else shown

    def join_copies(self, positions: Iterable[str]) -> list[str]:
        """Name a line once if several hosts' folders have it."""
        return join_copies(positions, self("also_in", first="{first}", folders="{folders}"))

    def seconds(self, value: float) -> str:
        return self("seconds", n=f"{value:.1f}")

    def outage(self, seconds: float | None, *, needed_repair: bool = False, is_lower_limit: bool = False) -> str:
        """Format an outage. Clients record no stall below 0.25 s, so 0 means less than that."""
        if needed_repair:
            return self("no_recovery")
        if seconds is None:
            return self("not_measured")
        if is_lower_limit and seconds:
            return self("wait_at_least", time=self.seconds(seconds))
        return self.seconds(seconds) if seconds else self("seconds", n="< 0.25")

    def check(self, name: str) -> str:
        return self.checks.get(name, name.replace("_", " "))

    def cause(self, rule_id: str) -> tuple[str, str]:
        """Return the title and the remedy of a rule."""
        rule = RULES_BY_ID[rule_id]
        return self.causes.get(rule.cause, (rule.title, rule.fix))

    def remedy(self, rule_id: str, fix: str) -> str:
        """Translate a rule's fix, or one of its variants. A remedy that a check has computed stays in English."""
        rule = RULES_BY_ID[rule_id]
        if fix == rule.fix:
            _, translation = self.cause(rule_id)
            return translation
        for circumstance, variant in rule.fix_variants.items():
            if fix == variant:
                return self.fix_variants.get((rule.cause, circumstance), fix)
        return fix

    def note(self, text: str) -> str:
        return self.notes.get(text, text)

    def phase(self, label: str) -> str:
        return self.phases.get(label, label)

    def title(self, name: str) -> str:
        """Return the title of a scenario, or "" for a user-defined one, whose title is in the manifest."""
        return self.titles.get(name, "")


def _translate_titles(causes: Mapping[str, tuple[str, str]]) -> dict[str, str]:
    """Return the titles of the rules by their English text, which is what a condition stores."""
    return {RULES_BY_ID[rule_id].title: title for rule_id, (title, _) in causes.items()}


ENGLISH = Words(
    lang="en",
    texts=texts_en.TEXTS,
    checks=texts_en.CHECKS,
    phases=texts_en.PHASES,
    chapters=catalogue.CHAPTERS,
    titles={name: scenario.title for name, scenario in catalogue.CATALOGUE.items()},
    situations={name: scenario.situation for name, scenario in catalogue.CATALOGUE.items()},
    shared_advice={
        f"{remedies.DRAIN_AND_REDECLARE}.": "again_redeclare",
        remedies.SET_POLICY: "again_set_policy",
        remedies.ADD_REPLICAS: "again_add_replicas",
        remedies.DELETE_GUEST: "again_delete_guest",
    },
)
CHINESE = Words(
    lang="zh-Hans",
    texts=texts_zh.TEXTS,
    checks=texts_zh.CHECKS,
    phases=texts_zh.PHASES,
    chapters={**ENGLISH.chapters, **texts_zh.CHAPTERS},
    titles={**ENGLISH.titles, **texts_zh.TITLES},
    situations=texts_zh.TITLES,
    shared_advice=causes_zh.SHARED_ADVICE_ZH,
    causes=causes_zh.CAUSES_ZH,
    fix_variants=causes_zh.FIX_VARIANTS_ZH,
    breaking_changes=breaking_changes_zh.TEXTS,
    untested=texts_zh.UNTESTED,
    notes={**texts_zh.NOTES, **_translate_titles(causes_zh.CAUSES_ZH)},
)
LANGUAGES: Mapping[str, Words] = {"en": ENGLISH, "zh": CHINESE}
