"""The scenario of an upgrade is selected only if a target version is given."""

from tests.plugin.conftest import Session

UPGRADE = """
@pytest.mark.rmq_scenario("R9")
@pytest.mark.rmq_requires("upgrade")
def test_upgrade(): holds()
"""


def test_upgrade_is_planned_when_a_target_version_is_given(session: Session) -> None:
    left_out = "deselected R9: requires --rmq-upgrade-to"
    session(UPGRADE, "--rmq-plan", "-v", "--rmq-version=4.2").stdout.fnmatch_lines([left_out])

    result = session(UPGRADE, "--rmq-plan", "-v", "--rmq-version=4.2", "--rmq-upgrade-to=rabbitmq:4.3-management")
    result.stdout.fnmatch_lines(["  1 R9  scenario; *"])
