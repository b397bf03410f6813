"""What several remedies share: the circumstances that change them, and the steps that a running system needs.

A broker's definitions only create what is missing: an import skips each queue and exchange that exists
(``add_queue_int`` in rabbit_definitions.erl). No remedy advises one, because it also resets passwords to the file's.
"""

from __future__ import annotations

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.deployment.facts.unread_variables import list_unread_variables
from pytest_rmqha.formats.haproxy.checks.connections import is_checked_like_traffic
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSettings, is_settings_file
from pytest_rmqha.model import releases
from pytest_rmqha.rules.engine.context import Context, ListenerContext
from pytest_rmqha.rules.engine.rule import Circumstance, Match
from pytest_rmqha.rules.engine.stack_context import StackContext

DRAIN_AND_REDECLARE = (
    "stop its publishers, let its consumers empty it, and only then delete it and declare it again with its bindings, "
    "in your clients too"
)
REDECLARE = f"An existing queue cannot change: {DRAIN_AND_REDECLARE}."
_POLICY_COMMAND = "'rabbitmqctl set_policy' (set_operator_policy for an operator policy)"
SET_POLICY = f"On a running cluster, also set the whole policy with {_POLICY_COMMAND}."
SET_MIRRORING_POLICY = f"{SET_POLICY} A queue serves no client while a mirror copies its backlog."
SET_POLICY_OR_REDECLARE = (
    f"On a running cluster, set a changed policy with {_POLICY_COMMAND}. "
    f"The arguments of an existing queue cannot change: {DRAIN_AND_REDECLARE}."
)
ADD_REPLICAS = (
    "Existing queues gain no replicas from that: for each broker, run 'rabbitmq-queues grow NODE all', and for a "
    "stream 'rabbitmq-streams add_replica -p VHOST STREAM NODE'."
)
DELETE_GUEST = (
    "To replace it on a running cluster, create your user there, move the clients to it, and only then run "
    "'rabbitmqctl delete_user guest'."
)
LIST_NODES = "List the brokers' node names in cluster_formation.classic_config.nodes."
LIST_NODES_IN_TERMS = "List the brokers' exact node names in {cluster_nodes, {[...], disc}}, in the list of rabbit."
ONCE_DATA_LASTS = "Once each broker has a hostname and a volume for its data"
"""A changed service gets a new container, which may otherwise start empty."""
JOINING_ERASES = (
    "Only a broker without data uses that list, and joining a cluster by hand erases a broker's queues, so let the "
    "consumers empty them first."
)
CHANGE_BALANCERS_AT_ONCE = "Change all balancers at once, because several can hold the VIP while they differ."


def has_only_terms(broker: BrokerSettings) -> bool:
    """Return whether the user writes no rabbitmq.conf, or has a rabbitmq.config, beside which it is ignored."""
    own_files = [file for file in broker.files if not file.is_generated]
    names = {file.name for file in own_files}
    if "rabbitmq.config" in names:
        return True
    return "advanced.config" in names and not any(is_settings_file(file) for file in own_files)


def _uses_terms(match: Match) -> bool:
    """One such broker is enough, because terms also work on the others, in their advanced.config."""
    return any(has_only_terms(broker) for broker in match.context.stack.brokers)


def _lacks_size_hint(match: Match) -> bool:
    series = match.context.stack.series
    return series is not None and releases.CLUSTER_SIZE_HINT.is_missing_from(series.name)


def _lacks_node_types(match: Match) -> bool:
    series = match.context.stack.series
    return series is not None and releases.MNESIA_REMOVED.is_in(series.name)


def divides_vips(stack: StackContext) -> bool:
    """Return whether at least two balancers each have the highest priority for some VIP."""
    preferred_balancers = 0
    for balancer in stack.balancers:
        for instance in balancer.vrrp.instances:
            rivals = [other for other in stack.instances if other is not instance]
            priorities = [rival.priority for rival in rivals if rival.vips & instance.vips]
            if priorities and instance.priority > max(priorities):
                preferred_balancers += 1
                break
    return preferred_balancers > 1


def _has_divided_vips(match: Match) -> bool:
    return divides_vips(match.context.stack)


def _expects_proxy_protocol(match: Match) -> bool:
    return match.context.stack.expects_proxy


def _needs_connect_line(match: Match) -> bool:
    """Return whether an AMQP header that a check sends without a further ``connect`` may not be answered."""
    context = match.context
    return _has_unusual_check(context.balancer if isinstance(context, ListenerContext) else context)


@derived_once
def _has_unusual_check(balancer: Context) -> bool:
    for connection in balancer.broker_checks:
        lacks_tls = connection.port in balancer.stack.tls_ports and not connection.uses_tls
        if lacks_tls or connection.connect or not is_checked_like_traffic(connection.server):
            return True
    return False


PROXY_PROTOCOL = Circumstance("the brokers expect the PROXY protocol", _expects_proxy_protocol)
OWN_CONNECTION = Circumstance("the check has a port of its own, or passes TLS through", _needs_connect_line)
ERLANG_TERMS = Circumstance("the brokers are configured in Erlang terms", _uses_terms)
NO_SIZE_HINT = Circumstance("the release is older than 3.10", _lacks_size_hint)
NO_NODE_TYPES = Circumstance("the release is 4.3 or later", _lacks_node_types)
DIVIDED_VIPS = Circumstance("the balancers divide several VIPs among them", _has_divided_vips)


def _has_strategy_in_variable(match: Match) -> bool:
    files = match.context.stack.configuration
    if files is None:
        return False
    variables = [variable for broker in files.brokers for variable in list_unread_variables(files, broker)]
    return any(variable.setting == "cluster_partition_handling" for variable in variables)


STRATEGY_IN_VARIABLE = Circumstance("an environment variable names the strategy", _has_strategy_in_variable)
