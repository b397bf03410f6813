"""Reads the file of ``--rmq-alerts``: Prometheus rule groups, alone or in PrometheusRule resources."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.yaml_reader import UNICODE_SPACES, YamlReader, get_line, is_null
from pytest_rmqha.upgrade.inspection.promql import MetricSelection, find_selection

RESOURCE = "PrometheusRule"
CHECK_FILE = "name a Prometheus rule file or a PrometheusRule resource; render a template first"


@dataclass(frozen=True)
class AlertRule:
    """An alerting or a recording rule. ``kind`` is the key that has its name: ``alert`` or ``record``."""

    kind: str
    name: str
    file: str
    line: int
    selection: MetricSelection

    def __str__(self) -> str:
        return f"alert {self.name}" if self.kind == "alert" else f"recording rule {self.name}"


def read_alert_rules(file: Path) -> tuple[AlertRule, ...]:
    """Return the rules of all documents in a file. Raise UserInputError if it is malformed or has none."""
    return _RuleReader(f"alert rules {file}", file=file).read()


@dataclass(frozen=True, kw_only=True)
class _RuleReader(YamlReader):
    """Reads each list, item and expression once, however often YAML aliases repeat it."""

    file: Path
    _visited: set[yaml.Node] = field(default_factory=set)
    _selections: dict[yaml.Node, MetricSelection] = field(default_factory=dict)

    def read(self) -> tuple[AlertRule, ...]:
        text = decode_text(self.read_bytes(self.file)).translate(UNICODE_SPACES)
        rules = []
        for document in self.parse_documents(text):
            for group in self._iter_groups(document):
                rules += [self._read_rule(node) for node in self._iter_items(group, "rules")]
        if not rules:
            raise UserInputError(self.name, "no rule", "at least one alerting or recording rule", CHECK_FILE)
        return tuple(rules)

    def _iter_groups(self, document: yaml.Node) -> Iterator[yaml.Node]:
        kind = self._find(document, "kind")
        if kind is None:
            yield from self._iter_items(document, "groups")
        elif kind.value == RESOURCE:
            yield from self._iter_items(self._require(document, "spec"), "groups")
        elif kind.value in ("List", f"{RESOURCE}List"):
            for resource in self._iter_items(document, "items"):
                yield from self._iter_groups(resource)
        else:
            remedy = "remove this resource from the file"
            raise self.reject_node(kind, "kind", RESOURCE, remedy)

    def _read_rule(self, node: yaml.Node) -> AlertRule:
        kind = "record" if self._find(node, "record") else "alert"
        name = self._require(node, kind)
        expression = self._require(node, "expr")
        if expression not in self._selections:
            self._read_text(expression, "expr")  # only as a check: it joins the lines, but each ends a comment
            self._selections[expression] = find_selection(expression.value)
        return AlertRule(
            kind=kind,
            name=self._read_text(name, kind),
            file=self.file.name,
            line=get_line(name),
            selection=self._selections[expression],
        )

    def _iter_items(self, parent: yaml.Node, key: str) -> Iterator[yaml.Node]:
        node = self._require(parent, key)
        if node in self._visited or is_null(node):
            return
        if not isinstance(node, yaml.SequenceNode):
            raise self.reject_node(node, key, "a list", "begin each entry with a dash and a space")
        self._visited.add(node)
        for item in node.value:
            if item not in self._visited:
                self._visited.add(item)
                yield item

    def _read_text(self, node: yaml.Node, what: str) -> str:
        if not isinstance(node, yaml.ScalarNode) or not node.value.strip():
            raise self.reject_node(node, what, "text", "write a single value, in quotes if it contains a colon")
        return " ".join(node.value.split())

    def _require(self, parent: yaml.Node, key: str) -> yaml.Node:
        node = self._find(parent, key)
        if node is None:
            remedy = "write the key here, or check that this is a Prometheus rule file"
            raise self.make_error(get_line(parent), "keys", f"no '{key}'", f"the key '{key}'", remedy)
        return node

    def _find(self, parent: yaml.Node, key: str) -> yaml.Node | None:
        if not isinstance(parent, yaml.MappingNode):
            raise self.reject_node(parent, "YAML", "a mapping", CHECK_FILE)
        values: list[yaml.Node] = [value for name, value in parent.value if name.value == key]
        if len(values) > 1:
            remedy = "remove one; between joined files, put a line with ---"
            raise self.make_error(get_line(values[1]), "key", f"{key} twice", "no duplicates", remedy)
        return values[0] if values else None
