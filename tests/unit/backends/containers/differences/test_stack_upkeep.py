"""A stack looks for gaps where its own image stands in for the user's host, and replaces only the checks with one."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.containers.differences.balancer_gaps import ERRORS_FILE
from pytest_rmqha.backends.containers.members.member_files import list_line_changes
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.plugin.runtest.notes import collect_notes, follow_stack_notes
from pytest_rmqha.plugin.stash import SETTINGS
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import list_balancer_scripts
from tests.support.doubles.fake_balancers import RunningBalancers
from tests.support.inputs.balancer_copies import OWN_IMAGE, SHIPPED_IMAGE, load_project, load_servers, with_check
from tests.support.inputs.balancer_pair import COMMAND, WEST, on_both, with_script
from tests.support.run_settings import make_settings


def make_stack(configuration, image=SHIPPED_IMAGE):
    """Return the parts of a stack with their upkeep. Each file of a container holds its service and its path."""
    stack = SimpleNamespace(
        configuration=configuration,
        config_files=configuration.members,
        balancers=RunningBalancers(configuration).balancers,
        images={"balancer": image},
        engine=SimpleNamespace(read=lambda service, path: f"{service}:{path}".encode()),
        composition=SimpleNamespace(image_of=lambda _service: image, get_open_files=lambda _balancer: None),
        missing_parts=[],
        notes=[],
        vip=None,
        timeline=None,
        replaced_checks=frozenset(),
    )
    scripts = {each.balancer.service: each for each in list_balancer_scripts(configuration)}
    stack.upkeep = Parts._make_upkeep(stack, scripts)
    return stack


def list_new_lines(stack, service):
    balancer = stack.configuration.topology.member(service)
    changes = list_line_changes(stack, balancer, stack.configuration.members[service])
    return [line for change in changes for line in change.replacement]


@pytest.mark.parametrize("image", [SHIPPED_IMAGE, OWN_IMAGE])
def test_each_server_has_a_finder_that_reads_its_own_container(image, tmp_path):
    finders = make_stack(load_servers(tmp_path), image).upkeep.gap_finders

    assert [finder.read_file("/errors") for finder in finders] == [b"east:/errors", b"west:/errors"]
    assert {finder.image for finder in finders} == {image}


def test_upkeep_adds_to_the_lists_of_the_stack(tmp_path):
    stack = make_stack(load_servers(tmp_path))

    assert stack.upkeep.missing_parts is stack.missing_parts
    assert stack.upkeep.notes is stack.notes


def test_servers_without_scripts_need_no_upkeep(tmp_path):
    untracked = on_both("    track_script {\n        probe\n    }\n", "")

    assert make_stack(load_servers(tmp_path, *untracked)).upkeep is None


def test_container_can_have_gaps_only_in_the_shipped_image(tmp_path):
    configuration = load_project(tmp_path)

    assert len(make_stack(configuration).upkeep.gap_finders) == 1
    assert make_stack(configuration, OWN_IMAGE).upkeep is None


def test_script_that_stops_keepalived_needs_upkeep_in_any_image(tmp_path):
    configuration = load_project(tmp_path, *with_script("#!/bin/sh\npidof haproxy || pkill keepalived\n"))

    assert make_stack(configuration, OWN_IMAGE).upkeep.gap_finders == []


def test_errors_are_redirected_only_where_gaps_are_looked_for(tmp_path):
    configuration = load_project(tmp_path, *with_script("#!/bin/sh\npidof haproxy\n"))

    assert list_new_lines(make_stack(configuration), "east") == [f"exec 2>>{ERRORS_FILE}; pidof haproxy"]
    assert list_new_lines(make_stack(configuration, OWN_IMAGE), "east") == []


def test_gap_of_the_partner_does_not_replace_a_check_that_is_proven_wrong(tmp_path):
    wrong_port = with_check(COMMAND.replace("8405", "8404"))
    stack = make_stack(load_servers(tmp_path, wrong_port, (WEST, COMMAND, "/opt/agent/probe")))
    stack.replaced_checks = frozenset({"probe"})

    assert list_new_lines(stack, "east") == []
    assert list_new_lines(stack, "west") == ['script "/usr/bin/env true"', "user root"]


def test_record_of_a_test_has_the_notes_that_the_stack_has_added_by_then():
    config = SimpleNamespace(stash={SETTINGS: make_settings()})
    item = SimpleNamespace(config=config, stash={})
    stack_notes = []
    follow_stack_notes(config, stack_notes)
    assert collect_notes(item) == ()

    stack_notes += [Note(KNOWN_RISK, "keepalived stays stopped", (name,)) for name in ("east", "west", "east")]

    assert collect_notes(item) == (Note(KNOWN_RISK, "keepalived stays stopped", ("east", "west")),)
