"""Orders the lines that govern a broken link. No verdict, edit or known failure depends on them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.effective.comparison import compare_settings
from pytest_rmqha.deployment.effective.setting import WHOLE_PROGRAM, Setting
from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.model.findings.leads import MAX_LEADS, Lead, LeadBasis
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode, Link
from pytest_rmqha.rules.leads.governing import COMPONENTS, GOVERNORS, Governor
from pytest_rmqha.rules.leads.quoting import make_lead
from pytest_rmqha.rules.leads.settings import Candidate, Use, list_candidates
from pytest_rmqha.rules.leads.trails import follow_address, follow_checks
from pytest_rmqha.rules.leads.vocabulary import IRRELEVANT, Component
from pytest_rmqha.rules.text.differences import compare

MIN_NAMED_KEY = 10
"""A shorter key, such as "timeout", is in many messages by chance."""


@dataclass(frozen=True)
class StackFiles:
    """The files in which to look. ``projects`` are the Compose files of the brokers."""

    members: Mapping[str, Sequence[ConfigFile]]
    definitions: Sequence[ConfigFile] = ()
    projects: Sequence[ConfigFile] = ()
    vip: str = ""

    @classmethod
    def of(cls, files: Configuration) -> StackFiles:
        containers = files.deployment.containers
        projects = [containers[broker].line.file for broker in files.brokers if broker in containers]
        return cls(files.members, files.definitions, list(dict.fromkeys(projects)), files.topology.vip or "")

    @cached_property
    def settings(self) -> list[Candidate]:
        return list_candidates(self.members, self.definitions, self.projects)

    @cached_property
    def partners_by_line(self) -> Mapping[tuple[str, str], str]:
        """For each host and position of a line that its partner does not have, the name of that partner."""
        partners = {}
        for host, files in self.members.items():
            is_broker = get_member(files).is_broker
            peers = [peer for peer, its_files in self.members.items() if get_member(its_files).is_broker == is_broker]
            peers.remove(host)
            for partner in peers[:1]:
                for difference in compare(self.members, host, partner):
                    if not difference.is_missing:
                        partners[host, difference.location.position] = partner
        return partners


def find_leads(broken: BrokenLink, text: str, stack: StackFiles, deployed: StackFiles | None = None) -> list[Lead]:
    """Return the likeliest lines first. ``text`` is all that the failed checks and the hosts have reported.

    If the link is unknown, only a change since the ``deployed`` files, or a setting in ``text``, is a lead.
    """
    search = _Search(broken, text, stack)
    candidates = [
        *search.list_differences(),
        *(search.list_changes(deployed) if deployed else ()),
        *search.list_named(),
        *search.follow_trail(),
        *search.list_governing(),
    ]
    leads: list[Lead] = []
    for lead in candidates:
        if len(leads) < MAX_LEADS and not any(_repeats(lead, earlier) for earlier in leads):
            leads.append(replace(lead, link=broken.link))
    return leads


def _repeats(lead: Lead, earlier: Lead) -> bool:
    """Return whether it is the same line, or the same setting of another host, server or section."""
    is_same_line = lead.line is not None and lead.position == earlier.position
    is_other_side = lead.basis == earlier.basis == "partner" and lead.partner != earlier.partner  # either may be wrong
    return is_same_line or (lead.text == earlier.text and not is_other_side)


class _Search:
    def __init__(self, broken: BrokenLink, text: str, stack: StackFiles) -> None:
        self._broken = broken
        self._text = text
        self._words = set(text.replace(",", " ").split())
        self._stack = stack
        self._governors = GOVERNORS[broken.mode]
        self._components = COMPONENTS[broken.link] if broken.link else tuple(Component)
        self._settings = sorted(stack.settings, key=self._rank)

    def _rank(self, setting: Candidate) -> tuple[bool, bool]:
        """Prefer the hosts that were seen to fail, and the sections that carry AMQP."""
        return setting.host not in self._broken.hosts, setting.use is not Use.AMQP

    def _governs(self, setting: Candidate) -> bool:
        return any(governor.matches(setting) for governor in self._governors)

    def _may_matter(self, setting: Candidate) -> bool:
        irrelevant = IRRELEVANT.get(setting.program)
        is_irrelevant = irrelevant is not None and irrelevant.fullmatch(setting.key)
        return self._governs(setting) or (setting.program in self._components and not is_irrelevant)

    def list_differences(self) -> Iterator[Lead]:
        """Yield what sets a host apart. Unless one was seen to behave differently, only a governing setting counts."""
        is_one_host = len(self._broken.hosts) == 1
        for setting in sorted(self._settings, key=lambda setting: not self._governs(setting)):
            if self._governs(setting) or (is_one_host and self._may_matter(setting)):
                position = setting.file.position(setting.line)
                if partner := self._stack.partners_by_line.get((setting.host, position)):
                    yield replace(_to_lead(setting, "partner"), partner=partner)

    def list_changes(self, deployed: StackFiles) -> Iterator[Lead]:
        """Yield the link's settings that were added, changed or removed, the governing ones first."""
        changes = [
            change for change in _compare(self._stack.settings, deployed.settings) if self._may_matter(change[0])
        ]
        for setting, basis in sorted(changes, key=lambda change: (not self._governs(change[0]), self._rank(change[0]))):
            if basis == "changed":
                yield _to_lead(setting, basis)
            else:
                yield make_lead(self._find_main_file(setting.program) or setting.file, 0, setting.quote, basis)

    def list_named(self) -> Iterator[Lead]:
        for setting in self._settings:
            is_named = len(setting.key) >= MIN_NAMED_KEY and setting.key in self._text
            if is_named and not setting.queue and self._may_matter(setting):
                yield _to_lead(setting, "named")

    def follow_trail(self) -> Iterator[Lead]:
        broken = self._broken
        members = self._stack.members
        if broken.mode is FailureMode.VIP_NOT_MOVED:  # a check that failed on the holder has done its job
            return
        for host in [host for host in broken.hosts if host in members] or members:
            if broken.mode is FailureMode.PROXY_OTHER_ADDRESS:
                yield from follow_address(members[host], broken.subject)
            elif broken.link is Link.VIP and (broken.failed_checks or self._may_have_failed_check()):
                yield from follow_checks(members[host], broken.failed_checks)

    def _may_have_failed_check(self) -> bool:
        """Return whether a check can be the reason, although no log shows one. keepalived may log elsewhere."""
        return self._broken.mode in (FailureMode.VIP_UNHELD, FailureMode.VIP_MOVED_AGAIN)

    def list_governing(self) -> Iterator[Lead]:
        """Yield what the link lacks, and then what it has."""
        on_path = [setting for setting in self._settings if self._is_on_path(setting)]
        present: list[Lead] = []
        for governor in self._governors:
            settings = [setting for setting in on_path if governor.matches(setting)]
            if not settings:
                yield from self._report_unset(governor)
            elif not governor.is_switch:
                present += [_to_lead(setting, "governs") for setting in _keep_first_of_each_key(settings)]
        yield from present

    def _is_on_path(self, setting: Candidate) -> bool:
        """Return False for a section that the clients do not use, and for a queue that the failure does not name."""
        return setting.use is not Use.OTHER_PROXY and (not setting.queue or setting.queue in self._words)

    def _report_unset(self, governor: Governor) -> Iterator[Lead]:
        if governor.if_unset and (file := self._find_main_file(governor.program)):
            yield make_lead(file, 0, governor.if_unset, "unset")

    def _find_main_file(self, program: Component) -> ConfigFile | None:
        """Return the file with most of the program's settings."""
        files = Counter(setting.file for setting in self._settings if setting.program is program)
        return files.most_common(1)[0][0] if files else None


