"""Says what keepalived runs on one balancer, and what the files alone show about whether that can work."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.files.accounts import list_named_accounts
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, find_file_at
from pytest_rmqha.formats.haproxy.removed_keywords import find_removed_keywords
from pytest_rmqha.formats.keepalived.fragile_commands import (
    list_checks_that_need_bash,
    list_disabled_checks,
    list_pidof_checks,
)
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.keepalived.processes import read_tracked_processes
from pytest_rmqha.formats.keepalived.vrrp import CHECK_BLOCKS, SCRIPT_ACCOUNT
from pytest_rmqha.formats.shell.script_syntax import find_syntax_problem
from pytest_rmqha.model.topology import HAPROXY, Account, BalancerSpec
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.stack_context import StackContext, TopologyFacts
from pytest_rmqha.rules.keepalived.instance_inventory import (
    TrackedCheck,
    find_program,
    list_code,
    take_inventory,
)
from pytest_rmqha.rules.keepalived.scripts.local_requests import find_fatal_request
from pytest_rmqha.rules.keepalived.scripts.script_commands import (
    acts_on,
    asks_nothing,
    is_known_program,
    list_requests,
    may_stop_keepalived,
    only_report,
)

SCRIPT_SUFFIXES = (".sh", ".py")
NOTIFY_KEYWORDS = ("notify", "notify_master", "notify_backup", "notify_fault", "notify_stop")
_NAMES_KEEPALIVED = re.compile(r"keepalived(?:\.pid|\.service)?(?![\w./-])")
"""Matches in ``SERVICE=keepalived`` and ``/run/keepalived.pid``, but not in ``/etc/keepalived/check.sh``."""
_SENDS_SIGNAL = re.compile(r"\b(?:p?kill|killall)\b(?!\s+-0\b)[^;&|\n]*")
"""Matches ``pkill keepalived``, but not ``killall -0 haproxy``."""
_NAMES_OTHER_SIGNAL = re.compile(
    r"\s(?:-[sn]\s*|--signal[\s=]|-)(?!(?i:SIG)?(?i:TERM|INT)\b|(?:15|2)\b)(?:\d|[A-Z]{2}|\$|\"|(?:sig)?kill\b)"
)
"""Matches in ``kill -9 1`` and ``killall -s KILL keepalived``, but not in ``pkill -TERM -x keepalived``."""
_RESTARTS_AFTER_EXIT = ("always", "on-success")
_RESTARTS_AFTER_CRASH = ("on-failure", "on-abnormal", "on-abort")


class ScriptCall(NamedTuple):
    """A line of keepalived.conf that runs a program."""

    line: SourceLine
    program: str
    """The first word of its command, or the script that it passes to a shell. Empty if it tracks a process."""
    is_executed: bool
    """Whether the program itself must be executable, which a script that is passed to a shell need not be."""
    code: tuple[str, ...]
    check: TrackedCheck | None = None
    """None for a notify command."""
    may_lack_answer: bool = False
    """Whether the copy may have left out the old keyword with which the user's HAProxy answers it."""


