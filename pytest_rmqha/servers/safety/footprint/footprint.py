"""Reads from a running host what each kind of fault would reach there besides the stack.

That is the fault's *footprint*. For example, killing an HAProxy that also serves a database reaches the database's
frontend. ``policy`` permits a fault only if the operator has agreed to its whole footprint.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.formats.config_file import find_haproxy_config
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, is_ipv4
from pytest_rmqha.servers.collect.processes import (
    SYSTEMD_PID,
    Process,
    Processes,
    Socket,
    list_ancestors,
    list_dependents,
    list_handlers,
    list_requirements,
    read_connections,
    read_listeners,
    read_private_listeners,
    read_processes,
    read_units,
)
from pytest_rmqha.servers.collect.programs import HAPROXY, KEEPALIVED, LAUNCHER, RABBITMQ, is_instance
from pytest_rmqha.servers.safety.affected import Affected, make_affected, name_unit
from pytest_rmqha.servers.safety.footprint import reboot
from pytest_rmqha.servers.safety.footprint.balancing import (
    BrokerEndpoints,
    Frontend,
    VirtualRouters,
    find_foreign_frontends,
    read_virtual_routers,
)
from pytest_rmqha.servers.safety.footprint.pending_updates import list_kernel_update, list_program_update
from pytest_rmqha.servers.safety.footprint.unmanaged import NETWORK_SETTINGS, list_unmanaged
from pytest_rmqha.servers.server import Server

PROGRAM_FAULTS = {RABBITMQ: FaultKind.BROKER, HAPROXY: FaultKind.HAPROXY, KEEPALIVED: FaultKind.KEEPALIVED}
SYSTEM_PROGRAMS_ON_LOOPBACK = frozenset({"exim4", "exim", "master", "sendmail", "rsyslogd", "syslog-ng", "cupsd"})
"""Mail and log daemons serve other hosts unless they listen only on loopback. ``master`` is Postfix."""
SYSTEM_PORTS = frozenset({22, 111, 4369})
"""systemd may hold the sockets of sshd, rpcbind and epmd."""
X11_PORTS = range(6010, 6100)
MANAGERS = {"pacemakerd": "pacemaker", "monit": "monit"}
"""The programs that supervise other services, by the name of their process."""
BROKER_HELPERS = frozenset({LAUNCHER, "epmd", "erl_child_setup"})
PORT_PROGRAMS = frozenset({"inet_gethost", "memsup", "cpu_sup", "heart"})
"""The lasting programs that Erlang starts for the broker. Its disk monitors also keep a shell, which runs df."""
MAX_SCRIPT_AGE = 30
"""Seconds after which a child of one of the programs no longer counts as one of its checks or notifications."""
TOOL_NODE = re.compile(r"rabbitmqcli|rabbitmq_?prelaunch|c\d+$|epmd-starter")
"""Matches the short-lived Erlang nodes of RabbitMQ's own tools, such as ``rabbitmqcli-512-rabbit``."""

# Reads lines such as "2: eth0 inet 192.0.2.9/24 scope global eth0", and prints "192.0.2.9".
# It skips the first address of each interface ($2), and those from DHCP.
_SELECT_FURTHER_ADDRESSES = r"""awk 'seen[$2]++ && !/ dynamic / && / scope global / {sub(/\/.*/, "", $4); print $4}'"""
_ESCAPED_ADDRESS = r"""$(echo "$address" | sed 's/\./[.]/g')"""  # 192[.]0[.]2[.]9
# Matches "address 192.0.2.9/24", but neither 192.0.2.90 nor a comment.
_LINE_WITH_ADDRESS = rf"^[^#]*(^|[^0-9.]){_ESCAPED_ADDRESS}([^0-9]|\$)"
ADDRESSES_SCRIPT = f"""
addresses=$(ip -4 -o addr show) || exit 1
further=$(echo "$addresses" | {_SELECT_FURTHER_ADDRESSES}) || exit 1
for address in $further; do
  grep -RqsE "{_LINE_WITH_ADDRESS}" {NETWORK_SETTINGS} || echo "$address"
done
"""
"""Prints the further addresses of an interface that neither DHCP nor a file of the network configuration has added."""
STOP_HOOKS_SCRIPT = r"""paths=$(systemctl show --value -p DropInPaths -- "$1") || exit 1
for path in $paths; do
  grep -lE '^[[:space:]]*ExecStop(Post)?[[:space:]]*=[[:space:]]*[^[:space:]]' "$path" || [ $? = 1 ] || exit 1
done
"""
"""Prints the drop-ins of a unit that add a command to its stop. It omits the commands, which may hold secrets."""


