"""The exceptions of the package.

``InvariantNotUpheld`` is a failure of the stack under test; a ``HarnessError`` is a failure of the harness.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterable, Sequence
from typing import Any

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.advice import Advice, Draft, end_sentence, format_advice
from pytest_rmqha.base.text.escaping import Lines, concatenate, escape, join_lines
from pytest_rmqha.base.text.location import Diagnosis, Location

UNCHECKED_REST = "The later checks were not made"


class DiagnosedError(Exception):
    """An error whose ``str()`` masks secrets and shows the diagnosis. ``args[0]`` is the bare message."""

    symptoms: tuple[str, ...] = ()
    """The ``Symptom`` values that were observed."""
    hosts: tuple[str, ...] = ()
    """The services that misbehaved."""
    locations: tuple[Location, ...] = ()
    """The suspect lines of the configuration."""
    findings: tuple[str, ...] = ()
    """What the hosts reported."""
    verdicts: tuple[Any, ...] = ()
    """If ``judge`` raised the error, its verdicts, worst first."""
    known_defects: tuple[str, ...] = ()
    """The RabbitMQ bugs that the logs prove."""
    stack_not_up = False
    """Whether the stack was unhealthy before any fault."""
    check = ""
    """The name of the check or audit that failed, if ``judge`` did not raise the error."""
    subject = ""
    """The kind of failure, if known failures must tell it from the others of its ``check``."""
    kinds: tuple[str, ...] = ()
    """What has gone wrong, if one audit can find several things. Each needs a known failure of its own."""
    blames_machine = False
    """Whether there is no verdict because the machine was starved."""
    is_failed_recovery = False
    """Whether a fault was removed, and the wait for the stack to recover from it has run out."""

    def __str__(self) -> str:
        first_line, newline, rest = super().__str__().partition("\n")
        if self.verdicts:  # each further verdict has a diagnosis of its own
            all_verdicts = "\n".join(str(verdict) for verdict in self.verdicts)
            _, _, rest = all_verdicts.partition("\n")
        diagnosis = Diagnosis(self.locations, self.findings)
        return clean(f"{first_line}{diagnosis}{newline}{rest}")


class InvariantNotUpheld(DiagnosedError, AssertionError):
    """The stack under test is not safe. Nothing else in the package derives from AssertionError."""


class HarnessError(DiagnosedError):
    """The harness could not do its work. This says nothing about the stack under test."""


class StackNotUp(HarnessError):
    """The stack did not come up, or did not return to steady state, before any fault was injected."""

    stack_not_up = True
    reason = ""
    """The program's own words, if the message quotes them."""


class DefinitionsRejected(StackNotUp):
    """A broker has rejected the definitions.

    The location is the entire diagnosis: the entry, the reason and the fix.
    """

    def __init__(self, message: str, locations: Iterable[Location] = ()) -> None:
        super().__init__(message)
        self.locations = tuple(locations)


class FaultNotInjected(HarnessError):
    """A fault was never observed to take effect, so the scenario would prove nothing."""


class NotHealed(HarnessError):
    """A fault is still in effect after it was healed, so the next scenario cannot use the stack."""


class ToolFailed(HarnessError):
    """A required tool or API refused a request, failed or did not answer in time."""


class NoAnswer(ToolFailed):
    """A node's management API is unreachable or did not respond in time."""


class RequestTimeout(NoAnswer):
    """A request to the management API got no connection or no response in time."""


class ConnectionClosed(NoAnswer):
    """A request to the management API failed at once, although its port did not refuse the connection."""


class UnexpectedResponse(ToolFailed):
    """The management API or its proxy responded with an error, a redirect or a body that is not JSON."""

    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status = status


class QueueTimeout(ToolFailed):
    """The broker did not answer a query for a queue in time."""


class PortRefused(ToolFailed):
    """The port refuses connections, because the program behind it is not running."""


class StopPending(ToolFailed):
    """A broker on a server has not stopped in time, and its unit may still be stopping it."""


class BudgetSpent(HarnessError):
    """A condition that the harness is responsible for was not met in time."""


class NoVerdict(HarnessError):
    """There is no evidence either way. The scenario is undecided, which is not a pass."""


class UnsupportedSetting(NoVerdict):
    """The configuration prevents a verdict, so a repetition cannot help.

    ``locations`` has its lines, where they are known.
    """

    def __init__(self, message: str, locations: Iterable[Location] = ()) -> None:
        super().__init__(message)
        self.locations = tuple(locations)


