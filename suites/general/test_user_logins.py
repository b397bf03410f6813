"""The promise that the stack's users get in. It creates users and changes a setting, so it never runs on servers."""

from __future__ import annotations

from pytest_rmqha.probes.definitions.entry_logins import check_logins, find_other_users, list_logins, try_logins
from pytest_rmqha.testing import NOT_TESTED, Note, judge, require_testable, scenario
from pytest_rmqha.testing.run import deselect


@scenario(
    "G29",
    title="your users can log in through the entry point",
    situation="users' logins tried",
    traits=["no_fault"],
    seconds=1,
    faults=[],
)
def test_users_can_log_in_through_the_entry_point(request, rmq_stage, rmq_note):
    """A stand-in for each user that has permissions, except guest, logs in. At least one must be admitted."""
    logins = list_logins(rmq_stage)
    other_users = find_other_users(rmq_stage)
    notes = [Note(NOT_TESTED, f"the logins of users that come from {other_users}")] if other_users else []
    if not logins:  # G10 fails if the definitions declare users, and give permissions to none
        deselect(request.node, "requires a user other than guest that has permissions", notes)

    results = try_logins(rmq_stage, logins)

    rmq_note(*notes, *results.list_notes())
    reason = (
        f"no user of the copy has logged in through the entry point, but your clients' users may come from "
        f"{other_users}. Add a user with permissions that may log in from other hosts to the definitions"
    )
    require_testable(results.admitted or not other_users, reason)
    judge(check_logins(rmq_stage, results))
