"""Lists from the files what their copy will supply, translate or lack.

The plan words these records, and ``--fail-on-new`` compares them with those of the deployed files. A further kind
needs a value of ``DifferenceKind``, and a function here that ``list_balancer_assumptions`` calls.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import PurePosixPath

from pytest_rmqha.backends.containers.differences.balancer_copy import list_changes, list_supplied_accounts
from pytest_rmqha.backends.containers.differences.inventions import list_inventions, locate_assumption
from pytest_rmqha.backends.containers.images.balancer_versions import describe_version_risks
from pytest_rmqha.base.text.short_paths import shorten_paths
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.variable_gaps import list_variable_gaps, omit_empty_arguments
from pytest_rmqha.deployment.deployment import StandIn
from pytest_rmqha.deployment.files.accounts import list_named_accounts
from pytest_rmqha.deployment.files.certificates import find_certificates_without_key, find_missing_certificates
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, find_haproxy_config, get_member, is_drop_in
from pytest_rmqha.formats.haproxy.checks.logins import WRITING_LOGIN_VARIABLE
from pytest_rmqha.formats.haproxy.parser import list_variable_uses
from pytest_rmqha.formats.haproxy.variables import SET_BY_RUN
from pytest_rmqha.formats.keepalived import parser as keepalived
from pytest_rmqha.formats.keepalived.processes import read_tracked_processes
from pytest_rmqha.formats.keepalived.vrrp import SCRIPT_ACCOUNT
from pytest_rmqha.formats.line_changes import LineChange
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.formats.references import find_paths, find_required_paths
from pytest_rmqha.importers.common.network import DEFAULT_INTERFACE
from pytest_rmqha.importers.describe import describe
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, Effect, choose_effect
from pytest_rmqha.model.topology import HAPROXY, Account, BalancerSpec
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import (
    SCRIPT_SUFFIXES,
    BalancerScripts,
    ScriptCall,
    list_balancer_scripts,
)
from pytest_rmqha.rules.keepalived.scripts.reporting_programs import list_reporting_programs
from pytest_rmqha.rules.keepalived.scripts.script_programs import (
    list_absent_libraries,
    list_called_scripts,
    list_programs,
    list_unexecutable_helpers,
    quote_command,
)

USUAL_OPEN_FILES = 20_000
"""A plan cannot ask the engine for its limit. It names the settings that need more than this, the lowest one seen."""
PACKAGED_ACCOUNTS = (Account("haproxy"), Account("haproxy", is_group=True), Account("nobody"))
PACKAGED_FOLDERS = ("/var/lib/haproxy",)
"""Every distribution has these accounts and folders once HAProxy is installed. Only some have /run/haproxy."""
_MAKE_EXECUTABLE = "Run chmod +x on each script that is executable on the server."
_WORD = re.compile(r"""[^\s{}"']+""")
"""Matches ``eth1`` in ``track_interface { eth1 }``."""
_ADDRESS = re.compile(r"(?<![\w.])(?!127\.|0\.)\d{1,3}(?:\.\d{1,3}){3}(?![\w.:])")
"""Matches in ``GATEWAY=198.18.0.1``, but neither a loopback address nor one with a port."""
_SUDO_COMMAND = re.compile(r"""(?<![\w.-])sudo\s+(?:-[nE]\s+)*(\S[^;&|<>)`"']*?)\s*(?:\d?[<>]|[;&|)`"']|$)""")
"""Captures ``systemctl stop keepalived`` in ``sudo -n systemctl stop keepalived 2>&1``."""
_UNIT = re.compile(r"\bsystemctl(?: +-\S+)* +(?:is-active|status|stop|(?:re)?start|reload)(?: +-\S+)* +([a-z][\w@.-]*)")
"""Captures ``haproxy`` in ``systemctl is-active --quiet haproxy``."""
_BEFORE_READ_FILE = r"""(?:\s-f\s+|\b(?:lua-load\S*|crt-list|ssl-dh-param-file|config)\s+|\bmap\w*\()["']?"""
"""Matches up to the path in ``src -f /etc/nets.lst`` and ``map_str(/etc/hosts.map)``."""
_NAMING_WORDS = {"errorfile": 3, "no": 3, "option": 2, "process": 2}
"""By its first word, how many words name a translation. For any other, the second word may already be a secret."""
_LINE_NUMBER = re.compile(r"(?<=[A-Za-z]):\d+\b")
"""Matches the end of ``haproxy.cfg:12``."""