@dataclass(frozen=True)
class BalancerScripts:
    """The tracked checks and the notify commands of one balancer."""

    configuration: Configuration
    balancer: BalancerSpec

    @cached_property
    def _context(self) -> Context:
        files = self.configuration
        stack = StackContext(list(files.members.values()), facts=TopologyFacts.of_topology(files.topology))
        return Context(stack, files.members[self.balancer.service])

    @cached_property
    def statements(self) -> Sequence[Statement]:
        return self._context.keepalived.statements

    @cached_property
    def disabled_checks(self) -> list[Statement]:
        return list_disabled_checks(self.statements, self.balancer.system, self.balancer.has_script_account)

    @cached_property
    def checks(self) -> dict[str, ScriptCall]:
        """By name, the checks that keepalived is meant to run, without those that it ignores by its own rules."""
        tracked = {}
        for instance in self._context.instances:
            for check in take_inventory(instance, self._context).checks:
                if check.name not in instance.tracked.ignored and check.name not in instance.tracked.unknown:
                    tracked[check.name] = check

        calls = {}
        for statement in self._context.keepalived.statements:
            is_command = statement.outer_kind in CHECK_BLOCKS and statement.keyword in ("script", "process")
            if is_command and statement.outer_name in tracked:
                calls[statement.outer_name] = self._describe(statement, tracked[statement.outer_name])
        return calls

    @cached_property
    def notify_commands(self) -> list[ScriptCall]:
        statements = self._context.keepalived.statements
        return [self._describe(each) for each in statements if each.keyword in NOTIFY_KEYWORDS and each.argument]

    @property
    def calls(self) -> list[ScriptCall]:
        return [*self.checks.values(), *self.notify_commands]

    def _describe(self, statement: Statement, check: TrackedCheck | None = None) -> ScriptCall:
        if statement.keyword == "process":
            return ScriptCall(statement.line, program="", is_executed=False, code=(), check=check)
        program = find_program(statement.command)
        return ScriptCall(
            line=statement.line,
            program=program,
            is_executed=statement.command.startswith(program),
            code=tuple(list_code(statement.command, self._context)),
            check=check,
            may_lack_answer=self._may_lack_answer,
        )

    @cached_property
    def _may_lack_answer(self) -> bool:
        return any(old.removal.answers_checks for old in find_removed_keywords(self._context.sections))

    def find_script(self, call: ScriptCall) -> ConfigFile | None:
        return find_file_at(self._context.files, call.program)

    @property
    def stoppable_programs(self) -> frozenset[str]:
        """The programs that the scripts may stop: keepalived to release the VIP, and HAProxy on a standby server."""
        programs = set()
        texts = [line for call in self.calls for line in call.code]
        texts += [file.bare_text for file in self._context.files if file.is_script]  # one script may call another
        if any(map(_NAMES_KEEPALIVED.search, texts)) and any(self._may_act(call) for call in self.calls):
            programs.add("keepalived")
        if self.balancer.server is not None and any(acts_on(HAPROXY, call.code) for call in self.notify_commands):
            programs.add(HAPROXY)
        return frozenset(programs)

    @property
    def may_restart_keepalived(self) -> bool:
        """Whether a restart policy that the copy lacks may start a keepalived which a script has ended."""
        server = self.balancer.server
        if server is None:
            own_container = self.configuration.deployment.services[self.balancer.service].replaced
            return own_container is not None and own_container.restart != "no"
        # systemd applies no policy after it was asked to stop a unit.
        texts = [file.bare_text for file in self._context.files if file.is_script]
        texts += [line for call in self.calls for line in call.code]
        signalling = [command[0] for text in texts for command in _SENDS_SIGNAL.finditer(text)]
        if server.keepalived_restart in _RESTARTS_AFTER_CRASH:  # on SIGTERM, keepalived exits with 0
            return any(map(_NAMES_OTHER_SIGNAL.search, signalling))
        return server.keepalived_restart in _RESTARTS_AFTER_EXIT and bool(signalling)

    @staticmethod
    def _may_act(call: ScriptCall) -> bool:
        return may_stop_keepalived(call.code) if call.check else not only_report(call.code)

    @property
    def _relies_on_default_user(self) -> bool:
        vrrp = self._context.vrrp
        return vrrp is not None and vrrp.relies_on_default_user

    @cached_property
    def has_lost_file_modes(self) -> bool:
        """Whether the folder may have been copied in a way that drops the permission to execute."""
        server = self.balancer.server
        if server is None or server.is_complete:
            return False
        return not any(file.is_executable for file in self._context.files if file.is_script)

    def proves_failure(self, call: ScriptCall) -> bool:
        """Return whether the files show that the call fails on the user's own host too."""
        if call.check is not None and not call.program:  # it tracks a process, which needs neither file nor account
            blocks = read_tracked_processes(self.statements)
            return any(block.always_fails for block in blocks if block.name == call.check.name)
        if call.line in self._lines_broken_by_keepalived:
            return True
        script = self.find_script(call)
        if script is not None:
            problem = find_syntax_problem(script.content)
            if problem is not None and problem.is_certain:
                return True
            if call.is_executed and not script.is_executable:
                return not self.has_lost_file_modes
        elif self.lacks_script(call):
            # A compiled program is never collected, so only the absence of a script proves something.
            is_complete = self.balancer.server is not None and self.balancer.server.is_complete
            return is_complete and call.program.endswith(SCRIPT_SUFFIXES)
        if call.check is None:
            return False
        return self._lacks_account or find_fatal_request(call.code, self._context) is not None

    @cached_property
    def _lines_broken_by_keepalived(self) -> set[SourceLine]:
        failing = list_pidof_checks(self.statements) if self.balancer.system.breaks_pidof else []
        if self.balancer.system.has_bash_as_sh is False:
            failing += list_checks_that_need_bash(self.statements)
        return {check.line for check in (*failing, *self.disabled_checks)}

    def lacks_script(self, call: ScriptCall) -> bool:
        """Return whether the call names a file that is not in the folder, and that no package would provide."""
        is_packaged = call.program.startswith(("/bin/", "/sbin/", "/usr/bin/", "/usr/sbin/", "/etc/init.d/"))
        is_ordinary = is_packaged or is_known_program(PurePosixPath(call.program).name)
        is_own_script = not is_ordinary or call.program.endswith(SCRIPT_SUFFIXES)
        return call.program.startswith("/") and is_own_script and self.find_script(call) is None

    @cached_property
    def _lacks_account(self) -> bool:
        """Return whether the host is known to lack an account without which keepalived disables its checks."""
        if self._relies_on_default_user and self.balancer.has_script_account is False:
            return True
        server = self.balancer.server
        return server is not None and not server.absent_accounts.isdisjoint(self._list_script_accounts())

    def _list_script_accounts(self) -> list[Account]:
        """Return the accounts as which the checks run. A notify command has its own."""
        statements = [each for each in self._context.keepalived.statements if each.keyword in ("script_user", "user")]
        lines = {(statement.line.file, statement.line.number) for statement in statements}
        named = [each for each in list_named_accounts(self._context.files) if (each.file, each.line) in lines]
        return list(dict.fromkeys(Account(each.name, each.is_group) for each in named))

    def find_user(self, call: ScriptCall) -> str:
        """Return the user as which keepalived may run the command, or "" if that is root."""
        if call.check is not None:
            users = [words[1] for words in call.check.statements if words[0] == "user" and len(words) > 1]
        else:
            named = [each for each in list_named_accounts(self._context.files) if not each.is_group]
            users = [each.name for each in named if (each.file, each.line) == (call.line.file, call.line.number)]
        users += [statement.argument for statement in self.statements if statement.keyword == "script_user"]
        if self._relies_on_default_user or self.balancer.has_script_account:
            users.append(SCRIPT_ACCOUNT)
        return users[0] if users and users[0] != "root" else ""

    def list_assumed_script_accounts(self) -> list[Account]:
        """Return the accounts on which the checks depend, and of which the files do not show that they exist."""
        server = self.balancer.server
        if server is None or not any(call.program for call in self.checks.values()):
            return []
        known = server.present_accounts | server.absent_accounts
        assumed = [account for account in self._list_script_accounts() if account not in known]
        if self._relies_on_default_user and self.balancer.has_script_account is None:
            assumed.append(Account(SCRIPT_ACCOUNT))
        return assumed


def needs_only_haproxy(call: ScriptCall) -> bool:
    """Return whether nothing decides the result of a check but the answer of its own HAProxy, or its own text."""
    if call.check is None or not call.code:
        return False
    asks_haproxy = call.check.observes_only_haproxy and any(list_requests(call.code))
    return (asks_haproxy and not call.may_lack_answer) or asks_nothing(call.code)


@derived_once
def list_balancer_scripts(configuration: Configuration) -> Sequence[BalancerScripts]:
    """Return the scripts of each balancer that runs HAProxy."""
    balancers = [
        balancer for balancer in configuration.topology.balancers if balancer.service in configuration.balancers
    ]
    return [BalancerScripts(configuration, balancer) for balancer in balancers]
