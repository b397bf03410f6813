"""The link that each mutant is expected to break, and how. A model labelled them from the mistakes, without a run."""

from __future__ import annotations

from pytest_rmqha.model.findings.links import FailureMode
from tests.mutation.edits import Replaced
from tests.mutation.mutant import Mutant

_IDS = {
    FailureMode.VIP_NOT_MOVED: "K06 K09 K10 K12 K13 K15 K15a K15b",
    FailureMode.VIP_SHARED: "K01 K03 K05 K20",
    FailureMode.VIP_MOVED_AGAIN: "K08 K08b K20a K27 K27b",
    FailureMode.VIP_NOT_FOUND: "K30 K30a K30b",
    FailureMode.PROXY_NO_CHECK: "H01",
    FailureMode.PROXY_KEPT_BROKER: "H02 H02b H02c H03 H03b H03c H03d H03e H11 H17b R05",
    FailureMode.PROXY_KEPT_SESSIONS: "H04 H04b",
    FailureMode.PROXY_DROPPED_CLIENTS: "H05 H07",
    FailureMode.PROXY_NOT_PASSING: "H12 H20 R22a",
    FailureMode.PROXY_UNUSED_BROKER: "H14a R22",
    FailureMode.PROXY_DOWN: "K25",
    FailureMode.BROKER_NOT_PAUSED: "R01 R02 R04",
    FailureMode.BROKER_KEPT_CLIENT: "R08",
    FailureMode.BROKER_BLOCKED: "R11",
    FailureMode.BROKER_DID_NOT_WAIT: "R12 O10",
    FailureMode.BROKER_NOT_JOINED: "R13 R13a R25 P10",
    FailureMode.LEADER_FEW_REPLICAS: "R15 P01 P05 P08 P09 P19",
    FailureMode.LEADER_NOT_SYNCHRONISED: "P02 P03",
    FailureMode.LEADER_LOST_MESSAGES: "P26 P26a",
    FailureMode.DISK_LOST_DATA: "P23",
}
EXPECTED_MODES = {name: mode for mode, names in _IDS.items() for name in names.split()}
WITHOUT_LINK = {
    "R23 P25 P25a": "a mistake in the logins, which causes neither an outage under a fault nor a loss",
    "H17 H23 P04": "the gate does not fail",
}


def _add(name: str, scenario: str, files: str, after: str, lines: str) -> Mutant:
    """Return a mistake that adds lines to these files of the reference of 4.3."""
    edits = tuple(Replaced(file, after, after + lines) for file in files.split())
    return Mutant(
        name, lines.strip(), exposed_by="", edits=edits, scenarios=(scenario,), expected_failure="", series="4.3"
    )


_VRRP = "lb1/keepalived.conf lb2/keepalived.conf"
_CFG = "haproxy.cfg"
_CONF = "rabbitmq.conf"
_BACKEND = "\nbackend amqp_brokers\n"
_HEARTBEAT = "\nheartbeat = 20\n"
_NEEDS_ALL = "acl few nbsrv(amqp_brokers) le 2\nmonitor fail if few\n"
_SMALL_MEMORY = "total_memory_available_override_value = 64MB\n"
UNKNOWN_TO_RULES = {
    _add("strict-page", "G5", _CFG, "monitor-uri /alive\n", _NEEDS_ALL): FailureMode.VIP_UNHELD,
    _add("missed-adverts", "G7", _VRRP, "advert_int 1\n", "down_timer_adverts 40\n"): FailureMode.VIP_UNHELD,
    _add("rare-garp", "V6", _VRRP, "global_defs {\n", "vrrp_garp_interval 60\n"): FailureMode.VIP_NOT_FOUND,
    _add("slow-fastinter", "V12", _CFG, _BACKEND, "default-server fastinter 40s\n"): FailureMode.PROXY_KEPT_BROKER,
    _add("few-sessions", "G5", _CFG, _BACKEND, "default-server maxconn 4\n"): FailureMode.PROXY_NOT_PASSING,
    _add("session-rate", "G6", _CFG, "maxconn 8000\n", "maxsessrate 1\n"): FailureMode.PROXY_NOT_PASSING,
    _add("no-handshake", "G6", _CONF, _HEARTBEAT, "handshake_timeout = 1\n"): FailureMode.BROKER_REFUSED,
    _add("small-memory", "G3", _CONF, _HEARTBEAT, _SMALL_MEMORY): FailureMode.BROKER_BLOCKED,
    _add("late-start", "G3", _VRRP, "global_defs {\n", "vrrp_startup_delay 600\n"): FailureMode.VIP_UNHELD,
    _add("rare-recheck", "G5", _CFG, _BACKEND, "default-server downinter 10m\n"): FailureMode.PROXY_UNUSED_BROKER,
}
"""Further mistakes, for which the plan reports nothing, with the way in which each was expected to fail."""
