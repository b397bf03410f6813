"""Restricts who may import a library or a back end. The layers are import-linter's job; see pyproject.toml.

Imports are found by parsing, so those inside functions and under TYPE_CHECKING count too.

Modules are named by their path in the package, such as ``checkers/verdict``.
"""

from __future__ import annotations

import ast
import graphlib
import importlib.util
import sys
from collections import Counter
from functools import cache
from pathlib import Path

import pytest

from pytest_rmqha import features
from pytest_rmqha.features import FEATURES

ROOT = Path(__file__).resolve().parents[3]
PACKAGE = ROOT / "pytest_rmqha"
PACKAGE_FILES = [path for path in sorted(PACKAGE.rglob("*.py")) if not path.is_relative_to(PACKAGE / "data")]
SUITE_FILES = sorted((ROOT / "suites").rglob("*.py"))
MODULES = {path.relative_to(PACKAGE).with_suffix("").as_posix(): path for path in PACKAGE_FILES}

NETWORK_LIBRARIES = {"docker", "testcontainers", "pika", "toxiproxy", "requests", "urllib", "urllib3", "http", "allure"}
MAY_USE_NETWORK = (
    "probes/ports/logins",
    "probes/ports/open_endpoints",
    "report/allure",
    "backends/clients/",
    "backends/common/",
    "backends/containers/",
    "client/",
)
PYTEST = {"pytest", "_pytest", "pluggy"}
MAY_USE_PYTEST = ("probes/clients/", "testing/", "plugin/", "cli/", *(f"{name}/" for name in FEATURES))
INDEPENDENT_FOLDERS = {"faults", "workload", "checkers"}
MOST_MODULES = 20

BACK_ENDS = ("backends/containers", "servers")
MAY_USE_CONTAINERS = (
    "backends/containers",
    "backends/choice",
    "cli/commands/",
    "fix/command/",
    "upgrade/containers/",
    "upgrade/plugin",
    "rollout/containers",
    "rollout/plugin",
    "application/containers",
    "application/log_follower",
    "application/preparation",
    "application/starting",
)


@cache
def list_nodes(path: Path) -> list[ast.AST]:
    """Return the imports and attribute accesses of a file."""
    tree = ast.parse(path.read_text(encoding="utf-8"))
    kinds = (ast.Import, ast.ImportFrom, ast.Attribute)
    return [node for node in ast.walk(tree) if isinstance(node, kinds)]


@cache
def list_imports(path: Path) -> frozenset[str]:
    """Return the dotted names that a file imports. ``from a.b import c`` counts as both a.b and a.b.c."""
    package = ".".join(path.relative_to(ROOT).parent.parts)
    names: set[str] = set()
    for node in list_nodes(path):
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
            names.add(base)
            names.update(f"{base}.{alias.name}" for alias in node.names)
    return frozenset(names)


def own_imports(path: Path) -> set[str]:
    """Return the modules and folders of the package that a file imports."""
    modules = set()
    for name in list_imports(path):
        package, _, module = name.replace(".", "/").partition("/")
        if package == "pytest_rmqha" and (module in MODULES or f"{module}/__init__" in MODULES):
            modules.add(module)
    return modules


def imported_packages(path: Path) -> set[str]:
    """Return the top-level packages that a file imports. ``urllib.parse`` only handles text, and does not count."""
    return {name.partition(".")[0] for name in list_imports(path) if not name.startswith("urllib.parse")}


@cache
def list_edges() -> list[tuple[str, str]]:
    """Return every import within the package, as the importing module and the imported one."""
    edges = []
    for module, path in MODULES.items():
        edges += [(module, target) for target in sorted(own_imports(path))]
    return edges


def list_importers(packages: set[str]) -> list[str]:
    return [module for module, path in MODULES.items() if imported_packages(path) & packages]


def test_only_adapters_back_ends_and_the_client_import_network_libraries() -> None:
    assert [module for module in list_importers(NETWORK_LIBRARIES) if not module.startswith(MAY_USE_NETWORK)] == []