def _keep_first_of_each_key(settings: Sequence[Candidate]) -> list[Candidate]:
    """Keep one of the servers or list entries that have a setting, but each policy and each queue."""
    first: dict[object, Candidate] = {}
    for setting in settings:
        key = setting.key.rstrip("0123456789") if setting.host else setting.setting
        first.setdefault(key, setting)
    return list(first.values())


def _compare(tested: Sequence[Candidate], deployed: Sequence[Candidate]) -> Iterator[tuple[Candidate, LeadBasis]]:
    """Yield the settings that were added, changed or removed. One whose section was only renamed is none of these."""
    differences = compare_settings(_list_settings(deployed), _list_settings(tested))
    added = {difference.new for difference in differences if difference.new}
    removed = {difference.old for difference in differences if difference.old and not difference.new}
    moved = set(map(_omit_scope, added)) & set(map(_omit_scope, removed))
    for candidate in tested:
        if candidate.setting in added and _omit_scope(candidate.setting) not in moved:
            yield candidate, "changed"
    for candidate in deployed:
        if candidate.setting in removed and _omit_scope(candidate.setting) not in moved:
            yield candidate, "removed"


def _list_settings(candidates: Sequence[Candidate]) -> list[Setting]:
    return list(dict.fromkeys(candidate.setting for candidate in candidates))


def _omit_scope(setting: Setting) -> Setting:
    """Return what a renamed section or server keeps."""
    return replace(setting, scope=WHOLE_PROGRAM) if setting.member else setting


def _to_lead(setting: Candidate, basis: LeadBasis) -> Lead:
    return make_lead(setting.file, setting.line, setting.quote, basis)
