"""Further faults, probes of the stack's members, and parts of the load client, for the shipped suites."""

from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.base.waiting import EarlyEnd
from pytest_rmqha.client.amqp.stall import PUBLISHER
from pytest_rmqha.client.amqp.tls import create_unverified_context, find_certificate
from pytest_rmqha.client.events import DISCONNECTS, TIMEOUTS
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import (
    ConnectionClosed,
    GapInCopy,
    NoAnswer,
    QueueTimeout,
    RequestTimeout,
    StackNotUp,
    UnexpectedResponse,
)
from pytest_rmqha.faults import node, vip
from pytest_rmqha.faults.maintenance import rebalance
from pytest_rmqha.faults.membership import COOKIE
from pytest_rmqha.faults.node import all_nodes_joined, has_exited
from pytest_rmqha.faults.upgrade import changed_for_good
from pytest_rmqha.faults.vip import list_haproxy_workers
from pytest_rmqha.model import releases
from pytest_rmqha.model.client_protocols import KINDS_BY_NAME, ClientProtocol, ListenerKind
from pytest_rmqha.model.protocols import RECONNECT_PAUSE, ArpCache, ClientWire
from pytest_rmqha.model.topology import HAPROXY, ServiceEndpoint
from pytest_rmqha.scenarios.experiment import Companion
from pytest_rmqha.scenarios.leased_stack import require_disposable
from pytest_rmqha.stack.advertisements import AH_PROTOCOL, VRRP_PROTOCOL, match_advertisements
from pytest_rmqha.stack.balancers import list_processes
from pytest_rmqha.stack.cluster import format_ra_name
from pytest_rmqha.stack.dead_ends import (
    WITHOUT_PAUSE,
    explain_failed_rejoin,
    explain_no_pause,
    explain_unavailable_queues,
    explain_unsynchronised_mirrors,
    find_unreplicated,
    has_noticed_isolation,
    keep_silent_sessions,
)
from pytest_rmqha.stack.node import (
    NODE_NAME,
    STRATEGY,
    count_unacknowledged,
    find_awaited_peers,
    format_erlang_bytes,
    read_partition_strategy,
)
from pytest_rmqha.stack.readiness import (
    count_takeovers,
    find_obstacle,
    parse_script_results,
    read_recent_log,
    select_lines,
)
from pytest_rmqha.stack.script_runs import count_page_faults_of_scripts
from pytest_rmqha.stack.steady import VHOST_PREFIX, is_of_ordinary_clients
from pytest_rmqha.workload.outstanding import QUEUE_DELETED
from pytest_rmqha.workload.workload import SHORT_HEARTBEAT, Counters, NoProgress
