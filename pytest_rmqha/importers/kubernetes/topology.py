"""Turns the resources of the topology operator into definitions, whose lines and edits lead back to the resources."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from pytest_rmqha.formats.config_file import ConfigFile, Export
from pytest_rmqha.formats.editing.changes import NotEditable, Splice
from pytest_rmqha.formats.editing.derived import DerivedFile
from pytest_rmqha.formats.editing.lines import append_lines
from pytest_rmqha.formats.limits import refuse_excessive_definitions
from pytest_rmqha.importers.kubernetes.misspellings import reject_misspelt_topology
from pytest_rmqha.importers.kubernetes.pod.workload import OPERATOR_GROUP
from pytest_rmqha.importers.kubernetes.resources import yaml_edits
from pytest_rmqha.importers.kubernetes.resources.references import References, require_one
from pytest_rmqha.importers.kubernetes.resources.resources import Resource, find_nearest
from pytest_rmqha.importers.kubernetes.resources.values import Value
from pytest_rmqha.importers.kubernetes.selection import find_clusters

GROUP = OPERATOR_GROUP
DEFAULT_VHOST = "/"
UNREAD_KINDS = ("OperatorPolicy", "Shovel", "Federation", "SuperStream", "SchemaReplication")
"""These change where messages go, or how long they stay."""
ACCOUNT_KINDS = ("User", "Permission", "TopicPermission")
_NOT_IN_NAME = re.compile(r"[^a-z0-9]+")

KeyPath = tuple[str, ...]
REQUIRED = object()


@dataclass(frozen=True)
class _Field:
    """A key of a resource's ``spec``, the path of its value in the definitions, and the operator's default."""

    key: str
    path: KeyPath
    default: Any = None


_NAME = _Field("name", ("name",), REQUIRED)
_VHOST = _Field("vhost", ("vhost",), DEFAULT_VHOST)
_ARGUMENTS = _Field("arguments", ("arguments",), {})
_LIFETIME = (_Field("durable", ("durable",), False), _Field("autoDelete", ("auto_delete",), False))
SECTIONS = {"Vhost": "vhosts", "Policy": "policies", "Exchange": "exchanges", "Queue": "queues", "Binding": "bindings"}
_ALL_KINDS = (*SECTIONS, *UNREAD_KINDS, *ACCOUNT_KINDS)
FIELDS = {
    "Vhost": (_NAME, _Field("defaultQueueType", ("metadata", "default_queue_type"))),
    "Policy": (
        _NAME,
        _VHOST,
        _Field("pattern", ("pattern",), ""),
        _Field("applyTo", ("apply-to",), "all"),
        _Field("priority", ("priority",), 0),
        _Field("definition", ("definition",), {}),
    ),
    "Exchange": (_NAME, _VHOST, _Field("type", ("type",), "direct"), *_LIFETIME, _ARGUMENTS),
    "Queue": (_NAME, _VHOST, *_LIFETIME, _ARGUMENTS, _Field("type", ("arguments", "x-queue-type"))),
    "Binding": (
        _VHOST,
        _Field("source", ("source",), REQUIRED),
        _Field("destination", ("destination",), REQUIRED),
        _Field("destinationType", ("destination_type",), REQUIRED),
        _Field("routingKey", ("routing_key",), ""),
        _ARGUMENTS,
    ),
}


@dataclass(frozen=True)
class _Definitions(DerivedFile, Export):
    """Like the operator, a run declares these once the cluster has formed."""


@dataclass(frozen=True)
class _Declaration:
    """An entry of the definitions, and the resource that it comes from."""

    resource: Resource
    kind: str
    body: dict[str, Any]

    def find_value(self, path: KeyPath) -> Value:
        """Return the value of the resource that stands at a path of the entry. It may be absent."""
        spec = self.resource.spec
        if self.kind != self.resource.kind:  # a vhost that is only mentioned
            return spec["vhost"]
        for field in reversed(FIELDS[self.kind]):  # the later of two fields for one path takes effect
            if path[: len(field.path)] != field.path:
                continue
            value = spec[field.key]
            for key in path[len(field.path) :]:
                value = value[key]
            is_stated_as_argument = not value and len(field.path) > 1 and spec[field.path[0]][field.path[1]]
            if not is_stated_as_argument:
                return value
        return spec


def find_topology(references: References) -> list[Resource]:
    """Return the topology operator's resources for the cluster, each of them once."""
    reject_misspelt_topology(references.manifests, _ALL_KINDS)
    owner = references.owner
    namesakes = [other for other in find_clusters(references.manifests) if other.name == owner.name]
    by_name: dict[tuple[str, str], list[Resource]] = {}
    for resource in _list_topology(references):
        # One that is nearer to another cluster of this name is for another environment.
        is_near = any(cluster.path == owner.path for cluster in find_nearest(namesakes, resource.path))
        if is_near and _refers_to(resource, owner):
            by_name.setdefault((resource.kind, resource.qualified_name), []).append(resource)

    resources = []
    for copies in by_name.values():
        nearest = find_nearest(copies, owner.path)
        require_one(nearest)
        resources += nearest
    return resources


