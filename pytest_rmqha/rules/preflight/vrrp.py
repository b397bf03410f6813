"""Reports what cannot be checked in a balancer's keepalived files."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.formats.findings import report_unchecked
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4, read_vrrp
from pytest_rmqha.model.findings.finding import Finding

KEEPALIVED_MANUAL = "keepalived.conf(5)"


def check_vrrp(balancer: Files, tested_vip: str) -> Iterator[Finding]:
    """Report lines that cannot be parsed, and VIPs that a run cannot observe."""
    vrrp = read_vrrp(balancer, get_member(balancer).host)
    if vrrp is None:
        return
    for line in vrrp.unparsed:
        yield report_unchecked(
            line.file, line.number, "could not be parsed: only keepalived can expand this sequence or include"
        )

    for instance in vrrp.instances:
        unmonitored = sorted(address for address in instance.vips if not is_ipv4(address))
        if tested_vip and unmonitored:
            text = f"{', '.join(unmonitored)} of {instance.name} is not monitored, because only IPv4 is supported"
            yield report_unchecked(instance.line.file, instance.line.number, text)
