"""Plain pytest fetches the images that the engine lacks: once, and only if a selected test needs a stack."""

import pytest

from pytest_rmqha.settings.image_spec import image_specs
from tests.plugin.bad_input import machine

# An image is on the engine once it has a line in the file "fetched". The session ends where it would create a stack.
CONFTEST = """
import time
from pathlib import Path

from pytest_rmqha.backends.containers import backend
from pytest_rmqha.backends.containers.images import store

FETCHED = Path(__file__).with_name("fetched")


def exists(_client, tag):
    return tag in FETCHED.read_text().split()


def create(spec, _puller, _say, *, may_install):
    assert not may_install
    time.sleep(1)  # lets other workers arrive
    with FETCHED.open("a") as file:
        file.write(spec.tag + "\\n")


def read_version(client, tag):
    return "4.2.1" if tag == "team/rabbit:1" and exists(client, tag) else ""


def make_stack(settings, files, *_):
    backend.require_images(settings, files.topology)
    raise RuntimeError(f"a stack of {settings.version} would start")


store._exists = exists
store._create = create
store._read_declared_version = read_version
backend.make_stack = make_stack
"""
TESTS = """
def test_unrelated():
    assert 1 + 1 == 2


def test_ordinary(rmq_amqp_url): ...


def test_late(request):
    request.getfixturevalue("rmq_stack")
"""


@pytest.fixture
def run(world):
    """Provide a function that runs pytest, and returns its output and the tags that it has fetched."""
    world.write("conftest.py", CONFTEST)
    world.write("test_project.py", TESTS)
    fetched = world.write("fetched", "")

    def run(*arguments):
        result = machine.run("session", arguments, world.place, world.environment)
        return result.text, sorted(fetched.read_text().split())

    return run


def list_tags(series, **overrides):
    return sorted(spec.tag for spec in image_specs(series, overrides))


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["0", "2"])
@pytest.mark.parametrize("test", ["test_scenario.py", "test_project.py::test_ordinary"])
def test_each_image_is_fetched_once(run, test, workers):
    output, fetched = run(test, "-n", workers)

    assert "a stack of 3.10 would start" in output
    assert fetched == list_tags("3.10")
    assert output.count("rmqha: images: pulling or building") == 1


@pytest.mark.slow
def test_stack_that_a_running_test_requests_gets_its_images(run):
    output, fetched = run("test_project.py::test_late")

    assert "a stack of 3.10 would start" in output
    assert fetched == list_tags("3.10")


@pytest.mark.slow
def test_pulled_image_decides_the_series_and_the_other_images(run):
    output, fetched = run("test_scenario.py", "--rmq-image=team/rabbit:1")

    assert "a stack of 4.2 would start" in output
    assert fetched == list_tags("4.2", broker="team/rabbit:1")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "expected"),
    [
        ("-kunrelated", "1 passed"),
        ("--collect-only", "4 tests collected"),
        ("--rmq-plan", "N1"),
        ("--rmq-no-fetch", "run 'rmqha images build' first"),
    ],
)
def test_nothing_is_fetched_without_need_or_permission(run, option, expected):
    output, fetched = run(option)

    assert expected in output
    assert fetched == []
