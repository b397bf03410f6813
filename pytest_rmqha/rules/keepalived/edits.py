"""Edits of keepalived.conf and its scripts. Instances that serve something else than RabbitMQ keep their behaviour."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.formats.editing.blocks import add_to_block
from pytest_rmqha.formats.editing.changes import Change, MakeExecutable, NeedsChoice, NotEditable
from pytest_rmqha.formats.editing.lines import (
    DEFAULT_INDENT,
    insert_after,
    insert_before,
    read_code,
    read_indent,
    remove_line,
    replace_words,
)
from pytest_rmqha.formats.haproxy.binds import read_binds
from pytest_rmqha.formats.keepalived.announcements import RECOMMENDED_GARP_REFRESH
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.keepalived.vrrp import (
    DEFAULT_MISSED_ADVERTISEMENTS,
    GARP_REFRESH,
    MASTER,
    OWNER_PRIORITY,
    VrrpInstance,
    normalise_address,
)
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import Certainty, Match, edit
from pytest_rmqha.rules.haproxy.edits import provide_monitor_page
from pytest_rmqha.rules.keepalived.instance_inventory import take_inventory
from pytest_rmqha.rules.keepalived.tracked_checks import (
    ScriptCheck,
    asks_monitor_page,
    find_password_include,
    list_checks,
    list_foreign_instances,
    list_serving_instances,
)

NEW_CHECK = "haproxy_answers"
CHECK_TIMING = {"interval": 1, "timeout": 2, "fall": 2}
CURL = "/usr/bin/curl -fsS -o /dev/null --max-time 1"

_ASKS_FOR_PROCESS = r"(?:/\S+/)?(?:killall|pkill|pidof|pgrep|systemctl)\s[\w\s-]*\bhaproxy(?:\.service)?"
"""Matches ``/usr/bin/killall -0 haproxy``, a command that does nothing but look for HAProxy."""
_WHOLE_COMMAND = re.compile(rf'\bscript\s+"(?P<old>{_ASKS_FOR_PROCESS})"$')  # script "pidof haproxy"
_WHOLE_SCRIPT = re.compile(
    rf"^(?:exec\s+)?(?P<old>{_ASKS_FOR_PROCESS})(?:\s*[12&]?>\s*\S+)*$"
)  # pidof haproxy >/dev/null
_STOP_COMMAND = (
    r"(?:^|[;)]|\bthen\b|\belse\b)\s*"  # the start of a command
    r"(?P<old>(?:\S*/)?(?:(?:pkill|killall)(?:\s+-\w+)*\s+haproxy|systemctl\s+stop\s+haproxy(?:\.service)?"
    r"|service\s+haproxy\s+stop))"
    r"\s*(?:;|$)"  # and its end
)
"""Matches the command in ``BACKUP) systemctl stop haproxy ;;``, but none that also stops something else."""
_ANNOUNCE_OFTEN = "Announce the VIP every 5 s, so that clients find its holder after a split brain."
_IN_ONE_STEP = "Change all balancers at once: while they differ, several hold the VIP."
_IS_OWN_ADDRESS = "Is that the address of your balancer, as it is in the tested stack?"
_WITHOUT_WEIGHT = "If a check fails on both balancers, neither holds the VIP."
NEEDS_OF_REQUEST = (
    "Each balancer needs /usr/bin/curl, or it gives up the VIP. SELinux may forbid HAProxy the check's port, and "
    "keepalived the program. The check also fails at HAProxy's global maxconn, so keep that above what the frontends "
    "accept together. Begin with the standby, and continue only if its check succeeds."
)
_INVERTS = re.compile(r"\breverse\b")  # weight -30 reverse


def list_balancers(match: Match) -> list[Context]:
    """Return every balancer, in the order of the topology."""
    stack = match.context.stack
    return [Context(stack, balancer.files) for balancer in stack.balancers]


def _find_statement(match: Match) -> Statement:
    for statement in match.context.keepalived.statements:
        if match.is_at(statement.line):
            return statement
    raise NotEditable("the setting is missing on one balancer")


def _set_value(line: SourceLine, keyword: str, value: object) -> Change:
    return replace_words(line.file, line.number, rf"\b{keyword}\s+(?P<old>[^\s${{}}]+)", str(value))


def _remove_statement(line: SourceLine) -> Change:
    """Remove a keyword with at most one value. A further word, such as ``reverse``, has a meaning of its own."""
    has_further_words = len(line.text.split()) > 2 or "{" in line.text or "}" in line.text
    if has_further_words or "$" in read_code(line.file, line.number):
        raise NotEditable(f"{line.file.shown_path}:{line.number} has more than this setting")
    return remove_line(line.file, line.number)


@edit(
    "Leave the VIP where it is when a balancer returns, and let a failed check release it.",
    caution=_WITHOUT_WEIGHT,
    has_conditions=True,
    covers_all_balancers=True,
)
def stop_preempting(match: Match, _: Configuration) -> Iterator[Change]:
    """Add nopreempt, with the state that it needs, and without the weights that it disables."""
    for context in list_balancers(match):
        instances = list_serving_instances(context)
        for instance in instances:
            yield from _add_nopreempt(instance, context)
        yield from _remove_weights(instances, context)


def _add_nopreempt(instance: VrrpInstance, context: Context) -> Iterator[Change]:
    for _instance, check in _find_weights([instance]):
        if not _concerns_haproxy(check, context):
            raise NotEditable(f"nopreempt would also disable the weight of {check}, which does not check HAProxy")
    if instance.get_value("priority") == OWNER_PRIORITY:
        raise NotEditable(f"{instance.name} has priority {OWNER_PRIORITY}, with which it always preempts")
    values = instance.values
    if instance.get_value("state") == MASTER:
        yield _set_value(values["state"].line, "state", "BACKUP")
    for keyword in ("preempt", "preempt_delay"):
        if keyword in values:
            yield _remove_statement(values[keyword].line)
    if "nopreempt" not in values:
        yield add_to_block(instance.line, ["nopreempt"])


@edit("Let a failed check release the VIP, which its weight does not.", caution=_WITHOUT_WEIGHT, has_conditions=True)
def remove_weights(match: Match, _: Configuration) -> Iterator[Change]:
    """Remove the weights, and a ``state MASTER`` that cancels nopreempt and would take the released VIP back."""
    serving = list_serving_instances(match.context)
    if not any(match.is_at(line) for line in _find_weights(serving).values()):
        return
    for context in list_balancers(match):
        instances = list_serving_instances(context)
        changes = list(_remove_weights(instances, context))
        for instance in instances:
            if changes and instance.ignores_nopreempt:
                yield from _add_nopreempt(instance, context)
        yield from changes


def _find_weights(instances: Sequence[VrrpInstance]) -> dict[tuple[str, str], SourceLine]:
    """Return the line that sets each weight, by the names of the instance and the check."""
    lines = {}
    for instance in instances:
        for check, weight in instance.tracked.weights.items():
            if weight.value:
                lines[instance.name, check] = weight.line
        for check, ignored in instance.tracked.ignored.items():
            lines[instance.name, check] = ignored.line
    return lines


def _concerns_haproxy(name: str, context: Context) -> bool:
    for check in list_checks(context):
        if check.name == name and (asks_monitor_page(check, context) or "haproxy" in " ".join(check.lines)):
            return True
    return "haproxy" in name.lower()


def _remove_weights(instances: Sequence[VrrpInstance], context: Context) -> Iterator[Change]:
    """Let a failed HAProxy release the VIP, by removing the weights of its checks.

    A check that is not understood may fail on every balancer, which only its weight makes harmless. It keeps that
    weight, and a new check releases the VIP.
    """
    understood: set[str] = set()
    for instance in instances:
        understood.update(check.name for check in take_inventory(instance, context).checks if check.is_understood)
    needs_new_check = False
    for (instance_name, name), line in _find_weights(instances).items():
        if not _concerns_haproxy(name, context):
            continue
        if _INVERTS.search(line.text):
            raise NotEditable(f"the weight of {name} is reversed, so its failure is not that of HAProxy")
        if name in understood:
            yield _remove_weight(name, line, instance_name, context)
        else:
            needs_new_check = True
    if needs_new_check and not understood:
        url, page = provide_monitor_page(context)
        yield from page
        yield from add_check(NEW_CHECK, url, instances, context)


def _remove_weight(name: str, line: SourceLine, instance_name: str, context: Context) -> Change:
    trackers = next((check.tracked_by for check in list_checks(context) if check.name == name), {})
    if not line.text.startswith("weight"):  # it is set where the check is tracked, and overrides any other
        return _set_value(line, "weight", 0)
    if list_foreign_instances(context).isdisjoint(trackers):
        return _remove_statement(line)
    if instance_name not in trackers:
        raise NotEditable(f"other instances depend on the weight of {name}")
    tracking = trackers[instance_name]
    return replace_words(tracking.file, tracking.number, rf"\b{re.escape(name)}\b\"?(?P<old>)", " weight 0")


@edit(
    "Move the VIP when HAProxy stops answering, even if its process still exists.",
    caution=NEEDS_OF_REQUEST,
    has_conditions=True,
    covers_all_balancers=True,
)
def ask_haproxy(match: Match, _: Configuration) -> Iterator[Change]:
    """Replace a check that only looks for HAProxy's process. Any other may have a purpose, so one is added to it."""
    for context in list_balancers(match):
        instances = list_serving_instances(context)
        foreign = list_foreign_instances(context)
        checks = list_checks(context)
        tracked = [check for check in checks if not foreign.issuperset(check.tracked_by)]
        if not instances or any(asks_monitor_page(check, context) for check in tracked):
            continue
        forgotten = [check for check in checks if not check.tracked_by and asks_monitor_page(check, context)]
        if forgotten:
            yield from _track(forgotten[0].name, instances, context)
            continue

        url, page = provide_monitor_page(context)
        yield from page
        own_checks = [check for check in tracked if foreign.isdisjoint(check.tracked_by)]
        changes = []
        for check in own_checks:
            if replacements := list(_replace_command(check, f"{CURL} {url}")):
                changes += [*replacements, *tolerate_one_failure(check, context)]
        yield from changes or add_check(NEW_CHECK, url, instances, context)


