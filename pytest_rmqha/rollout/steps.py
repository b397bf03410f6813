"""Plans the steps that take a running stack from one configuration to another. Only what differs is touched."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.deployment import ImageFile, Service
from pytest_rmqha.location import Location
from pytest_rmqha.topology import HAPROXY, BalancerSpec

KEEPALIVED = "keepalived"
DEFINITIONS, PROXIES, BROKERS = PHASES = range(3)
DRAIN = ("rabbitmq-upgrade await_online_quorum_plus_one", "rabbitmq-upgrade drain")
REVISE_CHANGE = "Correct or revert this change. If it is right, apply it in a maintenance window instead of under load."


@dataclass(frozen=True)
class RolloutStep:
    """One step, in one of ``PHASES``. An import has no ``member``.

    ``files`` are copied and the paths in ``removed`` deleted. Then the programs in ``reloads`` are reloaded; without any, the
    member is restarted, in a new container if the step ``recreates`` it. ``locations`` are the first changed lines.
    """

    phase: int
    member: str
    commands: tuple[str, ...]
    files: tuple[ConfigFile, ...] = ()
    removed: tuple[str, ...] = ()
    reloads: tuple[str, ...] = ()
    recreates: bool = False
    locations: tuple[Location, ...] = ()

    def __str__(self) -> str:
        if self.phase == DEFINITIONS:
            return "import the definitions"
        if self.reloads:
            return f"reload {' and '.join(self.reloads).replace(HAPROXY, 'HAProxy')} on {self.member}"
        return f"{'drain and ' * (self.phase == BROKERS)}{'recreate' if self.recreates else 'restart'} {self.member}"


def plan_steps(old: Configuration, new: Configuration) -> list[RolloutStep]:
    """Return the import, then a step for each proxy and broker that changes."""
    steps = [_plan_import(old, new), *(_plan_proxy(old, new, proxy) for proxy in new.topology.balancers)]
    steps += [_plan_broker(old, new, broker.service) for broker in new.topology.brokers]
    return [step for step in steps if step is not None]


def plan_start(step: RolloutStep, configuration: Configuration) -> RolloutStep:
    """Adapt a step to a member that has exited: it cannot reload, and only a new container loses the removed files."""
    step = replace(step, reloads=(), recreates=step.recreates or bool(step.removed))
    proxy = next((one for one in configuration.topology.balancers if one.service == step.member), None)
    units = _list_units(configuration, proxy) if proxy else "rabbitmq-server"
    return replace(step, commands=(_format_restart(configuration, step, units),))


def list_obstacles(old: Configuration, new: Configuration) -> list[str]:
    """Return the differences that cannot be applied to a running stack, because the run's hosts and clients depend on them."""
    if old.topology != replace(new.topology, name=old.topology.name, images=old.topology.images):
        return ["the members, their addresses or the entry point"]
    pairs = {
        "the hosts' names, interfaces or kernel settings": (old.topology.hosts, new.topology.hosts),
        "the images": (old.topology.images, new.topology.images),
        "the node names": (old.node_names, new.node_names),
        "the port that clients connect to": (old.services.front, new.services.front),
        "the management API's endpoint": (old.services.management, new.services.management),
    }
    for member in new.members:
        before, after = _get_service(old, member), _get_service(new, member)
        pairs[f"the volumes of {member}"] = (before.volumes, before.hidden), (after.volumes, after.hidden)
    return [name for name, (before, after) in pairs.items() if before != after]


def _get_service(configuration: Configuration, member: str) -> Service:
    return configuration.deployment.services[member] if configuration.deployment else Service()


def _plan_import(old: Configuration, new: Configuration) -> RolloutStep | None:
    files = new.definitions
    if [file.content for file in files] == [file.content for file in old.definitions]:
        return None
    commands = tuple(f"rabbitmqctl import_definitions {shlex.quote(file.target or file.name)}" for file in files)
    return RolloutStep(DEFINITIONS, "", commands, tuple(files), locations=tuple(_locate(old.definitions, files)))


