"""Running balancers for a loaded configuration, whose keepalived logs what a test says."""

from dataclasses import replace
from functools import partial

from pytest_rmqha.backends.containers.differences.balancer_gaps import ERRORS_FILE, GapFinder
from pytest_rmqha.backends.containers.upkeep import BalancerUpkeep
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import list_balancer_scripts
from pytest_rmqha.stack.balancers import BOOT_SCRIPT, SIGNAL_SCRIPT
from tests.support.doubles.fakes import Answer, World
from tests.support.inputs.balancer_copies import SHIPPED_IMAGE

PASSED = "VRRP_Script(probe) succeeded"
FAILED = "VRRP_Script(probe) failed (exited with status 1)"
COULD_NOT_RUN = "VRRP_Script(probe) failed (exited with status 127)"


class RunningBalancers:
    """``absent`` has the programs that the copy lacks, and ``booted`` each started (service, program)."""

    def __init__(self, configuration, **logs):
        self.absent = set()
        self.booted = []
        self._errors = {}
        self.world = World()
        self._answer_as_world = self.world.containers.says
        self.world.containers.says = self._answer

        self.finders = []
        for scripts, template in zip(list_balancer_scripts(configuration), self.world.balancers, strict=False):
            service = scripts.balancer.service
            self.world.containers.states[service] = "running"
            self.log(service, "Starting Keepalived", *logs.get(service, [PASSED]))
            balancer = replace(template, service=service, scripted_programs=scripts.stoppable_programs)
            self.finders.append(GapFinder(balancer, scripts, partial(self._read_file, service), SHIPPED_IMAGE))
        self.balancers = [finder.balancer for finder in self.finders]
        self.vip = replace(self.world.vip, balancers=tuple(self.balancers))
        self.world.holders = [self.balancers[-1].service]
        self.upkeep = BalancerUpkeep(
            self.balancers, self.finders, missing_parts=[], notes=[], vips=[self.vip], timeline=self.world.timeline
        )

    def log(self, service, *lines):
        self.world.containers.lines.setdefault(service, []).extend(lines)

    def write_error(self, service, line):
        """Add a line that a script has written to its standard error."""
        self._errors[service] = self._errors.get(service, "") + f"{line}\n"

    def _read_file(self, service, path):
        assert path == ERRORS_FILE
        return self._errors.get(service, "").encode()

    def _answer(self, service, command):
        if BOOT_SCRIPT in command:
            program = command[command.index(BOOT_SCRIPT) + 2]
            self.booted.append((service, program))
            self.world.stopped.discard((service, program))
        elif SIGNAL_SCRIPT in command:
            self.world.stopped.add((service, command[command.index(SIGNAL_SCRIPT) + 2]))
        elif command[-1] in self.absent:
            return Answer(code=1)
        return self._answer_as_world(service, command)
