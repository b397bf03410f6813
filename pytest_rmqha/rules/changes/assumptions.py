"""Selects the assumptions that only the changed files need. Files that are deployed vouch for their own."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.base.masking.known import clean, list_readings
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.topology import BalancerSpec, Topology

SEARCHED_FOLDERS = ("/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin")
"""A service finds a program in one of these by its name alone."""


class AssumedStack(NamedTuple):
    """One revision of the files."""

    topology: Topology
    assumptions: Sequence[Difference]


def select_new_assumptions(deployed: AssumedStack, tested: AssumedStack) -> list[Difference]:
    new_assumptions = []
    for assumption in tested.assumptions:
        hosts = _list_vouching_hosts(assumption.host, deployed.topology, tested.topology)
        witnesses = [old for old in deployed.assumptions if hosts is None or old.host in hosts]
        if not any(_vouches_for(old, assumption) for old in witnesses):
            new_assumptions.append(assumption)
    return new_assumptions


def _list_vouching_hosts(host: str, deployed: Topology, tested: Topology) -> list[str] | None:
    """Return the deployed names of a balancer's server, which may have been renamed. None stands for any member."""
    balancer = next((balancer for balancer in tested.balancers if balancer.own_name == host), None)
    if balancer is None or balancer.server is None:
        return None
    return [old.own_name for old in deployed.balancers if _is_same_server(old, balancer)]


def _is_same_server(old: BalancerSpec, new: BalancerSpec) -> bool:
    return old.service == new.service or old.address == new.address


def _vouches_for(old: Difference, new: Difference) -> bool:
    # A notify command can fail for years without being noticed, so it proves nothing for a check.
    if old.kind is not new.kind or (new.is_essential and not old.is_essential):
        return False
    path = PurePosixPath(old.subject)
    is_found_by_name = old.kind is DifferenceKind.PROGRAM and str(path.parent) in SEARCHED_FOLDERS
    return new.subject == old.subject or (is_found_by_name and new.subject == path.name)


def omit_replaced_certificates(assumptions: Sequence[Difference], losses: Sequence[Loss]) -> list[Difference]:
    """Leave out the certificates that a loss cites. They must not also be listed as not blocking."""
    cited = {(DifferenceKind.CERTIFICATE, loss.after.text) for loss in losses if loss.after}
    return [assumption for assumption in assumptions if (assumption.kind, assumption.subject) not in cited]


def apply_confirmations(assumptions: Sequence[Difference], owners: Mapping[str, str]) -> Iterator[Difference]:
    """Yield each assumption with the owner of the entry that confirms it, if there is one."""
    owners_by_name = {name: owner for stored, owner in owners.items() for name in list_readings(stored)}
    for assumption in assumptions:
        owner = owners.get(assumption.name) or owners_by_name.get(clean(assumption.name), "")  # a draft is masked
        yield assumption if assumption.remedy else replace(assumption, confirmed_by=owner)
