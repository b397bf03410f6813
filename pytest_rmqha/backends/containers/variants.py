"""Switches a running stack to a configuration variant, restarting only the members whose files change."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.backends.containers.members import member_files
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.slow_boot import BootExtender
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import StackNotUp
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.stack.cluster import Node

RESTART_WITHIN = seconds(120)


def enter(stack: Parts, name: str | None) -> None:
    """Apply a variant, or the plain reference if ``name`` is None.

    The affected brokers stop and start together. Raise StackNotUp unless the stack is healthy in time.
    """
    old_files = stack.config_files
    stack.variant = name
    new_files = stack.files_of_members()
    changed = [member for member in new_files if _fingerprint(new_files[member]) != _fingerprint(old_files[member])]
    stack.config_files = new_files
    if not changed:
        return

    title = name or "the reference"
    stack.needs_rebuild = True  # until it is healthy with the new files
    stack.timeline.add(EventKind.NOTE, name or "reference", f"configuration of {', '.join(changed)} changed")
    with stack.timeline.waiting(f"restart of {', '.join(changed)} with {title}"):
        for member in changed:
            _delete_obsolete_files(stack, member, old_files[member])
        _restart_with_new_files(stack, changed, title)
        when = f"with {title}"
        extend = BootExtender(stack.nodes, stack.timeline)
        stack.steady.wait(
            within=RESTART_WITHIN, error=StackNotUp, what=f"steady state {when}", when=when, extend=extend
        )
    stack.needs_rebuild = False


def _fingerprint(files: Sequence[ConfigFile]) -> dict[str, tuple[str, int]]:
    return {file.target: (file.sha256, file.mode) for file in files}


def _delete_obsolete_files(stack: Parts, member: str, old_files: Sequence[ConfigFile]) -> None:
    old_paths = {file.target for file in old_files}
    new_paths = {file.target for file in stack.config_files[member]}
    obsolete_paths = sorted(old_paths - new_paths)
    if obsolete_paths:
        stack.engine.must(member, "rm", "-f", *obsolete_paths)


def _restart_with_new_files(stack: Parts, members: Sequence[str], title: str) -> None:
    brokers = [node for node in stack.nodes if node.service in members]
    balancers = [balancer for balancer in stack.balancers if balancer.service in members]

    stack.cluster.at_once(Node.stop, brokers)
    for balancer in balancers:
        stack.engine.stop(balancer.service, grace=5)
        balancer.kill()  # keepalived may not have had the time to release the VIP

    member_files.copy_files(stack, only=members)
    for member in members:
        differing_paths = member_files.find_changed_files(stack, member)
        if differing_paths:
            raise StackNotUp(f"{member} has files that differ from {title}: {', '.join(differing_paths)}")

    for balancer in balancers:
        balancer.start()
    stack.cluster.at_once(Node.start, brokers)
