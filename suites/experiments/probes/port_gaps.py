"""Finds the ports of HAProxy that cannot be judged, because they depend on a variable that the copy lacks."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pytest_rmqha.config.loading.variable_gaps import VariableGap, list_variable_gaps
from pytest_rmqha.errors import GapInCopy
from pytest_rmqha.testing import Stage, format_list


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


def _list_gaps(stage: Stage) -> list[VariableGap]:
    """On servers, HAProxy runs with its real environment."""
    return list_variable_gaps(stage.stack.configuration) if stage.is_disposable else []
