"""Identifies what a run tested (settings, images, programs, code and configuration), so that runs can be compared.

The same image gets a different id on each machine that builds it, so images are compared by tag. The project's own tags
end with a digest of their sources. Any other tag can point to another image elsewhere or later, so there the ids are
compared too. An image that each run builds from a deployment's Dockerfile is identified by its base and the digest of
the configuration.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.model.topology import Topology
from pytest_rmqha.results.model import Manifest, StackIdentity
from pytest_rmqha.results.runs.manifest import installed_version
from pytest_rmqha.settings.settings import Settings, list_image_specs

DISTRIBUTION = "pytest-rmqha"
SAME_SETTINGS = (
    "topology",
    "version",
    "store",
    "image",
    "upgrade_to",
    "upgrade_via",
    "upgrade_first",
    "balancer_image",
    "client_image",
    "toxiproxy_image",
    "profile",
    "budget_scale",
    "seed",
    "campaign",
    "shrink",
    "disks",
    "campaign_disks",
    "servers",
)
"""The settings in which runs must agree to be merged or resumed."""
STACK_FIELDS = tuple(StackIdentity.model_fields)
PROGRAMS = ("rabbitmq", "erlang", "haproxy", "keepalived", "toxiproxy")
CONTENT_TAG = re.compile(r"rmqha/[a-z]+:\S+-[0-9a-f]{12}")
"""Matches a tag that ends with the digest of the image's sources, such as ``rmqha/broker:3.10-0123456789ab``."""
USER_BUILD = "rmqha/user-build:"
"""The start of the tag of an image that is built from a deployment's Dockerfile."""
MAX_NAMED_FILES = 5
"""The number of changed source files that a message names."""

KeyedDigests = dict[str, dict[str, str]]
"""By the name of a machine's key: the digest of each "MEMBER/FILE", of ``ALL_INPUTS``, and of each source file."""
ALL_INPUTS = "all inputs"
CODE = "code: "
"""The start of the name of a source file."""


class Aspect(NamedTuple):
    """Something in which two runs can differ, with its value in the ``first`` and in the ``other``."""

    what: str
    first: object
    other: object

    @property
    def differs(self) -> bool:
        return self.first != self.other


def our_version() -> str:
    return installed_version(DISTRIBUTION)


def requested_images(settings: Settings, topology: Topology) -> dict[str, str]:
    """Return role -> image tag for these settings. It needs no Docker engine."""
    if settings.servers:
        return {}
    return {spec.role: spec.tag for spec in list_image_specs(settings, topology)}


def inherited_stack(manifest: Manifest) -> StackIdentity:
    """Return the stack behind the verdicts of a run, for a run that resumes it and may never start a stack itself.

    If that run was itself resumed, the earlier stack counts: its own was either identical or refused.
    """
    fields = {}
    for name in STACK_FIELDS:
        value_of_earlier_run = getattr(manifest.settled_on, name, None)
        value = value_of_earlier_run or getattr(manifest, name)
        if value:
            fields[name] = value
    return StackIdentity(**fields)


def compare_runs(first: Manifest, other: Manifest) -> list[Aspect]:
    """Return everything that must be equal for two runs to be merged."""
    settings = [Aspect(name, first.setting(name), other.setting(name)) for name in SAME_SETTINGS]
    digest_name = "the digest of the configuration"
    if first.setting("app") or other.setting("app"):
        digest_name += " and the application"
    return [
        compare_subjects(first, other),
        *settings,
        Aspect(digest_name, first.config_digest or None, other.config_digest or None),
        *_compare_masked_text(first, other),
        Aspect("the selection", _describe_selection(first), _describe_selection(other)),
        _compare_presence("the digest of the code", first.code_sha256 is not None, other.code_sha256 is not None),
        Aspect(DISTRIBUTION, first.versions.get(DISTRIBUTION), other.versions.get(DISTRIBUTION)),
        *compare_stacks(first, other),
    ]


def find_changed_inputs(first: KeyedDigests | None, other: KeyedDigests | None) -> set[str]:
    """Return the inputs that differ, even if only in masked text. Runs on different machines show none."""
    changed: set[str] = set()
    for key, digests in (first or {}).items():
        other_digests = (other or {}).get(key, {})
        changed.update(name for name, digest in digests.items() if other_digests.get(name, digest) != digest)
    return changed


