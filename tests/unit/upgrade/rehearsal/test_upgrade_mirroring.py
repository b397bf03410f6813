"""Mirroring policies stop an upgrade to 4.x, and are removed from the copy."""

import importlib
from unittest.mock import Mock

import pytest

from pytest_rmqha.stack.steady import VHOST_PREFIX
from tests.support.upgrade_sources import make_sources
from tests.support.upgrades import define_policy, read_line, report_queue

MIRRORED = {"ha-mode": "all", "ha-sync-mode": "automatic"}
LIMITED = {"max-length": 5}


@pytest.fixture
def mirroring():
    return importlib.import_module("pytest_rmqha.upgrade.rehearsal.mirroring")


def make_api(policies, operator_policies=()):
    collections = {"policies": policies, "operator-policies": operator_policies}
    return Mock(get=lambda path, _timeout: collections[path])


def test_users_mirroring_policy_is_reported_with_its_classic_queues(mirroring, tmp_path):
    policies = [define_policy(LIMITED, "limits"), define_policy(MIRRORED)]
    api = make_api([*policies, define_policy(MIRRORED, vhost=f"{VHOST_PREFIX}1")])
    types = {"orders": "classic", "orders.new": "quorum", "other": "classic"}
    queues = [report_queue(name, type=kind, policy=MIRRORED) for name, kind in types.items()]

    [finding] = mirroring.find_mirroring(api, queues, make_sources(tmp_path, policies=policies))

    assert finding.impact == "stops_upgrade"
    assert "policy rules in vhost shop, queue orders in vhost shop would keep one replica" in finding.text
    assert read_line(tmp_path, finding.location) == '"ha-mode": "all"'


def test_operator_policy_that_no_file_declares_and_no_queue_matches_still_blocks(mirroring, tmp_path):
    [finding] = mirroring.find_mirroring(make_api([], [define_policy(MIRRORED)]), [], make_sources(tmp_path))

    assert finding.is_blocking
    assert "is not declared in a file" in finding.location.text


def test_removal_keeps_other_keys_and_other_policies(mirroring):
    api = make_api(
        [define_policy(MIRRORED | LIMITED), define_policy(LIMITED, "limits")], [define_policy(MIRRORED, vhost="/")]
    )

    mirroring.remove_mirroring(api)

    assert [call.args for call in api.ask.call_args_list] == [
        ("PUT", "policies/shop/rules", define_policy(LIMITED)),
        ("DELETE", "operator-policies/%2F/rules"),
    ]


def test_queue_that_the_corrections_leave_without_mirrors_blocks(mirroring, tmp_path):
    were_mirrored = [("queue", "shop", name) for name in ("orders", "replaced", "kept")]
    queues = [
        report_queue("orders", type="classic"),
        report_queue("replaced", type="quorum"),
        report_queue("kept", type="classic", policy=MIRRORED),
        report_queue("never-mirrored", type="classic"),
    ]

    [finding] = mirroring.find_unmirrored(were_mirrored, queues, make_sources(tmp_path))

    assert finding.is_blocking
    assert "queue orders in vhost shop" in finding.text
