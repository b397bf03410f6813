"""The diagnosis rule and the edit for a VIP that stays on a balancer which can reach no broker.

A check that fails without a broker is no remedy: while all brokers are down or electing, it fails on every balancer,
and nobody holds the VIP. A balancer must therefore give the VIP up only while another one has a broker.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.formats.editing.changes import Change, NeedsChoice, NotEditable
from pytest_rmqha.formats.editing.lines import insert_after
from pytest_rmqha.formats.haproxy.binds import FAMILY, list_bind_addresses
from pytest_rmqha.formats.haproxy.checks.monitor_pages import find_compared_balancers
from pytest_rmqha.formats.haproxy.parser import BackendServer, Section
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, is_ipv4
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.model.findings.known_failures import Extent
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.topology import BalancerSpec
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import LB1_ADDRESS, LB2_ADDRESS, SERVER_LINE, Example, FileTexts, haproxy_cfg
from pytest_rmqha.rules.engine.rule import Certainty, Match, Place, always, edit, finder_rule, suspect_unless
from pytest_rmqha.rules.haproxy.certainty import has_ipvs_reaction, list_client_backends, list_tested_instances
from pytest_rmqha.rules.haproxy.edits import append_sections, format_monitor_page, format_section, list_free_ports
from pytest_rmqha.rules.keepalived import edits
from pytest_rmqha.rules.keepalived.instance_inventory import take_inventory
from pytest_rmqha.rules.keepalived.tracked_checks import (
    lacks_more_than_passwords,
    list_checks,
    list_foreign_instances,
    list_requested_pages,
    list_serving_instances,
)

REPORTING_FRONTEND = "has_brokers"
BALANCERS_BACKEND = "balancers_with_brokers"
NEW_CHECK = "reaches_brokers"
PARTNER_CHECK = "check inter 500ms fall 1 rise 6"
"""A balancer stops counting at once, and counts again only when the others have had the time to notice a broker too."""
MISDIRECTS_CHECK = ("addr", "port", "ssl", "check-ssl", "send-proxy", "check-send-proxy")
"""The beginnings of the server options with which a check would not get the answer of a partner's page."""


@edit(
    "Move the VIP when its holder can reach no broker, and another balancer can.",
    caution=(
        "The firewall must let the balancers reach each other at the port of the new frontend, or the VIP stays as "
        f"before. {edits.NEEDS_OF_REQUEST}"
    ),
    has_conditions=True,
    covers_all_balancers=True,
)
def compare_with_partners(match: Match, files: Configuration) -> Iterator[Change]:
    """Let the checks request a page of HAProxy first, and then give that page its condition."""
    if changes := list(edits.ask_haproxy.make(match, files)):
        yield from changes
        return

    members = [context for context in edits.list_balancers(match) if list_tested_instances(context)]
    addresses = {context.member.address for context in members}
    balancers = [balancer for balancer in files.topology.balancers if balancer.address in addresses]
    if unknown := [balancer.own_name for balancer in balancers if not balancer.is_address_stated]:
        raise NeedsChoice(
            f"Which addresses do {format_list(unknown)} have? The balancers must ask each other. State them in a "
            "file named hosts, or with ipv4_address in a Compose file."
        )
    uncompared = [context for context in members if not _compares_with_partners(context)]
    for context in uncompared:
        yield from _add_comparison(context, balancers, _find_common_port(members))


def _find_common_port(members: Sequence[Context]) -> int:
    """Return the first port that is free on every balancer."""
    port = 0
    while (next_port := max(_find_free_port(context, at_least=port) for context in members)) != port:
        port = next_port
    return port


def _find_free_port(context: Context, *, at_least: int) -> int:
    return next(port for port in list_free_ports(context) if port >= at_least)


def _add_comparison(context: Context, balancers: Sequence[BalancerSpec], port: int) -> Iterator[Change]:
    backends = list_client_backends(context)
    if len(backends) != 1:
        raise NotEditable("the clients of the VIP do not have a single backend")
    if not all(server.is_checked for server in backends[0].servers):
        raise NotEditable("HAProxy has no health check with which it could notice that it reaches no broker")
    if taken := {REPORTING_FRONTEND, BALANCERS_BACKEND, NEW_CHECK} & {section.name for section in context.sections}:
        raise NotEditable(f"a section named {min(taken)} exists")
    if option := _find_misdirecting_default(context):
        raise NotEditable(f"the balancers' checks of each other would inherit '{option}' from the defaults section")

    without_brokers = f"monitor fail if {{ nbsrv({backends[0].name}) eq 0 }}"
    condition = f"{without_brokers} {{ nbsrv({BALANCERS_BACKEND}) gt 0 }}"
    new_lines = []
    if page := _find_private_page(context):
        assert context.haproxy is not None
        yield insert_after(context.haproxy, page.find_all("monitor-uri")[-1].number, [condition])
        # When all brokers stop, every balancer's page can fail for a moment, until it sees that the others have none.
        for check in list_checks(context):
            if check.tracked_by and page in list_requested_pages(check.lines, context):
                yield from edits.tolerate_one_failure(check, context)
    else:
        local_port = _find_free_port(context, at_least=port + 1)
        new_lines += format_monitor_page(NEW_CHECK, local_port, context, condition)
        url = f"http://127.0.0.1:{local_port}/alive"
        yield from edits.add_check(NEW_CHECK, url, list_serving_instances(context), context)

    sources = " ".join(balancer.address for balancer in balancers)
    only_balancers = f"tcp-request connection reject unless {{ src {sources} }}"
    report = [f"bind :{port}", only_balancers, "mode http", "monitor-uri /brokers", without_brokers]
    comment = "The balancers ask each other here whether they have a broker."
    new_lines += format_section(comment, f"frontend {REPORTING_FRONTEND}", report, context)
    servers = [f"server {balancer.own_name} {balancer.address}:{port} {PARTNER_CHECK}" for balancer in balancers]
    comment = "A balancer without a broker gives the VIP up only while one of these is UP."
    body = ["mode http", "option httpchk GET /brokers", *servers]
    new_lines += format_section(comment, f"backend {BALANCERS_BACKEND}", body, context)
    yield append_sections(new_lines, context)