def list_assumptions(files: Configuration, image: str) -> list[Difference]:
    """Return all assumptions of a copy whose balancers run this image."""
    assumptions = []
    for scripts in list_balancer_scripts(files):
        assumptions += list_balancer_assumptions(scripts, image)
    for member in files.topology.members:
        mount_points = [target for _, target in member.mounts]
        certificates = _list_certificates(files.members[member.service], mount_points)
        assumptions += [replace(certificate, host=member.service) for certificate in certificates]
    return [*assumptions, *list_inventions(files, image), *_list_guesses(files)]


def list_balancer_assumptions(scripts: BalancerScripts, image: str) -> list[Difference]:
    assumptions = [
        *_list_accounts(scripts),
        *_list_absent_accounts(scripts),
        *_list_folders(scripts),
        *_list_absent_files(scripts),
        *_list_interfaces(scripts),
        *_list_network_settings(scripts),
        *_list_neighbours(scripts),
        *_list_variables(scripts),
        *_list_supplied_variables(scripts),
        *_list_script_needs(scripts),
        *_list_helper_gaps(scripts),
        *_list_units(scripts),
        *list_sudo_rules(scripts),
        *list_reporters(scripts),
        *_list_translations(scripts, image),
        *(
            Difference(kind=DifferenceKind.OTHER, subject=text, text=text, effect=Effect.NAMED_IF_NEW)
            for text in describe_version_risks(scripts)
        ),
    ]
    return [replace(assumption, host=scripts.balancer.own_name) for assumption in dict.fromkeys(assumptions)]


def _get_files(scripts: BalancerScripts) -> Sequence[ConfigFile]:
    return scripts.configuration.members[scripts.balancer.service]


def ask_for_account(account: Account) -> str:
    return shlex.join(["getent", "group" if account.is_group else "passwd", account.name])


def _list_accounts(scripts: BalancerScripts) -> Iterator[Difference]:
    balancer = scripts.balancer
    if balancer.server is None:
        return
    proven = set(balancer.server.present_accounts)
    if balancer.has_script_account:
        proven.add(Account(SCRIPT_ACCOUNT))
    named_accounts = list_named_accounts(_get_files(scripts))
    accounts_of_checks = scripts.list_assumed_script_accounts()

    for account in list_supplied_accounts(balancer, _get_files(scripts)):
        if account in proven:
            continue
        mentions = [named for named in named_accounts if Account(named.name, named.is_group) == account]
        is_needed = account in accounts_of_checks or any(named.program == HAPROXY for named in mentions)
        kind = DifferenceKind.GROUP if account.is_group else DifferenceKind.USER
        assumption = Difference(
            kind=kind,
            subject=account.name,
            text=f"the copy assumes that the {kind} {account.name} exists",
            effect=choose_effect(is_essential=is_needed and account not in PACKAGED_ACCOUNTS),
            command=ask_for_account(account),
        )
        if mentions:
            yield locate_assumption(assumption, mentions[0].file, mentions[0].line)
        elif scripts.calls:  # keepalived's default user, as which this command runs
            yield locate_assumption(assumption, scripts.calls[0].line.file, scripts.calls[0].line.number)
        else:
            yield assumption


