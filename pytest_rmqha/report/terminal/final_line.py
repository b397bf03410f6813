"""The last sentence of a verdict, for somebody who reads nothing else: safe or not, what was lost, where to look.

Whether it is safe says ``signoff.standing``, as it does for the document to sign; here it is put into words. What the line or
the topology cannot have, and what the profile does not ask, is no gap. Pure: a manifest in, text out.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from pytest_rmqha.catalogue import PROMISE
from pytest_rmqha.results.experiments import Experiment, group_experiments, ids_of, place
from pytest_rmqha.results.model import ACCEPTED, FAILED, Manifest, ScenarioRecord
from pytest_rmqha.results.overall import BROKEN, CONDITIONS, KEPT, OpenItem, overall_result
from pytest_rmqha.runs.records import NOT_REACHED

SAFE, NOT_SAFE, UNDECIDED, INCOMPLETE = "SAFE", "NOT SAFE", "UNDECIDED", "INCOMPLETE"
SHOWN, LONGEST = 12, 200
CHOICES = ("-k", "-m", "--deselect")
KNOWN_DEFECT = "a defect of this RabbitMQ version, not of the files"


def last_sentence(manifest: Manifest) -> list[str]:
    """One line, with one before it where a red run has not asked everything; none where there was nothing to judge."""
    records, left_out = manifest.scenarios, manifest.left_out
    if not (records or any(one.is_settled for one in left_out) or _lacks(manifest)):
        return []
    found = overall_result(manifest)
    plays = group_experiments(records)
    holes = _holes(found.open, manifest.again)
    open_ids = {one.why: one.ids for one in found.open}
    is_cut = not manifest.merged and ("undecided" in open_ids or "not_reached" in open_ids)
    go_on = f" Go on with --rmq-resume={manifest.run}." if is_cut else ""
    if found.state == BROKEN:
        if failed := [record for record in records if record.kind == PROMISE and record.outcome == FAILED]:
            said = f"{NOT_SAFE}: {_broken(failed, plays)}"
        else:
            before = next(one.run for one in left_out if one.has_failed)
            said = f"{NOT_SAFE}: {' '.join(found.broken)} failed already in {before}, and a verdict is never retried."
    elif names := open_ids.get("undecided"):
        said = f"{UNDECIDED}: no promise was seen broken, but {_promises(len(names))} could not be judged: {_listed(names)}.{go_on}"
    elif names := open_ids.get("blind"):
        said = f"{UNDECIDED}: no promise was broken, but a demonstration did not show what it must: {_listed(names)}. A loss may go unseen."
    elif found.state in (KEPT, CONDITIONS):
        return [_safe(records, plays, found.state)]
    elif holes:
        return [f"{INCOMPLETE}: nothing red, but {'; '.join(holes)}.{go_on}"]
    else:
        return [f"{INCOMPLETE}: only demonstrations ran. They showed what they must; no promise was asked."]
    return [*([f"{INCOMPLETE}, too: {'; '.join(holes)}."] if holes else []), said]


def _lacks(manifest: Manifest) -> bool:
    return bool(manifest.not_reached or manifest.gaps or manifest.uncollected)


def _safe(records: Sequence[ScenarioRecord], plays: Sequence[Experiment], state: str) -> str:
    if state == KEPT:
        return f"{SAFE}: every promise was kept.{_cost(plays)}"
    accepted = ids_of(record for record in records if record.outcome == ACCEPTED)
    said = f"{_promises(len(accepted))} not kept as agreed, and somebody answers for it: {_listed(accepted)}"
    return f"{SAFE}, with conditions: {said}.{_cost(plays)}"


def _holes(found: Sequence[OpenItem], again: str) -> list[str]:
    """A clause for each reason why promises have no answer, but for those that were asked. ``again``: the command line, which
    knows by which option something was left out.
    """
    words = shlex.split(again)
    given = " ".join(name for name in CHOICES if any(word.startswith(name) for word in words))
    lacking = sum(one.why == "lacking" for one in found)
    clauses = [_clause(one, given or "not chosen") for one in found]
    if lacking:
        clauses.append(f"{lacking} {'thing is' if lacking == 1 else 'things are'} lacking, as said above")
    return [clause for clause in clauses if clause]


def _clause(one: OpenItem, given: str) -> str:
    """Empty for what the sentence says in another way."""
    names = sorted(one.ids, key=place)
    were = f"{_promises(len(names))} {'was' if len(names) == 1 else 'were'}"
    why = {"not_chosen": given, "shard": "left to other shards", "not_reached": NOT_REACHED}.get(one.why)
    if why and names:
        return f"{were} not asked ({why}): {_listed(names)}"
    if why:
        return f"the session ended before {one.detail} of its tests"
    return {
        "elsewhere": f"{were} kept in {one.detail}, whose evidence is not here (rmqha report merge): {_listed(names)}",
        "not_collected": f"{were} not part of the run: {_listed(names)}",
        "uncollected": f"{one.detail} could not be collected",
        "narrowed": one.detail,
        "ended": one.detail,
    }.get(one.why, "")


def _promises(number: int) -> str:
    return f"{number} promise{'' if number == 1 else 's'}"


def _listed(names: Sequence[str]) -> str:
    return " ".join(names[:SHOWN]) + (f" and {len(names) - SHOWN} more" if len(names) > SHOWN else "")


def _seconds(number: float) -> str:
    return f"{f'{number:.1f}'.removesuffix('.0')} s"


def _longest(plays: Sequence[Experiment]) -> Experiment | None:
    """Of those that no demonstration shares: its outage is meant to be."""
    return max(
        (one for one in plays if one.outage and not one.has_demonstration),
        key=lambda one: one.outage or 0.0,
        default=None,
    )


def _messages(number: int) -> str:
    return f"{number} confirmed message{' was' if number == 1 else 's were'} lost"


def _cost(plays: Sequence[Experiment]) -> str:
    """Of a green run; nothing where nobody measured."""
    measured = [one for one in plays if one.outage is not None and not one.has_demonstration]
    if not measured:
        return ""
    lost, longest = sum(one.lost for one in measured), _longest(measured)
    said = f"{_messages(lost)}, which no promise forbids" if lost else "No confirmed message was lost"
    if undecided := sum(one.undecided for one in measured):
        why = next(one.why_undecided for one in measured if one.undecided)
        said = said if lost else "No confirmed message was seen lost"
        said += f", but of {undecided} nobody knows ({why})"
    outage = f"the longest outage was {_seconds(longest.outage or 0.0)}, {longest.when}" if longest else "nobody waited"
    return f" {said}; {outage}."


def _broken(failed: Sequence[ScenarioRecord], plays: Sequence[Experiment]) -> str:
    """What is worst, how long it was at most, and where to look. A known defect of the version is nobody's file."""
    others = [record for record in failed if not (record.exception and record.exception.known_defects)]
    red = [one for one in plays if any(record in one.records for record in others or failed)]
    if not others:
        defects = failed[0].exception.known_defects if failed[0].exception else ()
        return f"{KNOWN_DEFECT}: {'; '.join(defects)}. It showed {red[0].when}."
    losing = [one for one in red if one.lost and not one.has_demonstration]
    worst = max(losing, key=lambda one: one.lost) if losing else red[0]
    if losing:
        more = f", and {sum(one.lost for one in losing) - worst.lost} more at other times" if len(losing) > 1 else ""
        said = [f"{_messages(worst.lost)} {worst.when}{more}."]
    elif any(record.exception and record.exception.stack_not_up for record in others):
        return f"{_reason(others[0])}.{_look(others)}"
    else:
        first = next(record for record in others if record in worst.records)
        said = [f"a promise was broken {worst.when}: {_reason(first)}."]
    if len(broken := ids_of(failed)) > 1:
        said.append(f"{len(broken)} promises were broken in all.")
    if longest := _longest(plays):
        where = "at that time" if longest is worst else longest.when
        said.append(f"The longest outage was {_seconds(longest.outage or 0.0)}, {where}.")
    return " ".join(said) + _look(sorted(others, key=lambda record: record not in worst.records))


def _look(failed: Sequence[ScenarioRecord]) -> str:
    suspect = next((found for record in failed if (found := _suspect(record))), "")
    return f" Look at {suspect}." if suspect else " No line of the files is suspected: begin with the reports."


def _reason(record: ScenarioRecord) -> str:
    """What its broken verdict says, without the places that it names."""
    failed = (check for check in record.checks if check.outcome == FAILED and not check.accepted)
    problem = next(failed, None) or record.exception
    text = "; ".join((problem.message, *problem.findings)) if problem else ""
    text = (text or "see above").splitlines()[0].rstrip(". ")
    return text if len(text) <= LONGEST else f"{text[:LONGEST].rsplit(' ', 1)[0]} …"


def _suspect(record: ScenarioRecord) -> str:
    return next((f"{one.position} ({one.text})" for one in record.locations), "")
