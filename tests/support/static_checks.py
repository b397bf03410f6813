"""Runs the static checks and predictions on files, without making a plan."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.rule import Match, Rule
from pytest_rmqha.rules.engine.stack_check import check_member_files, match_configuration
from pytest_rmqha.rules.engine.stack_context import TopologyFacts


def check_members(
    brokers: Mapping[str, Files],
    balancers: Mapping[str, Files],
    addresses: Mapping[str, str],
    series: str,
    hosts: Mapping[str, str] | None = None,
    vip: str = "",
    imported: ConfigFile | None = None,
    by_hand: bool = False,
) -> list[Finding]:
    """Run all static checks on these members, and return the distinct findings.

    The mappings are keyed by service. ``addresses`` and ``hosts`` are those of the balancers. ``imported`` holds the
    definitions imported after clustering. ``by_hand`` means that commands join the brokers, instead of peer discovery.
    """
    facts = TopologyFacts(balancer_addresses=addresses, vip=vip, is_joined_by_hand=by_hand)
    return check_member_files(brokers, balancers, facts, series, hosts=hosts or {}, imported=imported)


def predict(rules: Iterable[Rule], files: Configuration, series: Series) -> list[Match]:
    return [match for match in match_configuration(rules, files, series) if match.is_predicted]
