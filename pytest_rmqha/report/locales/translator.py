"""The words of one language: sentences by key, and names for checkers, phases, chapters and scenarios."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha import catalogue
from pytest_rmqha.report.locales import texts_en, texts_zh


@dataclass(frozen=True)
class Words:
    """Called with a key and what its sentence names: ``words("minutes", n=12)``."""

    lang: str
    texts: Mapping[str, str]
    checks: Mapping[str, str]
    phases: Mapping[str, str]
    chapters: Mapping[int, str]
    titles: Mapping[str, str]

    def __call__(self, key: str, **values: object) -> str:
        return self.texts[key].format(**values)

    def check(self, name: str) -> str:
        """A checker of somebody's own has its name for words."""
        return self.checks.get(name, name.replace("_", " "))

    def phase(self, label: str) -> str:
        return self.phases.get(label, label)

    def title(self, name: str) -> str:
        """Empty for somebody's own scenario: the manifest has its id alone."""
        return self.titles.get(name, "")


LANGUAGES: Mapping[str, Words] = {
    "en": Words(
        "en",
        texts_en.TEXTS,
        texts_en.CHECKS,
        texts_en.PHASES,
        catalogue.CHAPTERS,
        {name: scenario.title for name, scenario in catalogue.CATALOGUE.items()},
    ),
    "zh": Words(
        "zh-Hans",
        texts_zh.TEXTS,
        texts_zh.CHECKS,
        texts_zh.PHASES,
        catalogue.CHAPTERS_ZH,
        {name: scenario.title_zh for name, scenario in catalogue.CATALOGUE.items()},
    ),
}