def find_unassigned(references: References) -> list[Resource]:
    """Return the resources that reach some cluster through a Secret, if the operator manages this one."""
    if references.owner.group != GROUP:
        return []
    return [resource for resource in _list_topology(references) if _get_reference(resource)["connectionSecret"]]


def _list_topology(references: References) -> list[Resource]:
    resources = references.manifests.find(_ALL_KINDS, mentioning=GROUP)
    return [resource for resource in resources if resource.group == GROUP]


def _get_reference(resource: Resource) -> Value:
    return resource.spec["rabbitmqClusterReference"]


def _refers_to(resource: Resource, cluster: Resource) -> bool:
    reference = _get_reference(resource)
    if reference["connectionSecret"]:  # the way to reach a cluster that the operator does not manage
        return cluster.group != GROUP
    namespace = reference["namespace"].text or resource.namespace
    return reference["name"].text == cluster.name and cluster.may_be_in(namespace)


def assemble_definitions(resources: Sequence[Resource], references: References) -> DerivedFile | None:
    """Return the definitions of the resources whose kinds are read, if there are any."""
    entries = [_read_entry(resource) for resource in resources if resource.kind in SECTIONS]
    entries = _omit_loose_bindings(entries, references)
    if not entries:
        return None
    entries += _list_mentioned_vhosts(entries, references)
    sources = {entry.resource.path: entry.resource.body.file for entry in entries}

    lines = list(_format_definitions(entries))
    content = "".join(f"{text}\n" for text, _ in lines).encode()
    origin = entries[0].resource.path
    refuse_excessive_definitions(origin, content)
    return _Definitions(
        name="definitions.json",
        origin=origin,
        target="",
        content=content,
        mode=0o644,
        folder=sources[origin].folder,
        source_digests=tuple(file.sha256 for file in sources.values()),
        source_lines=[(sources[origin], 0), *(place for _, place in lines)],
        write_back=partial(_write_back, entries),
    )


def _read_entry(resource: Resource) -> _Declaration:
    body: dict[str, Any] = {}
    for field in FIELDS[resource.kind]:
        value = _read_field(resource.spec[field.key], field.default)
        if value is not None:
            *parents, key = field.path
            holder = body.setdefault(parents[0], {}) if parents else body
            holder[key] = value
    return _Declaration(resource, resource.kind, body)


def _read_field(value: Value, default: Any) -> Any:
    """Read a value of the type that its default has."""
    if default is REQUIRED:
        return value.require_text()
    if isinstance(default, bool):
        return value.is_true
    if isinstance(default, int):
        return value.read_integer(default)
    if isinstance(default, dict):
        return value.read_data() if value.entries else {}
    return value.text or default


def _omit_loose_bindings(entries: Sequence[_Declaration], references: References) -> list[_Declaration]:
    """Omit the bindings of what applications declare. The operator retries them, but an import would fail."""
    declared = {(entry.kind.lower(), entry.body.get("vhost"), entry.body.get("name")) for entry in entries}
    kept = []
    for entry in entries:
        body = entry.body
        ends = []
        if entry.kind == "Binding":
            ends = [("exchange", body["source"]), (body["destination_type"], body["destination"])]
        if all((kind, body["vhost"], name) in declared or name.startswith("amq.") for kind, name in ends):
            kept.append(entry)
        else:
            references.notes.substitute("Left out, because no resource declares one of its ends.", str(entry.resource))
    return kept


def _list_mentioned_vhosts(entries: Sequence[_Declaration], references: References) -> list[_Declaration]:
    known = {DEFAULT_VHOST, *(entry.body["name"] for entry in entries if entry.kind == "Vhost")}
    vhosts = []
    for entry in entries:
        name = entry.body.get("vhost", DEFAULT_VHOST)
        if name not in known:
            known.add(name)
            references.notes.assume(f"The vhost {name} exists, although no resource declares it.")
            vhosts.append(_Declaration(entry.resource, "Vhost", {"name": name}))
    return vhosts


