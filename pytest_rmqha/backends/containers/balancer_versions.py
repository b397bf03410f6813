"""Says which HAProxy and keepalived a copy runs, and what may differ with the user's versions."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.config.diagnosis.balancer_scripts import BalancerScripts
from pytest_rmqha.config.keepalived.parser import parse_statements, read
from pytest_rmqha.config.loading.keepalived_changes import list_linked_commands, list_pidof_checks
from pytest_rmqha.model.haproxy_series import SERIES_BY_HAPROXY
from pytest_rmqha.model.releases import PACKAGED, parse_version
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.settings.image_spec import find_haproxy_series


def describe_programs(topology: Topology, image: str) -> str:
    """Return the sentence that names the versions of the shipped balancer image."""
    series = find_haproxy_series(image)
    programs = f"HAProxy {series} runs"
    if topology.vip:
        programs = f"HAProxy {series} and keepalived {PACKAGED[SERIES_BY_HAPROXY[series]].keepalived} run"
    text = f"{programs} from Debian's packages, in the image {image}"

    stated = topology.haproxy_version
    if not stated:
        return f"{text}. If yours is another HAProxy, state haproxy_version in rmqha.yaml."
    if parse_version(stated) != parse_version(series):
        return f"{text}, as the nearest to your HAProxy {stated}."
    return f"{text}."


def describe_version_risks(scripts: BalancerScripts) -> Iterator[str]:
    """Yield what works with the copy's keepalived, and fails with another version."""
    balancer = scripts.balancer
    statements = list(parse_statements(read(scripts.configuration.members[balancer.service]).lines))
    if balancer.server is not None and not balancer.haproxy_version and list_pidof_checks(statements):
        yield (
            "a check that is only pidof passes in the copy, but always fails on Debian 12. To confirm that it passes, "
            "run 'journalctl -u keepalived | grep VRRP_Script' on the server"
        )

    if any(statement.keyword == "script" for statement in list_linked_commands(statements)):
        yield (
            "a check in /bin or /sbin passes in the copy, but keepalived 2.3 disables it where these are links, as on "
            "Debian 13. Write its path with /usr, or confirm it with 'journalctl -u keepalived | grep VRRP_Script'"
        )
