"""Reads a file whose meaning is not known, by the little that its syntax shows. What is left is compared as a whole."""

from __future__ import annotations

import codecs
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

import yaml

from pytest_rmqha.deployment.effective.hosts import list_addresses
from pytest_rmqha.deployment.effective.setting import Quote, Scope, Setting, declare
from pytest_rmqha.deployment.files.opaque import (
    find_in_command,
    find_in_erlang,
    find_in_setting,
    find_in_text,
    find_in_yaml,
)
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.erlang import erlang_terms as erlang
from pytest_rmqha.formats.yaml_loader import compose_documents
from pytest_rmqha.formats.yaml_reader import get_line, list_entries
from pytest_rmqha.model.setting_changes import Program

LINE = "line"
CONTENT = "content"
EXECUTABLE = "executable"
CERTIFICATE_SUFFIXES = (".pem", ".crt", ".key")

_HOLDS_SECRETS = re.compile(r"pass|secret|token|cookie|credential|shadow|vault|key(?!board)|\bid_|\.p12|\.pfx", re.I)
"""Matches in the path of a file of which no word is shown, such as ``secrets/db``."""
_ASSIGNMENT = re.compile(r"(?P<key>[a-z_]+(?:\.[\w-]+)+|[A-Z][A-Z\d_]*|(?:[A-Z][a-z]+)+[A-Z]*)\s*=\s*(?P<value>[^=].*)")
"""Matches ``net.ipv4.ip_forward = 1``, ``EXTRAOPTS=-de`` and ``LimitNOFILE=1024``, but no line of base64."""
_INI_SECTION = re.compile(r"\[[A-Za-z][\w .-]*\]")  # [Service]
_QUOTED_OR_COMMENT = re.compile(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*"|(?<!\S)\#[^\n]*""", re.DOTALL)
"""Matches an escape, a string or a comment of a shell script. The first two can hold a line break."""
_ADDRESS = re.compile(r"[\d.]{7,}(?:/\d+)?")  # 192.0.2.0/24
_PORTS_OR_SIZE = re.compile(r"[\d.:-]+(?:/tcp|/udp|[KMGT]i?)?")  # 5673:5672, or 2Gi
_PLAIN_ATOM = re.compile(r"[a-z][\w@]*")
_BRACKETS = {erlang.LIST: ("[", "]"), erlang.TUPLE: ("{", "}"), erlang.MAP: ("#{", "}")}
_ORDERED_LISTS = ("command", "entrypoint", "args", "test")


@dataclass(frozen=True, kw_only=True)
class FileReader:
    """Reads one file, which reports call ``name``."""

    file: ConfigFile
    name: str
    program: Program
    member: str = ""
    known_lines: Collection[str] = ()
    """The stripped lines of the files that it embeds, which their programs' readers have read."""

    def read_form(self) -> Iterator[Setting]:
        """Yield what can keep a program from using the file, whatever its text."""
        forms = {
            EXECUTABLE: self.file.is_executable,
            "byte order mark": self.file.content.startswith(codecs.BOM_UTF8),
            "carriage returns": b"\r" in self.file.content,
        }
        for key, is_present in forms.items():
            if is_present:
                yield self._make(key, "yes", 0, Quote("yes"))

    def read_content(self) -> list[Setting]:
        declaration = declare(self.program, self._scope, SourceLine(self.file, 0, ""), self.member)
        try:
            return [declaration, *self._read_by_syntax()]
        except (yaml.YAMLError, erlang.ErlangSyntaxError):
            return [declaration, self._read_as_whole()]

    @property
    def _scope(self) -> Scope:
        return Scope("file", self.name)

    def _read_by_syntax(self) -> Iterator[Setting]:
        file = self.file
        path = PurePosixPath(self.name)
        if file.is_script or path.name.endswith("env.conf"):
            yield from self._read_script()
        elif path.suffix in (".yaml", ".yml") and "vault" not in self.name:
            for document in compose_documents(file.text):
                yield from self._read_document(document)
        elif path.suffix in CERTIFICATE_SUFFIXES or _HOLDS_SECRETS.search(self.name) or b"\0" in file.content:
            yield self._read_as_whole()
        elif path.suffix == ".config":
            for term in erlang.parse_terms(file.text):
                yield from self._read_term((), term)
        elif path.name == "hosts":
            for number, name, address in list_addresses(file.text):
                yield self._make(name, address, number, Quote(address, find_in_text))
        else:
            yield from self._read_text()

    def _read_as_whole(self) -> Setting:
        return self._make(CONTENT, self.file.sha256, 0, quote=None)

    def _read_script(self) -> Iterator[Setting]:
        has_here_document = b"<<" in self.file.content  # it can have any lines, such as a bare password
        continued = _list_continued_lines(self.file.lines)
        for number, line in enumerate(self.file.lines, 1):
            text = line.strip()
            is_comment = text.startswith("#") and not text.startswith("#!")
            if has_here_document or number in continued:
                yield self._make(LINE, line, number, None if is_comment else Quote(text, find_in_text))
            elif text and not is_comment:
                code = self.file.bare_lines[number - 1][1].strip() or text
                yield self._make(LINE, text, number, Quote(code, find_in_command))

    def _read_text(self) -> Iterator[Setting]:
        section = ""
        for number, line in enumerate(self.file.lines, 1):
            text = " ".join(line.split())
            if not text or text.startswith("#"):
                continue
            if assignment := _ASSIGNMENT.fullmatch(text):
                key, value = assignment.group("key", "value")
                yield self._make(key, section + value, number, Quote(value, find_in_setting, f"{key} = "))
            else:
                if _INI_SECTION.fullmatch(text):
                    section = text  # the same line has no effect in another section
                may_be_password = " " not in text and not _ADDRESS.fullmatch(text)
                yield self._make(LINE, text, number, None if may_be_password else Quote(text, find_in_text))

    def _read_term(self, path: tuple[str, ...], term: erlang.Term) -> Iterator[Setting]:
        """Yield each application's variables, such as ``kernel.net_ticktime``."""
        pairs = [part.parts for part in term.parts if part.kind == erlang.TUPLE and len(part.parts) == 2]
        if len(path) < 2 and term.kind == erlang.LIST and len(pairs) == len(term.parts):
            for name, value in pairs:
                yield from self._read_term((*path, name.text), value)
        else:
            text = _format_term(term)
            variable = path[-1] if path else ""
            yield self._make(".".join(path) or CONTENT, text, term.line, Quote(text, find_in_erlang, f"{{{variable}, "))

    def _read_document(self, document: yaml.Node) -> Iterator[Setting]:
        """Yield each value. A resource of Kubernetes is a scope of its own."""
        kind = _find_scalar(document, "kind")
        scope = Scope(kind, _find_scalar(document, "metadata", "name"), self._scope) if kind else self._scope
        for path, node in _list_scalars((), document):
            lines = {line.strip() for line in node.value.splitlines()}
            if "\n" in node.value and lines.issubset(self.known_lines):
                continue
            key = ".".join(path) or CONTENT
            name = path[-2] if len(path) > 1 and path[-1] == "value" else key.rpartition(".")[2]
            is_hidden = kind == "Secret" or not path or _HOLDS_SECRETS.search(self.name)
            for line in node.value.splitlines() or [""]:
                quote = None if is_hidden else _quote_yaml(path, name, line)
                yield self._make(key, line, get_line(node), quote, scope)

    def _make(self, key: str, value: str, number: int, quote: Quote | None, scope: Scope | None = None) -> Setting:
        return Setting(
            member=self.member,
            program=self.program,
            scope=scope or self._scope,
            key=key,
            value=value,
            line=SourceLine(self.file, number, ""),
            quote=quote,
        )


