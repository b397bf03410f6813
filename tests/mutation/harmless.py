"""Changes that keep every promise. The gate must pass them, because users disable a gate with false alarms."""

from __future__ import annotations

from pytest_rmqha.scenarios.catalogue import order
from tests.mutation.edits import Replaced
from tests.mutation.mutant import Harmless
from tests.mutation.mutants import MUTANTS
from tests.mutation.mutants_brokers import CONF, DEFINITIONS, HEARTBEAT, USER, VHOST
from tests.mutation.mutants_haproxy import AMQP_SERVERS, CFG, DEFAULT_SERVER
from tests.mutation.mutants_keepalived import LB1_CONF, LB2_CONF
from tests.mutation.mutants_series_4 import TIMING
from tests.mutation.public_stacks import PUBLIC_STACKS

# Scenario ids, by what they examine.
STATIC = ("G3", "G6", "G9", "G10")
BROKERS = (*STATIC, "G4", "G5")
BALANCERS = (*STATIC, "G7", "G8", "V4")
MANAGEMENT_CHECK = f"tcp-check connect port 15672\n{DEFAULT_SERVER}"
SERVER_1, SERVER_2, SERVER_3 = AMQP_SERVERS.splitlines(keepends=True)
VIP_ON_ETH0 = "        198.18.40.46/24 dev eth0\n    }\n"
VIP_ON_VIRTUAL_MAC = "        198.18.40.46/24\n    }\n    use_vmac\n    vmac_xmit_base\n"


def _build_control(series: str) -> Harmless:
    """Return the unchanged reference of a release series, with every scenario that its cases use."""
    scenarios: set[str] = set()
    for case in (*MUTANTS, *PUBLIC_STACKS):
        if case.series == series:
            scenarios.update(case.scenarios)
    return Harmless(
        id="control" if series == "3.10" else f"control-{series}",
        description="the unchanged reference",
        edits=(),
        scenarios=tuple(sorted(scenarios, key=order)),
        is_control=True,
        series=series,
    )


CONTROLS = {series: _build_control(series) for series in dict.fromkeys(mutant.series for mutant in MUTANTS)}
"""The control of each release series. A scenario that fails on it would appear to catch every mutant."""
CONTROL = CONTROLS["3.10"]

HARMLESS: tuple[Harmless, ...] = (
    *CONTROLS.values(),
    Harmless(
        id="rename-backend",
        description="a backend renamed consistently",
        edits=(Replaced(CFG, "amqp_brokers", "rabbits", times=4),),
        scenarios=(*BALANCERS, "V11", "V12"),
    ),
    Harmless(
        id="reorder-servers",
        description="server lines in another order",
        edits=(Replaced(CFG, AMQP_SERVERS, SERVER_3 + SERVER_1 + SERVER_2),),
        scenarios=(*STATIC, "G4", "G5", "V12"),
    ),
    Harmless(
        id="extra-vhost",
        description="an extra, unused vhost",
        edits=(Replaced(DEFINITIONS, VHOST, VHOST.rstrip("\n") + ',\n    {\n      "name": "unused"\n    }\n'),),
        scenarios=BROKERS,
    ),
    Harmless(
        id="extra-user",
        description="an extra user",
        edits=(Replaced(DEFINITIONS, USER, USER.rstrip("\n") + ",\n" + USER.replace("orders-app", "orders-report")),),
        scenarios=BROKERS,
    ),
    Harmless(
        id="log-level",
        description="the broker's log level",
        edits=(Replaced(CONF, "log.console.level = info", "log.console.level = warning"),),
        scenarios=BROKERS,
    ),
    Harmless(
        id="comments",
        description="comments and white space",
        edits=(
            Replaced(CONF, HEARTBEAT, f"\n# Twenty seconds.\n{HEARTBEAT}\n"),
            Replaced(CFG, "    retries 3\n", "    # three tries\n    retries   3\n"),
            Replaced(LB1_CONF, "    priority 150\n", "    # the first choice\n    priority   150\n"),
        ),
        scenarios=(*BROKERS, "G7"),
    ),
    Harmless(
        id="inter-faster",
        description="`inter 1s` → `inter 500ms`",
        edits=(Replaced(CFG, "inter 1s", "inter 500ms", times=2),),
        scenarios=(*STATIC, "G5", "V11", "V12"),
    ),
    Harmless(
        id="inter-2s",
        description="`inter 1s` → `inter 2s`",
        edits=(Replaced(CFG, "inter 1s", "inter 2s", times=2),),
        scenarios=(*STATIC, "G5", "V11", "V12"),
    ),
    Harmless(
        id="slow-management-check",
        description="`inter 8s fall 3` for the management port only",
        edits=(Replaced(CFG, MANAGEMENT_CHECK, MANAGEMENT_CHECK.replace(TIMING, "inter 8s fall 3")),),
        scenarios=(*STATIC, "N5", "V11"),
        series="4.3",
    ),
    Harmless(
        id="leastconn",
        description="round robin → `leastconn`",
        edits=(Replaced(CFG, "    balance roundrobin\n", "    balance leastconn\n", times=2),),
        scenarios=BROKERS,
    ),
    Harmless(
        id="H14",
        description="`balance source`",
        edits=(Replaced(CFG, "    balance roundrobin\n", "    balance source\n", times=2),),
        scenarios=("G5", "G6"),
    ),
    Harmless(
        id="other-vrid",
        description="another VRID on both",
        edits=tuple(Replaced(file, "virtual_router_id 111", "virtual_router_id 112") for file in (LB1_CONF, LB2_CONF)),
        scenarios=BALANCERS,
    ),
    Harmless(
        id="virtual-mac",
        description="`use_vmac`, so that the balancers share a MAC address",
        edits=(
            Replaced(LB1_CONF, VIP_ON_ETH0, VIP_ON_VIRTUAL_MAC),
            Replaced(LB2_CONF, VIP_ON_ETH0, VIP_ON_VIRTUAL_MAC),
        ),
        scenarios=(*BALANCERS, "V6"),
    ),
    Harmless(
        id="heartbeat-15",
        description="heartbeat 20 → 15",
        edits=(Replaced(CONF, HEARTBEAT, "heartbeat = 15\n"),),
        scenarios=(*STATIC, "G1", "G2"),
    ),
    Harmless(
        id="priorities",
        description="priorities 150/100 → 200/120 with an unweighted script",
        edits=(Replaced(LB1_CONF, "priority 150", "priority 200"), Replaced(LB2_CONF, "priority 100", "priority 120")),
        scenarios=BALANCERS,
    ),
    Harmless(
        id="statistics-port",
        description="the statistics page on another port",
        edits=(Replaced(CFG, "    bind 0.0.0.0:8888\n", "    bind 0.0.0.0:8404\n"),),
        scenarios=(*BALANCERS, "V12"),
    ),
)