Footprint = Mapping[FaultKind, frozenset[Affected]]


@dataclass(frozen=True)
class FootprintReader:
    """Reads the footprints on one host. Its files are those in effect, because a run refuses any others."""

    server: Server
    files: Configuration
    balancer: str | None
    """The host's service among the balancers. It is None if the host is not a balancer."""
    brokers: BrokerEndpoints

    def read_routers(self) -> VirtualRouters | None:
        """Return what keepalived manages, or None unless the host is a balancer of a stack with a VIP."""
        vip = self.files.topology.vip
        if not (self.balancer and vip):
            return None
        return read_virtual_routers(self.files.members[self.balancer], self.server.survey.name, vip)

    @property
    def has_check_on_brokers(self) -> bool:
        """Whether HAProxy's health page can fail when the brokers do, so that keepalived would give up its VIPs."""
        if not self.balancer:
            return False
        haproxy = find_haproxy_config(self.files.members[self.balancer])
        return haproxy is not None and any(section.find_last("monitor", "fail") for section in read_sections(haproxy))

    def list_unexplained_addresses(self) -> list[str]:
        """Return the addresses that something unknown has added, such as a cluster manager."""
        routers = self.read_routers()
        explained = {member.address for member in self.files.topology.members}
        if routers:
            explained |= routers.addresses
        return [address for address in self.server.ssh.must(ADDRESSES_SCRIPT).split() if address not in explained]

    def read(self) -> Footprint:
        """Return what each kind of fault that the host can have would reach. Raise ToolFailed if it cannot be read."""
        processes = read_processes(self.server.ssh)
        listeners = read_listeners(self.server.ssh)
        footprint: dict[FaultKind, frozenset[Affected]] = {}
        if RABBITMQ in self.server.survey.programs:
            erlang_nodes = frozenset(self._list_erlang_nodes())
            footprint[FaultKind.LINKS] = erlang_nodes
            footprint[FaultKind.BROKER] = erlang_nodes.union(self._list_restart_effects(RABBITMQ, processes))
        if self.balancer:
            footprint |= self._read_balancer(self.balancer, processes, listeners)

        # A supervisor such as Pacemaker may react to a fault of any kind.
        managers = frozenset(_list_managers(processes))
        footprint = {kind: affected | managers for kind, affected in footprint.items()}

        # A fault of the whole host reaches all of the above, and everything else that runs there.
        all_listeners = [*listeners, *read_private_listeners(self.server.ssh)]
        everything = self._read_rest_of_host(processes, all_listeners).union(*footprint.values())
        footprint[FaultKind.HOST] = everything
        footprint[FaultKind.REBOOT] = everything
        return footprint

    def read_couplings(self) -> dict[FaultKind, set[FaultKind]]:
        """Return the further faults that each causes on this host, because systemd stops one program with another."""
        units = {PROGRAM_FAULTS[name]: program.unit for name, program in self.server.survey.programs.items()}
        couplings = {}
        for kind, unit in units.items():
            dependents = list_dependents(self.server.ssh, unit)
            couplings[kind] = {other for other, other_unit in units.items() if other_unit in dependents}
        return couplings

    def _read_rest_of_host(self, processes: Processes, listeners: Sequence[Socket]) -> frozenset[Affected]:
        """Return what a reboot would interrupt, end, start or deploy besides the stack's programs."""
        affected = set(self._list_foreign_listeners(processes, listeners))
        affected.update(_list_containers(processes))
        listening = {pid for listener in listeners for pid in listener.pids}
        affected.update(reboot.list_effects(self.server.ssh, processes, self._list_own_units(), listening))
        affected.update(list_unmanaged(self.server.ssh))
        affected.update(list_kernel_update(self.server.survey))
        for address in self.list_unexplained_addresses():
            affected.add(name_address(address, "an address that no file explains"))
        return frozenset(affected)

    def _read_balancer(self, service: str, processes: Processes, listeners: Sequence[Socket]) -> Footprint:
        """Return what the faults of HAProxy, keepalived and VRRP would reach."""
        haproxy = self.server.haproxy
        files = self.files.members[service]
        frontends = find_foreign_frontends(haproxy.read_frontends(), files, haproxy.addresses(), self.brokers)
        haproxy_footprint = {_name_frontend(frontend) for frontend in frontends}
        haproxy_footprint.update(self._list_restart_effects(HAPROXY, processes))
        routers = self.read_routers()
        if routers is None:
            return {FaultKind.HAPROXY: frozenset(haproxy_footprint)}

        vip_footprint = self._read_vip_footprint(routers, frontends, processes, listeners)
        keepalived_footprint = vip_footprint.union(
            _list_managed_by_keepalived(routers), self._list_restart_effects(KEEPALIVED, processes)
        )

        # keepalived may react to the loss of HAProxy.
        haproxy_footprint |= vip_footprint
        haproxy_footprint.update(_list_tracking_instances(routers))
        return {
            FaultKind.HAPROXY: frozenset(haproxy_footprint),
            FaultKind.KEEPALIVED: frozenset(keepalived_footprint),
            FaultKind.VRRP: frozenset(vip_footprint),
        }

    def _read_vip_footprint(
        self, routers: VirtualRouters, frontends: Sequence[Frontend], processes: Processes, listeners: Sequence[Socket]
    ) -> set[Affected]:
        """Return what a move of the VIP would interrupt."""
        vip = str(self.files.topology.vip)
        used_ports = {connection.port for connection in read_connections(self.server.ssh, vip)}
        at_vip = [listener for listener in listeners if listener.address == vip or listener.port in used_ports]

        affected = {*self._list_moving_with_vip(routers), *self._list_foreign_listeners(processes, at_vip)}
        if self.server.ssh.port in used_ports:  # the run's own sessions may be among them
            affected.add(make_affected("service", "ssh", "has sessions through the VIP"))
        for frontend in frontends:
            if _may_serve_at(vip, frontend, routers, used_ports):
                affected.add(_name_frontend(frontend))
        return affected

    def _list_moving_with_vip(self, routers: VirtualRouters) -> Iterator[Affected]:
        """Yield the addresses, VRRP instances and virtual servers that fail over together with the VIP."""
        for address in routers.own.vips - {self.files.topology.vip}:
            yield name_address(address, f"another address of the VRRP instance {routers.own.name}")
        for other in routers.others:
            if other.name in routers.coupled:
                yield name_instance(other)
        for virtual_server in routers.virtual_servers:
            address, _, _ = virtual_server.partition(":")
            stays_in_place = address in routers.addresses - routers.own.vips
            if not stays_in_place:
                yield _name_virtual_server(virtual_server)

    def _list_erlang_nodes(self) -> Iterator[Affected]:
        """Yield the other Erlang nodes on the host.

        They depend on the same epmd, whose port a partition blocks and which may run in the broker's unit.
        """
        survey = self.server.survey
        nodes = survey.broker["erlang_nodes"]
        if nodes is None:
            yield make_affected("erlang", "unknown", "epmd did not list the Erlang nodes, so there may be others")
            return
        for node in nodes:
            if node != survey.node.partition("@")[0] and not TOOL_NODE.match(node):
                yield make_affected("erlang", node, "another Erlang node")

    def _list_restart_effects(self, program: str, processes: Processes) -> Iterator[Affected]:
        """Yield the other processes of the program's unit, the units that stop or start with it, and its update."""
        programs = self.server.survey.programs
        unit = programs[program].unit
        for process in processes.values():
            if process.unit == unit and not _belongs_to(program, process, processes):
                yield make_affected("process", process.name, f"runs in {unit}")
        own_units = self._list_own_units()
        dependents = [name for name in list_dependents(self.server.ssh, unit) if not name.endswith(".target")]
        for dependent in read_units(self.server.ssh, set(dependents) - own_units):
            description = f"stops with {unit}"
            if dependent.is_transient:
                description += " and CANNOT BE STARTED AGAIN, because systemd discards a transient unit"
            yield name_unit(dependent.name, description)
        for ended in read_units(self.server.ssh, [unit, *dependents]):
            for action in ended.host_actions:
                yield make_affected("action", action, f"systemd ENDS EVERYTHING ON THE HOST when {ended.name} ends")
        for path in self.server.ssh.must(STOP_HOOKS_SCRIPT, unit).split():
            yield make_affected("hook", program, f"{path} runs a command of unknown effect when {unit} stops")
        yield from self._list_started_units(unit, dependents)
        yield from list_program_update(self.server.survey, program, processes)

    def _list_started_units(self, unit: str, dependents: Sequence[str]) -> Iterator[Affected]:
        """Yield the stopped units that the end of this unit and its dependents would start, and those of their heal."""
        own_units = self._list_own_units()
        handlers = list_handlers(self.server.ssh, [unit, *dependents])
        for name in handlers:
            if name not in own_units:
                yield name_unit(name, f"starts when {unit} fails or stops")

        # The heal starts the dependents too. Each unit starts with all that it requires.
        requirements = list_requirements(self.server.ssh, [unit, *dependents, *handlers])
        for requirement in reboot.list_stopped(requirements):
            is_boot_task = requirement.has_finished and requirement.is_from_package
            if requirement.name not in {*own_units, *handlers} and not is_boot_task:
                yield name_unit(requirement.name, f"is stopped, and starts with {unit}")

    def _list_foreign_listeners(self, processes: Processes, listeners: Sequence[Socket]) -> Iterator[Affected]:
        """Yield the owners of these sockets, except the stack's programs and those of the system."""
        own_units = self._list_own_units()
        system_ports = SYSTEM_PORTS | {self.server.ssh.port}
        for listener in listeners:
            owner = _find_owner(listener, processes)
            if owner is not None:
                is_exempt = owner.unit in own_units or _is_system_program(owner, listener, processes)
                if not is_exempt:
                    yield make_affected("service", _get_service_name(owner), f"listens on port {listener.port}")
            if _is_of_systemd_or_kernel(listener) and listener.port not in system_ports:
                yield make_affected("port", str(listener.port), "a socket of systemd or the kernel")

    def _list_own_units(self) -> set[str]:
        """Return the units of the host's roles. A keepalived on a host that is not a balancer is foreign."""
        programs = []
        if RABBITMQ in self.server.survey.programs:
            programs.append(RABBITMQ)
        if self.balancer:
            programs.append(HAPROXY)
            if self.files.topology.vip:
                programs.append(KEEPALIVED)
        return {self.server.survey.programs[program].unit for program in programs}


