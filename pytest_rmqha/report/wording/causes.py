"""Words the causes of a run. The terminal, the CI summary, the sign-off document and Allure show these texts."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import NamedTuple

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.clauses import keep_first_clauses
from pytest_rmqha.base.text.location import MAX_SHOWN
from pytest_rmqha.model.findings.known_failures import NO_DEFECT_IS_PROVEN
from pytest_rmqha.model.findings.leads import Lead
from pytest_rmqha.model.findings.links import BrokenLink
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.releases.scenarios import describe_test
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.report.wording.places import BlockText, describe_blocks, describe_remedy, describe_title
from pytest_rmqha.results.model import Manifest, RunProblem
from pytest_rmqha.results.verdict.causes import Cause, CauseKind, Effect
from pytest_rmqha.results.verdict.places import JoinedCause

MAX_IDS = 8
MAX_MESSAGE = 160
"""A rule's title says what is wrong, so the message beneath it can be shortened."""


class QuotedLine(NamedTuple):
    """A line that is the same at all of its ``positions``. Under a rule's title, it needs no ``why``."""

    positions: str
    text: str
    why: str


class Step(NamedTuple):
    """The scenario that several remedies repair only together, and the sentence of one remedy that says so."""

    scenario: str
    advice: str


@dataclass(frozen=True, kw_only=True)
class CauseText:
    title: str
    lines: list[QuotedLine]
    more_lines: str
    """Counts the lines that are left out, if there are any."""
    seen: list[str]
    state: list[str]
    fix: str
    step: Step | None = None
    """``fix`` ends with its advice."""
    links: list[str] = field(default_factory=list)
    """Where it broke."""
    leads: list[str] = field(default_factory=list)
    computed: list[str] = field(default_factory=list)
    """The failures for a time that follows from the timers, at the worst moment of a fault. No client has seen it."""
    blocks: list[BlockText] = field(default_factory=list)
    """The lines to paste, which follow the remedy."""

    @property
    def rows(self) -> list[tuple[str, list[str]]]:
        """The key of each label that has texts, with those texts."""
        rows = {
            "label_link": self.links,
            "label_seen": self.seen,
            "label_computed": self.computed,
            "label_state": self.state,
            "label_leads": self.leads,
            "label_fix": [self.fix] if self.fix else [],
        }
        return [(label, texts) for label, texts in rows.items() if texts]


def describe_cause(words: Words, manifest: Manifest, cause: Cause) -> CauseText:
    if isinstance(cause, JoinedCause):
        return _describe_joined_cause(words, manifest, cause)
    lines = _quote_lines(words, cause)
    omitted = len(lines) - MAX_SHOWN
    title = _find_title(words, manifest, cause)
    fix = _find_fix(words, cause)
    step = Step(cause.step, describe_step(words, cause.step, cause.partners)) if cause.partners else None
    return CauseText(
        title=title,
        lines=lines[:MAX_SHOWN],
        more_lines=words.count("n_more_lines", omitted) if omitted > 0 else "",
        links=[_describe_link(words, broken, title) for broken in _select_links(cause)],
        seen=list(dict.fromkeys(_list_seen(words, manifest, _omit_worst_cases(cause)))),
        computed=list(dict.fromkeys(_list_computed(words, cause))),
        state=list(cause.observed),
        fix=f"{fix} {step.advice}" if step else fix,
        step=step,
        leads=[_describe_lead(words, lead) for lead in cause.leads],
    )


def _describe_joined_cause(words: Words, manifest: Manifest, cause: JoinedCause) -> CauseText:
    """Quote the first line of each part, with the part's title as the reason."""
    parts = [describe_cause(words, manifest, part) for part in cause.parts]
    lines = [part.lines[0]._replace(why=part.title) for part in parts if part.lines]
    omitted = sum(len(_quote_lines(words, part)) for part in cause.parts) - len(lines)
    return CauseText(
        title=describe_title(words, cause),
        lines=lines,
        more_lines=words.count("n_more_lines", omitted) if omitted > 0 else "",
        links=_merge(part.links for part in parts),
        seen=_merge(part.seen for part in parts),
        computed=_merge(part.computed for part in parts),
        state=_merge(part.state for part in parts),
        fix=describe_remedy(words, cause),
        blocks=describe_blocks(words, cause),
    )


def _merge(texts_of_parts: Iterable[list[str]]) -> list[str]:
    return list(dict.fromkeys(chain.from_iterable(texts_of_parts)))