def _list_continued_lines(lines: Sequence[str]) -> set[int]:
    """Return the numbers of the lines that go on with a command or a string. Their first word is no program."""
    text = "\n".join(lines)
    numbers: set[int] = set()
    for match in _QUOTED_OR_COMMENT.finditer(text):
        if breaks := match[0].count("\n"):
            first = text.count("\n", 0, match.start()) + 2
            numbers.update(range(first, first + breaks))
    return numbers


def _format_term(term: erlang.Term) -> str:
    parts = ", ".join(map(_format_term, term.parts))
    if term.kind in _BRACKETS:
        opening, closing = _BRACKETS[term.kind]
        return f"{opening}{parts}{closing}"
    if term.kind == erlang.NUMBER or (term.kind == erlang.ATOM and _PLAIN_ATOM.fullmatch(term.text)):
        return term.text
    text = term.text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{text}"' if term.kind == erlang.STRING else f'{term.kind}("{text}")'


def _find_scalar(node: yaml.Node, *path: str) -> str:
    for name in path:
        children = {key.value: value for key, value in list_entries(node)}
        if name not in children:
            return ""
        node = children[name]
    return node.value if isinstance(node, yaml.ScalarNode) else ""


def _list_scalars(path: tuple[str, ...], node: yaml.Node) -> Iterator[tuple[tuple[str, ...], yaml.ScalarNode]]:
    """Yield each scalar with its keys. An item of a list is known by its ``name``, if it has one."""
    if isinstance(node, yaml.ScalarNode):
        yield path, node
    elif not node.value:  # in a NetworkPolicy, "ingress: []" allows no traffic, and "ingress: [{}]" all traffic
        text = "[]" if isinstance(node, yaml.SequenceNode) else "{}"
        yield path, yaml.ScalarNode(node.tag, text, node.start_mark)
    elif isinstance(node, yaml.SequenceNode):
        items = node.value
        if path and path[-1] not in _ORDERED_LISTS and all(isinstance(item, yaml.ScalarNode) for item in items):
            items = sorted(items, key=lambda item: item.value)
        for item in items:
            name = _find_scalar(item, "name")
            yield from _list_scalars((*path, name) if name else path, item)
    else:
        for key, value in list_entries(node):
            yield from _list_scalars((*path, key.value), value)


def _quote_yaml(path: tuple[str, ...], name: str, text: str) -> Quote:
    """The names of variables are the user's own, so they do not show that a value is harmless."""
    is_amount = name in ("ports", "expose", "memory", "storage") and _PORTS_OR_SIZE.fullmatch(text)
    if is_amount or text in ("[]", "{}"):
        return Quote(text)
    if {"env", "environment", "args", "data"}.isdisjoint(path) and not name.endswith(("key", "Key")):
        return Quote(text, find_in_yaml, f"{name}: ")
    return Quote(text, find_in_text, f"{name} ")
