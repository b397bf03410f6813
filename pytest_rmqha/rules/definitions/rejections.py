"""Explains a broker's rejection of definitions: the entry that it names, its reason in words, and the change to make.

The management API and a failed boot give the same reasons, the latter inside an Erlang term.

A broker never reports a line, but it quotes names, as in ``invalid arg 'x-expires' for queue 'orders'``. The rejected
entry is taken to be the one that contains the most of these names.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.location import REJECTED_DEFINITION, Location
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import Entry, find_entry_line, read_definitions
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.rules.engine.rule import WHOLE_FILE

MAX_REASON = 300
CORRECT_ENTRY = "Correct or remove the entry, or state the RabbitMQ series that you run with --rmq-version."
ADD_PLUGIN = "Correct the name, or add its plugin to enabled_plugins and use an image that has the plugin."
DEFINE_MISSING = "Add the missing object to the definitions, or remove the entry that refers to it."
REMOVE_MIRRORING = (
    "RabbitMQ 4.0 removed mirroring. Remove the ha-* keys, and the policy if it has no others, "
    'and declare its queues with "x-queue-type": "quorum".'
)
ENTRY_NOUNS = {
    "users": "user",
    "vhosts": "vhost",
    "permissions": "permissions of",
    "topic_permissions": "topic permissions of",
    "policies": "policy",
    "parameters": "parameter",
    "global_parameters": "global parameter",
    "queues": "queue",
    "exchanges": "exchange",
    "bindings": "binding",
}
"""What a message calls an entry of each section."""
ALL_SECTIONS = tuple(ENTRY_NOUNS)
PERMISSIONS = ("permissions", "topic_permissions")
POLICIES = ("policies", "parameters")
"""An operator policy is a parameter."""

_BOOT_TERM = re.compile(r'\{error,\s*(?:<<)?"((?:[^"\\]|\\.)*)')
"""Matches ``{error,<<"TEXT">>}``, even if it was truncated."""
_QUOTED = (re.compile(r'"([^"]*)"'), re.compile(r"'([^']*)'"))
"""Match ``"shop"`` and ``'orders'``. They are applied separately, because one kind of quote can enclose the other."""
_HYPHENATED = re.compile(r"\w+(?:-\w+)+")
"""Matches ``queue-master-locator``, a key that a reason names without quotes."""
_SETTING = re.compile(r'\{<<"([^"]+)">>,[^{}]*\}')
"""Matches ``{<<"ha-mode">>,<<"all">>}``."""
_BOILERPLATE = re.compile(r"^Validation failed|^precondition_failed:|\(vhost: .*")
"""Matches the text around a reason. The entry's description replaces ``(vhost: "shop" key: "ha")``."""
_PUNCTUATION = re.compile(r"""("[^"]*"|'[^']*')|<<|>>|/utf8|[{}\[\]]|(,) ?""")
"""Matches Erlang's brackets and commas, and the quoted text in which they must stay."""


@dataclass(frozen=True)
class RejectionKind:
    """A kind of reason for which a broker rejects definitions."""

    pattern: str
    """A regular expression that is searched for in the broker's reason."""
    sections: tuple[str, ...]
    """The sections in which the rejected entry can be."""
    fix: str = CORRECT_ENTRY
    wording: str = ""
    """If set, replaces a reason that is an Erlang term. It may refer to the groups of ``pattern``."""
    key: str = ""
    """If set, the key that must hold the quoted name. A binding's source and destination may have the same name."""


REJECTION_KINDS = (
    RejectionKind(
        r'<<"ha-(?:mode|params|sync-mode|sync-batch-size|promote-on-\w+)">>.* are not recognised',
        POLICIES,
        REMOVE_MIRRORING,
    ),
    RejectionKind(r"component \S+ not found", ("parameters",), ADD_PLUGIN),
    RejectionKind(r"Validation failed.* component: ", ("parameters",)),
    RejectionKind(r"Validation failed", POLICIES),
    RejectionKind(r"(?:unknown|invalid) exchange type 'x-", ("exchanges",), ADD_PLUGIN),
    RejectionKind(r"(?:unknown|invalid) exchange type|(?:invalid|inequivalent) .* for exchange '", ("exchanges",)),
    RejectionKind(r"(?:invalid|inequivalent) .* for queue '", ("queues",)),
    RejectionKind(
        r'(?:create virtual host |no_such_vhost, ?<<)"(.*?)"',
        ALL_SECTIONS,
        DEFINE_MISSING,
        wording=r"the vhost \1 does not exist",
    ),
    RejectionKind(
        pattern=r'resources_missing.*?exchange, ?<<"(.*?)"',
        sections=("bindings",),
        fix=DEFINE_MISSING,
        wording=r"the exchange \1 does not exist",
        key="source",
    ),
    RejectionKind(
        pattern=r'resources_missing.*?queue, ?<<"(.*?)"',
        sections=("bindings",),
        fix=DEFINE_MISSING,
        wording=r"the queue \1 does not exist",
        key="destination",
    ),
    RejectionKind(r'no_such_user, ?<<"(.*?)"', PERMISSIONS, DEFINE_MISSING, wording=r"the user \1 does not exist"),
    RejectionKind(r'invalid_regexp, ?(".*?"), ?\{"(.*?)"', PERMISSIONS, wording=r"\1 is not a regular expression: \2"),
    RejectionKind(r"not_base64", ("users",), wording="its password hash is not Base64"),
)
"""The first match counts. The tests' ``rejections.jsonl`` has the brokers' answers."""
UNKNOWN = RejectionKind("", ALL_SECTIONS)