def describe_cause_briefly(words: Words, manifest: Manifest, cause: Cause) -> CauseText:
    """Return the text for a person, in which a refusal names its files without the user's folder."""
    text = describe_cause(words, manifest, cause)
    if cause.kind is not CauseKind.REFUSAL:
        return text
    return replace(text, seen=[omit_folder(manifest, message) for message in text.seen])


def omit_folder(manifest: Manifest, message: str) -> str:
    """Leave out the user's folder, if the message begins with a file in it."""
    return message.removeprefix(f"{manifest.own_folder}/") if manifest.own_folder else message


def _describe_lead(words: Words, lead: Lead) -> str:
    return words(f"lead_{lead.basis}", position=lead.position, text=lead.text, partner=lead.partner)


def _select_links(cause: Cause) -> list[BrokenLink]:
    """Return the links under which something happened to the clients. A mere risk has broken nothing yet."""
    if all(problem.severity is Severity.RISK for problem in cause.own_evidence):
        return []
    return replace(cause, problems=tuple(cause.own_evidence)).broken_links


def _describe_link(words: Words, broken: BrokenLink, title: str) -> str:
    observation = _state_observation(words, broken)
    if broken.link is None:
        return observation
    text = words(f"link_{broken.link}")
    if observation != title:
        text = words("broken_link", link=text, observation=observation)
    if not broken.reason:
        return text
    program = "keepalived" if broken.failed_checks else "HAProxy"
    return words("link_with_reason", text=text, program=program, reason=broken.reason)


def _state_observation(words: Words, broken: BrokenLink) -> str:
    if broken.seconds is None:
        return words(f"broke_{broken.mode}")
    hosts = words.format_list(broken.hosts, MAX_SHOWN)
    return words(f"broke_{broken.mode}_for", hosts=hosts, subject=broken.subject, time=words.seconds(broken.seconds))


def _find_title(words: Words, manifest: Manifest, cause: Cause) -> str:
    if cause.rule:
        title, _ = words.cause(cause.rule)
        return title
    links = [broken for broken in cause.broken_links if broken.link]
    if links and cause.kind is CauseKind.FAILURE:
        return _state_observation(words, links[0])
    worst = cause.problems[0]
    promise = name_scenario(words, manifest, worst.ids[0], worst.nodeid) if worst.ids else ""
    if cause.breaks_promise:
        return words(f"cause_{cause.kind}", promise=promise)
    if len(cause.ids) > 1:
        promise = words("and_more", shown=promise, n=len(cause.ids) - 1)
    return words(f"cause_{cause.kind}", promise=promise, ids=words.format_list(cause.ids, MAX_IDS))


def name_scenario(words: Words, manifest: Manifest, name: str, nodeid: str) -> str:
    """Return the title of a shipped or user-defined scenario. Without one, derive it from the name of its test."""
    return words.title(name) or manifest.own_scenarios.get(name) or describe_test(nodeid)


def describe_step(words: Words, promise: str, partners: Sequence[str]) -> str:
    """Return the sentence which says that a remedy belongs together with those of the rules in ``partners``."""
    titles = [f"“{words.cause(rule)[0]}”" for rule in partners]
    return words("fix_in_one_step", promise=promise, titles=", ".join(titles))


def _find_fix(words: Words, cause: Cause) -> str:
    if cause.rule:
        return words.remedy(cause.rule, cause.fix)
    if cause.kind is CauseKind.BROKER_BUG:
        return words("fix_broker_bug")
    is_diagnosed_elsewhere = cause.problems[0].source == "earlier_run"
    if cause.fix or not cause.breaks_promise or is_diagnosed_elsewhere:
        return cause.fix
    if cause.locations:
        return words("fix_review")
    return words("fix_try_leads" if cause.leads else "fix_read_logs")


def _quote_lines(words: Words, cause: Cause) -> list[QuotedLine]:
    if cause.kind is CauseKind.REFUSAL:  # each message begins with its line
        return []
    positions_by_line: dict[tuple[str, str], list[str]] = {}
    for location in cause.locations:
        why = "" if cause.rule else location.why
        positions_by_line.setdefault((location.quote, why), []).append(location.position)

    lines = []
    for (text, why), positions in positions_by_line.items():
        lines.append(QuotedLine(words.format_list(words.join_copies(positions), MAX_SHOWN), text, why))
    return lines


