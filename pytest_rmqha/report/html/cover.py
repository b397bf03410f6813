"""The first page: the result, what is still open, and exactly what it holds for."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from datetime import datetime

from pytest_rmqha import catalogue
from pytest_rmqha.report.html.markup import Html, join, table, tag
from pytest_rmqha.report.html.notes import caveats
from pytest_rmqha.results.document import Document
from pytest_rmqha.results.model import STALL_CHECKS
from pytest_rmqha.runs.identity import PROGRAMS

SIGNS = {"passed": "✓", "conditions": "✓", "failed": "✕", "incomplete": "?"}
VERSION = re.compile(r"v?(\d+\.\d[\w.+~-]*)")
NAMES = {"rabbitmq": "RabbitMQ", "erlang": "Erlang", "haproxy": "HAProxy", "keepalived": "Keepalived"}

NBSP = "\u00a0"


def cover(doc: Document) -> Html:
    return tag(
        "section", _banner(doc), _not_kept(doc), _open(doc), _figures(doc), caveats(doc), _tested(doc), class_="cover"
    )


def _banner(doc: Document) -> Html:
    state, words = doc.overall.state, doc.words
    said = words(
        f"said_{state}",
        profile=doc.manifest.setting("profile"),
        promises=doc.overall.promises,
        kept=doc.overall.kept,
        broken=len(doc.overall.broken),
    )
    sign = tag("span", SIGNS[state], class_="sign", aria_hidden="true")
    said_big = tag("div", tag("p", words(f"state_{state}"), class_="state"), tag("p", said))
    return join([tag("h1", words("title")), tag("div", sign, said_big, class_=f"banner {state}")])


def _not_kept(doc: Document) -> Html:
    if not doc.overall.broken:
        return Html()
    return join([tag("h2", doc.words("not_kept")), tag("p", ids_of(doc, doc.overall.broken))])


def _open(doc: Document) -> Html:
    if not doc.overall.open:
        return Html()
    none = doc.words("none")
    rows = [doc.words(f"open_{one.why}", ids=" ".join(one.ids) or none, detail=one.detail) for one in doc.overall.open]
    return tag("div", tag("h2", doc.words("open")), tag("ul", [tag("li", row) for row in rows]), class_="open")


def _figures(doc: Document) -> Html:
    """Of what the promises were judged by: a play that also demonstrates a loss has loads that lose on purpose."""
    words = doc.words
    checks = [(record, check) for record in doc.promises for check in record.checks]
    # Tests of one experiment repeat the same count. Two counts of one test, or of different checks, are of other messages.
    of_tests: Counter[tuple[str, str, str]] = Counter()
    for record, check in dict.fromkeys(one for one in checks if one[1].counts_lost):
        of_tests[record.measured.play or record.nodeid, check.name, record.nodeid] += int(check.value or 0)
    lost = {key[:2]: count for key, count in reversed(of_tests.most_common())}
    stalls = [(check.value, r) for r, check in checks if check.name in STALL_CHECKS and check.value is not None]
    worst, slowest = max(stalls, key=lambda stall: stall[0], default=(0.0, None))
    outage = words("seconds", n=f"{worst:.1f}") if slowest else words("not_measured")
    began, ended = _moment(doc.manifest.started), _moment(doc.manifest.finished)
    took = words("minutes", n=f"{(ended - began).total_seconds() / 60:.0f}") if began and ended else "–"
    kept = words("n_of_m", n=doc.overall.kept, m=doc.overall.promises)
    cells = [
        (kept, words("promises_kept")),
        (f"{sum(lost.values()):,.0f}" if lost else words("not_measured"), words("messages_lost") + _undecided(doc)),
        (outage, words("longest_outage") + (f" ({slowest.ids[0]})" if slowest else "")),
        (took, words("took")),
    ]
    return tag("dl", [tag("div", tag("dt", name), tag("dd", value)) for value, name in cells], class_="figures")


def _undecided(doc: Document) -> str:
    """Beside the lost ones: a count of those alone would say that all others arrived."""
    on_purpose = {record.measured.play for record in doc.demonstrations if record.measured.play}
    found = {
        record.measured.play or record.nodeid: record.measured
        for record in doc.promises
        if record.measured.undecided and record.measured.play not in on_purpose
    }
    if not found:
        return ""
    count, why = sum(one.undecided for one in found.values()), next(iter(found.values())).why_undecided
    return f" ({doc.words('messages_undecided', n=f'{count:,}', why=why)})"


def _tested(doc: Document) -> Html:
    words = doc.words
    rows = [tag("tr", tag("th", head), tag("td", said)) for head, said in _facts(doc)]
    return join(
        [tag("h2", words("tested")), tag("table", tag("tbody", rows), class_="facts"), _images(doc), _files(doc)]
    )


def _facts(doc: Document) -> Iterator[tuple[str, str]]:
    found, words = doc.manifest, doc.words
    start, end = (_moment(found.started), _moment(found.finished))
    told = [f"{moment:%Y-%m-%d %H:%M}" if moment else "?" for moment in (start, end)]
    yield words("when"), words("from_to", start=told[0], end=told[1])
    run = words("run_of", run=found.run, profile=found.setting("profile"), seed=found.seed)
    merged = found.merged
    yield words("run"), f"{run}; {words('merged_of', runs=' '.join(map(str, merged)))}" if merged else run
    programs = found.stack
    topology, line = (found.setting(name) for name in ("topology", "version"))
    yield words("stack"), words("stack_of", topology=topology, line=line, vip=programs.get("vip", "?"))
    versions = [f"{NAMES.get(name, name)}{NBSP}{_version(programs[name])}" for name in PROGRAMS if name in programs]
    yield words("programs"), " · ".join(versions) or words("never_stood")
    tools = {**found.versions, "docker engine": programs.get("engine"), "compose": programs.get("compose")}
    used = ("pytest-rmqha", "python", "docker engine", "compose", "kernel")
    yield words("tested_with"), " · ".join(f"{name}{NBSP}{tools[name]}" for name in used if tools.get(name))
    yield words("configuration"), _configuration(doc)


def _configuration(doc: Document) -> str:
    own, words = doc.manifest.setting("config"), doc.words
    if not own:
        return words("config_reference", version=doc.manifest.versions.get("pytest-rmqha", "?"))
    said = words("config_own", folder=own)
    commit = doc.manifest.config_commit
    if not commit:
        return said
    return f"{said}; {words('commit_changed' if commit.changed else 'commit', commit=commit.commit)}"


def _images(doc: Document) -> Html:
    """One row for members that ran the same; of a stack that never stood, the images that were asked for."""
    words = doc.words
    tags, digests = doc.manifest.image_tags, doc.manifest.images
    members: dict[tuple[str, str], list[str]] = {}
    for member in sorted({*tags, *digests}):
        members.setdefault((str(tags.get(member, "–")), str(digests.get(member, "–"))), []).append(member)
    if not members:
        members = {(str(image), "–"): [role] for role, image in doc.manifest.images_asked.items()}
    rows = [(" ".join(names), tag("code", image), tag("code", digest)) for (image, digest), names in members.items()]
    return table([words("members"), words("image"), words("digest")], rows, "sums") if rows else Html()


def _files(doc: Document) -> Html:
    """One row for each content: the same file of several members is named once."""
    words = doc.words
    members: dict[tuple[str, str], list[str]] = {}
    of_members = doc.manifest.config_sha256
    for member, files in of_members.items():
        for name, digest in files.items():
            members.setdefault((str(name), str(digest)), []).append(member)
    for name, digest in doc.manifest.imported_sha256.items():
        members[str(name), str(digest)] = []
    rows = [(" ".join(who), tag("code", name), tag("code", digest)) for (name, digest), who in members.items()]
    return table([words("members"), words("file"), words("sha256")], rows, "sums") if rows else Html()


def _version(said: object) -> str:
    """Of ``HAProxy version 2.6.12-1+deb12u3 2025/10/03 - https://…`` the number."""
    found = VERSION.search(str(said))
    return found[1] if found else str(said)


def _moment(said: object) -> datetime | None:
    try:
        return datetime.fromisoformat(str(said))
    except ValueError:
        return None


def ids_of(doc: Document, ids: tuple[str, ...]) -> Html:
    """``N1`` and its title, for each."""
    known = sorted(dict.fromkeys(ids), key=catalogue.place)
    return join(tag("span", tag("b", name), f" {doc.title(name)}", class_="id") for name in known)
