"""Records which ports of the plugins answer, with every broker up and with each one down, and checks the result."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.waiting import Budget, seconds
from pytest_rmqha.deployment.facts.broker_routes import ProxyRoute, list_proxy_routes
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.client_protocols import ListenerKind
from pytest_rmqha.model.findings.notes import KNOWN_RISK, NOT_TESTED, TESTED, Note, format_count, format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.probes.ports.advertised_addresses import AdvertisedAddresses, try_advertised_addresses
from pytest_rmqha.probes.ports.greetings import GreetingFailure
from pytest_rmqha.probes.ports.plugin_ports import (
    Brokers,
    PluginPort,
    choose_path,
    explain_refusal,
    find_unanswered,
    is_ever_answered,
    list_brokers_without_listener,
    list_plugin_ports,
)
from pytest_rmqha.probes.ports.running_listeners import inspect_brokers
from pytest_rmqha.scenarios.checks import check
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node

WATCH_WITHOUT_FAULT = seconds(5)
"""The stack is healthy then, so no health check has to be waited for."""
PROBLEMS_SHOWN = 8

SERVER_FIX = "Give this port a server with a health check for every broker, on every balancer."
CHECK_FIX = "Add 'check' to each server of this backend, or let it track the same broker's AMQP server."


@dataclass(kw_only=True)
class PortSurvey:
    """``working`` ports answered before the faults, and ``dead`` ones did not."""

    brokers: Brokers
    within: Budget
    advertised: AdvertisedAddresses
    notes: list[Note]
    working: list[PluginPort] = field(default_factory=list)
    dead: dict[PluginPort, GreetingFailure] = field(default_factory=dict)
    needed_brokers: dict[PluginPort, list[str]] = field(default_factory=dict)
    """By port, the brokers without which it does not answer."""

    def find_unanswered_without(self, stage: Stage, down: Node) -> list[PluginPort]:
        """Return the ports that should answer while this broker is down, and do not."""
        ports = [port for port in self.working if port.dedicated_to != down.service]
        return list(find_unanswered(stage, ports, self.within))

    def are_listeners_closed(self, node: Node) -> bool:
        """Return whether a fault has taken effect on the plugins' listeners too."""
        ports = self.brokers[node.service].messaging_listeners
        return all(dialling.probe(node.address, port) == PortState.REFUSED for port in ports)

    def record(self, down: Node, unanswered: Sequence[PluginPort]) -> None:
        for port in unanswered:
            self.needed_brokers.setdefault(port, []).append(str(down))


def survey_ports(stage: Stage, within: Budget) -> PortSurvey:
    """Greet every port without a fault: one that fails now says nothing about failover."""
    brokers = inspect_brokers(stage)
    running: dict[int, ListenerKind | None] = {}
    for broker in brokers.values():
        running.update(broker.listeners)
    routes = list(list_proxy_routes(stage.stack.topology, stage.stack.config_files, running))
    listed, notes = list_plugin_ports(stage, routes, brokers)
    ports = list(dict.fromkeys(choose_path(port, attempts=len(brokers)) for port in listed))

    failures = find_unanswered(stage, ports, WATCH_WITHOUT_FAULT)
    advertised = try_advertised_addresses(stage, brokers, routes, ports, WATCH_WITHOUT_FAULT)
    survey = PortSurvey(brokers=brokers, within=within, advertised=advertised, notes=notes)
    for port in ports:
        if port not in failures:
            survey.working.append(port)
        elif excuse := _find_excuse(port, failures[port], attempts=len(brokers)):
            survey.notes.append(Note(NOT_TESTED, excuse, (str(port),)))
        else:
            survey.dead[port] = failures[port]
    return survey


def _find_excuse(port: PluginPort, failure: GreetingFailure, attempts: int) -> str | None:
    """Return why the port may rightly refuse the test client, if it may. One that sometimes answers admits it."""
    excuse = explain_refusal(port, failure)
    if excuse and is_ever_answered(port, attempts):
        return None
    return excuse


def list_limits(survey: PortSurvey) -> Iterator[Note]:
    """Yield the known risks, and what could not be tested."""
    yield from survey.notes
    yield from (note for note in survey.advertised.notes if note.kind != TESTED)
    for port, problem in _list_problems(survey):
        if port.is_management:
            place = f" ({port.source.route.where})" if port.source else ""
            yield Note(KNOWN_RISK, f"it {problem}", (f"{port}{place}",))
    for port in survey.working:
        if port.source and (lacking := list_brokers_without_listener(port.source, survey.brokers)):
            reason = f"it also leads to {format_list(lacking)}, where nothing listens for it"
            yield Note(KNOWN_RISK, reason, (str(port),))


def list_coverage(survey: PortSurvey) -> Iterator[Note]:
    """Yield what was tested."""
    yield from (note for note in survey.advertised.notes if note.kind == TESTED)
    for port in survey.working:
        if port.dedicated_to:
            yield Note(TESTED, "meant for one broker, and greeted while each other broker was down", (str(port),))
        else:
            yield Note(TESTED, "greeted while each broker was down", (str(port),))