def add_check(name: str, url: str, instances: Sequence[VrrpInstance], context: Context) -> Iterator[Change]:
    yield _define_check(name, f"{CURL} {url}", instances[0], context)
    yield from _track(name, instances, context)


def tolerate_one_failure(check: ScriptCheck, context: Context) -> Iterator[Change]:
    """Unlike the search for a process, a request can be slow. By default, a single failure moves the VIP."""
    fall = CHECK_TIMING["fall"]
    stated = []
    for statement in context.keepalived.statements:
        if statement.outer_kind == "vrrp_script" and (statement.outer_name, statement.keyword) == (check.name, "fall"):
            stated.append(statement)
    if not stated:
        if "}" in check.command.text:
            raise NotEditable(f"the check {check.name} is written on one line")
        yield insert_after(check.command.file, check.command.number, [f"fall {fall}"])
    elif stated[-1].argument == "1":
        yield _set_value(stated[-1].line, "fall", fall)


def _replace_command(check: ScriptCheck, command: str) -> Iterator[Change]:
    line = check.command
    if _WHOLE_COMMAND.search(read_code(line.file, line.number)):
        yield replace_words(line.file, line.number, _WHOLE_COMMAND.pattern, command)
    for script in check.scripts:
        code = [(number, text.rstrip()) for number, text in script.bare_lines if text.strip()]
        if len(code) == 1 and _WHOLE_SCRIPT.search(code[0][1]):
            yield replace_words(script, code[0][0], _WHOLE_SCRIPT.pattern, command)


