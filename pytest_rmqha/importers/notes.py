"""Collects what an importer assumed or substituted."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from pytest_rmqha.model.findings.difference import Difference, Effect, make_guess, make_substitution


@dataclass
class Notes:
    """Sentences for the user. One that holds for several services is stated once, after their names."""

    _services: dict[Difference, list[str]] = field(default_factory=dict)

    def assume(self, text: str, service: str = "", *, effect: Effect = Effect.NAMED, subject: str = "") -> None:
        """Record a guess about something that the files leave open."""
        guess = make_guess(text, effect=effect, subject=subject)
        self._services.setdefault(guess, []).append(service)

    def substitute(self, text: str, service: str = "", *, effect: Effect = Effect.NAMED, subject: str = "") -> None:
        """Record a way in which the run differs from what the files state."""
        substitution = make_substitution(text, effect=effect, subject=subject)
        self._services.setdefault(substitution, []).append(service)

    @property
    def differences(self) -> tuple[Difference, ...]:
        differences = []
        for difference, services in self._services.items():
            names = ", ".join(dict.fromkeys(services))
            differences.append(replace(difference, text=f"{names}: {difference.text}") if names else difference)
        return tuple(differences)