def _compare(old: Configuration, new: Configuration, member: str, phase: int) -> RolloutStep | None:
    """Return a restart if the member changes. Definitions do not count, because they are imported."""
    imported = {file.target for file in (*old.definitions, *new.definitions)}
    before, after = ({f.target: f for f in one.members[member] if f.target not in imported} for one in (old, new))
    changed = tuple(
        file
        for path, file in after.items()
        if path not in before or (file.content, file.mode) != (before[path].content, before[path].mode)
    )
    removed = tuple(sorted(path for path in before.keys() - after.keys() if not path.endswith("/")))  # folders stay
    recreates = _describe_container(_get_service(old, member)) != _describe_container(_get_service(new, member))
    if not (changed or removed or recreates):
        return None
    return RolloutStep(phase, member, (), changed, removed, (), recreates, tuple(_locate(before.values(), changed)))


def _describe_container(service: Service) -> object:
    build = service.build and (service.build.dockerfile, service.build.arguments, service.build.target)
    built_in = {file.target: file.content for file in service.files if isinstance(file, ImageFile)}
    return service.settings, service.restart, build, built_in


def _plan_broker(old: Configuration, new: Configuration, member: str) -> RolloutStep | None:
    step = _compare(old, new, member, BROKERS)
    return step and replace(step, commands=(*DRAIN, _format_restart(new, step, "rabbitmq-server")))


def _plan_proxy(old: Configuration, new: Configuration, proxy: BalancerSpec) -> RolloutStep | None:
    step = _compare(old, new, proxy.service, PROXIES)
    if step is None:
        return None
    files = [*old.members[proxy.service], *new.members[proxy.service]]
    readers = [_find_readers(path, files) for path in (*(file.target for file in step.files), *step.removed)]
    if step.recreates or not all(readers) or not _can_reload(old, proxy):
        return replace(step, commands=(_format_restart(new, step, _list_units(new, proxy)),))
    reloads = tuple(sorted(set().union(*readers)))
    if _is_container(new, step.member) and reloads == (HAPROXY,):
        return replace(step, reloads=reloads, commands=(f"docker compose kill -s USR2 {shlex.quote(step.member)}",))
    return replace(step, reloads=reloads, commands=tuple(f"systemctl reload {program}" for program in reloads))


def _list_units(configuration: Configuration, proxy: BalancerSpec) -> str:
    return f"{proxy.program} {KEEPALIVED}" if configuration.topology.vip else proxy.program


def _find_readers(path: str, files: Sequence[ConfigFile]) -> set[str]:
    """Return the programs that read a file when they reload. Without any, only a restart is certain to apply it."""
    naming = [file.target for file in files if any(path in line for _, line in file.bare_lines)]
    return {program for program in (HAPROXY, KEEPALIVED) if any(f"/etc/{program}/" in at for at in (path, *naming))}


def _can_reload(configuration: Configuration, proxy: BalancerSpec) -> bool:
    """Return whether HAProxy runs in master-worker mode, as it does under the entrypoints of its images."""
    settings = _get_service(configuration, proxy.service).settings
    words = [*(settings.get("entrypoint", ["-W"]) or ()), *(settings.get("command") or ())]
    return proxy.program == HAPROXY and any(word.startswith("-W") for word in words)


def _is_container(configuration: Configuration, member: str) -> bool:
    service = _get_service(configuration, member)
    return bool(service.image or service.build)


def _format_restart(configuration: Configuration, step: RolloutStep, units: str) -> str:
    if not _is_container(configuration, step.member):
        return f"systemctl restart {units}"
    return f"docker compose {'up -d --build --no-deps' if step.recreates else 'restart'} {shlex.quote(step.member)}"


def _locate(old: Iterable[ConfigFile], new: Iterable[ConfigFile]) -> Iterator[Location]:
    before = {file.target or file.name: file.lines for file in old}
    for file in new:
        lines, earlier = file.lines, before.get(file.target or file.name, [])
        if index := next((n for n, line in enumerate(lines, 1) if earlier[n - 1 : n] != [line]), 0):
            text = "the first line that this step changes"  # the line itself may be a secret
            yield Location(str(file.origin), index, text, fix=REVISE_CHANGE)
