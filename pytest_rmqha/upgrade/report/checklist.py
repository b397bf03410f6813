"""Words what an upgrade leaves to the operator: the needs of the hosts, and what the rehearsal has not tested."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from pytest_rmqha.deployment.deployment import Storage
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.upgrade_findings import ErlangRange, HostNeeds, ReleaseNote

NOT_COVERED = (
    "uncovered_protocols",
    "uncovered_settings",
    "uncovered_scale",
    "uncovered_queues",
)
"""The keys of the texts about what no rehearsal covers."""
MIB_PER_GIB = 1024


def describe_host_needs(words: Words, needs: HostNeeds) -> Iterator[str]:
    """Yield a short paragraph for each need, beginning with data that is at risk."""
    yield from _describe_storage(words, needs)
    for patch in needs.required_patches:
        yield words("need_patch", version=patch.version, series=patch.next_series)
    for erlang_range in needs.erlang_ranges:
        yield " ".join(_describe_erlang(words, needs, erlang_range))

    if needs.runs_images:
        yield words("need_images")
        if not needs.runs_pods:
            yield words("need_space_compose", n=needs.backup_count)
    else:
        yield words("need_packages")
        yield " ".join(_describe_space(words, needs))


def describe_release_note(words: Words, note: ReleaseNote) -> str:
    """Return a change in one line, with the check that has covered it, if any."""
    text = words.breaking_changes.get(note.key, note.text)
    if note.check is None:
        return text
    check = words(f"rehearsed_{note.check}")
    return words("change_tested" if note.is_tested else "change_partly_tested", text=text, check=check)


def _describe_storage(words: Words, needs: HostNeeds) -> Iterator[str]:
    for storage in (Storage.TMPFS, Storage.CONTAINER, Storage.ANONYMOUS):
        places = [f"{host.name} ({host.data_folder})" for host in needs.hosts if host.storage is storage]
        if places:
            yield words(f"data_in_{storage}", hosts=words("comma").join(places))


def _describe_erlang(words: Words, needs: HostNeeds, erlang_range: ErlangRange) -> Iterator[str]:
    if not erlang_range.minimum:
        yield words("need_unknown_erlang", series=erlang_range.series)
        return
    yield words("need_erlang", series=erlang_range.series, minimum=erlang_range.minimum, newest=erlang_range.newest)
    if needs.runs_images:
        return

    hosts_by_version = defaultdict(list)
    for host in needs.hosts:
        hosts_by_version[host.erlang].append(host.name)
    for version, names in hosts_by_version.items():
        yield words(f"erlang_{erlang_range.compare(version)}", version=version, hosts=words("comma").join(names))


def _describe_space(words: Words, needs: HostNeeds) -> Iterator[str]:
    yield words("need_space_servers", n=needs.backup_count)
    unmeasured = []
    for host in needs.hosts:
        if host.data_mib is None or host.free_mib is None:
            unmeasured.append(host.name)
            continue
        needed_mib = host.data_mib * needs.backup_count
        key = "space_measured" if needed_mib < host.free_mib else "space_lacking"
        yield words(key, host=host.name, needed=_format_size(needed_mib), free=_format_size(host.free_mib))
    if unmeasured:
        yield words("space_unknown", hosts=words("comma").join(unmeasured))


def _format_size(mib: int) -> str:
    return f"{mib} MiB" if mib < MIB_PER_GIB else f"{mib / MIB_PER_GIB:.1f} GiB"