def _format_definitions(entries: Sequence[_Declaration]) -> Iterator[tuple[str, tuple[ConfigFile, int]]]:
    """Yield the lines of JSON, with one key on each, and the line of the resource that it comes from."""
    nowhere = (entries[0].resource.body.file, 0)
    yield "{", nowhere
    for kind, section in SECTIONS.items():
        yield f'"{section}": [', nowhere
        members = [entry for entry in entries if entry.kind == kind]
        for entry in members:
            yield from _format_object(entry, (), entry.body, "", "" if entry is members[-1] else ",")
        yield "]" if kind == list(SECTIONS)[-1] else "],", nowhere
    yield "}", nowhere


def _format_object(
    entry: _Declaration, path: KeyPath, members: Mapping[str, Any], prefix: str, suffix: str
) -> Iterator[tuple[str, tuple[ConfigFile, int]]]:
    file = entry.resource.body.file
    place = (file, entry.find_value(path).line)
    yield prefix + "{", place
    for number, (key, value) in enumerate(members.items(), 1):
        comma = "," if number < len(members) else ""
        if isinstance(value, dict) and value:
            yield from _format_object(entry, (*path, key), value, f"{json.dumps(key)}: ", comma)
        else:
            yield f"{json.dumps(key)}: {json.dumps(value)}{comma}", (file, entry.find_value((*path, key)).line)
    yield "}" + suffix, place


def _write_back(entries: Sequence[_Declaration], content: bytes) -> list[Splice]:
    """Change the resources so that they yield these definitions. An edit changes entries, or appends policies."""
    definitions = json.loads(content)
    splices: list[Splice] = []
    for kind, section in SECTIONS.items():
        old_entries = [entry for entry in entries if entry.kind == kind]
        new_bodies = definitions.pop(section)
        added = new_bodies[len(old_entries) :]
        if len(new_bodies) < len(old_entries) or (added and kind != "Policy"):
            raise NotEditable(f"it would add or remove a resource of the kind {kind}")
        for entry, body in zip(old_entries, new_bodies, strict=False):
            splices += _change_object(entry, (), entry.body, body)
        if added:
            splices.append(_add_policies(entries, added))
    if definitions:
        raise NotEditable(f"no resource that is read holds {', '.join(definitions)}")
    return splices


def _change_object(
    entry: _Declaration, path: KeyPath, old: Mapping[str, Any], new: Mapping[str, Any]
) -> Iterator[Splice]:
    additions: dict[Value, dict[str, Any]] = {}
    for key in dict.fromkeys([*old, *new]):
        value = entry.find_value((*path, key))
        if old.get(key) == new.get(key):
            continue
        if key not in new:
            yield yaml_edits.remove_member(value)
        elif isinstance(new[key], dict) and isinstance(old.get(key), dict):
            yield from _change_object(entry, (*path, key), old[key], new[key])
        elif value.is_written:
            yield yaml_edits.replace_value(value, new[key])
        else:
            assert value.parent is not None
            additions.setdefault(value.parent, {})[value.key] = new[key]
    for mapping, members in additions.items():
        yield yaml_edits.add_members(mapping, members)


def _add_policies(entries: Sequence[_Declaration], policies: Sequence[Mapping[str, Any]]) -> Splice:
    """Append Policy resources to the file of the first queue."""
    model = next((entry.resource for entry in entries if entry.kind == "Queue"), entries[0].resource)
    assert model.body.node is not None
    if model.body.node.start_mark.column:
        raise NotEditable(f"the resources in {model.body.file.shown_path} are not documents of their own")

    cluster = _get_reference(model).read_data()
    lines = []
    for policy in policies:
        name = _NOT_IN_NAME.sub("-", f"{cluster.get('name', '')}-{policy['vhost']}-{policy['name']}".lower()).strip("-")
        if any(entry.kind == "Policy" and entry.resource.name == name for entry in entries):
            raise NotEditable(f"a Policy named {name} exists")
        metadata = {"name": name}
        if model.namespace:
            metadata["namespace"] = model.namespace
        spec = {field.key: policy[field.path[0]] for field in FIELDS["Policy"] if field.path[0] in policy}
        spec["rabbitmqClusterReference"] = cluster
        document = {"apiVersion": model.body["apiVersion"].text, "kind": "Policy", "metadata": metadata, "spec": spec}
        lines += ["---", *yaml_edits.format_block(document)]
    return append_lines(model.body.file, lines)
