"""Reads the imitated servers through the engine, without any code of the product."""

import json
import stat
import time

from tests.servers.imitation import HOSTS, PASSWORD

ADMIN = f"rabbitmqadmin -u orders-app -p {PASSWORD} -V orders"
FIREWALL = "nft --stateless list ruleset; ! command -v iptables >/dev/null || iptables -S"


def read_state(servers):
    """Return the definitions, the foreign queues' messages, and each host's /etc and firewall."""
    definitions = json.loads(servers.run("mq1", "rabbitmqctl --silent export_definitions -"))
    state = {}
    for section, entries in definitions.items():
        if isinstance(entries, list):
            state[section] = sorted(json.dumps(entry, sort_keys=True) for entry in entries)
    state["messages"] = servers.run("mq1", "rabbitmqctl -s list_queues -p orders name messages | sort")
    for host in HOSTS:
        state[f"/etc on {host}"] = servers.run(host, "find /etc -type f -exec sha256sum {} + | sort")
        state[f"firewall of {host}"] = sorted(servers.run(host, FIREWALL).splitlines())
    return state


def count_commands(servers):
    """Count the timers that were ever armed, and the users that were ever added."""
    journals = (servers.run(host, "journalctl -q | grep -c rmqha-undo || true") for host in HOSTS)
    return *journals, servers.run("mq1", 'cat /var/log/rabbitmq/*.log | grep -c "user \'rmqha" || true')


def read_boot_ids(servers):
    return {host: servers.run(host, "cat /proc/sys/kernel/random/boot_id") for host in HOSTS}


def list_modes(folder):
    return {stat.S_IMODE(path.stat().st_mode) for path in folder.rglob("*")}


def read_latest_manifest(servers):
    return json.loads(max((servers.folder / "reports").glob("*/manifest.json")).read_text())


def await_statistics():
    """Let the brokers count a test's own messages, which a run would otherwise take for new traffic."""
    time.sleep(11)