def _may_serve_at(vip: str, frontend: Frontend, routers: VirtualRouters, used_ports: Collection[int]) -> bool:
    """Return whether clients may reach the frontend through the VIP, so that its move would disconnect them."""
    if not frontend.binds:  # without known addresses, it may listen anywhere
        return True
    for host, port in frontend.binds:
        if host in WILDCARD_HOSTS:
            if not routers.others:  # the host has no other VIP
                return True
            # The host has another VIP. If nobody is connected through ours, the clients are taken to use the other.
            if not port.isdecimal() or int(port) in used_ports:
                return True
        elif host == vip or not is_ipv4(host):  # a name may resolve to the VIP
            return True
    return False


def _belongs_to(program: str, process: Process, processes: Processes) -> bool:
    """Return whether a process in the program's unit is the program itself, or one of its helpers."""
    if is_instance(process, program):
        return True
    ancestors = list(list_ancestors(process, processes))
    if program == RABBITMQ:
        is_expected = process.name in PORT_PROGRAMS or process.name == "sh" or process.age < MAX_SCRIPT_AGE
        is_port_program = is_expected and any(ancestor.name == "erl_child_setup" for ancestor in ancestors)
        is_start_script = process.name in ("sh", "su", "runuser") and _has_broker_below(process, processes)
        return process.name in BROKER_HELPERS or is_port_program or is_start_script
    return process.age < MAX_SCRIPT_AGE and any(is_instance(ancestor, program) for ancestor in ancestors)