def test_the_client_imports_only_itself_and_pika() -> None:
    for module, path in MODULES.items():
        if module.startswith("client/"):
            assert imported_packages(path) & NETWORK_LIBRARIES <= {"pika"}, module
            assert all(target.startswith("client") for target in own_imports(path)), module


def test_only_the_top_layers_import_pytest() -> None:
    assert [module for module in list_importers(PYTEST) if not module.startswith(MAY_USE_PYTEST)] == []


def test_faults_workload_and_checkers_never_import_one_another() -> None:
    for module, target in list_edges():
        if module.startswith("checkers/") and target in ("workload", "workload/history"):
            continue
        folders = {module.partition("/")[0], target.partition("/")[0]}
        assert len(folders & INDEPENDENT_FOLDERS) < 2, f"{module} imports {target}"


def test_only_the_choice_the_commands_and_the_adapters_of_features_import_containers() -> None:
    """This covers servers/, common/, clients/, plugin/, execution/ and testing/."""
    forbidden = set()
    for module, target in list_edges():
        if target.startswith("backends/containers") and not module.startswith(MAY_USE_CONTAINERS):
            forbidden.add((module, target))
    assert forbidden == set()


def test_a_feature_is_registered_with_modules_of_its_own() -> None:
    for name, feature in FEATURES.items():
        modules = [command.module for command in feature.commands]
        if feature.options:
            modules.append(f"pytest_rmqha.{name}.plugin")
        for module in modules:
            assert module.startswith(f"pytest_rmqha.{name}.") and importlib.util.find_spec(module), module
        assert all(features.load(offered) for offered in feature.names)


def test_suites_do_not_depend_on_a_back_end() -> None:
    forbidden = (*BACK_ENDS, "backends/common", "backends/choice", "backends/clients")
    assert SUITE_FILES
    for path in SUITE_FILES:
        attributes = {node.attr for node in list_nodes(path) if isinstance(node, ast.Attribute)}
        assert not attributes & {"containers", "engine", "service_control"}, path
        assert not imported_packages(path) & {"docker", "testcontainers"}, path
        targets = [target for target in own_imports(path) if not target.startswith("servers/probes")]
        assert [target for target in targets if target.startswith(forbidden)] == [], path


def test_members_are_not_reached_through_the_name_of_one_back_end() -> None:
    shared = (
        "faults/",
        "stack/",
        "execution/",
        "campaign/",
        "rollout/",
        "upgrade/",
        "backends/common/",
        "servers/",
    )
    for module, path in MODULES.items():
        if module.startswith(shared) and not module.startswith(("stack/member", "stack/applications/")):
            attributes = {node.attr for node in list_nodes(path) if isinstance(node, ast.Attribute)}
            assert "containers" not in attributes, module


def test_the_lowest_layer_imports_only_the_standard_library_and_regex() -> None:
    for module, path in MODULES.items():
        if module.startswith(("base/", "errors")):
            assert imported_packages(path) - sys.stdlib_module_names <= {"pytest_rmqha", "regex"}, module


def test_every_folder_of_modules_is_a_package() -> None:
    """import-linter does not look into any other folder."""
    folders = {path.parent for path in [*PACKAGE_FILES, *SUITE_FILES]}
    assert [folder for folder in folders if not (folder / "__init__.py").is_file()] == []


def test_no_folder_has_too_many_modules_to_survey() -> None:
    sizes = Counter(path.parent.relative_to(ROOT) for path in PACKAGE_FILES if path.name != "__init__.py")
    assert {folder: size for folder, size in sizes.items() if size > MOST_MODULES} == {}


def test_imports_have_no_cycle() -> None:
    graph = {module: own_imports(path) for module, path in MODULES.items()}
    graphlib.TopologicalSorter(graph).prepare()  # raises CycleError, which names the modules


@pytest.mark.parametrize("module", [module for module in MODULES if module.endswith("/__init__")])
def test_every_folder_documents_its_purpose(module: str) -> None:
    assert ast.get_docstring(ast.parse(MODULES[module].read_text(encoding="utf-8")))
