"""Reads the project's own YAML formats into pydantic models, and reports all mistakes together, each with its line.

A format is a ``Section``, and ``YamlDocument.validate`` reads a file as one. Its validators receive the text of each
value rather than its YAML type, so a date may be quoted and ``3.10`` is not 3.1. They refuse it by raising ``Mistake``.

Importing pydantic takes time, so a format's reader imports its models only when there is a file to read.
"""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any, ClassVar, NamedTuple, Self, TypeVar

import yaml
from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    ModelWrapValidatorHandler,
    PlainValidator,
    ValidationError,
    ValidationInfo,
    WithJsonSchema,
    model_validator,
)
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaValue

from pytest_rmqha.base.masking.quotable import is_misspelling, is_quotable
from pytest_rmqha.base.masking.words import MASKED
from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.text.advice import Advice, Correction, advise
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.quantities import advise_on_comma
from pytest_rmqha.formats.yaml_reader import (
    NULL_TAG,
    YamlReader,
    describe_node,
    describe_text,
    get_line,
    is_null,
    list_entries,
    normalise_key,
)

MAX_DEPTH = 50
MIN_SIMILARITY = 0.5
KEY = "[key]"
"""After a key in a ``Place``, it refers to the key itself instead of its value. This is pydantic's notation."""

_START = yaml.Mark("", index=0, line=0, column=0, buffer=None, pointer=0)
_EMPTY_FILE = yaml.ScalarNode(NULL_TAG, "", _START)

Place = tuple[str | int, ...]
"""The keys and list indexes that lead to a value, such as ``("hosts", "mq1", "known_hosts", 0)``."""
Item = TypeVar("Item")
Model = TypeVar("Model", bound="Section")


class Null(str):
    """The text of a value that YAML takes for null: nothing, ``~`` or ``null``."""

    __slots__ = ()


@dataclass
class Mistake(ValueError):
    """A validator's reason to refuse a value. The document supplies whatever is left empty."""

    expected: str
    remedy: str = ""
    what: str = ""
    got: str = ""
    intended: str = ""
    """The word of which the value seems to be a misspelling. It takes the place of the remedy."""
    place: Place = ()
    """Where the mistake is, starting from the value that the validator received."""

    def __str__(self) -> str:
        return f"Input should be {self.expected}"


class Mistakes(ValueError):
    """Several mistakes within the value that a validator received."""

    def __init__(self, mistakes: Sequence[Mistake]) -> None:
        super().__init__(f"{len(mistakes)} mistakes")
        self.mistakes = mistakes


def read_text(value: object) -> str:
    """Return a value that is not empty, with single spaces between its words."""
    if not isinstance(value, str) or not value.strip():
        raise Mistake("text", "write a single value, in quotes if it contains a colon")
    return " ".join(value.split())


def read_choice(value: object, choices: Collection[str], expected: str = "") -> str:
    """Return the choice that the value spells, in any letter case and with any separator between its words."""
    text = read_text(value)
    if choice := _find_choice(text, choices):
        return choice
    raise Mistake(expected or ", ".join(choices), "use one of these", intended=find_closest(text, choices))


def _find_choice(text: str, choices: Collection[str]) -> str | None:
    if text in choices:
        return text
    return {normalise_key(choice): choice for choice in choices}.get(normalise_key(text))


def find_closest(text: str, choices: Collection[str], min_similarity: float = MIN_SIMILARITY) -> str:
    """Return the choice that the text spells or resembles most, or "" if it resembles none."""
    if text in choices:
        return text
    by_key = {normalise_key(choice): choice for choice in choices}
    close_keys = difflib.get_close_matches(normalise_key(text), by_key, n=1, cutoff=min_similarity)
    return by_key[close_keys[0]] if close_keys else ""


def _read_null_as_list(value: object) -> object:
    return [] if isinstance(value, Null) else value


TEXT_SCHEMA = WithJsonSchema({"type": "string", "minLength": 1})
Text = Annotated[str, PlainValidator(read_text), TEXT_SCHEMA]
Entries = Annotated[list[Item], BeforeValidator(_read_null_as_list)]
"""A list, whose key may also stand alone."""