def _define_check(name: str, command: str, instance: VrrpInstance, context: Context) -> Change:
    """Define the new check above the instance, which can track only an earlier one."""
    if any(check.name == name for check in list_checks(context)):
        raise NotEditable(f"a check named {name} exists")
    heading = instance.line
    own_lines = [setting.line for setting in instance.values.values() if setting.line.file == heading.file]
    indent = read_indent(heading.file, own_lines[0].number) if own_lines else DEFAULT_INDENT
    settings = [f'script "{command}"', *(f"{key} {value}" for key, value in CHECK_TIMING.items()), "rise 2"]
    block = [f"vrrp_script {name} {{", *(indent + setting for setting in settings), "}", ""]
    return insert_before(heading.file, heading.number, block)


def _track(check: str, instances: Sequence[VrrpInstance], context: Context) -> Iterator[Change]:
    """Let the first instance track a check. Any others are in its sync group, and move with it."""
    instance = instances[0]
    for statement in context.keepalived.statements:
        if statement.heading == instance.line and statement.inner_blocks == ("track_script",):
            line = statement.line
            if "{" in line.text or "}" in line.text:
                raise NotEditable(f"the block at {line.file.shown_path}:{line.number} is written on one line")
            yield insert_after(line.file, line.number, [check])
            return
    yield add_to_block(instance.line, ["track_script {", f"\t{check}", "}"])


