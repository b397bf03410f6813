"""N2 on a real stack, with a channel that is wedged on purpose. The tuned clients see nothing of it."""

from __future__ import annotations

import pytest

from tests.support.live_runs import list_failed_checks, run_suites


@pytest.mark.parametrize("series", ["3.10", "4.3"])
@pytest.mark.parametrize("role", ["publisher", "consumer"])
def test_wedged_channel_fails_its_promise(tmp_path, series, role):
    options = ("-p", "tests.live.planted.planted_hangs", f"--wedge={role}", f"--rmq-version={series}")

    record = run_suites(tmp_path, *options, "--rmq-scenario=N2")["N2"]

    assert list_failed_checks(record) == {"no_channel_hangs"}
    assert f"the channel of an ordinary {role} on rmq" in record["error"]
    assert record["measured"]["ordinary_outage"]["precision"] == "at_least"
