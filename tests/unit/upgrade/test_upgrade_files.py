"""The user's files in an upgrade: the lines of findings, what corrections delete, and what the copy omits."""

import pytest

from pytest_rmqha.upgrade.corrections import find_outdated
from pytest_rmqha.upgrade.omissions import omit_boot_definitions
from tests.support.upgrade_sources import make_sources
from tests.support.upgrades import (
    ORDERS,
    define_exchange,
    define_policy,
    define_queue,
    load_files,
    read_line,
    write_cluster,
)


def test_setting_is_found_in_its_dotted_spelling_but_not_in_a_comment_or_a_longer_key(tmp_path):
    sources = make_sources(tmp_path, "# raft.segment_max_entries = 1\nraft.segment_max_entries = 2\n")

    assert sources.find_setting("raft_segment_max_entries", "fix").line == 2
    assert sources.find_setting("segment_max", "fix") is None


def test_cluster_state_is_located_where_it_is_stated(tmp_path):
    sources = make_sources(tmp_path)
    (tmp_path / "rmqha.yaml").write_text("# not on mnesia, but on khepri\nstore: khepri\n")

    assert read_line(tmp_path, sources.locate_cluster_state("khepri", "fix")) == "store: khepri"
    assert sources.locate_cluster_state("mnesia", "fix").line is None


@pytest.mark.parametrize(
    ("correction", "outdated"),
    [
        ({"queues": [define_queue(arguments={"x-queue-type": "classic"})]}, []),
        ({"queues": [define_queue(arguments={"x-queue-type": "quorum"})]}, [ORDERS]),
        ({"queues": [define_queue(arguments={"x-max-length": 5})]}, [ORDERS]),
        ({"queues": [define_queue(durable=False)]}, [ORDERS]),
        ({"exchanges": [define_exchange(type="fanout")]}, ["exchange events in vhost shop"]),
        ({"policies": [define_policy({"max-length": 5})]}, []),
        ({"policies": []}, ["policy rules in vhost shop"]),
    ],
)
def test_only_what_an_import_cannot_correct_is_outdated(tmp_path, correction, outdated):
    definitions = {"policies": [define_policy({"ha-mode": "all"})], "exchanges": [define_exchange()]}
    old = make_sources(tmp_path / "old", **definitions)
    new = make_sources(tmp_path / "new", **(definitions | correction))

    assert list(find_outdated(old, new, {ORDERS: "classic"})) == outdated


def test_boot_definitions_are_emptied_on_every_broker_of_the_copy_only(tmp_path):
    path = "/etc/rabbitmq/definitions.json"
    original = load_files(write_cluster(tmp_path, f"load_definitions = {path}\n"))

    amended = omit_boot_definitions(original)

    for broker in ("mq1", "mq2", "mq3"):
        contents = {file.target: file.content for file in original.members[broker]}
        assert b"orders" in contents[path]
        assert {file.target: file.content for file in amended.members[broker]} == contents | {path: b"{}"}