@edit("Make the check executable, because keepalived ignores it otherwise.")
def make_executable(match: Match, _: Configuration) -> Iterator[Change]:
    for check in list_checks(match.context):
        if match.is_at(check.command):
            yield from (MakeExecutable(script) for script in check.scripts if not script.is_executable)


@edit(
    "Name the user that runs the checks, without which keepalived ignores them.",
    question="May the checks run as root? If your hosts have the user keepalived_script, they need no change.",
)
def set_script_user(match: Match, _: Configuration) -> Iterator[Change]:
    line = match.context.vrrp.script_security_line if match.context.vrrp else None
    if line is None or "}" in line.text:
        raise NotEditable("global_defs is written on one line")
    yield insert_after(line.file, line.number, ["script_user root"])


@edit("Notice a failed HAProxy within four seconds.")
def check_more_often(match: Match, _: Configuration) -> Iterator[Change]:
    statement = _find_statement(match)
    most = CHECK_TIMING[statement.keyword]
    if float(statement.argument) > most:
        yield _set_value(statement.line, statement.keyword, most)


@edit("Advertise every second, so that the backup takes over within four.", caution=_IN_ONE_STEP, has_conditions=True)
def advertise_every_second(match: Match, _: Configuration) -> Iterator[Change]:
    statement = _find_statement(match)
    if match.supports(Certainty.WARNING) or statement.outer_name not in list_foreign_instances(match.context):
        value = 1 if statement.keyword == "advert_int" else DEFAULT_MISSED_ADVERTISEMENTS
        yield _set_value(statement.line, statement.keyword, value)


@edit(_ANNOUNCE_OFTEN)
def refresh_announcements(match: Match, _: Configuration) -> Iterator[Change]:
    if match.number:
        yield _set_value(_find_statement(match).line, r"\w*garp_master_refresh", 5)
        return
    for instance in list_serving_instances(match.context):
        yield add_to_block(instance.line, ["garp_master_refresh 5"])


@edit(_ANNOUNCE_OFTEN)
def refresh_more_often(match: Match, _: Configuration) -> Iterator[Change]:
    """Change the line itself, unless it is a global default that another service's instance may use too."""
    statement = _find_statement(match)
    if statement.keyword == GARP_REFRESH or not list_foreign_instances(match.context):
        yield _set_value(statement.line, statement.keyword, RECOMMENDED_GARP_REFRESH)
        return
    for instance in list_serving_instances(match.context):
        if GARP_REFRESH not in instance.values:
            yield add_to_block(instance.line, [f"{GARP_REFRESH} {RECOMMENDED_GARP_REFRESH}"])