def _omit_worst_cases(cause: Cause) -> Cause:
    """Return the cause with only the problems that were observed."""
    return _keep_problems(cause, [problem for problem in cause.problems if not problem.is_worst_case])


def _keep_problems(cause: Cause, kept: Sequence[RunProblem]) -> Cause:
    effects = []
    for effect in cause.effects:
        if problems := tuple(problem for problem in effect.problems if problem in kept):
            effects.append(replace(effect, problems=problems))
    return replace(cause, problems=tuple(kept), effects=tuple(effects))


def _list_computed(words: Words, cause: Cause) -> list[str]:
    """Return each message whole, because it ends with what was measured."""
    return [_add_ids(words, problem.message, problem.ids) for problem in cause.problems if problem.is_worst_case]


def _list_seen(words: Words, manifest: Manifest, cause: Cause) -> list[str]:
    """Under a rule, return only the worst that happened. Without one, any message may be the clue."""
    if not cause.problems:
        return []
    if cause.problems[0].severity in (Severity.NO_START, Severity.UNDECIDED):  # no fault has led to these
        return [problem.message for problem in cause.problems]

    if cause.problems[0].name == NO_DEFECT_IS_PROVEN:
        return [_add_ids(words, words("proven_by_files"), cause.ids)]
    if cause.is_only_suspect:
        return [_add_ids(words, words("explained_by_another_cause"), cause.ids)]
    if not cause.own_evidence:
        return [_add_ids(words, words("hidden_by_missing_down_mark"), cause.ids)]
    if cause.rule:
        cause = _keep_problems(cause, cause.own_evidence)
        losses = [effect for effect in cause.effects if effect.lost]
        harms = [_describe_harm(words, manifest, effect) for effect in losses or [cause.clearest_effect]]
        return [_add_ids(words, words("semicolon").join(harms), cause.ids)]

    texts = []
    for effect in cause.effects:
        first, *others = _list_messages(words, effect)
        harm = words("cause_effect", fault=_name_fault(words, manifest, effect), harm=first)
        texts += [_add_ids(words, harm, effect.ids), *others]
    return texts


def _describe_harm(words: Words, manifest: Manifest, effect: Effect) -> str:
    """Return the fault, and the worst that the clients experienced under it."""
    worst = effect.problems[0]
    is_outage = worst.severity is Severity.OUTAGE
    if worst in effect.shares:
        harm = _describe_problem(words, effect, worst)
    elif effect.lost:
        harm = words("n_lost_one" if effect.lost == 1 else "n_lost", n=f"{effect.lost:,}")
    elif is_outage and effect.unrecovered_faults:
        return words("harm_no_recovery", fault=effect.unrecovered_faults[0])
    elif is_outage and effect.unfinished_wait:
        harm = effect.unfinished_wait.message
    elif is_outage and effect.longest_wait and effect.longest_wait.waited:
        wait = effect.longest_wait
        harm = words("harm_wait", time=words.outage(wait.waited, is_lower_limit=wait.is_lower_limit))
    else:
        harm = keep_first_clauses(clean(worst.message), MAX_MESSAGE)
    return words("cause_effect", fault=_name_fault(words, manifest, effect), harm=harm)


def _describe_problem(words: Words, effect: Effect, problem: RunProblem) -> str:
    """Return its message, unless that also covers the subjects of another cause."""
    if problem not in effect.shares:
        return problem.message
    subjects = words.format_list(effect.shares[problem], MAX_SHOWN)
    if problem.lost:
        return words("share_of_loss", subjects=subjects)
    return words("share_of_check", check=words.check(problem.name), subjects=subjects)


def _list_messages(words: Words, effect: Effect) -> list[str]:
    """Return each message once. The clients' waits describe one outage, so the longest stands for them all."""
    longest_wait = effect.longest_wait
    problems = [problem for problem in effect.problems if problem.waited is None or problem is longest_wait]
    return list(dict.fromkeys(_describe_problem(words, effect, problem) for problem in problems))


def _name_fault(words: Words, manifest: Manifest, effect: Effect) -> str:
    worst = effect.problems[0]
    return words.situations.get(worst.ids[0]) or name_scenario(words, manifest, worst.ids[0], worst.nodeid)


def _add_ids(words: Words, text: str, ids: Sequence[str]) -> str:
    return words("with_ids", text=text, ids=words.format_list(ids, MAX_IDS))