def _has_broker_below(process: Process, processes: Processes) -> bool:
    brokers = [other for other in processes.values() if other.is_broker]
    return any(process in list_ancestors(broker, processes) for broker in brokers)


def _find_owner(listener: Socket, processes: Processes) -> Process | None:
    """Return the first process other than systemd that holds the socket."""
    for pid in listener.pids:
        if pid in processes and pid != SYSTEMD_PID:
            return processes[pid]
    return None


def _is_of_systemd_or_kernel(listener: Socket) -> bool:
    """Return whether systemd alone holds the socket, or the kernel serves other hosts on it, as it does for NFS."""
    if listener.pids:
        return listener.pids == (SYSTEMD_PID,)
    return not listener.is_loopback


def _is_system_program(process: Process, listener: Socket, processes: Processes) -> bool:
    parent = processes.get(process.parent)
    if parent is not None and {process.name, parent.name} <= reboot.SSH_SERVERS:  # a session listens for a tunnel
        return listener.port in X11_PORTS
    is_local_daemon = listener.is_loopback and process.name in SYSTEM_PROGRAMS_ON_LOOPBACK
    return process.name in reboot.SYSTEM_PROGRAMS or is_local_daemon


def _get_service_name(process: Process) -> str:
    return process.unit.removesuffix(".service") if process.unit.endswith(".service") else process.name


