"""Finds the ports of HAProxy that cannot be judged, because they depend on a variable or a rule that the copy lacks."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.copy.site_settings import locate_line
from pytest_rmqha.deployment.copy.variable_gaps import VariableGap, list_variable_gaps
from pytest_rmqha.deployment.deployment import StandIn
from pytest_rmqha.errors import GapInCopy
from pytest_rmqha.formats.config_file import find_haproxy_config
from pytest_rmqha.formats.haproxy.binds import list_bind_lines, parse_port_range
from pytest_rmqha.formats.haproxy.dependencies import list_needed_sections
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.formats.haproxy.removed_keywords import find_removed_keywords
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.scenarios.stage import Stage

_OLD_ACCESS_RULE = re.compile(r"reqi?(?:deny|tarpit)|rspi?deny")
"""Matches ``reqideny``. No shipped HAProxy accepts these keywords, so the copy leaves their lines out."""
_REWRITE_RULE = "Write it as an http-request or http-response rule, such as 'http-request deny if CONDITION'."


def find_port_gaps(stage: Stage, ports: Iterable[int]) -> tuple[VariableGap, ...]:
    wanted = set(ports)
    return tuple(gap for gap in _list_gaps(stage) if gap.ports & wanted)


def find_management_gaps(stage: Stage) -> tuple[VariableGap, ...]:
    """Return the gaps of the management API at the entry point."""
    endpoint = stage.services.management_at_vip
    return find_port_gaps(stage, [endpoint.port] if endpoint else [])


def find_page_gaps(stage: Stage) -> tuple[VariableGap, ...]:
    """Return the gaps of the ports that have a statistics page, or may have one."""
    return tuple(gap for gap in _list_gaps(stage) if gap.hides_page)


def require_no_gap(gaps: Sequence[VariableGap]) -> None:
    """Leave the test undecided if it has gaps. It should first judge the ports that have none."""
    if gaps:
        names = format_list(sorted({gap.variable.name for gap in gaps}))
        reason = f"a port of HAProxy cannot be judged, because the folder does not set {names}"
        raise GapInCopy(reason, dict.fromkeys(gap.location for gap in gaps))


def list_omitted_access_rules(stage: Stage) -> Iterator[tuple[int, Location]]:
    """Yield each port that may be open only in the copy, with the line that may guard it on the user's host."""
    if not stage.is_disposable:
        return
    files = stage.stack.configuration
    for balancer in files.topology.balancers:
        config = find_haproxy_config(files.members[balancer.service])
        stand_ins = files.deployment.services[balancer.service].stand_ins
        if config is None or (balancer.server is None and StandIn.BALANCER_IMAGE not in stand_ins):
            continue
        sections = read_sections(config, dict(balancer.environment))
        for bind in list_bind_lines(sections):
            ports = parse_port_range(bind.address)
            for line, keyword, _removal in find_removed_keywords(list_needed_sections(bind.section, sections)):
                if ports and _OLD_ACCESS_RULE.fullmatch(keyword):
                    why = f"the copy leaves out {keyword}"
                    yield ports.first, locate_line(config, line.number, why, fix=_REWRITE_RULE)


def require_no_omitted_rule(rules: Sequence[Location]) -> None:
    if rules:
        raise GapInCopy("a page is open in the copy, which lacks a rule that may guard it", dict.fromkeys(rules))


def _list_gaps(stage: Stage) -> list[VariableGap]:
    """On servers, HAProxy runs with its real environment."""
    return list_variable_gaps(stage.stack.configuration) if stage.is_disposable else []
