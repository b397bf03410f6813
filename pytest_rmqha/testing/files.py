"""Readers of the deployment's files, for the shipped suites."""

from pytest_rmqha.base.user_patterns import match_name
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.site_settings import locate_line
from pytest_rmqha.deployment.copy.variable_gaps import VariableGap, list_variable_gaps
from pytest_rmqha.deployment.deployment import StandIn
from pytest_rmqha.deployment.facts.alarm_checks import AlarmCheck, find_alarm_checks
from pytest_rmqha.deployment.facts.broker_routes import ProxyRoute, list_proxy_routes, resolve
from pytest_rmqha.deployment.files.certificates import find_missing_certificates
from pytest_rmqha.deployment.files.haproxy_paths import HaproxyPaths, find_haproxy_paths, read_crt_list
from pytest_rmqha.formats.config_file import (
    ConfigFile,
    Export,
    find_file,
    find_haproxy_config,
    join_haproxy_configs,
)
from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE, ROUTING_KEY, DeadLetterRoute
from pytest_rmqha.formats.definitions.definitions import find_entry_line, read_definitions
from pytest_rmqha.formats.definitions.permissions import get_pattern, get_topic_pattern
from pytest_rmqha.formats.definitions.published_routes import list_published_routes, resolve_client_routers
from pytest_rmqha.formats.haproxy.access_rules import NoResponse, Refusal
from pytest_rmqha.formats.haproxy.binds import (
    WILDCARD_HOSTS,
    Bind,
    ListeningPorts,
    is_open,
    list_bind_lines,
    listens,
    parse_port_range,
    read_binds,
)
from pytest_rmqha.formats.haproxy.checks.timers import CheckTimers, read_check_timers
from pytest_rmqha.formats.haproxy.conditions import ClientTraits
from pytest_rmqha.formats.haproxy.dependencies import list_needed_sections
from pytest_rmqha.formats.haproxy.parser import (
    DEFAULT_AMQP_PORTS,
    SECONDS,
    get_word,
    list_backends,
    parse_duration,
    read_balancer_sections,
    read_sections,
    split_words,
)
from pytest_rmqha.formats.haproxy.removed_keywords import find_removed_keywords
from pytest_rmqha.formats.haproxy.routes import find_refusals
from pytest_rmqha.formats.keepalived.announcements import read_garp_refresh
from pytest_rmqha.formats.keepalived.election import (
    compute_takeover_time,
    read_advertisement_interval,
    read_preemption_delay,
)
from pytest_rmqha.formats.keepalived.parser import parse_statements, read
from pytest_rmqha.formats.keepalived.rise_time import read_detection_time, read_fall_time, read_longest_interval
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, is_ipv4, read_vrrp
from pytest_rmqha.formats.nginx.nginx_streams import find_forwarded
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK, amqp_ports, read_listeners
from pytest_rmqha.formats.rabbitmq.logins import list_external_backends, read_local_users
from pytest_rmqha.formats.rabbitmq.plugin_listeners import find_plugin_setting, is_own_machine, list_messaging_ports
from pytest_rmqha.formats.route import RouteServer
from pytest_rmqha.model.findings.loss import ON_BROKER, Loss, QuotedLine
from pytest_rmqha.rules.changes.revision import Revision, quote_line
from pytest_rmqha.rules.haproxy.check_needs import list_invented_logins