class Section(BaseModel):
    """A mapping with fixed keys. In a file, they may have any letter case, and spaces or hyphens for ``_``."""

    model_config = ConfigDict(frozen=True, extra="forbid", defer_build=True, hide_input_in_errors=True)

    skips_empty_keys: ClassVar[bool] = False
    """Whether an optional key without a value counts as absent. If not, its validator receives a ``Null``."""
    min_similarity: ClassVar[float] = MIN_SIMILARITY
    """How closely an unknown key must resemble a known one for that to be suggested."""
    unknown_key_remedy: ClassVar[str] = "use one of these"

    @model_validator(mode="wrap")
    @classmethod
    def _read_mapping(cls, data: Any, validate: ModelWrapValidatorHandler[Self], info: ValidationInfo) -> Self:
        if info.context is None:  # the values come from code, not from a file
            return validate(data)

        values, mistakes = cls._match_keys({} if isinstance(data, Null) else data)
        try:
            section = validate(values)
        except ValidationError as error:
            raise Mistakes([*mistakes, *_list_mistakes(error)]) from None
        if mistakes:
            raise Mistakes(mistakes)
        return section

    @classmethod
    def _match_keys(cls, data: object) -> tuple[dict[str, object], list[Mistake]]:
        """Return the values by the keys' own spelling, and a mistake for each unknown, repeated or missing key."""
        fields = {field.alias or name: field for name, field in cls.model_fields.items()}
        if not isinstance(data, dict):
            remedy = f"write a key such as '{next(iter(fields))}:', followed by a space and its value"
            raise Mistake(", ".join(fields), remedy)

        values = {}
        mistakes = []
        seen_keys = set()
        for written_key, value in data.items():
            key = _find_choice(written_key, fields)
            if key is None:
                intended = find_closest(written_key, fields, cls.min_similarity)
                unknown = Mistake(", ".join(fields), cls.unknown_key_remedy, what="key", intended=intended)
                mistakes.append(replace(unknown, place=(written_key, KEY)))
            elif key in seen_keys:
                mistakes.append(report_repeated(key, written_key))
            else:
                seen_keys.add(key)
                is_absent = isinstance(value, Null) and (cls.skips_empty_keys or fields[key].is_required())
                if not is_absent:
                    values[key] = value

        accounted_for = {*values, *(mistake.intended for mistake in mistakes)}
        missing = [key for key, field in fields.items() if field.is_required() and key not in accounted_for]
        if missing:
            mistakes.append(report_missing(missing, fields[missing[0]].description))
        return values, mistakes


def report_repeated(key: str, written_key: str) -> Mistake:
    """Return the mistake of a mapping that has a key a second time, in this spelling."""
    return Mistake("no duplicates", "merge the two", what="key", got=f"{key} twice", place=(written_key, KEY))


def report_missing(keys: Sequence[str], description: str | None) -> Mistake:
    """Return the mistake of a mapping that lacks these keys. The description is that of the first one."""
    got = ", ".join(f"no {key}" for key in keys)
    return Mistake(f"{keys[0]}: {description or 'a value'}", "add it", got=got)


def _list_mistakes(error: ValidationError) -> Iterator[Mistake]:
    """Yield pydantic's errors as mistakes, each with its place within the validated value."""
    for problem in error.errors(include_url=False):
        if problem["type"] == "missing":  # the section has reported it
            continue
        for mistake in _translate(problem):
            yield replace(mistake, place=(*problem["loc"], *mistake.place))


def _translate(problem: Mapping[str, Any]) -> Sequence[Mistake]:
    cause = problem.get("ctx", {}).get("error")
    if isinstance(cause, Mistakes):
        return cause.mistakes
    if isinstance(cause, Mistake):
        return [cause]

    match problem["type"]:
        case "list_type":
            return [Mistake("a list", "begin each entry with a dash and a space")]
        case "dict_type":
            return [Mistake("one entry per name", "write each entry as KEY: VALUE, with a space after the colon")]
        case "string_type":
            return [Mistake("a single value")]
        case "too_short":
            return [Mistake("at least one entry", got="nothing")]
    # Of "Input should be a valid integer, unable to parse ...", keep only "a valid integer".
    expected = problem["msg"].removeprefix("Input should be ").partition(", unable to")[0]
    return [Mistake(expected)]


class _NamedNode(NamedTuple):
    """A key or a value, and what an error calls it."""

    node: yaml.Node
    name: str


class _LineError(NamedTuple):
    line: int
    error: UserInputError


