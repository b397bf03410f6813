"""Words for the plan how the copy of the balancers will differ, what it assumes, and what it will lack."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from pytest_rmqha.backends.containers.differences.assumptions import (
    PACKAGED_ACCOUNTS,
    ask_for_account,
    list_balancer_assumptions,
    list_reporters,
    list_sudo_rules,
)
from pytest_rmqha.backends.containers.images.balancer_versions import describe_version_risks
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import StandIn
from pytest_rmqha.formats.line_changes import LineChange
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind
from pytest_rmqha.model.findings.notes import ASSUMPTION, KNOWN_RISK, NOT_TESTED, Note, format_list, merge_notes
from pytest_rmqha.model.topology import Account
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import BalancerScripts, list_balancer_scripts
from pytest_rmqha.settings.image_spec import find_haproxy_series

_GAPS = (DifferenceKind.SCRIPT, DifferenceKind.PERMISSION)
_SERVER = (
    "The balancers' servers have the ordinary programs, systemctl, the accounts and folders that the files name, and "
    "neighbours that answer a ping."
)


def describe_changes(files: Configuration, image: str) -> list[str]:
    """Return a sentence for each kind of line that the copy changes, or may have to."""
    assumptions = []
    for scripts in list_balancer_scripts(files):
        assumptions += list_balancer_assumptions(scripts, image)

    notes = []
    for kind in (DifferenceKind.TRANSLATION, DifferenceKind.LIMIT):
        notes += [Note(ASSUMPTION, change.text, (change.position,)) for change in assumptions if change.kind is kind]
    sentences = [f"{format_list(note.names)}: {note.text}." for note in merge_notes(notes)]
    return sentences + list(_describe_ulimits(files))


def note_changes(changes: Iterable[LineChange]) -> list[Note]:
    return merge_notes(Note(ASSUMPTION, change.reason, (change.position,)) for change in changes if change.reason)


def _describe_ulimits(files: Configuration) -> Iterator[str]:
    limited = [name for name, service in files.deployment.services.items() if service.settings.get("ulimits")]
    if limited:
        yield f"{format_list(limited)}: if necessary, the copy lowers ulimits to what the engine grants."


def describe_hosts(files: Configuration, image: str) -> list[str]:
    """Return what is assumed about the balancers' servers, and the gaps that the files already show."""
    sentences = []
    assumptions = []
    for scripts in list_balancer_scripts(files):
        if scripts.balancer.server is None:
            continue
        if find_haproxy_series(image):
            sentences.append(_SERVER)
        assumptions += list_balancer_assumptions(scripts, image)

    sentences += [_describe_gap(assumption) for assumption in assumptions if assumption.kind in _GAPS]
    for assumption in filter(_is_own_account, assumptions):
        account = f"the {assumption.kind} {assumption.subject}"
        sentences.append(f"The balancers have {account}. To test it, run '{assumption.command}'.")
    return list(dict.fromkeys(sentences))


def describe_reporters(files: Configuration) -> list[str]:
    """Return a sentence for each program that the copy does not run, because it only reports an event."""
    notes = []
    for scripts in list_balancer_scripts(files):
        notes += [Note(NOT_TESTED, reporter.text, (reporter.position,)) for reporter in list_reporters(scripts)]
    return [f"{format_list(note.names)}: {note.text}." for note in merge_notes(notes)]


def _is_own_account(assumption: Difference) -> bool:
    if assumption.kind not in (DifferenceKind.USER, DifferenceKind.GROUP):
        return False
    return Account(assumption.subject, assumption.kind is DifferenceKind.GROUP) not in PACKAGED_ACCOUNTS


def _describe_gap(gap: Difference) -> str:
    effect = "so a failure of HAProxy cannot be judged, and the run is INCOMPLETE at best"
    return f"{gap.position}: {gap.text}, {effect}. {gap.remedy or 'Copy it from the server.'}"


def list_host_risks(files: Configuration) -> list[Note]:
    """Return what the checks rely on in the copy, and the user's own hosts are not known to have."""
    risks = []
    for scripts in list_balancer_scripts(files):
        service = scripts.balancer.service
        risks += [Note(KNOWN_RISK, text, (service,)) for text in _describe_risks(scripts)]
    return merge_notes(risks)


def _describe_risks(scripts: BalancerScripts) -> Iterator[str]:
    balancer = scripts.balancer
    for account in scripts.list_assumed_script_accounts():
        if account not in PACKAGED_ACCOUNTS:
            yield (
                f"keepalived disables its checks if the server lacks the account {account.name}, which the copy only "
                f"assumes. To test it, run '{ask_for_account(account)}' there"
            )

    for rule in list_sudo_rules(scripts):
        yield f"{rule.text}. To test it, run '{rule.command}' there {rule.precondition}"

    yield from describe_version_risks(scripts)

    may_lack_curl = StandIn.CURL in scripts.configuration.deployment.services[balancer.service].stand_ins
    if may_lack_curl and any("curl" in line for call in scripts.checks.values() for line in call.code):
        yield (
            "a check runs curl, which the copy's image has, and yours is not known to. To test it, run "
            "'curl --version' in the container of keepalived"
        )
