"""Words what a change takes from today's clients, and the lines with which the agreement confirms that."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.model.findings.loss import Loss, QuotedLine, format_confirmation, select_unconfirmed
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.model import Manifest

MAX_LOSSES = 25
"""For each list. The draft has the confirmations of all."""


@dataclass(frozen=True)
class LossText:
    statement: str
    details: Sequence[str] = ()
    """The example, and both lines."""


@dataclass(frozen=True, kw_only=True)
class LossList:
    heading: str
    items: Sequence[LossText]
    advice: str = ""
    confirmations: Sequence[str] = ()
    """The lines to paste into the agreement. They must be neither wrapped nor indented."""


def describe_losses(
    words: Words, losses: Sequence[Loss], unused_confirmations: Sequence[str] = (), *, is_judged: bool = True
) -> list[LossList]:
    """Return the lists that are not empty. Losses that are not judged by ``--fail-on-new`` need no confirmation."""
    unconfirmed = select_unconfirmed(losses)
    confirmed = [loss for loss in losses if loss.is_confirmed]
    minor = [loss for loss in losses if not loss.needs_confirmation and not loss.is_confirmed]
    lists = [
        LossList(
            heading=words("losses"),
            items=_describe_items(words, unconfirmed),
            advice=words("losses_advice" if is_judged else "losses_not_judged"),
            confirmations=[format_confirmation(loss) for loss in unconfirmed[:MAX_LOSSES]] if is_judged else (),
        ),
        LossList(heading=words("losses_confirmed"), items=_describe_items(words, confirmed)),
        LossList(heading=words("losses_minor"), items=_describe_items(words, minor)),
        LossList(heading=words("losses_unused"), items=[LossText(sanitise(text)) for text in unused_confirmations]),
    ]
    return [listed for listed in lists if listed.items]


def describe_run_losses(words: Words, manifest: Manifest) -> list[LossList]:
    is_judged = bool(manifest.setting("fail_on_new"))
    return describe_losses(words, manifest.losses, manifest.unused_confirmations, is_judged=is_judged)


def _describe_items(words: Words, losses: Sequence[Loss]) -> list[LossText]:
    items = [describe_loss(words, loss) for loss in losses[:MAX_LOSSES]]
    if len(losses) > MAX_LOSSES:
        items.append(LossText(words("losses_more", n=len(losses) - MAX_LOSSES)))
    return items


def describe_loss(words: Words, loss: Loss) -> LossText:
    details = [words("loss_example", example=loss.example)] if loss.example else []
    if loss.before:
        details.append(words("loss_before", line=_format_line(loss.before)))
    if loss.after:
        details.append(words("loss_after", line=_format_line(loss.after)))
    elif loss.before:
        details.append(words("loss_no_line"))
    return LossText(sanitise(f"{loss.text}."), [sanitise(detail) for detail in details])


def _format_line(line: QuotedLine) -> str:
    return f"{line.position}: {line.text}" if line.text else line.position