@edit("Accept the clients' packets at the VIP.", caution="With VRRP 2, the other rules of strict mode end too.")
def accept_traffic(match: Match, _: Configuration) -> Iterator[Change]:
    """Change the instance alone, because the global ``vrrp_strict`` also holds for any other."""
    for instance in list_serving_instances(match.context):
        line = instance.no_accept_line
        if line is None:
            continue
        if line.text.startswith("no_accept"):
            yield _remove_statement(line)
        elif instance.version == "3":
            yield add_to_block(instance.line, ["accept"])
        elif line.text.startswith("strict_mode"):  # in strict mode, VRRP 2 ignores accept
            yield replace_words(line.file, line.number, r"\bstrict_mode(?:\s+(?:on|yes|true))?$", "strict_mode off")
        else:
            yield add_to_block(instance.line, ["strict_mode off"])


def _pair_with_first(match: Match) -> Iterator[tuple[VrrpInstance, VrrpInstance, Context]]:
    """Yield each instance of the other balancers, its partner on the first, and its own balancer.

    Foreign instances are included: one that its partner ignores is broken, and keeps the whole stack from starting.
    """
    first, *others = list_balancers(match)
    for context in others:
        for instance in context.instances:
            for model in first.instances:
                if instance.vips & model.vips:
                    yield instance, model, context


@edit(
    "Give the balancers the first one's router id, so that only one holds the VIP.",
    question="Is that the id that you mean? No other VRRP router on the network may have it.",
)
def align_router_id(match: Match, _: Configuration) -> Iterator[Change]:
    key = "virtual_router_id"
    for instance, model, context in _pair_with_first(match):
        if instance.version != model.version or key not in instance.values or key not in model.values:
            raise NotEditable("the balancers differ in their VRRP version, or one has no router id")
        router_id = model.get_value(key)
        if instance.get_value(key) == router_id:
            continue
        if any(other.get_value(key) == router_id for other in context.instances):
            raise NotEditable(f"another instance has the router id {router_id}")
        yield _set_value(instance.values[key].line, key, router_id)


@edit(
    "Give the balancers the first one's VRRP password, so that only one holds the VIP.",
    question="Is that the password that you mean? Otherwise give the first balancer that of its partner.",
)
def align_password(match: Match, _: Configuration) -> Iterator[Change]:
    first = list_balancers(match)[0]
    for instance, model, _context in _pair_with_first(match):
        if instance.get_value("auth_type") != model.get_value("auth_type"):
            raise NotEditable("the balancers differ in their type of authentication")
        if instance.get_value("auth_pass") == model.get_value("auth_pass"):
            continue
        if "auth_pass" not in instance.values:
            raise NotEditable("a balancer's password is in a file that is not in the folder")
        line = instance.values["auth_pass"].line
        yield replace_words(
            line.file, line.number, r'\bauth_pass\s+(?:"[^"]*"|[^\s${}]+)', _quote_password(model, first)
        )


def _quote_password(instance: VrrpInstance, context: Context) -> str:
    """Return the statement that gives an instance its password, which may be the include that follows the type."""
    if "auth_pass" in instance.values:
        line, password = instance.values["auth_pass"]
        return f'auth_pass "{password}"' if f'"{password}"' in line.text else f"auth_pass {password}"
    if include := find_password_include(instance, context):
        return include.text
    raise NotEditable("the first balancer has no password")


@edit("Advertise from the balancer's own address.", question=_IS_OWN_ADDRESS)
def correct_source(match: Match, _: Configuration) -> Iterator[Change]:
    statement = _find_statement(match)
    if statement.outer_name not in list_foreign_instances(match.context):  # those may use another network
        _require_stated_address(match.context.member.address, statement, match)
        yield _set_value(statement.line, "unicast_src_ip", match.context.member.address)


