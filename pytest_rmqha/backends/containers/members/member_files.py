"""Copies the configuration and the run's secrets into the members' containers, and detects later changes to them."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from pytest_rmqha.backends.clients.haproxy import STATS_FILE, render_stats_config
from pytest_rmqha.backends.containers.differences.balancer_copy import behaves_like_server, list_changes
from pytest_rmqha.backends.containers.differences.balancer_gaps import ERRORS_FILE, GapFinder
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.members import adaptation
from pytest_rmqha.backends.containers.members.member_setup import (
    ROOT_ID,
    Member,
    generate_certificates,
    list_copies,
    read_owner,
    read_user_ids,
    supply_host,
)
from pytest_rmqha.backends.containers.members.project import COOKIE, DATA
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.deployment.deployment import ImageFile
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BALANCER_TARGETS, ConfigFile, build_drop_in_options
from pytest_rmqha.formats.line_changes import LineChange, apply_changes
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec, BrokerSpec

BROKER_USER = "rabbitmq"
COOKIE_SUFFIX = "/.erlang.cookie"


def copy_files(stack: Parts, only: Collection[str] | None = None) -> None:
    """Copy the configuration and secrets into each member's container, or into those named in ``only``."""

    def copy(member: Member) -> None:
        files = stack.config_files[member.service]
        if isinstance(member, BrokerSpec):
            copy_broker_files(stack, member.service, files)
        else:
            secrets = _list_balancer_secrets(stack, member) if member.program == HAPROXY else []
            _copy_member_files(stack, member, secrets, files)

    members = [member for member in stack.topology.members if only is None or member.service in only]
    with ThreadPoolExecutor(max_workers=len(stack.topology.members)) as pool:
        list(pool.map(copy, members))


def _list_balancer_secrets(stack: Parts, balancer: BalancerSpec) -> list[FileToPut]:
    """Return the files with the run's passwords for VRRP, the statistics page and the health check."""
    secrets = stack.secrets
    variables = {"STATS_USER": "stats", "STATS_PASSWORD": secrets.statistics, "BROKER_CHECK": secrets.basic_check}
    if not stack.configuration.deployment.uses_reference_files:  # the balancer's own values then win
        variables = {name: value for name, value in variables.items() if name not in dict(balancer.environment)}
    options = build_drop_in_options(stack.config_files[balancer.service])
    if not _has_page_in_main_file(stack, balancer):
        options += ["-f", STATS_FILE]
    variables["EXTRAOPTS"] = f"'{' '.join(options)}'"

    defaults_file = "".join(f"{name}={value}\n" for name, value in variables.items())
    return [
        FileToPut("/etc/keepalived/auth_pass.conf", f"auth_pass {secrets.vrrp}\n".encode(), 0o600),
        FileToPut("/etc/default/haproxy", defaults_file.encode(), 0o600),
        FileToPut(STATS_FILE, render_stats_config("stats", secrets.statistics).encode()),  # HAProxy may not run as root
    ]


def _has_page_in_main_file(stack: Parts, balancer: BalancerSpec) -> bool:
    """Return whether haproxy.cfg itself gets the statistics page: a script may start HAProxy with only that file."""
    has_drop_ins = bool(build_drop_in_options(stack.tested.configuration.members[balancer.service]))
    return behaves_like_server(balancer, stack.composition.image_of(balancer.service)) and not has_drop_ins


def list_line_changes(stack: Parts, balancer: BalancerSpec, files: Sequence[ConfigFile]) -> list[LineChange]:
    composition = stack.composition
    image = composition.image_of(balancer.service)
    open_files = composition.get_open_files(balancer)
    broker_ports = amqp_ports(stack.config_files.values())
    finder = _get_gap_finder(stack, balancer.service)
    if finder is None:
        return list_changes(balancer, files, broker_ports, image, open_files)
    # A partner's gap must not replace this balancer's check of the same name if that one is known to be wrong.
    wrong_checks = {name for name, call in finder.scripts.checks.items() if finder.scripts.proves_failure(call)}
    replaced = stack.replaced_checks - wrong_checks
    return [*list_changes(balancer, files, broker_ports, image, open_files, replaced), *finder.redirect_errors(files)]


def _get_gap_finder(stack: Parts, service: str) -> GapFinder | None:
    finders = stack.upkeep.gap_finders if stack.upkeep else ()
    return next((finder for finder in finders if finder.balancer.service == service), None)


def adapt_files(stack: Parts, service: str, files: Sequence[ConfigFile]) -> list[ConfigFile]:
    """Return all files of a member as its container gets them."""
    member = stack.topology.member(service)
    if isinstance(member, BrokerSpec):
        return list(files)
    adapted = []
    for file in apply_changes(files, list_line_changes(stack, member, files)):
        if file.target == BALANCER_TARGETS["haproxy.cfg"] and _has_page_in_main_file(stack, member):
            page = render_stats_config("stats", stack.secrets.statistics).encode()
            file = replace(file, content=file.content + adaptation.ADDED + page)
        adapted.append(file)
    return adapted


