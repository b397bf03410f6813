"""Foresees from the files how the copy of the balancers will differ, what it assumes, and what it will lack."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from pytest_rmqha.backends.containers.balancer_copy import list_changes, list_supplied_accounts
from pytest_rmqha.backends.containers.balancer_versions import describe_version_risks
from pytest_rmqha.config.diagnosis.balancer_scripts import BalancerScripts, list_balancer_scripts
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source.deployment import StandIn
from pytest_rmqha.config.source.line_changes import LineChange
from pytest_rmqha.model.notes import ASSUMPTION, KNOWN_RISK, Note, format_list, merge_notes
from pytest_rmqha.model.topology import Account
from pytest_rmqha.settings.image_spec import find_haproxy_series

USUAL_OPEN_FILES = 20_000
"""A plan cannot ask the engine for its limit. It names the settings that need more than this, the lowest one seen."""
_PACKAGED_ACCOUNTS = (Account("haproxy"), Account("haproxy", is_group=True), Account("nobody"))
_SERVER = (
    "The balancers' servers have the ordinary programs, systemctl, the accounts and folders that the files name, and "
    "neighbours that answer a ping."
)


def describe_changes(files: Configuration, image: str) -> list[str]:
    """Return a sentence for each kind of line that the copy changes, or may have to."""
    certain: list[LineChange] = []
    possible: list[LineChange] = []
    for balancer in files.topology.balancers:
        own_files = files.members[balancer.service]
        certain += list_changes(balancer, own_files, image, open_files=None)
        possible += list_changes(balancer, own_files, image, USUAL_OPEN_FILES)
    conditional = [change for change in possible if change not in certain]

    sentences = [f"{format_list(note.names)}: {note.text}." for note in note_changes(certain)]
    sentences += [f"{format_list(note.names)}: if necessary, {note.text}." for note in note_changes(conditional)]
    return sentences + list(_describe_ulimits(files))


def note_changes(changes: Iterable[LineChange]) -> list[Note]:
    return merge_notes(Note(ASSUMPTION, change.reason, (change.position,)) for change in changes if change.reason)


def _describe_ulimits(files: Configuration) -> Iterator[str]:
    limited = [name for name, service in files.deployment.services.items() if service.settings.get("ulimits")]
    if limited:
        yield f"{format_list(limited)}: if necessary, the copy lowers ulimits to what the engine grants."


def describe_hosts(files: Configuration, image: str) -> list[str]:
    """Return what is assumed about the balancers' servers, and the gaps that the files already show."""
    sentences: list[str] = []
    own_accounts: list[Account] = []
    for scripts in list_balancer_scripts(files):
        balancer = scripts.balancer
        if balancer.server is None:
            continue
        if find_haproxy_series(image):
            sentences.append(_SERVER)
        supplied = list_supplied_accounts(balancer, files.members[balancer.service])
        known = (*_PACKAGED_ACCOUNTS, *balancer.server.present_accounts)
        own_accounts += [account for account in supplied if account not in known]
        sentences += _foresee_gaps(scripts)

    for account in dict.fromkeys(own_accounts):
        kind = "group" if account.is_group else "user"
        sentences.append(f"The balancers have the {kind} {account.name}. To confirm it, run '{_ask_for(account)}'.")
    return list(dict.fromkeys(sentences))


def _ask_for(account: Account) -> str:
    return f"getent {'group' if account.is_group else 'passwd'} {account.name}"


def _foresee_gaps(scripts: BalancerScripts) -> Iterator[str]:
    effect = "so a failure of HAProxy cannot be judged, and the run is INCOMPLETE at best"
    for call in scripts.calls:
        if scripts.proves_failure(call):
            continue
        position = call.line.file.short_position(call.line.number)
        script = scripts.find_script(call)
        if scripts.lacks_script(call):
            yield f"{position}: {call.program} is not in the folder, {effect}. Copy it from the server."
        elif script is not None and call.is_executed and not script.is_executable:
            yield f"{position}: {call.program} is not executable, {effect}. If it is on the server, run chmod +x."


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
        if account not in _PACKAGED_ACCOUNTS:
            yield (
                f"keepalived disables its checks if the server lacks the account {account.name}, which the copy only "
                f"assumes. To confirm it, run '{_ask_for(account)}' there"
            )

    yield from describe_version_risks(scripts)

    may_lack_curl = StandIn.CURL in scripts.configuration.deployment.services[balancer.service].stand_ins
    if may_lack_curl and any("curl" in line for call in scripts.checks.values() for line in call.code):
        yield (
            "a check runs curl, which the copy's image has, and yours is not known to. To confirm it, run "
            "'curl --version' in the container of keepalived"
        )