class GapInCopy(UnsupportedSetting):
    """The copy lacks something that the user's hosts may have, so its result would say nothing about them."""


class FaultWithheld(UnsupportedSetting):
    """On servers, a fault could harm something that is not the run's.

    Its scenario is left out, and the run is incomplete.
    """


class UserInputError(Exception):
    """The user supplied an unusable value. ``str()`` is the complete message, to be shown without a traceback.

    ``remedy`` is a sentence, or the ``advice`` from which that is rendered: the alternatives, the likeliest first.
    A ``note`` follows it on a line of its own. A line break in any part is escaped, unless that part is ``Lines``.
    ``overridable`` means that an entry in ``rmqha.yaml`` can solve the problem, so ``rmqha init`` drafts that file.
    ``code`` identifies the error where ``what`` does not. It is never printed, so it survives a rewording.
    """

    locations: tuple[Location, ...] = ()
    """The lines that were rejected, if the value is a configuration."""

    def __init__(
        self,
        what: str,
        got: object,
        allowed: str,
        remedy: str | Sequence[Advice],
        *,
        note: str = "",
        overridable: bool = False,
        code: str = "",
    ) -> None:
        self.advice: tuple[Advice, ...] = () if isinstance(remedy, str) else tuple(remedy)
        self.remedy = remedy if isinstance(remedy, str) else format_advice(remedy)
        if note:
            self.remedy = join_lines([end_sentence(self.remedy), note])
        super().__init__(what, got, allowed, self.remedy)
        self.note = note
        self.code = code
        self.what = what
        self.got = got
        self.allowed = allowed
        steps = [step for advice in self.advice for step in advice.steps]
        self.overridable = overridable or any(isinstance(step, Draft) for step in steps)

    def __str__(self) -> str:
        got = escape(str(self.got))
        ends_with_list = got.endswith("\n")
        expected = f"Expected {self.allowed}" if ends_with_list else f"; expected {self.allowed}"
        message = concatenate(self.what, ": got ", got, expected, ". To do: ", end_sentence(self.remedy))
        return Lines(clean(message))


class MissingImages(UserInputError):
    """The engine lacks images that the run needs. A pytest session answers this by pulling or building them."""


class EngineUnavailable(UserInputError):
    """Docker is not installed or not running, and the remedy names a target of this project's Makefile."""


class ConsentRequired(UserInputError):
    """Servers were named without --confirm. The text is what a run would do: a ``summary``, and then its commands."""

    def __init__(self, summary: str, commands: str) -> None:
        super().__init__("consent", "no --confirm", "the name of the cluster", "add --confirm")
        self.summary = summary
        self.commands = commands

    def __str__(self) -> str:
        return clean(f"{self.summary}\n\n{self.commands}")


class RecordedNote(str):
    """A note for a traceback that only repeats recorded checks, which the terminal shows anyway."""

    __slots__ = ()


def describe_error(error: BaseException) -> str:
    """Return the message of an error, or its class if it has none."""
    return str(error) or type(error).__name__


def add_further_error(error: BaseException, label: str, other: BaseException) -> None:
    """Attach a second error to the one that is raised: as a note for the traceback, and for the run's problems."""
    text = f"{label}: {describe_error(other)}"
    error.add_note(text)
    vars(error).setdefault("further_errors", {}).update({text: other, **get_further_errors(other)})


def get_further_errors(error: BaseException) -> dict[str, BaseException]:
    """Return the errors that were attached to this one, by their notes."""
    return dict(vars(error).get("further_errors", {}))


def keep_unexplained_error(failure: BaseException, replaced: Exception) -> None:
    """Note the error on the failure that replaces it. That failure may be known, and must not excuse the error."""
    if get_further_errors(replaced) or not _may_follow_from_failure(replaced):
        add_further_error(failure, UNCHECKED_REST, replaced)


def _may_follow_from_failure(error: Exception) -> bool:
    """Return whether a broken stack can explain the error, unlike a defect of the harness or a starved machine."""
    if isinstance(error, UnsupportedSetting):
        return False
    return isinstance(error, NoAnswer | PortRefused | QueueTimeout | NoVerdict) and not error.blames_machine


def suggest(word: str, known: Iterable[str], otherwise: str) -> str:
    """Return a remedy that names the closest known word."""
    close = difflib.get_close_matches(word, known, n=1)
    return f"write {close[0]}" if close else otherwise
