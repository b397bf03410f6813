"""A new broker must accept the cluster's own export. The reasons are those of RabbitMQ 4.3."""

import json
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.stack.state import omit_harness
from pytest_rmqha.upgrade.backup import RejectedEntry, explain_rejected, omit_consequences
from pytest_rmqha.upgrade.containers.restore import read_rejections
from pytest_rmqha.upgrade.containers.upgrade import Upgrade
from tests.support.upgrade_sources import make_sources
from tests.support.upgrades import define_policy, define_queue, read_line

LOCATOR = define_policy({"max-length": 5, "queue-master-locator": "min-masters"}, name="spread")
EXPORT = {"policies": [define_policy({"max-length": 5}), LOCATOR]}
REASON = (
    "Validation failed\n\nuse of deprecated queue-master-locator argument is not permitted\n"
    ' (vhost: "shop" key: "spread")'
)


def format_output(*rows):
    return f"ok\nrejected: {json.dumps(rows)}\n"


def test_rejected_policy_blocks_at_the_line_of_its_key(tmp_path):
    [rejection] = read_rejections(format_output([None, None, REASON], ["policies", 1, REASON]), EXPORT)

    finding = explain_rejected(rejection, "4.3", make_sources(tmp_path, **EXPORT))

    assert finding.is_blocking
    assert "policy spread in vhost shop" in finding.text
    assert read_line(tmp_path, finding.location) == '"queue-master-locator": "min-masters"'


def test_export_that_fails_only_as_a_whole_blocks_too(tmp_path):
    [rejection] = read_rejections(format_output([None, None, "limit reached"]), EXPORT)

    finding = explain_rejected(rejection, "4.3", make_sources(tmp_path))

    assert finding.is_blocking
    assert "limit reached" in finding.text


def test_accepted_export_has_no_rejections():
    assert read_rejections(format_output(), EXPORT) == []


@pytest.mark.parametrize("output", ["", "BOOT FAILED\n", "ok\nrejected: \n"])
def test_import_without_a_result_is_undecided(output):
    with pytest.raises(NoVerdict, match="a new broker did not start"):
        read_rejections(output, EXPORT)


def test_consequences_of_a_rejection_are_omitted():
    binding = {"vhost": "shop", "source": "events", "destination_type": "queue", "routing_key": "", "arguments": {}}
    causes = [
        RejectedEntry("invalid", "vhosts", {"name": "jobs"}),
        RejectedEntry("invalid", "queues", define_queue()),
        RejectedEntry("invalid", "bindings", {**binding, "destination": "other"}),
    ]
    consequences = [
        RejectedEntry("missing", "queues", define_queue(vhost="jobs")),
        RejectedEntry("missing", "bindings", {**binding, "destination": "orders"}),
    ]

    assert omit_consequences([*causes, *consequences]) == causes


def test_export_is_imported_without_the_objects_of_the_run():
    user = {"name": "app", "password_hash": "aGFzaA=="}
    export = {"users": [user, {"name": "rmqha-admin"}], "queues": [define_queue(vhost="rmqha.r9")]}

    remaining = omit_harness(export)

    assert remaining["users"] == [user]
    assert remaining["queues"] == []


def test_empty_export_is_not_taken_for_a_restorable_backup():
    node = MagicMock()
    node.api.definitions.return_value = {"rabbit_version": "4.3.6", "vhosts": []}

    with pytest.raises(NoVerdict, match="has no vhost"):
        Upgrade.restore_export(MagicMock(), node)