def _list_containers(processes: Processes) -> Iterator[Affected]:
    """Yield the containers and virtual machines, whose sockets the host's own list does not show."""
    for process in processes.values():
        parent = processes.get(process.parent)
        if process.is_in_container and parent is not None and not parent.is_in_container:
            yield make_affected("container", process.name, "a container")
        elif process.unit.startswith("machine-qemu"):
            yield make_affected("container", process.name, "a virtual machine")


def _list_managers(processes: Processes) -> Iterator[Affected]:
    for process in processes.values():
        if process.name in MANAGERS and not process.is_in_container:
            yield make_affected("manager", MANAGERS[process.name], "may react to any fault on its host")


def _list_tracking_instances(routers: VirtualRouters) -> Iterator[Affected]:
    """Yield the other VRRP instances that have a check. What a script checks is unknown, so it may be HAProxy."""
    for other in routers.others:
        if other.name in routers.tracking:
            yield name_instance(other)


def _list_managed_by_keepalived(routers: VirtualRouters) -> Iterator[Affected]:
    for other in routers.others:
        yield name_instance(other)
    for virtual_server in routers.virtual_servers:
        yield _name_virtual_server(virtual_server)
    for address in routers.static_addresses:
        yield name_address(address, "a static address of keepalived")


def name_instance(instance: VrrpInstance) -> Affected:
    addresses = ", ".join(sorted(instance.vips)) or "no address"
    return make_affected("vrrp", instance.name, f"a VRRP instance with {addresses}")


def name_address(address: str, description: str) -> Affected:
    return make_affected("address", address, description)


def _name_virtual_server(name: str) -> Affected:
    return make_affected("virtual-server", name, "a virtual server of keepalived")


def _name_frontend(frontend: Frontend) -> Affected:
    binds = ", ".join(f"{host}:{port}" for host, port in frontend.binds)
    description = f"an HAProxy frontend on {binds}" if binds else "an HAProxy frontend"
    return make_affected("frontend", frontend.name, description)
