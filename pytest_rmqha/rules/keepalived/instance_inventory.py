"""Lists all on which a VRRP instance depends, and says how much of each check and notify script is understood."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.haproxy.binds import list_bind_addresses, list_destinations
from pytest_rmqha.formats.haproxy.checks.monitor_pages import may_fail_on_all_balancers
from pytest_rmqha.formats.keepalived.fragile_commands import list_checks_that_need_bash, list_pidof_checks
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.keepalived.processes import read_tracked_processes
from pytest_rmqha.formats.keepalived.vrrp import (
    CHECK_BLOCKS,
    SIGNED_NUMBER,
    TRACKING_BLOCKS,
    VrrpInstance,
    find_sync_group,
)
from pytest_rmqha.formats.shell.script_syntax import find_socket_in_sh, find_syntax_problem
from pytest_rmqha.formats.shell.shell_syntax import read_shell_call
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.keepalived.scripts.local_requests import find_unserved_requests
from pytest_rmqha.rules.keepalived.scripts.script_commands import (
    HaproxyPorts,
    may_await_reply,
    observe_only_haproxy,
    only_observe,
    only_report,
)
from pytest_rmqha.rules.keepalived.tracked_checks import get_system, list_requested_pages

Words = tuple[str, ...]

_PLAIN_SETTINGS = frozenset({"script", "interval", "timeout", "rise", "fall", "user", "init_fail", "process", "delay"})
"""The settings of a check that do not change what its result means."""


class ScriptState(NamedTuple):
    content: bytes
    is_executable: bool


@dataclass(frozen=True)
class TrackedCheck:
    """A check as one instance tracks it. Two are equal if they have the same effect on that instance."""

    name: str
    statements: tuple[Words, ...]
    """Its definition, and the lines that track it."""
    scripts: tuple[ScriptState, ...]
    code: tuple[str, ...]
    """The lines of its script, or else its command."""
    page_conditions: tuple[Words, ...]
    """The ``monitor fail`` lines of the pages of HAProxy that it requests."""
    weight: int
    """0 if its failure releases the VIP."""
    only_observes: bool
    observes_only_haproxy: bool
    may_await_reply: bool
    has_only_known_settings: bool
    may_always_fail: bool = field(compare=False)
    """Whether HAProxy does not serve one of its requests, a shell cannot parse it, or keepalived defeats it."""

    @property
    def is_understood(self) -> bool:
        """Whether it does nothing but fail while the local HAProxy does, or while only other balancers have brokers."""
        return self.observes_only_haproxy and self.has_only_known_settings and not self.may_always_fail


@dataclass(frozen=True)
class NotifyCommand:
    """A command that keepalived runs when the instance changes its state."""

    name: str
    """The program, without its arguments."""
    scripts: tuple[ScriptState, ...]
    may_control_haproxy: bool


@dataclass(frozen=True)
class InstanceInventory:
    """Two are equal if the instance behaves alike, however the rest of the file differs."""

    settings: tuple[Words, ...]
    """Those of the instance and of its sync group, each after the names of its inner blocks."""
    global_settings: tuple[Words, ...]
    checks: tuple[TrackedCheck, ...]
    notify_commands: tuple[NotifyCommand, ...]
    other_weights: tuple[str, ...]
    """The files, interfaces and so on that change its priority."""


def take_inventory(instance: VrrpInstance, context: Context) -> InstanceInventory:
    """Return the inventory of one of the context's instances."""
    return _take_inventories(context)[instance.line]


@derived_once
def _take_inventories(context: Context) -> dict[SourceLine, InstanceInventory]:
    return {instance.line: _describe_instance(instance, context) for instance in context.instances}


def _describe_instance(instance: VrrpInstance, context: Context) -> InstanceInventory:
    statements = context.keepalived.select_for_instance(instance.line)
    own = [statement for statement in statements if statement.heading == instance.line]
    own += find_sync_group(instance.name, statements)
    tracking: dict[str, list[Statement]] = {}
    for statement in own:
        if _get_inner_block(statement) in TRACKING_BLOCKS:
            tracking.setdefault(statement.keyword, []).append(statement)
    definitions: dict[str, list[Statement]] = {}
    for statement in statements:
        if statement.outer_kind in CHECK_BLOCKS:
            definitions.setdefault(statement.outer_name, []).append(statement)
    checks = [_describe_check(definitions.get(name, []), lines, instance, context) for name, lines in tracking.items()]
    notifying = [statement for statement in own if statement.keyword.startswith("notify") and statement.argument]
    notifying += [statement for statement in statements if statement.keyword.endswith("notify_fifo_script")]
    return InstanceInventory(
        settings=tuple((*statement.inner_blocks, *statement.words) for statement in own),
        global_settings=tuple(statement.words for statement in statements if statement.outer_kind == "global_defs"),
        checks=tuple(checks),
        notify_commands=tuple(_describe_notify_command(statement, context) for statement in notifying),
        other_weights=tuple(statement.keyword for statement in own if _is_other_weight(statement)),
    )


