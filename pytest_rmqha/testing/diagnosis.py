"""The rules, and the ways to find the lines behind a failure, for the shipped suites."""

from pytest_rmqha.formats.findings import locate
from pytest_rmqha.rules.capacity.judging import SPARE_CONNECTIONS, explain_excess, locate_shortfalls
from pytest_rmqha.rules.capacity.limits import count_clients
from pytest_rmqha.rules.definitions.replication import UNMIRRORED_QUEUE, find_replication_rule
from pytest_rmqha.rules.definitions.routes import (
    RESERVED_EXCHANGE,
    UNBOUND_ROUTE,
    cannot_exist,
    choose_remedy,
    describe_route,
)
from pytest_rmqha.rules.definitions.streams import ACCEPT_OR_REPLACE, UNSYNCED_STREAM
from pytest_rmqha.rules.definitions.unapplied_policies import VOIDED_POLICY, locate_unapplied
from pytest_rmqha.rules.deployment.pods import FINDS_PEERS, KEEPS_DATA, STARTS_AGAIN
from pytest_rmqha.rules.engine.remedies import REDECLARE
from pytest_rmqha.rules.engine.stack_check import locate_defect
from pytest_rmqha.rules.rabbitmq.local_users import ALLOW_REMOTE_LOGINS, LOCAL_USER
