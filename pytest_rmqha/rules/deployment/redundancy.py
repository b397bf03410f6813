"""Rules for a deployment that has too few proxies or brokers."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.rules.definitions.mirroring import declares_mirroring
from pytest_rmqha.rules.deployment.single_points import check_redundancy
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.deployment_examples import (
    compose_project,
)
from pytest_rmqha.rules.engine.examples import Example, haproxy_cfg
from pytest_rmqha.rules.engine.rule import Certainty, Match, Place, Prediction, always, finder_rule
from pytest_rmqha.rules.engine.whole_deployment import (
    BROKERS,
    is_users_file,
    iter_directives,
    locate_brokers,
    make_place,
    once_per_deployment,
)


@finder_rule(
    id="deployment.single-proxy",
    title="The only proxy is a single point of failure",
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    predicts=Prediction("G13", confirmed_on=(), metric="failover", lacks_redundancy=True),
    message="the only proxy is a single point of failure",
    fix="Add a second proxy, and share a VIP between the two or give clients both addresses.",
    example=Example(
        before=compose_project(proxies=["lb1"]) | haproxy_cfg(),
        after=compose_project(proxies=["lb1", "lb2"]) | haproxy_cfg(),
    ),
)
@once_per_deployment
def find_single_proxy(files: Configuration, _: Context) -> Iterator[Place]:
    topology = files.topology
    if len(topology.balancers) != 1 or files.services.amqp_at_vip is None:
        return
    proxy = topology.balancers[0].service
    # keepalived on a server suggests a partner whose files are not in the folder.
    may_have_partner = topology.vip and not files.deployment.project_files
    unread = "the configuration of any other host that shares the VIP" if may_have_partner else ""
    detail = f"{proxy} is the only proxy, and so a single point of failure: no client is served while it is down"
    yield make_place(_locate_proxy(files, proxy), "entry point", detail, unread=unread)


def _locate_proxy(files: Configuration, proxy: str) -> SourceLine:
    """Return the proxy's service, or else the line with which it listens for AMQP."""
    if proxy in files.deployment.containers:
        return files.deployment.containers[proxy].line
    listener = rf"(?:bind|listen)\s+(?:\S*:)?{files.services.front.port}\b"  # bind *:5672
    for line in iter_directives(files.members[proxy], listener):
        if is_users_file(line.file, files):
            return line
    return locate_brokers(files)


def _fails_under_any_agreement(match: Match) -> bool:
    """Return whether too few brokers remain even if every queue is agreed to be lossy."""
    stack = match.context.stack
    files = stack.configuration
    if files is None or stack.series is None:
        return False
    series = replace(stack.series, may_mirror=declares_mirroring(files))
    every_queue = LossyQueues(pattern=".*", reason="")
    return check_redundancy(files, series, [every_queue]).outcome is Outcome.BROKEN


@finder_rule(
    id="deployment.too-few-brokers",
    title="The cluster cannot survive the loss of one host",
    prefers_fix_of_check=True,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    predicts=Prediction("G14", confirmed_on=(), when=_fails_under_any_agreement, lacks_redundancy=True),
    message="the brokers that remain after the loss of one host cannot serve clients",
    fix="Run at least three brokers, each on its own host, and let any pause_if_all_down list two or more of them.",
    example=Example(before=compose_project(brokers=["rmq1", "rmq2"]), after=compose_project()),
)
@once_per_deployment
def find_too_few_brokers(files: Configuration, context: Context) -> Iterator[Place]:
    series = context.stack.series
    is_single_by_design = len(files.brokers) == 1 and not files.deployment.is_inferred
    if series is None or is_single_by_design:
        return
    verdict = check_redundancy(files, replace(series, may_mirror=declares_mirroring(files)))
    if verdict.outcome is Outcome.HELD:
        return

    unread = ""
    if check_redundancy(files, replace(series, may_mirror=True)).outcome is Outcome.HELD:
        unread = files.unread_definitions  # a mirroring policy in them would suffice
    yield make_place(locate_brokers(files), BROKERS, verdict.reason, unread=unread)