def _list_absent_accounts(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the accounts that the host is known to lack. A run fails for them, but no rule lets a plan do so."""
    server = scripts.balancer.server
    for named in list_named_accounts(_get_files(scripts)):
        if server is None or Account(named.name, named.is_group) not in server.absent_accounts:
            continue
        listing = "etc/group" if named.is_group else "etc/passwd"
        is_for_notify = any(
            call.line.file == named.file and call.line.number == named.line for call in scripts.notify_commands
        )
        assumption = Difference(
            kind=DifferenceKind.ABSENCE,
            subject=f"{named.name} in {listing}",
            text=f"the host's {listing} shows that it lacks {named.name}",
            effect=choose_effect(is_essential=not is_for_notify),
            remedy="Correct the name, or create the account and add it to that file.",
        )
        yield locate_assumption(assumption, named.file, named.line)


def _list_folders(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the folders that the importer has made for HAProxy and the scripts."""
    files = _get_files(scripts)
    own_files = [file for file in files if not file.is_generated]
    check_scripts = [script for call in scripts.checks.values() for script in list_called_scripts(call, files)]
    essential_files = [*filter(_is_haproxy_file, own_files), *check_scripts]

    for generated in files:
        is_folder = generated.is_generated and generated.target.endswith("/")
        if not is_folder or any(file.target.startswith(generated.target) for file in own_files):
            continue
        folder = generated.target.rstrip("/")
        file, line = _find_folder_mention(folder, [*essential_files, *own_files]) or (find_haproxy_config(files), 0)
        assumption = Difference(
            kind=DifferenceKind.FOLDER,
            subject=folder,
            text=f"the copy assumes that the folder {folder} exists",
            effect=choose_effect(is_essential=(file in essential_files or not line) and folder not in PACKAGED_FOLDERS),
            command=shlex.join(["ls", "-d", generated.target]),
        )
        yield locate_assumption(assumption, file, line) if file else assumption


def _is_haproxy_file(file: ConfigFile) -> bool:
    return file.name == "haproxy.cfg" or is_drop_in(file, "balancer")


def _find_folder_mention(folder: str, files: Sequence[ConfigFile]) -> tuple[ConfigFile, int] | None:
    spellings = {PurePosixPath(folder), PurePosixPath(f"/var{folder}")}  # /var/run is a link to /run
    for file in files:
        for number, text in file.bare_lines:
            paths = map(PurePosixPath, find_paths(text.replace("unix@", "")))
            if any(path in spellings or path.parent in spellings for path in paths):
                return file, number
    return None


def _list_absent_files(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the lists, maps, Lua scripts and includes that a server's files name, and that its folder lacks."""
    if scripts.balancer.server is None:
        return
    files = _get_files(scripts)
    certificates = find_missing_certificates(files, (), get_member(files).environment)
    generated = {certificate.path.rstrip("/") for certificate in certificates}
    for file, number, path in find_required_paths(filter(_is_haproxy_file, files)):
        is_present = any(f"{other.target}/".startswith(f"{path}/") for other in files)
        is_read = re.search(rf"{_BEFORE_READ_FILE}{re.escape(path)}", dict(file.bare_lines)[number])
        if is_read and not is_present and path not in generated:
            yield locate_assumption(_describe_absent_file(path, "HAProxy reads", is_essential=True), file, number)

    for line in keepalived.read(files, get_member(files).host).unavailable_includes:
        for path in find_paths(line.text):  # keepalived starts without it
            yield locate_assumption(
                _describe_absent_file(path, "keepalived includes", is_essential=False), line.file, line.number
            )


def _describe_absent_file(path: str, use: str, *, is_essential: bool) -> Difference:
    return Difference(
        kind=DifferenceKind.FILE,
        subject=path,
        text=f"{use} {path}, and the files do not show that the host has it. The copy gets it only from the folder",
        effect=choose_effect(is_essential=is_essential),
        command=shlex.join(["ls", path]),
        precondition="as root",
    )


def _list_interfaces(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the interfaces that keepalived names. The copy calls its own after the first, and merges the others."""
    balancer = scripts.balancer
    host = next(host for host in scripts.configuration.topology.hosts if host.address == balancer.address)
    if balancer.server is None and host.interface == DEFAULT_INTERFACE:  # every container has it
        return
    merged = dict(balancer.server.merged_interfaces) if balancer.server else {}
    for name in (host.interface, *merged):
        lines = [statement.line for statement in scripts.statements if name in statement.words]
        if lines:
            assumption = Difference(
                kind=DifferenceKind.INTERFACE,
                subject=name,
                text=f"the copy assumes that the interface {name} exists",
                effect=Effect.UNDECIDED_IF_NEW,
                command=shlex.join(["ip", "link", "show", name]),
            )
            yield locate_assumption(assumption, lines[0].file, lines[0].number)


def _list_network_settings(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the names and the sysctls that the copy supplies, because HAProxy would not start without them."""
    configuration = scripts.configuration
    host = next(host for host in configuration.topology.hosts if host.address == scripts.balancer.address)
    files = list(filter(_is_haproxy_file, _get_files(scripts)))
    for name in host.supplied_names:
        assumption = Difference(
            kind=DifferenceKind.NAME,
            subject=name,
            text=f"the copy assumes that the name {name} resolves",
            effect=Effect.UNDECIDED_IF_NEW,
            command=shlex.join(["getent", "hosts", name]),
        )
        yield _locate_mention(assumption, name, files)

    for key, value in host.assumed_sysctls:
        assumption = Difference(
            kind=DifferenceKind.SYSCTL,
            subject=key,
            text=f"the copy assumes that {key} is {value}, without which HAProxy cannot bind the VIP on a standby",
            effect=Effect.UNDECIDED_IF_NEW,
            command=f"/sbin/sysctl -n {key} | grep -x {value}",
        )
        yield _locate_mention(assumption, configuration.topology.vip or "", files)


def _locate_mention(assumption: Difference, host: str, files: Sequence[ConfigFile]) -> Difference:
    """Locate the assumption at the first line that has this name or address, if there is one."""
    mention = re.compile(rf"(?<![\w.-]){re.escape(host)}(?![\w.-])")
    for file in files:
        for number, text in file.bare_lines:
            if host and mention.search(text):
                return locate_assumption(assumption, file, number)
    return assumption


def _list_neighbours(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the addresses outside the stack that a check may ping. In the copy, every one of them answers."""
    if scripts.balancer.server is None:
        return
    topology = scripts.configuration.topology
    own_addresses = {*topology.entry_addresses, *(host.address for host in topology.hosts)}
    files = _get_files(scripts)
    for call in scripts.checks.values():
        if not any(use.text.endswith("ping") for use in list_programs(call, files)):
            continue
        called_scripts = list_called_scripts(call, files)
        code = "\n".join([call.line.text, *(script.bare_text for script in called_scripts)])
        for address in _ADDRESS.findall(code):
            if address not in own_addresses:
                assumption = Difference(
                    kind=DifferenceKind.NEIGHBOUR,
                    subject=address,
                    text=f"the copy assumes that {address} answers a check's ping",
                    effect=Effect.UNDECIDED_IF_NEW,
                    command=f"ping -c 1 {address}",
                )
                yield _locate_mention(assumption, address, [*called_scripts, call.line.file])


def _list_variables(scripts: BalancerScripts) -> Iterator[Difference]:
    for gap in list_variable_gaps(scripts.configuration):
        if gap.balancer == scripts.balancer.service:
            assumption = Difference(
                kind=DifferenceKind.VARIABLE,
                subject=gap.variable.name,
                text=gap.location.why,
                effect=choose_effect(is_essential=gap.affects_promises or gap.variable.empties_argument),
                remedy=gap.location.fix,
            )
            yield locate_assumption(assumption, gap.variable.file, gap.variable.line)


def _list_supplied_variables(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the variables of the reference, which the run sets for any HAProxy, but the health check's login."""
    balancer = scripts.balancer
    config = find_haproxy_config(_get_files(scripts))
    if balancer.server is None or config is None:
        return
    supplied = set(SET_BY_RUN).difference(dict(balancer.environment), [WRITING_LOGIN_VARIABLE])
    for number, text in config.bare_lines:
        for use in list_variable_uses(text):
            if use.name in supplied:
                assumption = Difference(
                    kind=DifferenceKind.VARIABLE,
                    subject=use.name,
                    text=f"the run sets {use.name}, and the files do not show that HAProxy has it on the server",
                    effect=Effect.NAMED,
                    command=f"grep -cz ^{use.name}= /proc/$(pgrep -o -x haproxy)/environ",
                    precondition="as root",
                )
                yield locate_assumption(assumption, config, number)


def list_sudo_rules(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield a rule for each script that calls sudo and may not run as root. The copy lets every account use sudo."""
    if scripts.balancer.server is None:
        return
    for call in scripts.calls:
        user = scripts.find_user(call)
        uses = [use for use in list_programs(call, _get_files(scripts)) if PurePosixPath(use.text).name == "sudo"]
        if user and uses:
            for file, number, written in _search_code(_SUDO_COMMAND, call, _get_files(scripts)):
                command = quote_command(written)
                assumption = Difference(
                    kind=DifferenceKind.SUDO,
                    subject=f"{user} to run {command}",
                    text=f"the copy assumes that {user} may run {command} with sudo, without a password or a terminal",
                    effect=choose_effect(is_essential=call.check is not None),
                    command=shlex.join(["sudo", "-l", "-U", user]) + " | grep NOPASSWD",
                    precondition="as root, and see that a rule covers the command",
                )
                yield locate_assumption(assumption, file, number)


def _search_code(
    pattern: re.Pattern[str], call: ScriptCall, files: Sequence[ConfigFile]
) -> Iterator[tuple[ConfigFile, int, str]]:
    """Yield what the pattern captures in the command and in its scripts, each time with the file and the line."""
    lines = [(call.line.file, call.line.number, call.line.text)]
    for script in list_called_scripts(call, files):
        lines += [(script, number, text) for number, text in script.bare_lines]
    for file, number, text in lines:
        for captured in pattern.findall(text):
            yield file, number, " ".join(captured.split())


def _list_units(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the units that a script names, other than the two that every balancer has."""
    if scripts.balancer.server is None:
        return
    for call in scripts.calls:
        for file, number, name in _search_code(_UNIT, call, _get_files(scripts)):
            unit = name.removesuffix(".service")
            if unit not in (HAPROXY, "keepalived"):
                assumption = Difference(
                    kind=DifferenceKind.UNIT,
                    subject=unit,
                    text=f"a script names the unit {unit}, and the files do not show that the host has it",
                    effect=choose_effect(is_essential=call.check is not None),
                    command=shlex.join(["systemctl", "cat", unit]),
                )
                yield locate_assumption(assumption, file, number)


def _list_helper_gaps(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the files that a script cannot source or execute."""
    if scripts.balancer.server is None:
        return
    for call in scripts.calls:
        is_essential = call.check is not None
        for use in list_absent_libraries(call, _get_files(scripts)):
            gap = _describe_absent_file(use.text, "a script sources", is_essential=is_essential)
            yield locate_assumption(gap, use.file, use.number)
        for use in list_unexecutable_helpers(call, _get_files(scripts)):
            gap = Difference(
                kind=DifferenceKind.FILE,
                subject=f"{use.text} as a program",
                text=f"a script runs {use.text}, which is not executable",
                effect=choose_effect(is_essential=is_essential),
                remedy=_MAKE_EXECUTABLE,
            )
            yield locate_assumption(gap, use.file, use.number)


def list_reporters(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the programs that the copy does not run, because they only report an event."""
    if not _has_our_programs(scripts):
        return
    for use in list_reporting_programs(scripts):
        text = f"{use.text} is not run. By its name it only reports an event, so no scenario depends on it"
        yield locate_assumption(
            Difference(kind=DifferenceKind.REPORTER, subject=use.text, text=text, effect=Effect.NAMED_IF_NEW),
            use.file,
            use.number,
        )


def _has_our_programs(scripts: BalancerScripts) -> bool:
    stand_ins = scripts.configuration.deployment.services[scripts.balancer.service].stand_ins
    return scripts.balancer.server is not None or StandIn.BALANCER_IMAGE in stand_ins


def _list_script_needs(scripts: BalancerScripts) -> Iterator[Difference]:
    """Yield the scripts and the programs that keepalived runs, unless the copy has the user's own image."""
    is_server = scripts.balancer.server is not None
    stand_ins = scripts.configuration.deployment.services[scripts.balancer.service].stand_ins
    if not _has_our_programs(scripts):
        return
    reporters = {use.text for use in list_reporting_programs(scripts)}

    for call in scripts.calls:
        if call.program in reporters:
            continue
        if is_server and (gap := _find_script_gap(scripts, call)):
            yield gap
        for use in list_programs(call, _get_files(scripts)):
            is_absent_script = is_server and use.text == call.program and scripts.lacks_script(call)
            is_in_own_image = not is_server and use.text.endswith("curl") and StandIn.CURL not in stand_ins
            if not is_absent_script and not is_in_own_image and use.text not in reporters:
                yield _describe_program(use, is_essential=call.check is not None)


def _find_script_gap(scripts: BalancerScripts, call: ScriptCall) -> Difference | None:
    script = scripts.find_script(call)
    if scripts.lacks_script(call):
        gap = Difference(
            kind=DifferenceKind.SCRIPT,
            subject=call.program,
            text=f"{call.program} is not in the folder",
            effect=Effect.NAMED_IF_NEW,
        )
        if call.program.endswith(SCRIPT_SUFFIXES):
            listing = shlex.join(["ls", "-l", call.program])
            remedy = f"If '{listing}' finds it on the host, add it to that host's folder. Otherwise correct the path."
            gap = replace(gap, remedy=remedy)
        else:  # it may be a compiled program, which no folder holds
            gap = replace(gap, command=shlex.join(["command", "-v", call.program]))
    elif script is not None and call.is_executed and not script.is_executable:
        gap = Difference(
            kind=DifferenceKind.PERMISSION,
            subject=call.program,
            text=f"{call.program} is not executable",
            effect=Effect.NAMED_IF_NEW,
            remedy=_MAKE_EXECUTABLE,
        )
    else:
        return None
    if scripts.proves_failure(call) and gap.remedy:  # a run fails for it, but no rule lets a plan do so
        gap = replace(gap, kind=DifferenceKind.ABSENCE)
    return locate_assumption(
        replace(gap, effect=choose_effect(is_essential=call.check is not None)), call.line.file, call.line.number
    )


def _describe_program(use: SourceLine, *, is_essential: bool) -> Difference:
    caller = "a check" if is_essential else "a notify command"
    assumption = Difference(
        kind=DifferenceKind.PROGRAM,
        subject=use.text,
        text=f"{caller} runs {use.text}, and the files do not show that the host has it",
        effect=choose_effect(is_essential=is_essential),
        command=shlex.join(["command", "-v", use.text]),
    )
    return locate_assumption(assumption, use.file, use.number)


def _list_translations(scripts: BalancerScripts, image: str) -> Iterator[Difference]:
    files = _get_files(scripts)
    broker_ports = amqp_ports(scripts.configuration.brokers.values())
    certain = list_changes(scripts.balancer, files, broker_ports, image, open_files=None)
    for_variables = list(omit_empty_arguments(scripts.balancer, files))
    for change in list_changes(scripts.balancer, files, broker_ports, image, USUAL_OPEN_FILES):
        if not change.reason or change in for_variables:
            continue
        words = _list_replaced_words(change)
        assumption = Difference(
            kind=DifferenceKind.TRANSLATION, subject=" ".join(words), text=change.reason, effect=Effect.NAMED_IF_NEW
        )
        if change not in certain:
            subject = " ".join(_list_words(change))
            assumption = Difference(
                kind=DifferenceKind.LIMIT,
                subject=subject,
                text=f"if necessary, {change.reason}",
                effect=Effect.NAMED_IF_NEW,
            )
        elif _is_haproxy_file(change.file):
            assumption = _add_haproxy_confirmation(assumption, files)
        else:
            assumption = _add_keepalived_confirmation(assumption, scripts, change)
        yield locate_assumption(assumption, change.file, change.number)


def _list_words(change: LineChange) -> list[str]:
    return _WORD.findall(dict(change.file.bare_lines).get(change.number, ""))


def _list_replaced_words(change: LineChange) -> list[str]:
    """Return the start of what the copy does not keep, so that another edit of the line makes no new assumption."""
    kept = _WORD.findall(" ".join(change.replacement))
    words = _list_words(change)
    replaced = [word for word in words if word not in kept]
    if not replaced:
        return words[:2]
    first = words.index(replaced[0])
    return words[first : first + _NAMING_WORDS.get(replaced[0], 1)]


def _add_haproxy_confirmation(assumption: Difference, files: Sequence[ConfigFile]) -> Difference:
    if assumption.subject.partition(" ")[0] in ("quiet", "tcp-request"):  # every HAProxy accepts these
        return assumption
    drop_ins = " -f conf.d" if any(is_drop_in(file, "balancer") for file in files) else ""
    return replace(
        assumption,
        effect=Effect.UNDECIDED_IF_NEW,
        command=f"haproxy -c -f haproxy.cfg{drop_ins}",
        precondition="as root, in a folder with the changed files",
    )


def _add_keepalived_confirmation(assumption: Difference, scripts: BalancerScripts, change: LineChange) -> Difference:
    balancer = scripts.balancer
    for name, call in scripts.checks.items():
        if call.program and (call.line.file, call.line.number) == (change.file, change.number):
            command = f"{_read_log(balancer)} | grep -F {shlex.quote(f'VRRP_Script({name}) succeeded')}"
            precondition = "just after keepalived has started with the change, while the host does not hold the VIP"
            return replace(assumption, effect=Effect.UNDECIDED_IF_NEW, command=command, precondition=precondition)

    for tracked in read_tracked_processes(scripts.statements):
        if tracked.process and (tracked.process.line.file, tracked.process.line.number) == (change.file, change.number):
            option = "-f" if tracked.compares_command else "-x"
            return replace(
                assumption, effect=Effect.UNDECIDED_IF_NEW, command=shlex.join(["pgrep", option, tracked.program])
            )

    if " ".join(_list_words(change)).startswith(("script", "notify")):  # a command that no instance tracks
        return assumption
    if balancer.server is not None and assumption.subject in dict(balancer.server.merged_interfaces):
        return assumption  # the interface is an assumption of its own
    return replace(
        assumption,
        effect=Effect.UNDECIDED_IF_NEW,
        command='keepalived --config-test -f "$PWD/keepalived.conf"',
        precondition="as root, in a folder with the changed files",
    )


def _read_log(balancer: BalancerSpec) -> str:
    if balancer.server is None:
        return "docker compose logs --since 5m"
    return "journalctl -u keepalived --since=-5min"


def _list_certificates(files: Sequence[ConfigFile], mount_points: Sequence[str]) -> Iterator[Difference]:
    for missing in find_missing_certificates(files, mount_points, get_member(files).environment):
        assumption = Difference(
            kind=DifferenceKind.CERTIFICATE,
            subject=missing.path,
            text=f"{missing.path} is not in the folder, so the run generates it unless the image has it",
            effect=Effect.NAMED_IF_NEW,
            command=shlex.join(["ls", missing.path]),
            precondition="as root",
        )
        yield locate_assumption(assumption, missing.file, missing.line)

    for keyless in find_certificates_without_key(files):
        target = keyless.certificate.target
        assumption = Difference(
            kind=DifferenceKind.KEY,
            subject=target,
            text=f"the key of {target} is not in the folder, so the run generates one unless the image has it",
            effect=Effect.NAMED_IF_NEW,
            command=shlex.join(["ls", keyless.key_path]),
            precondition="as root",
        )
        yield locate_assumption(assumption, keyless.file, keyless.line)


def _list_guesses(files: Configuration) -> Iterator[Difference]:
    """Yield the importer's assumptions and substitutions. Each is its own subject, by which an agreement names it."""
    description = describe(files.deployment)
    for sentence in (*description.assumptions, *description.substitutions):
        text = shorten_paths(sentence, files.deployment.folder).removesuffix(".")
        subject = _LINE_NUMBER.sub("", sentence.replace(str(files.deployment.folder), ""))
        yield Difference(kind=DifferenceKind.OTHER, subject=subject, text=text, effect=Effect.NAMED_IF_NEW)