def _find_misdirecting_default(context: Context) -> str:
    """Return such an option if a backend at the end of the file would inherit it, or else ""."""
    defaults = [section for section in context.sections if section.kind == "defaults"]
    lines = defaults[-1].find_all("default-server") if defaults else []
    return next((word for line in lines for word in line.words if word.startswith(MISDIRECTS_CHECK)), "")


def _find_private_page(context: Context) -> Section | None:
    """Return a page without a condition that decides on the tested VIP, and on nothing else."""
    foreign = list_foreign_instances(context)
    foreign_pages = []
    for definition in list_checks(context):
        if not foreign.isdisjoint(definition.tracked_by):
            foreign_pages += list_requested_pages(definition.lines, context)

    for instance in list_tested_instances(context):
        for check in take_inventory(instance, context).checks:
            if not check.is_understood or check.page_conditions:
                continue
            for page in list_requested_pages(check.code, context):
                is_local = all(bind.address.startswith(LOOPBACK) for bind in list_bind_addresses(page))
                has_own_uri = any(line.words[:1] == ["monitor-uri"] for line in page.lines)
                if is_local and has_own_uri and page not in foreign_pages:
                    return page
    return None


def _with_page(*lines: str) -> FileTexts:
    page = ["frontend alive", "bind 127.0.0.1:8405", "mode http", "monitor-uri /alive", *lines]
    amqp = haproxy_cfg(SERVER_LINE, server="server rmq2 rmq2:5672 check")
    return {name: text + "\n".join(page) + "\n" for name, text in amqp.items()}


@finder_rule(
    id="keepalived.holder-without-brokers",
    title="The VIP stays on a balancer that can reach no broker",
    pattern=r"\s*script\s",
    symptoms=[Symptom.CUT_OFF_PROXY],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="no check fails if a firewall rule or a lost route cuts this balancer off from the brokers",
    fix=(
        "Let the check fail only while this HAProxy has no broker and another balancer has one, as 'Health checks' in "
        "the manual shows."
    ),
    edit=compare_with_partners,
    values=lambda _: [Extent()],  # another command that misses it is no worse
    example=Example(
        before=_with_page(),
        after=_with_page(
            "monitor fail if { nbsrv(amqp) eq 0 } { nbsrv(balancers) gt 0 }",
            "backend balancers",
            "option httpchk GET /brokers",
            f"server lb1 {LB1_ADDRESS}:8406 check",
            f"server lb2 {LB2_ADDRESS}:8406 check",
        ),
    ),
)
def find_holders_without_brokers(context: Context) -> Iterator[Place]:
    has_local_broker = context.member.address in context.stack.broker_hosts
    if has_local_broker or not list_client_backends(context) or _compares_with_partners(context):
        return
    for instance in list_tested_instances(context):
        is_proven = _reaches_only_brokers(context) and _depends_only_on_haproxy(instance, context)
        place = Place.at_line(_find_check_line(instance, context), at_most=suspect_unless(is_proven))
        # The defect is that of the instance, so it stays a known failure when its checks change.
        yield replace(place, related_line=instance.line.number) if place.file == instance.line.file else place


def _compares_with_partners(context: Context) -> bool:
    """Return whether a check of the tested VIP requests a page that fails while only the partners have brokers."""
    for instance in list_tested_instances(context):
        partners = {partner.address for partner in context.find_partners(instance)}
        for check in take_inventory(instance, context).checks:
            for page in list_requested_pages(check.code, context):
                balancers = find_compared_balancers(page, context.sections)
                if balancers and _may_include(balancers, partners):
                    return True
    return False


def _may_include(backend: Section, addresses: set[str]) -> bool:
    hosts = {_get_host(server) for server in backend.servers if server.is_checked}
    return addresses <= hosts or not all(map(is_ipv4, hosts))  # a name may have any address


def _get_host(server: BackendServer) -> str:
    return FAMILY.sub("", server.address).partition(":")[0]


def _reaches_only_brokers(context: Context) -> bool:
    """Return whether HAProxy has no other way for the clients, such as a backup server on its partner."""
    stack = context.stack
    balancers = {*stack.balancer_names, *stack.balancer_names.values()}
    for server in context.amqp_servers:
        host = _get_host(server)
        names = {host, host.partition(".")[0]}
        is_other_proxy = host.startswith((*LOOPBACK, "/")) or not names.isdisjoint(balancers)
        if is_other_proxy or (server.is_backup and names.isdisjoint(stack.broker_hosts)):
            return False
    return True


def _depends_only_on_haproxy(instance: VrrpInstance, context: Context) -> bool:
    inventory = take_inventory(instance, context)
    if inventory.other_weights or has_ipvs_reaction(context) or lacks_more_than_passwords(context):
        return False
    return all(check.is_understood and not check.page_conditions for check in inventory.checks)


def _find_check_line(instance: VrrpInstance, context: Context) -> SourceLine:
    """Return the command of the instance's first check, or else its heading."""
    commands = [check.command for check in list_checks(context) if check.name in instance.tracked.names]
    return commands[0] if commands else instance.line