def _get_inner_block(statement: Statement) -> str:
    return statement.inner_blocks[0] if statement.inner_blocks else ""


def _is_other_weight(statement: Statement) -> bool:
    block = _get_inner_block(statement)
    if not block.startswith("track_") or block in TRACKING_BLOCKS:
        return False
    return "weight" in statement.words or block != "track_interface"  # a file has a weight by default


def _describe_check(
    definition: Sequence[Statement], tracking: Sequence[Statement], instance: VrrpInstance, context: Context
) -> TrackedCheck:
    name = tracking[0].keyword
    settings = [statement.words for statement in definition]
    options = [statement.words[1:] for statement in tracking if statement.argument]

    commands = [statement.command for statement in definition if statement.keyword == "script"]
    commands += [f"pidof {statement.argument}" for statement in definition if statement.keyword == "process"]
    code = [line for command in commands for line in list_code(command, context)]
    weight = instance.tracked.weights.get(name)
    is_ignored = name in instance.tracked.ignored
    scripts = tuple(state for command in commands for state in _list_script_states(command, context))
    has_syntax_error = any(find_syntax_problem(script.content) for script in scripts)
    needs_bash = any(find_socket_in_sh(script.content) for script in scripts) and _may_lack_bash(context)
    conditions = [line for page in list_requested_pages(code, context) for line in page.find_all("monitor", "fail")]
    return TrackedCheck(
        name=name,
        statements=(*settings, *options),
        scripts=scripts,
        code=tuple(code),
        page_conditions=tuple(tuple(line.words) for line in conditions),
        weight=weight.value if weight else int(is_ignored),
        only_observes=bool(code) and only_observe(code),
        observes_only_haproxy=observe_only_haproxy(code, _read_haproxy_ports(context)),
        may_await_reply=not code or may_await_reply(code),
        has_only_known_settings=all(_is_known_setting(words) for words in (*settings, *options)),
        may_always_fail=has_syntax_error
        or needs_bash
        or _may_never_be_true(definition, context)
        or any(find_unserved_requests(code, context)),
    )


def _may_lack_bash(context: Context) -> bool:
    return not get_system(context).has_bash_as_sh


def _may_never_be_true(definition: Sequence[Statement], context: Context) -> bool:
    """Return whether the way in which keepalived carries out the check makes it fail, or may do so."""
    if get_system(context).breaks_pidof and list_pidof_checks(definition):
        return True
    if _may_lack_bash(context) and list_checks_that_need_bash(definition):
        return True
    return any(block.always_fails for block in read_tracked_processes(definition))


def _is_known_setting(words: Words) -> bool:
    match words:
        case ("weight", number) | ("weight", number, "noreverse"):
            return bool(SIGNED_NUMBER.fullmatch(number))
    return words[0] in _PLAIN_SETTINGS


def _describe_notify_command(statement: Statement, context: Context) -> NotifyCommand:
    command = statement.command
    return NotifyCommand(
        name=find_program(command),
        scripts=tuple(_list_script_states(command, context)),
        may_control_haproxy=not only_report(list_code(command, context)),
    )


def find_program(command: str) -> str:
    """Return the first word, or the script that it passes to a shell."""
    words = command.split() or [""]
    return read_shell_call(words).file or words[0]


def _find_script(command: str, context: Context) -> ConfigFile | None:
    program = find_program(command)
    return next((file for file in context.files if file.target == program), None)


def list_code(command: str, context: Context) -> list[str]:
    """Return the lines of the script that the command runs, if it is among the files, or else the command."""
    script = _find_script(command, context)
    return [text for _, text in script.bare_lines] if script else [command]


def _list_script_states(command: str, context: Context) -> Iterator[ScriptState]:
    if script := _find_script(command, context):
        yield ScriptState(script.content, script.is_executable)


@derived_once
def _read_haproxy_ports(context: Context) -> HaproxyPorts:
    bound = set()
    own = set()
    for section in context.sections:
        numbers = [bind.address.rpartition(":")[2] for bind in list_bind_addresses(section)]
        ports = {int(number) for number in numbers if number.isdecimal()}
        bound |= ports
        depends_on_servers = may_fail_on_all_balancers(section, context.sections)
        if not depends_on_servers and not list_destinations(section, context.sections):
            own |= ports
    return HaproxyPorts(bound, own)
