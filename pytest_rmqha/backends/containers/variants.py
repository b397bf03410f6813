"""Switches a running stack to a configuration variant, restarting only the members whose files change."""

from __future__ import annotations

from pytest_rmqha.backends.containers import bring_up
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import StackNotUp
from pytest_rmqha.waiting import seconds

RESTART_WITHIN = seconds(120)


def enter(stack: Parts, name: str | None) -> None:
    """Apply a variant, or the plain reference if ``name`` is None.

    The affected brokers stop and start together. Raise StackNotUp unless the stack is healthy within 120 s.
    """
    before = {member: {f.target: (f.sha256, f.mode) for f in files} for member, files in stack.config_files.items()}
    stack.variant = name
    after = stack.files_of_members()
    changed = [m for m, files in after.items() if {f.target: (f.sha256, f.mode) for f in files} != before[m]]
    stack.config_files = after
    if not changed:
        return
    stack.worn = True  # until it is healthy with the new files
    stack.timeline.add("note", name or "reference", f"configuration of {', '.join(changed)} changed")
    brokers = [node for node in stack.nodes if node.service in changed]
    balancers = [b for b in stack.balancers if b.service in changed]
    with stack.timeline.waiting(f"restart of {', '.join(changed)} with {name or 'the reference'}"):
        for member in changed:
            gone = before[member].keys() - {f.target for f in after[member]}
            if gone:
                stack.engine.must(member, "rm", "-f", *sorted(gone))
        stack.cluster.at_once(Node.stop, brokers)
        for balancer in balancers:
            stack.engine.stop(balancer.service, grace=5)
            balancer.kill()  # keepalived may not have had the time to release the VIP
        bring_up.copy_files(stack, only=changed)
        for member in changed:
            if different := bring_up.find_changed_files(stack, member):
                raise StackNotUp(
                    f"{member} has files that differ from {name or 'the reference'}: {', '.join(different)}"
                )
        for balancer in balancers:
            balancer.start()
        stack.cluster.at_once(Node.start, brokers)
        when = f"with {name or 'the reference'}"
        stack.steady.wait(within=RESTART_WITHIN, error=StackNotUp, what=f"steady state {when}", when=when)
    stack.worn = False