def check_survey(survey: PortSurvey) -> list[Verdict]:
    """Return a verdict for each check that has something to judge. Management ports are not judged."""
    verdicts = []
    working = [port for port in survey.working if not port.is_management]
    if working or any(not port.is_management for port in survey.dead):
        verdicts.append(_check_answers(survey, working))

    if survey.advertised.answered or survey.advertised.problems:
        verdicts.append(_check_advertised(survey.advertised))
    return verdicts


def _list_problems(survey: PortSurvey) -> Iterator[tuple[PluginPort, str]]:
    for port, failure in survey.dead.items():
        yield port, f"did not answer although every broker was up ({failure.reason})"
    for port, brokers in survey.needed_brokers.items():
        yield port, f"did not answer within {survey.within} while {' or '.join(brokers)} was down"


def _check_answers(survey: PortSurvey, working: Sequence[PluginPort]) -> Verdict:
    problems = []
    failed_ports = []
    locations: list[Location] = []
    for port, problem in _list_problems(survey):
        if not port.is_management:
            problems.append(f"{port} {problem}")
            failed_ports.append(port.subject)
            locations += _locate_defect(port, survey.brokers)

    if problems:
        reason = format_list(problems, PROBLEMS_SHOWN, separator="; ")
    else:
        reason = f"{format_list(working)} answered while each broker was down"
        if any(port.dedicated_to for port in working):
            reason += "; a port that is meant for one broker was not tried without it"
    diagnosis = Diagnosis(tuple(dict.fromkeys(locations)))
    # A slow machine does not explain a port that fails beside one that answered throughout.
    has_working_port = any(port not in survey.needed_brokers for port in survey.working)
    is_timed = not has_working_port and not survey.dead
    verdict = check("every_port_answers", not problems, reason, diagnosis, timed=is_timed, severity=Severity.OUTAGE)
    return verdict.about(failed_ports, [port.subject for port in working])


def _check_advertised(advertised: AdvertisedAddresses) -> Verdict:
    if advertised.problems:
        reason = format_list(advertised.problems, PROBLEMS_SHOWN, separator="; ")
    else:
        reason = f"stream clients were answered at {format_count(len(advertised.answered), 'advertised endpoint')}"
    diagnosis = Diagnosis(tuple(dict.fromkeys(advertised.locations)))
    verdict = check("advertised_addresses_answer", not advertised.problems, reason, diagnosis, severity=Severity.OUTAGE)
    return verdict.about(advertised.failed_brokers)


def _locate_defect(port: PluginPort, brokers: Brokers) -> Iterator[Location]:
    """Yield the line that binds the port, and then the servers that do not fit their broker."""
    if port.source is None:
        fix = f"Enable {port.protocol.plugin} on every broker, with the same listeners."
        yield Location("enabled_plugins", text=port.protocol.plugin, fix=fix)
        return

    route = port.source.route
    if port.is_missing:
        yield _locate_line(route.file, route.line, f"{port.name} lacks this port", fix="Add it to every balancer.")
        return

    mismatches = list(_locate_mismatches(port, port.source, brokers))
    yield _locate_line(route.file, route.line, "", fix=mismatches[0].fix if mismatches else SERVER_FIX)
    yield from mismatches[:1]


def _locate_mismatches(port: PluginPort, source: ProxyRoute, brokers: Brokers) -> Iterator[Location]:
    protocol = port.protocol
    key = f"{protocol.prefix}.proxy_protocol"
    lacking = list_brokers_without_listener(source, brokers)
    for service, server in source.servers.items():
        expects_proxy = brokers[service].expects_proxy(protocol)
        if service in lacking:
            why = f"{service} has no {protocol} listener on port {server.port}"
            fix = f"Enable {protocol.plugin} on every broker, and forward to the port of its listener."
        elif server.sends_proxy and not expects_proxy:
            why = f"the {protocol} listener of {service} expects no PROXY header"
            fix = f"Set {key} = true on the brokers, or do not send the header."
        elif expects_proxy and not server.sends_proxy:
            why = f"the {protocol} listener of {service} expects a PROXY header"
            fix = f"Send the header (send-proxy in HAProxy), or remove {key} from the brokers."
        elif port.dedicated_to not in (None, service):
            why = f"{port.dedicated_to} advertises this port"
            fix = "Forward each advertised port to the broker that advertises it."
        elif len(source.servers) == 1 and not port.dedicated_to:
            why = "the only broker behind this port"
            fix = SERVER_FIX
        elif not server.is_checked:
            why = "no health check"
            fix = CHECK_FIX
        elif protocol.uses_http and port.greeting.path != brokers[service].get_path(protocol):
            why = f"{service} serves {brokers[service].get_path(protocol)}, but the proxy selects {port.greeting.path}"
            fix = f"Set {protocol.prefix}.ws_path to the path that the proxy forwards."
        else:
            continue
        yield _locate_line(server.file, server.line, why, fix=fix)


def _locate_line(file: ConfigFile, line: int, why: str, fix: str) -> Location:
    return locate(file, line, file.lines[line - 1].strip(), why=why, fix=fix)
