"""The copy takes the limits that the engine grants. A maxconn above the user's own ulimits stays an error."""

from types import SimpleNamespace

import docker.errors
import pytest

from pytest_rmqha.backends.containers.docker import open_files
from pytest_rmqha.backends.containers.members import project
from pytest_rmqha.backends.containers.members.composition import Composition
from pytest_rmqha.backends.containers.members.member_files import adapt_files
from pytest_rmqha.backends.containers.members.member_setup import PreflightContainer
from pytest_rmqha.backends.containers.preflight.preflight import check_in_images
from pytest_rmqha.backends.containers.startup.bring_up import settle_limits
from pytest_rmqha.formats.config_file import find_haproxy_config
from pytest_rmqha.model.findings.finding import select_errors
from tests.support.compositions import ENGINE, IMAGES, LABELS
from tests.support.inputs.balancer_copies import load_project, with_global

CEILING = 20_000
HIGH_MAXCONN = with_global("maxconn 100000")


@pytest.fixture(autouse=True)
def engine_with_a_ceiling(monkeypatch):
    def run_once(_client, _image, *, ulimits, **_):
        if any(not 0 <= limit.hard <= CEILING for limit in ulimits):
            raise docker.errors.APIError("error setting rlimit type 7: operation not permitted")
        return 0, str(CEILING)

    monkeypatch.setattr(open_files, "run_once", run_once)


def settle(configuration):
    """Return the parts of a stack that concern its limits, once the engine has been asked."""
    source = project.render_services(configuration.deployment.services)
    stack = SimpleNamespace(
        engine=SimpleNamespace(client=None, helper_labels=LABELS),
        images=IMAGES,
        topology=configuration.topology,
        composition=Composition(ENGINE, configuration, source, IMAGES, {}),
        tested=SimpleNamespace(configuration=configuration),
        config_files=configuration.members,
        upkeep=None,
        notes=[],
    )
    settle_limits(stack)
    return stack


def read_ulimits(stack):
    return project.read_ulimits(stack.composition.render()["services"]["east"])


def read_haproxy_cfg(stack):
    return find_haproxy_config(adapt_files(stack, "east", stack.config_files["east"])).text


def test_refused_ulimits_give_way_to_those_of_the_engine(tmp_path):
    stack = settle(load_project(tmp_path, ulimits={"nofile": 1_000_000, "memlock": -1, "nproc": 4096}))

    assert read_ulimits(stack) == {"nofile": (CEILING, CEILING), "nproc": (4096, 4096)}
    assert [note.kind for note in stack.notes] == ["assumption"] * 2
    assert [name for name in ("memlock", "nofile", "nproc") if name in str(stack.notes)] == ["memlock", "nofile"]


@pytest.mark.parametrize("ulimits", [{}, {"nofile": 1_000_000}])
def test_maxconn_is_lowered_in_the_container_but_not_in_the_runs_files(ulimits, tmp_path):
    stack = settle(load_project(tmp_path, HIGH_MAXCONN, ulimits=ulimits))

    assert "maxconn 9500" in read_haproxy_cfg(stack)
    assert "maxconn 100000" in find_haproxy_config(stack.config_files["east"]).text
    assert stack.notes[-1].names[0].endswith("haproxy.cfg:2")


def test_granted_ulimits_stay_with_the_maxconn_that_exceeds_them(tmp_path):
    stack = settle(load_project(tmp_path, HIGH_MAXCONN, ulimits={"nofile": {"soft": 1024, "hard": 4096}}))

    assert read_ulimits(stack) == {"nofile": (1024, 4096)}
    assert "maxconn 100000" in read_haproxy_cfg(stack)
    assert stack.notes == []


@pytest.mark.parametrize(
    ("ulimits", "lines"),
    [({"nofile": 4096}, [2]), ({"nofile": 65_536}, [2]), ({"nofile": 1_000_000}, []), ({}, [])],
    ids=["granted", "refused", "refused-but-enough", "none"],
)
def test_preflight_compares_maxconn_only_with_the_users_own_ulimits(ulimits, lines, tmp_path, monkeypatch):
    monkeypatch.setattr(PreflightContainer, "run", lambda *_: ("", ()))
    files = load_project(tmp_path, HIGH_MAXCONN, ulimits=ulimits)

    findings = check_in_images(files.topology, IMAGES, files.members, LABELS, roles=["balancer"], client=object())

    assert [error.line for error in select_errors(findings)] == lines