@dataclass(frozen=True)
class Rejection:
    """An explained rejection.

    ``is_recognised`` says that the reason is typical of definitions. A boot can also fail in other ways.
    """

    location: Location
    is_recognised: bool
    needs_plugin: bool


@dataclass(frozen=True)
class _Candidate:
    file: ConfigFile
    section: str
    entry: Entry


def explain_rejection(files: Sequence[ConfigFile], answer: str) -> Rejection:
    """Explain the broker's answer to these files, of which there is at least one. A line is never guessed."""
    reason = _unwrap(answer)
    kind, why = _classify_reason(reason)
    is_recognised = kind is not UNKNOWN
    names = _find_quoted_names(reason)
    candidates = _find_candidates(files, kind, names)

    # Entries that share a recognised mistake, such as an exchange type, are all wrong, so any of them can be shown.
    is_ambiguous = len(candidates) > 1 and not is_recognised
    if candidates and not is_ambiguous:
        culprit = candidates[0]
        key = kind.key or _choose_key(culprit.entry, names)
        line = find_entry_line(culprit.file, culprit.section, culprit.entry, key)
        location = locate(culprit.file, line, _describe(culprit), why, fix=kind.fix, rule=REJECTED_DEFINITION)
    else:
        subject = "an entry" if len(files) == 1 else "an entry of this or a later file"
        location = locate(files[0], WHOLE_FILE, subject, why, fix=kind.fix, rule=REJECTED_DEFINITION)
    return Rejection(location, is_recognised=is_recognised, needs_plugin=kind.fix is ADD_PLUGIN)


def explain_entry(entry: Entry, answer: str) -> tuple[str, str]:
    """Return the key to blame in an entry that is known to be the rejected one, and the reason in words."""
    reason = _unwrap(answer)
    kind, why = _classify_reason(reason)
    names = _find_quoted_names(reason) | set(_HYPHENATED.findall(reason))
    return kind.key or _choose_key(entry, names), why


def _find_quoted_names(reason: str) -> set[str]:
    names: set[str] = set()
    for pattern in _QUOTED:
        names.update(pattern.findall(reason))
    names.discard("")
    return names


def _unwrap(answer: str) -> str:
    """Return the reason on one line, without the Erlang term in which a failed boot wraps it."""
    if term := _BOOT_TERM.match(answer):
        answer = term[1].replace("\\n", " ").replace('\\"', '"')
    return " ".join(answer.split())


def _classify_reason(reason: str) -> tuple[RejectionKind, str]:
    """Return the kind of the reason, and the reason in words."""
    for kind in REJECTION_KINDS:
        if match := re.search(kind.pattern, reason):
            return kind, match.expand(kind.wording) or _format_reason(reason)
    return UNKNOWN, _format_reason(reason)


def _format_reason(reason: str) -> str:
    text = _BOILERPLATE.sub("", clean(reason))  # a secret is no longer recognised once it is rewritten or truncated
    text = _SETTING.sub(r"\1", text)
    text = _PUNCTUATION.sub(_replace_punctuation, text)
    return truncate(text.strip(". "), MAX_REASON) or "the broker gave no reason"


def _replace_punctuation(match: re.Match[str]) -> str:
    quoted, comma = match.groups()
    if comma:
        return ", "
    return quoted or ""


def _find_candidates(files: Sequence[ConfigFile], kind: RejectionKind, names: set[str]) -> list[_Candidate]:
    """Return the entries that contain the most of the quoted names."""
    by_score: dict[int, list[_Candidate]] = {}
    for file in files:
        definitions = read_definitions(file)
        for section in kind.sections:
            for entry in definitions.get(section, ()):
                if kind.key and str(entry.get(kind.key)) not in names:
                    continue
                if score := _count_shared_names(entry, names):
                    by_score.setdefault(score, []).append(_Candidate(file, section, entry))
    return by_score[max(by_score)] if by_score else []


def _count_shared_names(entry: Entry, names: set[str]) -> int:
    """Count the quoted names among the entry's keys and values. Of several names, the vhost alone does not count."""
    words: set[str] = set()
    for key, value in _flatten(entry):
        words.update((key, value))
    shared = words & names
    shares_only_the_vhost = shared == {str(entry.get("vhost"))} and len(names) > 1
    return 0 if shares_only_the_vhost else len(shared)


def _flatten(entry: Entry) -> Iterator[tuple[str, str]]:
    for key, value in entry.items():
        if isinstance(value, dict):
            yield from _flatten(value)
        else:
            yield key, str(value)


def _choose_key(entry: Entry, names: set[str]) -> str:
    """Return the key that the broker names, or else the key whose value it names."""
    settings = [(key, value) for key, value in _flatten(entry) if key not in ("name", "vhost")]
    for key, _ in settings:
        if key in names:
            return key
    for key, value in settings:
        if value in names:
            return key
    return "name"


def _describe(candidate: _Candidate) -> str:
    entry = candidate.entry
    if candidate.section == "bindings":
        name = f"from {entry.get('source')} to {entry.get('destination')}"
    else:
        name = entry.get("name", entry.get("user", "without a name"))
    vhost = f" in vhost {entry['vhost']}" if "vhost" in entry else ""
    return f"{ENTRY_NOUNS[candidate.section]} {name}{vhost}"