class YamlDocument:
    """A parsed file. Its ``root`` is None if it is empty.

    ``remedy`` is for the mistakes that have none of their own. If advice may edit the file, ``editable_as`` is its path
    there, and the remedy for a misspelling is a ``Correction``.
    """

    def __init__(
        self, reader: YamlReader, root: yaml.Node | None, *, remedy: str = "correct the value", editable_as: str = ""
    ) -> None:
        self.reader = reader
        self.root = root or _EMPTY_FILE
        self.remedy = remedy
        self.editable_as = editable_as

    def validate(self, model: type[Model], **context: object) -> Model:
        """Return the file's content, or raise UserInputError with all of its mistakes in the order of their lines.

        Validators find the keyword arguments in ``info.context``, and this object there as ``document``.
        """
        errors: list[_LineError] = []
        data = self._convert(self.root, errors)
        try:
            content = model.model_validate(data, context={"document": self, **context})
        except ValidationError as error:
            errors += [self._explain(mistake) for mistake in _list_mistakes(error)]
        else:
            if not errors:
                return content

        problems = Problems()
        for line_error in sorted(errors, key=lambda line_error: line_error.line):
            problems.add(line_error.error)
        raise problems.combine()

    def find_line(self, place: Place) -> int:
        """Return the line of a value, or of the nearest mapping above one that is missing."""
        return get_line(_find_node(self.root, place).node)

    def _convert(self, node: yaml.Node, errors: list[_LineError], depth: int = 0) -> object:
        """Return the node as text, a list or a dictionary. Add an error for each key that has to be left out."""
        if depth > MAX_DEPTH:  # aliases can nest more deeply than the parser accepts
            raise self.reader.reject_nesting(get_line(node))
        if isinstance(node, yaml.ScalarNode):
            return Null(node.value) if is_null(node) else node.value
        if isinstance(node, yaml.SequenceNode):
            return [self._convert(item, errors, depth + 1) for item in node.value]

        values: dict[str, object] = {}
        for key, value in node.value:
            try:
                self._check_key(key, values)
                if isinstance(node, yaml.MappingNode) and node.flow_style and values and is_null(value):
                    self._refuse_split_number(key, values)
            except UserInputError as error:
                errors.append(_LineError(get_line(key), error))
            else:
                values[key.value] = self._convert(value, errors, depth + 1)
        return values

    def _check_key(self, key: yaml.Node, earlier_keys: Collection[str]) -> None:
        if not isinstance(key, yaml.ScalarNode) or not key.value.strip():
            raise self.reader.reject_node(key, "key", "a name", self.remedy)
        if key.value in earlier_keys:
            raise self.reader.make_error(
                get_line(key), "key", f"{_name_key(key.value)} twice", "no duplicates", "merge the two"
            )

    def _refuse_split_number(self, key: yaml.Node, earlier_values: Mapping[str, object]) -> None:
        """Raise UserInputError for ``{name: 1,5}``, which YAML reads as the value 1 followed by the key 5."""
        name = list(earlier_values)[-1]
        text = f"{earlier_values[name]},{key.value}"
        if advice := advise_on_comma(text):
            raise self.reader.make_error(
                get_line(key), _name_key(name), describe_text(text, name), "a number without a comma", advice
            )

    def _explain(self, mistake: Mistake) -> _LineError:
        node, what = _find_node(self.root, mistake.place)
        line = get_line(node)
        got = describe_node(node, key="" if KEY in mistake.place else what)
        if mistake.intended and is_misspelling(node.value, mistake.intended):
            got = f"'{node.value}'"

        remedy: str | list[Advice] = mistake.remedy or self.remedy
        if mistake.intended and self.editable_as and got == f"'{node.value}'":  # a correction quotes it too
            remedy = [advise(Correction(self.editable_as, line, node.value, mistake.intended))]
        elif mistake.intended:
            remedy = f"write {mistake.intended}"
        error = self.reader.make_error(line, mistake.what or what, mistake.got or got, mistake.expected, remedy)
        return _LineError(line, error)


def _name_key(key: str) -> str:
    """Return a key as an error names it. YAML takes the rest of a password after a comma or a colon for a key."""
    return key if is_quotable(key) else MASKED


def _find_node(root: yaml.Node, place: Place) -> _NamedNode:
    """Follow a place as far as the file has it. Pydantic's places also have the tags of unions, which are skipped."""
    node = key = root
    keys: list[str] = []  # since the last list
    name = "the file"
    for step in place:
        if isinstance(step, int):
            if isinstance(node, yaml.SequenceNode):
                node = node.value[step]
                name = f"entry of {name}"
                keys = []
        elif entry := _find_entry(node, step):
            key, node = entry
            keys.append(_name_key(step))
            name = ".".join(keys)
        if step == KEY:
            return _NamedNode(key, name)
    return _NamedNode(node, name)


def _find_entry(mapping: yaml.Node, name: str) -> tuple[yaml.Node, yaml.Node] | None:
    entries = {key.value: (key, value) for key, value in reversed(list_entries(mapping))}  # the first one counts
    written_key = _find_choice(name, entries)
    return None if written_key is None else entries[written_key]


class _FileSchema(GenerateJsonSchema):
    """Leaves out what concerns only the models: the titles of fields, and the values that stand for an absent key."""

    def field_title_should_be_set(self, schema: Any) -> bool:  # noqa: ARG002 - an override
        return False

    def default_schema(self, schema: Any) -> JsonSchemaValue:
        return self.generate_inner(schema["schema"])

    def nullable_schema(self, schema: Any) -> JsonSchemaValue:
        return self.generate_inner(schema["schema"])


def build_schema(model: type[Section]) -> dict[str, Any]:
    """Return a format's JSON schema for editors. The reader also accepts other spellings of keys and values."""
    return {"$schema": _FileSchema.schema_dialect, **model.model_json_schema(schema_generator=_FileSchema)}
