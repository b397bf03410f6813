"""One message names everything that keeps server files from being planned, and its advice is enough."""

import re

import pytest

from tests.support.inputs.small_deployments import write_files
from tests.support.session_scenarios import PASSING_SCENARIO

SETTINGS = (
    "distribution.listener.port_range.min = 26000\ndistribution.listener.port_range.max = 26000\n"
    "auth_backends.1 = ldap\nauth_mechanisms.1 = EXTERNAL\n"
)


@pytest.mark.slow
@pytest.mark.parametrize("hosts", [[""], ["a/", "b/", "c/"]])
@pytest.mark.parametrize("options", [(), ("--rmq-version=4.1",)])
def test_following_the_first_message_leads_to_a_plan(pytester, session, hosts, options):
    pytester.makeconftest("")  # the default one replaces the topology
    folder = pytester.path / "site"
    write_files(
        folder, {"rabbitmq-env.conf": "USE_LONGNAME=true\n", **{f"{host}rabbitmq.conf": SETTINGS for host in hosts}}
    )
    arguments = (PASSING_SCENARIO, f"--rmq-deployment={folder}", "--rmq-plan", *options)

    message = session(*arguments).stderr.str()

    assert ("version: SERIES" in message) == (not options)
    advised = re.findall(r"roles: \{.*?\}|version: SERIES", message)
    (folder / "rmqha.yaml").write_text("\n".join(advised).replace("SERIES", "4.1"))
    added = dict.fromkeys(re.findall(r"auth_\w+\.9 = \w+", message))
    for path in folder.rglob("rabbitmq.conf"):
        path.write_text(SETTINGS + "\n".join(added))
    assert session(*arguments).ret == 0
