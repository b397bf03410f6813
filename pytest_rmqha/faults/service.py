"""Faults from which a server must recover by itself: the crash of a program, and a reboot."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.base.waiting import Budget, seconds, to_budget
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.model.protocols import ServiceManager, UnitState


def crashed(manager: ServiceManager, service: str, program: str, limit: Budget | float) -> Fault:
    """Kill a program with SIGKILL, and leave it to systemd to restart it.

    The heal starts the program if systemd has not. The timer that undoes the fault if the run dies waits for at least
    ``limit``, so that it cannot be mistaken for systemd's restart.
    """
    original_pid = manager.describe_unit(service, program).main_pid

    def has_lost_process() -> bool:
        return manager.describe_unit(service, program).main_pid != original_pid

    def is_running() -> bool:
        return manager.describe_unit(service, program).state == UnitState.RUNNING

    kind = FaultKind.BROKER if program == "rabbitmq" else FaultKind(program)
    return Fault(
        title=f"{program} crashed on {service} (SIGKILL)",
        inject=lambda: manager.crash(service, program, to_budget(limit)),
        heal=lambda: manager.start_program(service, program),
        in_effect=has_lost_process,
        is_gone=is_running,
        targets=(service,),
        undone=lambda: True,
        kinds=(kind,),
    )


def rebooted(
    manager: ServiceManager, services: Sequence[str], limit: Budget | float, witnesses: Sequence[str] = ()
) -> Fault:
    """Reboot the host of these services. There is no heal: the fault is gone when a new boot has started its units.

    A host that stays silent is a failure of the stack, provided that the run can still reach the servers. To tell,
    it asks the ``witnesses``, which are services on other hosts.
    """
    service = services[0]  # they share the host
    old_boot_id, _ = manager.read_boot(service)

    def has_gone_down() -> bool:
        try:
            boot_id, _ = manager.read_boot(service)
        except HarnessError:
            return True
        return boot_id != old_boot_id

    def has_booted() -> bool:
        boot_id, is_finished = manager.read_boot(service)
        return boot_id != old_boot_id and is_finished

    def answers(witness: str) -> bool:
        try:
            boot_id, _ = manager.read_boot(witness)
        except HarnessError:
            return False
        return bool(boot_id)

    def is_run_connected() -> bool:
        return not witnesses or any(answers(witness) for witness in witnesses)

    return Fault(
        title=f"{service} rebooted",
        inject=lambda: manager.reboot(service),
        heal=lambda: None,
        in_effect=has_gone_down,
        is_gone=has_booted,
        within=seconds(120),
        gone_within=limit,
        targets=tuple(services),
        undone=lambda: has_gone_down() and is_run_connected(),
        kinds=(FaultKind.REBOOT,),
    )
