"""Faults from which a server must recover by itself: the crash of a program, and a reboot."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.outside import ServiceManager
from pytest_rmqha.waiting import Budget, seconds


def crashed(manager: ServiceManager, service: str, program: str, limit: Budget) -> Fault:
    """Kill a program with SIGKILL and leave it to its unit. Its undo timer fires only after ``limit``, and the heal starts it."""
    *_, process = manager.describe_unit(service, program)
    return Fault(
        title=f"{program} crashed on {service} (SIGKILL)",
        inject=lambda: manager.crash(service, program, limit),
        heal=lambda: manager.start_program(service, program),
        in_effect=lambda: manager.describe_unit(service, program)[2] != process,
        is_gone=lambda: manager.describe_unit(service, program)[1] == "running",
        targets=(service,),
        undone=lambda: True,
        kinds=(FaultKind.BROKER if program == "rabbitmq" else FaultKind(program),),
    )


def rebooted(manager: ServiceManager, services: Sequence[str], limit: Budget, witnesses: Sequence[str] = ()) -> Fault:
    """Reboot the host of these services. Nothing can heal that: the fault is gone when a new boot has started its units.

    A host that stays silent has failed, unless there are ``witnesses`` and none answers: then the run has lost its connection.
    """
    before, _ = manager.read_boot(services[0])

    def has_left() -> bool:
        try:
            return manager.read_boot(services[0])[0] != before
        except HarnessError:
            return True

    def answers(service: str) -> bool:
        try:
            return bool(manager.read_boot(service)[0])
        except HarnessError:
            return False

    def has_booted() -> bool:
        boot, is_finished = manager.read_boot(services[0])
        return boot != before and is_finished

    return Fault(
        title=f"{services[0]} rebooted",
        inject=lambda: manager.reboot(services[0]),
        heal=lambda: None,
        in_effect=has_left,
        is_gone=has_booted,
        within=seconds(120),
        gone_within=limit,
        targets=tuple(services),
        undone=lambda: has_left() and (not witnesses or any(map(answers, witnesses))),
        kinds=(FaultKind.REBOOT,),
    )
