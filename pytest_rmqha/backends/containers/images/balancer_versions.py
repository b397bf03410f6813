"""Says which HAProxy and keepalived a copy runs, and what may differ with the user's versions."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.deployment.copy.process_checks import HAPROXY_PATH
from pytest_rmqha.formats.keepalived.fragile_commands import DEFAULT_USER, ROOT, list_linked_checks, list_pidof_checks
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.keepalived.processes import TrackedProcess, read_tracked_processes
from pytest_rmqha.formats.keepalived.vrrp import CHECK_BLOCKS
from pytest_rmqha.model.haproxy_series import find_moving_tag, get_packages
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import BalancerScripts
from pytest_rmqha.settings.image_spec import find_haproxy_series


def describe_programs(topology: Topology, image: str) -> str:
    """Return the sentence that names the versions of the shipped balancer image."""
    series = find_haproxy_series(image)
    programs = f"HAProxy {series} runs"
    if topology.vip:
        programs = f"HAProxy {series} and keepalived {get_packages(series).keepalived} run"
    text = f"{programs} from Debian's packages, in the image {image}"

    stated = topology.haproxy_version
    if not stated:
        return f"{text}. If yours is another HAProxy, state haproxy_version in rmqha.yaml."
    moving_tag = find_moving_tag(stated)
    if moving_tag and topology.balancers[0].server is None:
        return (
            f"{text}, as the nearest to HAProxy {stated}, for which the tag {moving_tag} is taken too. "
            "If yours is another HAProxy, state haproxy_version in rmqha.yaml."
        )
    if parse_version(stated) != parse_version(series):
        return f"{text}, as the nearest to your HAProxy {stated}."
    return f"{text}."


def describe_version_risks(scripts: BalancerScripts) -> Iterator[str]:
    """Yield what works with the copy's keepalived and HAProxy, and is not known to work with the user's."""
    balancer = scripts.balancer
    if balancer.server is None and "balancer" in dict(scripts.configuration.topology.images):
        return  # the user's own programs run
    statements = [statement for statement in scripts.statements if _may_matter(statement, scripts)]
    confirmation = "look for VRRP_Script in the log of your container"
    if balancer.server is not None:
        confirmation = "run 'journalctl -u keepalived | grep VRRP_Script' on the server"

    if balancer.system.breaks_pidof is None and list_pidof_checks(statements):
        yield (
            "a check that is only pidof passes in the copy, but always fails with keepalived before 2.3 on Debian and "
            f"Ubuntu, as on Debian 12 and Ubuntu 24.04. To test whether it passes, {confirmation}"
        )

    linked_checks = list_linked_checks(statements, [ROOT] if balancer.has_script_account else [ROOT, DEFAULT_USER])
    may_be_disabled = any(check not in scripts.disabled_checks for check in linked_checks)
    if may_be_disabled and balancer.system.refuses_linked_folders is not False:
        yield (
            "a check in /bin or /sbin passes in the copy, but keepalived 2.3 disables it where these are links, as on "
            f"Debian 13. Write its path with /usr, or {confirmation}"
        )

    if balancer.server is not None and any(map(_depends_on_start, read_tracked_processes(statements))):
        yield (
            f"vrrp_track_process depends on how HAProxy is started. The copy runs {HAPROXY_PATH} as a master and one "
            "worker, and compares no parameters. To test whether yours matches, run 'ps -ww -C haproxy -o args' on "
            "the server"
        )


def _may_matter(statement: Statement, scripts: BalancerScripts) -> bool:
    return statement.outer_kind not in CHECK_BLOCKS or statement.outer_name in scripts.checks


def _depends_on_start(block: TrackedProcess) -> bool:
    has_own_quorum = block.quorum > 1 or bool(block.quorum_max)
    return block.is_haproxy and not block.explain_mismatch() and (block.compares_command or has_own_quorum)
