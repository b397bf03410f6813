"""Reads from a server whether it could hold the VIP if the other balancers failed.

The evidence is keepalived's journal. Asking keepalived itself takes a signal, and makes it write a file.
"""

from __future__ import annotations

from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance
from pytest_rmqha.servers.collect.programs import KEEPALIVED
from pytest_rmqha.servers.safety.foreign_state import ADDRESSES
from pytest_rmqha.servers.server import Server
from pytest_rmqha.stack.readiness import INSTANCE_STATE, STARTED, find_obstacle, select_lines

STATE_CHANGES_SCRIPT = f"""
journalctl --unit="$1" --lines=20000 --output=cat --quiet | grep -aiE '{STARTED}|VRRP_Script|entering' || true
"""
"""Prints keepalived's changes of state, however old: a check that fails for good is logged only once."""


def explain_unready(server: Server, vip: str, instance: VrrpInstance) -> str:
    """Return why the server is not known to be ready for the VIP of this instance, or "" if it holds it or is ready."""
    if vip in server.ssh.must(ADDRESSES).split():
        return ""
    unit = server.read_unit(KEEPALIVED)
    if not unit.main_pid or unit.is_frozen:
        return f"keepalived is not running on {server}"

    journal = server.ssh.must(STATE_CHANGES_SCRIPT, server.survey.programs[KEEPALIVED].unit)
    log = select_lines(journal, instance.name, instance.tracked.names)
    if obstacle := find_obstacle(log):
        return f"keepalived on {server} has not been ready since it logged “{obstacle}”"
    if not INSTANCE_STATE.search(log):
        return f"the journal of {server} lacks the state of {instance.name}, which keepalived logs when it starts"
    return ""
