"""Five hosts that run nothing, but answer the commands with which a run inspects servers.

Tests change their attributes.
"""

import json
from dataclasses import dataclass, field
from types import SimpleNamespace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.servers.collect import processes, programs, survey
from pytest_rmqha.servers.safety import foreign_state
from pytest_rmqha.servers.safety.consent import inspect_servers
from pytest_rmqha.servers.safety.footprint import footprint, pending_updates, reboot
from pytest_rmqha.servers.safety.footprint.standby import STATE_CHANGES_SCRIPT
from pytest_rmqha.servers.server import Server
from tests.support.doubles.fake_servers import BROKERS, FakeConnection, encode, format_facts, make_facts

BALANCERS = {"edge1": "198.18.70.21", "edge2": "198.18.70.22"}
VIP = "198.18.70.100"
OTHER_VIP = "198.18.70.101"
DATABASE_HOST = "198.18.70.50"
HAPROXY_CFG = "defaults\n  mode tcp\nlisten amqp\n  bind *:5672\n"
STATUS_PAGE = "frontend alive\n  mode http\n  bind 127.0.0.1:8405\n  monitor-uri /alive\n"
SERVERS_STATE = "1\n# be_id be_name srv_name srv_admin_state srv_uweight srv_iweight srv_agent_state\n"


def format_instance(name, router_id, address, more=""):
    return (
        f"vrrp_instance {name} {{\n virtual_router_id {router_id}\n virtual_ipaddress {{\n  {address}\n }}\n{more}}}\n"
    )


def make_queue(**changes):
    """Return an empty, durable classic queue on mq1, as the broker describes it."""
    queue = {"vhost": "/", "name": "jobs", "type": "classic", "node": "rabbit@mq1", "durable": True}
    return queue | {"messages": 0, "messages_persistent": 0} | changes


@dataclass
class FakeProcess:
    name: str
    unit: str
    parent: int = 1
    age: int = 500
    namespace: int = 1
    traits: tuple = ("alive",)  # the further lines that the host prints for it


@dataclass
class FakeHost:
    """The state of one host, which the ``format_*`` methods render as command output.

    ``units`` has each unit's properties, and ``listeners`` the process of each "address:port".
    """

    name: str
    addresses: list
    processes: dict = field(default_factory=lambda: {1: FakeProcess("systemd", "init.scope", parent=0)})
    units: dict = field(default_factory=dict)
    listeners: dict = field(default_factory=dict)
    connections: list = field(default_factory=list)
    unexplained: list = field(default_factory=list)
    frontends: dict = field(default_factory=dict)
    servers: dict = field(default_factory=dict)
    facts: dict = field(default_factory=dict)
    restart_facts: dict = field(
        default_factory=lambda: {
            "enabled_plugins": [],
            "running_plugins": [],
            "limits": [],
            "added_ports": [],
            "traced_vhosts": [],
        }
    )
    answers: dict = field(default_factory=dict)
    ruleset: str = ""
    iptables: str = ""
    has_vrrp_file: bool = False
    keepalived_log: list = field(default_factory=lambda: ["(rabbitmq) Entering BACKUP STATE (init)"])
    own_shells: list = field(default_factory=list)
    peer_address: str = "198.18.70.2"

    def start(self, pid, name, unit, *, listen="", **process):
        """Add a process. The first one of a unit is its main process."""
        self.processes[pid] = FakeProcess(name, unit, **process)
        self.units.setdefault(unit, {"MainPID": pid})
        if listen:
            self.listeners[listen] = pid

    def add_server(self, name, address, status="UP", flags=0, weight=1):
        self.servers[name] = SimpleNamespace(address=address, status=status, flags=flags, weight=weight)

    def format_host(self, *_):
        lines = [f"name {self.name}", "system Debian", *(f"address {address} eth0" for address in self.addresses)]
        return "\n".join([*lines, "vrrp" if self.has_vrrp_file else ""])

    def format_processes(self, *_):
        lines = []
        for pid, process in self.processes.items():
            lines.append(f"process {pid} {process.parent} 0 {process.age} {process.namespace} {process.name}")
            lines.append(f"cgroup /proc/{pid}/cgroup:0::/system.slice/{process.unit}")
            lines += [f"{trait} {pid}" for trait in process.traits]
            if process.name == "beam.smp":
                lines.append(f"broker {pid}")
        return "\n".join(lines)

    def format_units(self, *command):
        blocks = []
        for name in command[command.index("--") + 1 :]:
            properties = {"Id": name, "ActiveState": "active" if name in self.units else "inactive"}
            properties["UnitFileState"] = "enabled"
            if name == "default.target":
                enabled = [unit for unit, values in self.units.items() if "UnitFileState" not in values]
                properties["Requires"] = " ".join(enabled)
            properties |= self.units.get(name, {})
            blocks.append("\n".join(f"{key}={value}" for key, value in properties.items()))
        return "\n\n".join(blocks)

    def format_listeners(self, *_):
        lines = []
        for address, pid in self.listeners.items():
            owner = f'users:(("x",pid={pid},fd=3))' if pid else ""
            lines.append(f"tcp LISTEN 0 128 {address} *:* {owner}")
        return "\n".join(lines)

    def format_statistics(self, *_):
        lines = ["# pxname,svname,status,check_status,addr"]
        lines += [f"{name},FRONTEND,{status},," for name, status in self.frontends.items()]
        for name, server in self.servers.items():
            lines.append(f"{name.replace('/', ',')},{server.status},L4OK,{server.address}")
        return "\n".join(lines)

    def format_server_states(self, *_):
        rows = [f"1 {name.replace('/', ' ')} {row.flags} {row.weight} 1 0\n" for name, row in self.servers.items()]
        return SERVERS_STATE + "".join(rows)


