"""Verdicts on the ways to the user's queues: routes, the ports of the entry point, and certificates."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from typing import Any

from experiments.baseline.entry_ports import EntryPorts
from experiments.baseline.routes import Routes
from experiments.probes.certificates import TlsPort
from limits import Count, check

from pytest_rmqha.checkers.certificates import format_date
from pytest_rmqha.checkers.notes import KNOWN_RISK, NOT_TESTED, Note, format_count, format_list
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.config.diagnosis.suspects import locate
from pytest_rmqha.config.source.config_file import ConfigFile, find_file
from pytest_rmqha.location import Diagnosis, Location

SHOWN = 3


def check_routes(seen: Routes) -> Verdict:
    name = "every_broker_routes_alike"
    failed = [one for one in seen.results if one.failures]
    differing = [one for one in failed if len(one.failures) < len(one.answers)]
    found = [
        f"{one} failed through {' and '.join(one.failures)}: {next(iter(one.failures.values()))}"
        for one in differing or failed
    ]
    if failed and not differing:  # the test message may be at fault
        return Verdict(Outcome.UNDECIDED, name, format_list(found, SHOWN, "; "))
    if not any(one.is_routed for one in seen.results) and not failed:
        return Verdict(Outcome.UNDECIDED, name, "no test message was routed to a queue through every broker")
    reason = format_list(found, SHOWN, "; ") or f"no broker failed on {format_count(len(seen.results), 'route')}"
    return check(name, not found, reason, count=Count(len(found), "routes"))


def check_exchange_types(seen: Routes, stack: Any) -> Verdict:
    found = [f"{broker} lacks the exchange type {format_list(types)}" for broker, types in seen.missing_types.items()]
    reason = "; ".join(found) or "every broker has the type of every exchange"
    files = (find_file(stack.config_files[broker], "enabled_plugins") for broker in seen.missing_types)
    diagnosis = Diagnosis(tuple(_locate_plugins(file) for file in files if file))
    return check("every_broker_has_the_exchange_types", not found, reason, diagnosis)


def _locate_plugins(file: ConfigFile) -> Location:
    number, text = next(((number, text) for number, text in file.bare_lines if "[" in text), (0, ""))
    why = "a broker cannot route through an exchange whose plugin it has not enabled"
    return locate(file, number, text.strip(), why, "Enable the same plugins on every broker.")


def check_ports(seen: EntryPorts) -> Verdict:
    found = [f"{port} did not serve clients although every broker was up" for port in seen.dead]
    found += [
        f"{port} did not serve clients within {seen.within} while {' or '.join(brokers)} was down"
        for port, brokers in seen.unserved.items()
    ]
    reason = format_list(found, SHOWN, "; ") or f"{format_list(seen.ports)} served clients while each broker was down"
    lines = dict.fromkeys(line for port in (*seen.dead, *seen.unserved) for line in port.locations)
    # A slow machine does not explain a port that fails beside one that served its clients throughout.
    has_control = any(port not in seen.unserved for port in seen.ports)
    return check("every_port_outlives_each_broker", not found, reason, Diagnosis(tuple(lines)), timed=not has_control)


def check_certificates(ports: Sequence[TlsPort], now: datetime) -> Verdict:
    found, locations = [], []
    for port in ports:
        for certificate, file in port.certificates:
            if not certificate.is_generated and (problem := certificate.describe_invalidity(now)):
                found.append(f"{_name_certificate(port, file)} {problem}")
                fix = "Replace the certificate."
                locations += [Location(str(file.origin), None, f"a certificate {problem}", fix=fix)] if file else []
    reason = format_list(found, SHOWN, "; ") or f"none is out of date on {format_count(len(ports), 'TLS port')}"
    diagnosis = Diagnosis(tuple(dict.fromkeys(locations)))
    return check("certificates_are_valid", not found, reason, diagnosis, Count(len(found), "certificates"))


def list_certificate_notes(ports: Iterable[TlsPort], now: datetime) -> Iterator[Note]:
    for port in ports:
        own = [(certificate, file) for certificate, file in port.certificates if not certificate.is_generated]
        if not own:
            why = "the run generated its certificate" if port.certificates else "its certificate could not be read"
            yield Note(NOT_TESTED, f"certificate dates: {why}", (str(port),))
        for certificate, file in own:
            if certificate.expires_soon(now):
                text = f"expires on {format_date(certificate.not_after)}"
                yield Note(KNOWN_RISK, text, (_name_certificate(port, file),))


def _name_certificate(port: TlsPort, file: ConfigFile | None) -> str:
    return f"a certificate in {file.origin} ({port})" if file else f"the certificate on {port}"
