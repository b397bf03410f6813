"""Extraction of the reason from the output of a failed ``join_cluster``."""

from __future__ import annotations

import pytest

from suites.membership import refused_join

DIAGNOSED = """Clustering node rabbit@rmq3 with rabbit@rmq1x
Error: unable to perform an operation on node 'rabbit@rmq1x'. Please see diagnostics information and suggestions below.
rabbit@rmq1x:
  * unable to connect to epmd (port 4369) on rmq1x: nxdomain (non-existing domain)

Current node details:
 * node name: 'rabbitmqcli-17-rabbit@rmq3'
"""
COMPARED = """Clustering node rabbit@rmq3 with rabbit@rmq1x
12:00:00.000 [error] Feature flags:   exception error: {erpc,noconnection}

Error:
{:aborted_feature_flags_compat_check, {:error, {:erpc, :noconnection}}}
"""


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (DIAGNOSED, "* unable to connect to epmd (port 4369) on rmq1x: nxdomain (non-existing domain)"),
        (COMPARED, "{:aborted_feature_flags_compat_check, {:error, {:erpc, :noconnection}}}"),
        ("Error: this command requires the 'rabbit' app to be stopped on the target node.", ""),
        ("", ""),
    ],
)
def test_reason_for_a_refused_join_is_extracted(text: str, reason: str) -> None:
    assert refused_join.reason_of(text) == reason