def list_changed_code(first: KeyedDigests | None, other: KeyedDigests | None) -> list[str]:
    """Return the source files that differ, even if only in a string or a comment."""
    return sorted(name.removeprefix(CODE) for name in find_changed_inputs(first, other) if name.startswith(CODE))


def _compare_masked_text(first: Manifest, other: Manifest) -> list[Aspect]:
    if first.config_digest == other.config_digest and find_changed_inputs(first.keyed_digests, other.keyed_digests):
        return [Aspect("a password or other masked text of the configuration or the code", "one value", "another")]
    return []


def _describe_selection(manifest: Manifest) -> str:
    if manifest.selection is None or not manifest.selection.left_out:
        return "the whole profile"
    return f"the profile without {' '.join(manifest.selection.left_out)} (--rmq-affected)"


def _compare_presence(what: str, in_first: bool, in_other: bool) -> Aspect:
    wording = {True: "recorded", False: "not recorded"}
    return Aspect(what, wording[in_first], wording[in_other])


def compare_subjects(first: Manifest, other: Manifest) -> Aspect:
    return Aspect("what was tested", _describe_subject(first), _describe_subject(other))


def _describe_subject(manifest: Manifest) -> str:
    return f"the servers of the cluster {manifest.cluster}" if manifest.cluster else "a copy"


def compare_stacks(first: StackIdentity, other: StackIdentity) -> list[Aspect]:
    """Return the images, program versions and resolved Compose files that both stacks recorded."""
    aspects = []
    if first.images and other.images:
        aspects.append(_compare_presence("the list of image tags", bool(first.image_tags), bool(other.image_tags)))
    aspects += _compare_images(first, other)
    for program in PROGRAMS:
        if program in first.stack and program in other.stack:
            aspects.append(Aspect(program, first.stack[program], other.stack[program]))
    for key in first.made_of.keys() & other.made_of.keys():
        aspects.append(Aspect("the compose file with what it includes", first.made_of[key], other.made_of[key]))
    return aspects


def _compare_images(first: StackIdentity, other: StackIdentity) -> list[Aspect]:
    """Return the tags of the members, and the ids where a tag does not identify the content.

    Members with the same images share an entry, such as "the image of rabbit1, rabbit2".
    """
    user_builds = _list_user_builds(first) & _list_user_builds(other)
    with_tags = first.image_tags.keys() & other.image_tags.keys()
    with_ids = first.images.keys() & other.images.keys()
    identified_by_tag = _list_content_tagged(first) & _list_content_tagged(other)

    services_by_aspect: dict[Aspect, list[str]] = {}
    for service in sorted(with_tags - user_builds):
        tags = Aspect("the image", first.image_tags[service], other.image_tags[service])
        services_by_aspect.setdefault(tags, []).append(service)
    for service in sorted(with_ids - user_builds - identified_by_tag):
        ids = Aspect("the image id", first.images[service], other.images[service])
        services_by_aspect.setdefault(ids, []).append(service)

    aspects = []
    for aspect, services in services_by_aspect.items():
        names = ", ".join(services)
        aspects.append(Aspect(f"{aspect.what} of {names}", aspect.first, aspect.other))
    return aspects


def _list_user_builds(stack: StackIdentity) -> set[str]:
    return {service for service, tag in stack.image_tags.items() if str(tag).startswith(USER_BUILD)}


def _list_content_tagged(stack: StackIdentity) -> set[str]:
    return {service for service, tag in stack.image_tags.items() if CONTENT_TAG.fullmatch(str(tag))}


def find_changed_code(first: Manifest, other: Manifest) -> list[str]:
    """Return the source files that differ, or none if one of the runs did not record its code."""
    return list_changed_files(first.code_sha256 or {}, other.code_sha256 or {})


def list_changed_files(before: Mapping[str, str], now: Mapping[str, str]) -> list[str]:
    """Return the files that both runs have and that differ; a run of other paths has other files.

    A conftest.py that only one run has counts if both have its folder, because pytest loads it without an import.
    """
    changed = [name for name in before.keys() & now.keys() if before[name] != now[name]]

    common_folders = _list_folders(before) & _list_folders(now)
    in_one_run_only = set(before).symmetric_difference(now)
    for name in in_one_run_only:
        path = PurePosixPath(name)
        if path.name == "conftest.py" and path.parent in common_folders:
            changed.append(name)
    return sorted(changed)


def _list_folders(file_names: Iterable[str]) -> set[PurePosixPath]:
    return {PurePosixPath(name).parent for name in file_names}
