"""Observes that keepalived has run a script, which it logs only if the result changes."""

from __future__ import annotations

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.balancers import LIST_PROCESSES_SCRIPT, Balancer

CHILD_PAGE_FAULTS_FIELD = 10
"""The index of ``cminflt`` in /proc/PID/stat. It grows whenever the process has waited for a child (proc(5))."""


def count_page_faults_of_scripts(balancer: Balancer) -> int:
    """Return the page faults of all scripts that keepalived has run to their end."""
    result = balancer.service_control.exec_often(balancer.service, "sh", "-c", LIST_PROCESSES_SCRIPT)
    rows = [line.split() for line in result.out.splitlines() if " (keepalived) " in line]
    if not rows:
        raise ToolFailed(f"the list of processes on {balancer} has no keepalived")
    return sum(int(row[CHILD_PAGE_FAULTS_FIELD]) for row in rows)
