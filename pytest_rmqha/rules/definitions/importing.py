"""Rules for definitions that a broker cannot import."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from pytest_rmqha.deployment.origin import find_boot_definitions, find_imported_definitions
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import Definitions, Entry, find_entry_line, read_definitions
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.definitions.import_problems import ImportDefect, list_import_problems
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import Example, FileTexts, definitions_json, definitions_text
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Place, always, finder_rule, rule
from pytest_rmqha.rules.rabbitmq.release_series import get_version

IMPORTER = "rabbit_definitions.erl"
DECODER = "rabbit_json.erl"

_VHOSTS = '{"vhosts": [{"name": "/"}]}'
_QUEUE: dict[str, object] = {"name": "orders", "durable": True, "auto_delete": False}
_USER: dict[str, object] = {"name": "app", "tags": ""}


def _build_permissions(user: str) -> FileTexts:
    permission: dict[str, object] = {"user": user, "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}
    return definitions_json(users=[_USER], vhosts=[{"name": "/"}], permissions=[permission])


def _list_broker_definitions(context: Context) -> list[ConfigFile]:
    """Return a broker's own definitions. ``check_importable`` checks those that are imported after clustering."""
    return find_imported_definitions(context.files) if context.member.is_broker else []


def _find_problems(context: Context, defect: ImportDefect) -> Iterator[Place]:
    for file in _list_broker_definitions(context):
        for problem in list_import_problems(file, get_version(context)):
            if problem.defect is defect:
                yield _place_problem(file, problem.line, problem.text, is_fatal=problem.is_fatal)


def _place_problem(file: ConfigFile, number: int, text: str, *, is_fatal: bool) -> Place:
    # The line is not quoted, because one line of JSON can hold the whole file.
    at_most = Certainty.FATAL if is_fatal else Certainty.WARNING
    return Place(file=file, number=number, text=text, detail=text, at_most=at_most)


def _declare_rule(defect: ImportDefect, *, title: str, source: str, message: str, fix: str, example: Example) -> None:
    """Declare the rule that reports one of the defects that ``list_import_problems`` finds."""
    rule(
        id=defect.value,
        title=title,
        harm=Severity.NO_START,
        claims={Certainty.FATAL: always, Certainty.WARNING: always},
        rank=FIRST,
        source=source,
        message=message,
        fix=fix,
        example=example,
        finder=lambda context: _find_problems(context, defect),
    )


_declare_rule(
    ImportDefect.WRONG_ENCODING,
    title="The definitions are not plain UTF-8",
    source=DECODER,
    message="RabbitMQ reads only UTF-8, and 3.11 to 4.2.4 reject a byte order mark (BOM)",
    fix="Save the file as UTF-8 without BOM.",
    example=Example(before=definitions_text("\ufeff" + _VHOSTS), after=definitions_text(_VHOSTS)),
)

_declare_rule(
    ImportDefect.INVALID_JSON,
    title="The definitions are not valid JSON",
    source="JSON",
    message="RabbitMQ cannot import a file that is not valid JSON",
    fix="Correct the syntax.",
    example=Example(before=definitions_text(_VHOSTS.removesuffix("}")), after=definitions_text(_VHOSTS)),
)

_declare_rule(
    ImportDefect.LENIENT_JSON,
    title="Only old releases accept the syntax of the definitions",
    source=DECODER,
    message="only RabbitMQ up to 3.10 accepts comments, trailing commas and unknown escapes in JSON",
    fix="Correct the syntax before you upgrade.",
    example=Example(
        before=definitions_text('{"vhosts": [{"name": "/"},]}'), after=definitions_text(_VHOSTS), series="3.10"
    ),
)

_declare_rule(
    ImportDefect.WRONG_STRUCTURE,
    title="The definitions lack the structure of an export",
    source=IMPORTER,
    message="RabbitMQ imports only an object whose sections are lists of objects",
    fix="Write each section as a list of objects, as an export has it.",
    example=Example(before=definitions_text('{"vhosts": ["/"]}'), after=definitions_text(_VHOSTS)),
)

_declare_rule(
    ImportDefect.SINGLE_VHOST_EXPORT,
    title="The definitions are an export of a single vhost",
    source=IMPORTER,
    message="an export of a single vhost does not name it, so it cannot be imported at boot",
    fix="Export all vhosts.",
    example=Example(
        before=definitions_json(queues=[_QUEUE]), after=definitions_json(queues=[{"vhost": "/", **_QUEUE}])
    ),
)

_declare_rule(
    ImportDefect.MISSING_KEY,
    title="A definition lacks a required key",
    source=IMPORTER,
    message="RabbitMQ reads a missing key as undefined, and rejects such a permission, policy or user",
    fix="Add the missing keys.",
    example=Example(before=definitions_json(users=[{"name": "app"}]), after=definitions_json(users=[_USER])),
)

_declare_rule(
    ImportDefect.TWO_PASSWORDS,
    title="A user has both a password and a hash",
    source=IMPORTER,
    message="RabbitMQ rejects a user that has both password and password_hash",
    fix="Remove one of the two keys.",
    example=Example(
        before=definitions_json(users=[{"password": "TEXT", "password_hash": "HASH", **_USER}]),
        after=definitions_json(users=[{"password_hash": "HASH", **_USER}]),
    ),
)


@finder_rule(
    id="definitions.undefined-reference",
    title="A permission refers to an undefined user or vhost",
    harm=Severity.NO_START,
    claims={Certainty.FATAL: always, Certainty.WARNING: always},
    rank=FIRST,
    source=IMPORTER,
    message="a permission for a user or vhost that is not defined fails the import",
    fix="Correct the name, or define the user or vhost.",
    example=Example(before=_build_permissions("ap"), after=_build_permissions("app")),
)
def find_undefined_references(context: Context) -> Iterator[Place]:
    """Yield permissions for undefined users and vhosts. A broker that loads definitions creates no defaults.

    Up to 3.9 it did create them if the management plugin loaded the definitions (``has_configured_definitions_to_load``
    in rabbit_definitions.erl).
    """
    if not context.member.is_broker or _has_fatal_problem(context):
        return
    may_have_defaults = releases.NO_DEFAULT_USER.is_missing_from(get_version(context))
    if may_have_defaults and "load_definitions" not in context.settings.values:
        return
    bodies = {file: read_definitions(file) for file in find_boot_definitions(context.files)}
    definitions = Definitions(tuple(bodies), default_queue_type=None)
    defined_names = {
        "user": {user.get("name") for user in definitions.list_entries("users")},
        "vhost": {vhost.get("name") for vhost in definitions.list_entries("vhosts")},
    }
    for file, body in bodies.items():
        for section in ("permissions", "topic_permissions"):
            for entry in body.get(section, []):
                yield from _find_undefined_names(file, section, entry, defined_names)


def _find_undefined_names(
    file: ConfigFile, section: str, entry: Entry, defined_names: Mapping[str, Collection[object]]
) -> Iterator[Place]:
    for key, names in defined_names.items():
        name = entry.get(key)
        if name is not None and name not in names:
            text = f"{section}: {key} {name} is not defined under {key}s, so the import fails"
            yield _place_problem(file, find_entry_line(file, section, entry, key), text, is_fatal=True)


def _has_fatal_problem(context: Context) -> bool:
    for file in _list_broker_definitions(context):
        if any(problem.is_fatal for problem in list_import_problems(file, get_version(context))):
            return True
    return False
