"""Only ``plugin/pytest_internals`` may use a private part of pytest or pytest-xdist."""

import ast

import pytest

from tests.unit.project.test_imports import PACKAGE, PACKAGE_FILES, SUITE_FILES, imported_packages

INTERNALS = PACKAGE / "plugin/pytest_internals.py"
PRIVATE_PACKAGES = {"_pytest", "xdist"}
PRIVATE_PLUGINS = {"dsession", "terminaldistreporter"}
NAMED_TUPLE_METHODS = {"_replace", "_asdict", "_fields"}
ATTRIBUTE_FUNCTIONS = {"getattr", "setattr", "hasattr", "delattr"}
OWN_OBJECTS = {"self", "cls"}


def is_private(name):
    return name.startswith("_") and not name.startswith("__") and name not in NAMED_TUPLE_METHODS


def is_private_use(node):
    match node:
        case ast.Attribute(value=owner, attr=name):
            return is_private(name) and ast.unparse(owner) not in OWN_OBJECTS
        case ast.Call(func=ast.Name(id=function), args=[_, ast.Constant(value=str(name)), *_]):
            return function in ATTRIBUTE_FUNCTIONS and is_private(name)
        case ast.Constant(value=str(text)):
            return text in PRIVATE_PLUGINS
        case ast.keyword(arg=str(name)):
            return is_private(name)
        case ast.ImportFrom(module=str(name)) | ast.alias(name=name):
            return name.partition(".")[0] in PRIVATE_PACKAGES
    return False


def list_private_uses(code):
    return [ast.unparse(node) for node in ast.walk(ast.parse(code)) if is_private_use(node)]


@pytest.mark.parametrize(
    "code",
    [
        "item.session._setupstate",
        "getattr(item, '_fixtureinfo', None)",
        "manager.get_plugin('dsession')",
        "skip(reason, _use_item_location=True)",
        "from _pytest.skipping import evaluate_skip_marks",
        "import xdist.dsession",
    ],
)
def test_private_use_is_recognised(code):
    assert list_private_uses(code)


@pytest.mark.slow
def test_private_parts_are_used_in_one_module():
    uses = {}
    for path in [*PACKAGE_FILES, *SUITE_FILES]:
        is_in_session = path.is_relative_to(PACKAGE / "plugin")
        may_meet_pytest = is_in_session or imported_packages(path) & {"pytest", *PRIVATE_PACKAGES}
        if may_meet_pytest and (found := list_private_uses(path.read_text(encoding="utf-8"))):
            uses[path] = found

    assert uses.pop(INTERNALS)
    assert uses == {}