@edit(
    "Advertise to the other balancer, so that only one holds the VIP.",
    question=_IS_OWN_ADDRESS,
)
def correct_peer(match: Match, _: Configuration) -> Iterator[Change]:
    context = match.context
    for instance in list_serving_instances(context):
        partners = context.find_partners(instance)
        taken = context.stack.balancer_names.keys()
        sources = [partner.instance.expected_source(partner.address, taken) for partner in partners]
        missing = [source for source in sources if source not in instance.peers]
        if not missing or not (instance.peers or any(partner.instance.peers for partner in partners)):
            continue
        wrong = [peer for peer in _list_addresses(instance, "unicast_peer", context) if peer.keyword not in sources]
        if len(wrong) != 1 or len(missing) != 1:
            raise NotEditable(f"unicast_peer of {instance.name} has no single wrong address")
        _require_stated_address(missing[0], wrong[0], match)
        yield _replace_address(wrong[0], missing[0])


def _require_stated_address(address: str, replaced: Statement, match: Match) -> None:
    """Raise NeedsChoice unless a keepalived.conf has the address. The copy invents one for a host that has none."""
    for context in list_balancers(match):
        if any(address == instance.source or address in instance.peers for instance in context.instances):
            return
    place = f"{replaced.line.file.shown_path}:{replaced.line.number}"
    raise NeedsChoice(f"Which address is meant at {place}? The tested stack needs {address}.")


@edit(
    "Give the balancer the VIP that its partner has, so that it can take over.",
    question="Is that the address that your clients use? Otherwise change it on the partner.",
)
def correct_vip(match: Match, files: Configuration) -> Iterator[Change]:
    """Correct the instance that has the router id of the tested VIP on another balancer, but another address.

    The tested VIP may be the mistyped one, so a change is drafted only if HAProxy or a stated topology agrees with it.
    """
    vip = files.topology.vip or ""
    holders = [instance for instance in match.context.stack.instances if vip in instance.vips]
    router_ids = {holder.get_value("virtual_router_id") for holder in holders}
    for instance in match.context.instances:
        is_meant = instance.get_value("virtual_router_id") in router_ids and not match.context.find_partners(instance)
        addresses = _list_addresses(instance, "virtual_ipaddress", match.context)
        if not is_meant or len(addresses) != 1 or vip in instance.vips:
            continue
        bound_hosts = _list_bound_hosts(match.context)
        is_confirmed = vip in bound_hosts and bound_hosts.isdisjoint(instance.vips)
        if files.deployment.is_inferred and not is_confirmed:
            raise NeedsChoice(
                f"Which address do your clients use: {vip} ({holders[0].line.file.shown_path}) or "
                f"{normalise_address(addresses[0].keyword)} ({addresses[0].line.file.shown_path})? "
                "Write that one in both files."
            )
        yield _replace_address(addresses[0], vip)


def _list_bound_hosts(context: Context) -> set[str]:
    return {bind.host for bind in read_binds(context.files, context.member.environment)}


def _list_addresses(instance: VrrpInstance, block: str, context: Context) -> list[Statement]:
    own = [statement for statement in context.keepalived.statements if statement.heading == instance.line]
    return [statement for statement in own if statement.inner_blocks == (block,)]


def _replace_address(statement: Statement, address: str) -> Change:
    old = re.escape(normalise_address(statement.keyword))
    return replace_words(statement.line.file, statement.line.number, rf"(?<![\w.]){old}(?![\w.])", address)


@edit(
    "Keep HAProxy running on the standby, which cannot take over without it.",
    caution="To bind the VIP while it is elsewhere, HAProxy needs net.ipv4.ip_nonlocal_bind = 1.",
)
def keep_haproxy_running(match: Match, files: Configuration) -> Iterator[Change]:
    if files.deployment.is_inferred and files.topology.vip in _list_bound_hosts(match.context):
        # The copy may have assumed that setting, which a stack that stops HAProxy has never needed.
        raise NotEditable("HAProxy binds the VIP, so you must first make sure that net.ipv4.ip_nonlocal_bind is 1")
    if match.file is not None:
        yield replace_words(match.file, match.number, _STOP_COMMAND, "true")