def copy_broker_files(stack: Parts, service: str, files: Sequence[ConfigFile]) -> None:
    """Copy the configuration, the Erlang cookie and the administrator's password into a broker's container."""
    uid, gid = read_broker_ids(stack, service)
    member = stack.topology.member(service)
    cookie_files = [file for file in files if file.target.endswith(COOKIE_SUFFIX) and not isinstance(file, ImageFile)]
    other_files = [file for file in files if file not in cookie_files]

    secrets = [FileToPut("/run/rmqha/admin", stack.secrets.admin.encode(), 0o444)]
    for file in cookie_files:
        secrets.append(FileToPut(file.target, file.content, mode=0o400, uid=uid, gid=gid))
    cookie = _choose_cookie(stack, member, files)
    if cookie:
        secrets.append(FileToPut(DATA + COOKIE_SUFFIX, cookie.encode(), mode=0o400, uid=uid, gid=gid))

    _copy_member_files(stack, member, secrets, other_files)
    adaptation.restore_upstream_default(stack, service, files)


def _choose_cookie(stack: Parts, broker: Member, files: Sequence[ConfigFile]) -> str | None:
    """Return the cookie for which the run has to create a file, if any."""
    if stack.configuration.deployment.needs_cookie:
        return stack.secrets.cookie
    if any(file.target.endswith(COOKIE_SUFFIX) for file in files):
        return None
    # Erlang needs the file even beside the variable. If a start script's rabbitmqctl creates it first, as root,
    # the boot fails.
    return dict(broker.environment).get(COOKIE)


def read_broker_ids(stack: Parts, service: str) -> tuple[int, int]:
    """Return the UID and GID of the broker's process. An entrypoint that starts as root switches to rabbitmq."""
    uid, gid = read_owner(stack.engine, service)
    if uid == ROOT_ID:
        return read_user_ids(stack.engine, service, BROKER_USER)
    return uid, gid


def _copy_member_files(stack: Parts, member: Member, secrets: Sequence[FileToPut], files: Sequence[ConfigFile]) -> None:
    service = member.service
    engine = stack.engine
    uid, gid = read_owner(engine, service)
    volumes: Sequence[str] = ()
    if uid != ROOT_ID:
        volumes = stack.configuration.deployment.services[service].volumes

    copies = list_copies(adapt_files(stack, service, files), (uid, gid), volumes)
    engine.put(service, [*secrets, *copies])  # in this order, a file of the user replaces one of the run
    if finder := _get_gap_finder(stack, service):
        errors_file = FileToPut(ERRORS_FILE, b"", mode=0o666)  # the scripts may run as any user
        engine.put(service, [errors_file, *finder.list_stand_ins()])
    supply_named_files(stack, member, files)
    adaptation.adapt_member(stack, service)


def supply_named_files(stack: Parts, member: Member, files: Sequence[ConfigFile]) -> None:
    """Give a member the accounts, folders and certificates that its files name, and that only its server has."""
    service = member.service
    engine = stack.engine
    image = stack.composition.image_of(service)
    supply_host(member, files, image, read=partial(engine.read, service), put=partial(engine.put, service))
    generate_certificates(
        member,
        files,
        has=lambda path: engine.holds(service, path),
        put=lambda generated: engine.put(service, generated),
        provide=lambda: adaptation.provide_certificates(stack),
        holds_generated_key=lambda path: adaptation.holds_generated_key(stack, service, path),
    )


def find_changed_files(stack: Parts, member: str) -> list[str]:
    """Return the paths in a member's container whose content differs from the run's configuration."""
    rewritten = adaptation.list_rewritten_files(stack, member)
    files = [file for file in adapt_files(stack, member, stack.config_files[member]) if file.target not in rewritten]
    contents = {file: stack.engine.read(member, file.target) for file in files}
    changed = []
    for file, content in contents.items():
        without_additions, _, _ = content.partition(adaptation.ADDED)
        if file.content not in (content, without_additions):
            changed.append(file.target)
    return changed


def require_unchanged_files(stack: Parts) -> None:
    """Raise UserInputError if a member's entrypoint has overwritten its files. A start script may do so."""
    if stack.configuration.deployment.allows_start_scripts:
        return
    members = list(stack.config_files)
    with ThreadPoolExecutor(max_workers=len(members)) as pool:  # sequential reads take 1.3 s
        changes = list(pool.map(lambda member: find_changed_files(stack, member), members))
    for member, changed in zip(members, changes, strict=True):
        if changed:
            raise UserInputError(
                f"configuration of {member}",
                f"modified files after startup ({', '.join(changed)})",
                "the supplied files, unchanged",
                "use an image, entrypoint and command that do not rewrite them",
            )