class FakeSite:
    """A site of brokers and balancers. The texts ``haproxy`` and ``keepalived`` are added to each balancer's files."""

    def __init__(self, folder, brokers=3, balancers=2):
        self.folder = folder
        self.haproxy = ""
        self.keepalived = ""
        self.own_instance = ""  # additional lines in the VRRP instance of the VIP
        self.queues = []
        self.transient_exchanges = []
        self.counters = []
        self.blind_nodes = []
        self.crashed_agents = []  # the answers to successive attempts to start them
        self.stopped_brokers = []  # likewise
        self.definitions = {"vhosts": [{"name": "/"}]}
        self.boot = {"has_url": False, "skips_unchanged": False, "files": []}
        self.strategy = "pause_minority"
        self.brokers = dict(list(BROKERS.items())[:brokers])
        self.hosts = {name: self._make_broker(name) for name in self.brokers}
        self.balancers = [self._make_balancer(name) for name in list(BALANCERS)[:balancers]]
        self.hosts |= {host.name: host for host in self.balancers}
        self.balancers[0].addresses.append(VIP)
        for host in self.hosts.values():
            host.start(50, "sshd", "ssh.service", listen="0.0.0.0:22")

    def _make_broker(self, name):
        nodes = [f"rabbit@{broker}" for broker in self.brokers]
        host = FakeHost(name, [BROKERS[name]], facts=make_facts(name, members=nodes, running=nodes))
        host.start(100, "beam.smp", "rabbitmq-server.service", listen="*:5672")
        host.start(101, "erl_child_setup", "rabbitmq-server.service", parent=100)
        host.start(102, "inet_gethost", "rabbitmq-server.service", parent=101)
        host.start(103, "epmd", "epmd.service", listen="[::]:4369")
        return host

    def _make_balancer(self, name):
        host = FakeHost(name, [BALANCERS[name]], frontends={"amqp": "OPEN", "alive": "OPEN"}, has_vrrp_file=True)
        host.start(200, "haproxy", "haproxy.service")
        host.start(201, "haproxy", "haproxy.service", parent=200, listen="0.0.0.0:5672")
        host.start(300, "keepalived", "keepalived.service")
        host.start(301, "curl", "keepalived.service", parent=300, age=0)
        for broker, address in self.brokers.items():
            host.add_server(f"amqp/{broker}", f"{address}:5672")
        return host

    def add_frontend(self, name, bind, server=f"{DATABASE_HOST}:5432"):
        self.haproxy += f"listen {name}\n  bind {bind}\n  server one {server} check\n"
        for host in self.balancers:
            host.frontends[name] = "OPEN"
            host.add_server(f"{name}/one", server)

    def import_at_boot(self, definitions):
        self.boot["files"] = [["/etc/rabbitmq/boot.json", encode(json.dumps(definitions))]]

    def format_counters(self, *_):
        # With this interval, a second sample can follow at once.
        return format_facts({"counters": self.counters, "interval": -7000, "blind": self.blind_nodes})

    def format_crashed_agents(self, *_):
        return format_facts(self.crashed_agents.pop(0) if self.crashed_agents else [])

    def format_stopped_brokers(self, *_):
        return format_facts(self.stopped_brokers.pop(0) if self.stopped_brokers else [])

    def connect(self, name):
        host = self.hosts[name]
        answers = {
            survey.HOST_SCRIPT: host.format_host,
            processes.PROCESSES_SCRIPT: host.format_processes,
            programs.DETAILS_SCRIPT: f"1000\n{encode('program')}\nHAProxy version 2.6.12-1 2023/12/16\n",
            "systemctl show --property": host.format_units,
            "SubState,MainPID": "running 42 0 S",
            "ss -H -n -t -u -l": host.format_listeners,
            "ss -H -n -t -u src": lambda *_: "\n".join(f"tcp ESTAB 0 0 {local} x:1" for local in host.connections),
            "ss -Hxlp": 'u_str LISTEN 0 9 /run/admin.sock.7.tmp 1 * 0 users:(("haproxy",pid=201,fd=3))',
            "show stat": host.format_statistics,
            "show servers state": host.format_server_states,
            footprint.ADDRESSES_SCRIPT: lambda *_: "\n".join([*host.addresses[1:], *host.unexplained]),
            foreign_state.ADDRESSES: lambda *_: "\n".join(host.addresses),
            foreign_state.RUNNING_UNITS: lambda *_: "\n".join(f"{unit} loaded active running" for unit in host.units),
            foreign_state.NFTABLES: lambda *_: host.ruleset,
            foreign_state.IPTABLES: lambda *_: host.iptables,
            STATE_CHANGES_SCRIPT: lambda *_: "\n".join(host.keepalived_log),
            reboot.ACTIVE_UNITS: lambda *_: "\n".join(name for name in host.units if not name.endswith(".scope")),
            reboot.BOOT_UNITS: "default.target",
            pending_updates.REPLACED_SCRIPT: "/usr/sbin/program\n",
            pending_updates.KERNELS_SCRIPT: "6.1.0-9\n6.1.0-9\n",
            "rabbit_exchange:list()": lambda *_: format_facts(self.transient_exchanges),
            "export_definitions": lambda *_: json.dumps(self.definitions),
            "cluster_partition_handling": lambda *_: self.strategy,
            "rabbit_amqqueue:list()": lambda *_: format_facts(self.queues),
            "exometer_slide": self.format_counters,
            "rabbit_outside_app_process": self.format_stopped_brokers,
            "rabbit_mgmt_agent_sup_sup": self.format_crashed_agents,
            "load_definitions": lambda *_: format_facts(self.boot),
            "rabbit_plugins:active()": lambda *_: format_facts(host.restart_facts),
            "rabbitmqctl eval": lambda *_: format_facts(host.facts),
        }
        connection = FakeConnection(name, answers | host.answers)
        connection.peer_address = host.peer_address
        connection.list_own_shells = lambda: host.own_shells
        return connection

    def read_files(self):
        """Write the site's configuration files, and load them as a run does."""
        peers = [f"cluster_formation.classic_config.nodes.{name[-1]} = rabbit@{name}\n" for name in self.brokers]
        servers = "".join(f"  server {name} {address}:5672 check\n" for name, address in self.brokers.items())
        addresses = {name: {"address": host.addresses[0]} for name, host in self.hosts.items()}
        files = {"rmqha.yaml": json.dumps({"version": "3.10", "vip": VIP, "hosts": addresses})}
        for name in self.brokers:
            files[f"{name}/rabbitmq.conf"] = "".join(peers)
        for host in self.balancers:
            files[f"{host.name}/haproxy.cfg"] = HAPROXY_CFG + servers + STATUS_PAGE + self.haproxy
            own_instance = format_instance("rabbitmq", 51, VIP, self.own_instance)
            files[f"{host.name}/keepalived.conf"] = self.keepalived + own_instance
        for name, text in files.items():
            (self.folder / name).parent.mkdir(exist_ok=True)
            (self.folder / name).write_text(text)
        return Configuration.of_deployment(load_deployment(self.folder))

    def inspect(self, **options):
        """Return the inspection, after checking that it has changed nothing."""
        defaults = {"confirm": "orders", "allow_clients": False, "also_affect": None, "no_reboot": False}
        defaults["agreement"] = None
        settings = SimpleNamespace(**{"servers": self.folder, "series": Series("3.10")} | defaults | options)
        servers = {name: Server(survey.survey_host(self.connect(name)), []) for name in self.hosts}
        try:
            return inspect_servers(servers, SimpleNamespace(ssh=FakeConnection("jump")), self.read_files(), settings)
        finally:
            assert not any(server.changes or server.ssh.changes for server in servers.values())
