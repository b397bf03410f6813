"""An error of the preflight is the user's, unless the copy may be the reason for every one."""

from dataclasses import replace

import pytest

from pytest_rmqha.backends.containers.preflight.gaps import ADD_FILE, NAME_IMAGE, raise_for_gaps
from pytest_rmqha.errors import GapInCopy
from pytest_rmqha.model.findings.finding import ERROR, WARNING, Finding
from pytest_rmqha.rules.preflight.image_files import ABSENT
from tests.support.inputs.balancer_copies import (
    COLLECTED,
    OWN_IMAGE,
    SHIPPED_IMAGE,
    load_project,
    load_servers,
    with_version,
)

UNKNOWN_KEYWORD = Finding("haproxy.cfg", 2, ERROR, "unknown keyword 'init-state'", "haproxy -c")
ABSENT_FILE = [
    Finding("haproxy.cfg", 9, ERROR, "failed to open pattern file </etc/haproxy/allowed.lst>", "haproxy -c"),
    Finding("haproxy.cfg", 9, WARNING, f"/etc/haproxy/allowed.lst {ABSENT}", "image inspection"),
]


def list_gaps(findings, configuration, image=SHIPPED_IMAGE):
    try:
        raise_for_gaps(findings, configuration, image)
    except GapInCopy as error:
        return [(location.position, location.fix) for location in error.locations]
    return []


def test_file_that_was_not_copied_from_the_server_is_a_gap(tmp_path):
    assert list_gaps(ABSENT_FILE, load_servers(tmp_path)) == [("haproxy.cfg:9", ADD_FILE)]


def test_file_that_a_collected_server_or_a_container_lacks_is_the_users_error(tmp_path):
    assert list_gaps(ABSENT_FILE, load_servers(tmp_path / "servers", COLLECTED)) == []
    assert list_gaps(ABSENT_FILE, load_project(tmp_path / "project")) == []


def test_gap_does_not_hide_an_error_of_the_user(tmp_path):
    assert list_gaps([*ABSENT_FILE, UNKNOWN_KEYWORD], load_servers(tmp_path)) == []


def test_unknown_keyword_is_a_gap_if_the_users_haproxy_is_newer_than_the_shipped_one(tmp_path):
    configuration = load_servers(tmp_path, with_version("3.4"))

    assert list_gaps([UNKNOWN_KEYWORD], configuration) == [("haproxy.cfg:2", NAME_IMAGE)]
    assert list_gaps([UNKNOWN_KEYWORD], configuration, OWN_IMAGE) == []


@pytest.mark.parametrize("changes", [[], [with_version("3.0.5")], [with_version("2.8")]])
def test_unknown_keyword_is_the_users_error_with_any_other_version(changes, tmp_path):
    assert list_gaps([UNKNOWN_KEYWORD], load_servers(tmp_path, *changes)) == []


def test_removed_keyword_is_the_users_error_in_a_newer_version_too(tmp_path):
    removal = replace(UNKNOWN_KEYWORD, severity=WARNING, source="HAProxy changelog", rule="haproxy.removed-keyword")

    assert list_gaps([UNKNOWN_KEYWORD, removal], load_servers(tmp_path, with_version("3.4"))) == []
